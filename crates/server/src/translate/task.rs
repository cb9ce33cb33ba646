use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use bytes::Bytes;
use ferry_api::{
    self as api, CheckedTask, CheckedTaskChange, Due, LeaseDocument, OnConflict,
    OnDependencyFailure, Payload, ReportDocument, TaskDocument, TaskState, Unique, UniqueUntil,
};
use ferry_core::TaskView;
use ferry_core::command::{self, AttemptLimits, Requirements, Sources, TaskOptions, UniqueEnd};
use ferry_core::reply::Lease;
use ferry_core::row::ReportRow;
use ferry_core::row::TimeOffset;
use ferry_types::limits::BODY_BYTES_MAX;
use ferry_types::{LeaseId, LeaseToken, QueueName, TaskId, WorkerName};
use serde_json::value::RawValue;

use super::inheritance::{bits_of, inherited, without};
use super::queue::{defaults_document, retry_document, retry_policy, task_defaults};
use super::record::wake_document;
use super::schedule::firing_document;
use super::task_state;

pub(crate) fn json_bytes(json: Box<RawValue>) -> Bytes {
    let text: Box<str> = json.into();
    Bytes::from(String::from(text))
}

pub(crate) fn new_task(
    task: CheckedTask,
    traceparent: Option<String>,
    offset: TimeOffset,
) -> command::NewTask {
    let CheckedTask { payload, due, priority, retry, request } = task;
    let (payload, payload_is_bytes) = stored_payload(payload);
    let (run_at_ms, delay_ms) = run_at_or_delay(due, offset);
    let options = TaskOptions {
        max_attempts: request.max_attempts,
        attempt_limits: AttemptLimits::new(request.max_lost_leases, request.time_limit_ms),
        lease_ms: request.lease_ms,
        ttl_ms: request.ttl_ms,
        retry: retry.map(|retry| Box::new(retry_policy(retry))),
        task_type: request.task_type,
        labels: request.labels,
        traceparent,
        key: request.key,
        locks: request.locks,
        unique: request.unique.map(|key| Box::new(unique(key, request.unique_ends))),
        on_failure: request.on_failure || request.undo,
        on_cancel: request.on_cancel || request.undo,
        undo: request.undo,
        depends_on: request.depends_on.into_iter().map(TaskId::get).collect(),
        run_on_dependency_failure: request.on_dependency_failure == OnDependencyFailure::Run,
        firing: None,
        imported_from: None,
        follows_moves: false,
        has_moved: false,
        job_key: None,
        is_orphan: false,
        copy: request.declared.map(|declared| Box::new(task_defaults(&declared))),
        sources: 0,
        without: bits_of(&request.without),
        keeps_queue: request.keeps_queue,
    };
    command::NewTask {
        age_ms: None,
        generation: 0,
        sender: 0,
        payload,
        payload_is_bytes,
        priority: priority.get().into(),
        run_at_ms,
        delay_ms: delay_ms.unwrap_or(0),
        options,
        requirements: Requirements::new(request.resources, request.selector),
    }
}

pub(crate) fn task_change(
    task: TaskId,
    change: CheckedTaskChange,
    offset: TimeOffset,
) -> command::ChangeTask {
    let payload = change.payload.map(stored_payload);
    let payload_is_bytes = payload.as_ref().is_some_and(|(_, is_bytes)| *is_bytes);
    let (run_at_ms, delay_ms) =
        change.due.map(|due| run_at_or_delay(due, offset)).unwrap_or_default();
    command::ChangeTask {
        task: task.get(),
        payload: payload.map(|(payload, _)| payload),
        payload_is_bytes,
        priority: change.priority.map(|priority| priority.get().into()),
        run_at_ms,
        delay_ms,
        max_attempts: change.max_attempts,
        retry: change.retry.map(super::queue::retry_policy),
        time_limit_ms: change.time_limit_ms,
    }
}

/// Returns the payload as it is stored. The flag is true for binary payloads.
fn stored_payload(payload: Payload) -> (Bytes, bool) {
    match payload {
        Payload::Json(json) => (json_bytes(json), false),
        Payload::Bytes(bytes) => (Bytes::from(bytes), true),
    }
}

/// Returns either a time or a delay, in milliseconds.
fn run_at_or_delay(due: Due, offset: TimeOffset) -> (Option<u64>, Option<u64>) {
    match due {
        Due::At(at) => (Some(offset.recorded(at).as_millis()), None),
        Due::After(delay) => (None, Some(u64::try_from(delay.as_millis()).unwrap_or(u64::MAX))),
    }
}

/// Returns the task of a schedule as it was defined.
pub(super) fn task_definition(task: command::NewTask) -> api::NewTask {
    let command::NewTask { payload, payload_is_bytes, priority, options, requirements, .. } = task;
    let (payload, payload_base64) = payload_document(&payload, payload_is_bytes);
    let Requirements { resources, selector } = requirements.unwrap_or_default();
    let attempt_limits = options.attempt_limits.unwrap_or_default();
    api::NewTask {
        payload,
        payload_base64,
        priority: u8::try_from(priority).ok(),
        run_at: None,
        delay_ms: None,
        max_attempts: options.max_attempts,
        max_lost_leases: attempt_limits.max_lost_leases,
        time_limit_ms: attempt_limits.time_limit_ms,
        lease_ms: options.lease_ms,
        ttl_ms: options.ttl_ms,
        retry: options.retry.map(|retry| retry_document(*retry)),
        task_type: options.task_type,
        labels: options.labels,
        key: options.key,
        locks: options.locks,
        on_failure: options.on_failure,
        on_cancel: options.on_cancel,
        undo: options.undo,
        without: without(options.without),
        keeps_queue: options.keeps_queue,
        unique_ends: options.unique.as_deref().and_then(unique_end),
        unique: options.unique.map(|unique| unique_document(*unique)),
        declared: options.copy.map(|copy| Box::new(defaults_document(*copy))),
        depends_on: Vec::new(),
        on_dependency_failure: OnDependencyFailure::default(),
        resources,
        selector,
    }
}

fn unique(unique: Unique, ends: Option<api::UniqueEnd>) -> command::Unique {
    let until_ms = match unique.until {
        UniqueUntil::Done => None,
        UniqueUntil::Millis(millis) => Some(millis),
    };
    let on_conflict = match unique.on_conflict {
        OnConflict::Reject => command::OnConflict::Reject,
        OnConflict::Return => command::OnConflict::Return,
        OnConflict::Replace => command::OnConflict::Replace,
    };
    let (on_conflict, max_delay_ms) = (on_conflict.into(), unique.max_delay_ms);
    let ends = match ends {
        None => UniqueEnd::Unset,
        Some(api::UniqueEnd::Start) => UniqueEnd::Start,
        Some(_) => UniqueEnd::Death,
    };
    command::Unique {
        key: unique.key,
        until_ms,
        on_conflict,
        max_delay_ms,
        ends: ends.into(),
        ..command::Unique::default()
    }
}

fn unique_end(unique: &command::Unique) -> Option<api::UniqueEnd> {
    match unique.ends() {
        UniqueEnd::Unset => None,
        UniqueEnd::Start => Some(api::UniqueEnd::Start),
        UniqueEnd::Death => Some(api::UniqueEnd::Death),
    }
}

fn failed_document(failed: command::FailedTask) -> api::FailedTask {
    let mut document = api::FailedTask::default();
    document.id = (failed.task > 0).then(|| TaskId::new(failed.task));
    (document.task_type, document.last_error) = (failed.task_type, failed.error);
    (document.expired, document.attempt) = (failed.expired, failed.attempt);
    document.cancelled = failed.cancelled;
    document
}

fn unique_document(unique: command::Unique) -> Unique {
    let until = unique.until_ms.map_or(UniqueUntil::Done, UniqueUntil::Millis);
    let on_conflict = match unique.on_conflict() {
        command::OnConflict::Reject => OnConflict::Reject,
        command::OnConflict::Return => OnConflict::Return,
        command::OnConflict::Replace => OnConflict::Replace,
    };
    Unique { key: unique.key, until, on_conflict, max_delay_ms: unique.max_delay_ms }
}

/// Returns a task with its payload and result, if they are given.
pub(crate) fn task_document(
    view: TaskView,
    payload: Option<Bytes>,
    result: Option<Bytes>,
    offset: TimeOffset,
) -> TaskDocument {
    let options = view.options;
    let requirements = view.requirements.unwrap_or_default();
    let lease = view.lease.map(|lease| LeaseDocument {
        id: lease.id,
        token: lease.id.token,
        worker: lease.worker,
        attempt: view.attempt,
        expires_at: offset.real(lease.expires_at),
        time_limit_ms: lease.later_limit_ms,
    });
    let payload = payload.map(|payload| payload_document(&payload, view.payload_is_bytes));
    let (payload, payload_base64) = payload.unwrap_or_default();
    let attempt_limits = options.attempt_limits.unwrap_or_default();
    let durable = view.durable.as_deref().copied().unwrap_or_default();
    let waits = durable.waits && task_state(view.state) == TaskState::Scheduled;
    let moved = view.moved.filter(|moved| moved.from.is_some());
    let enqueued_at = offset.real(view.enqueued_at);
    // A task that has started over is a new job.
    let given_key = options.job_key.filter(|_| view.first_enqueued_at.is_none());
    // A correction of the cluster's time changes the real time, which only older keys contain.
    let at = if view.cluster_number == Some(0) { enqueued_at } else { view.enqueued_at };
    let own_key = || Some(ferry_types::job_key(view.id, view.cluster_number?, at));
    TaskDocument {
        id: view.id,
        job_key: given_key.or_else(own_key),
        queue: view.queue,
        state: task_state(view.state),
        priority: view.priority.get(),
        attempt: view.attempt,
        max_attempts: options.max_attempts,
        lost_leases: view.lost_leases,
        max_lost_leases: attempt_limits.max_lost_leases,
        time_limit_ms: attempt_limits.time_limit_ms,
        enqueued_at,
        first_enqueued_at: view.first_enqueued_at.map(|at| offset.real(at)),
        run_at: view.run_at.map(|at| offset.real(at)),
        started_at: view.started_at.map(|at| offset.real(at)),
        first_started_at: view.first_started_at.map(|at| offset.real(at)),
        earlier_attempts: moved.as_ref().map(|moved| moved.attempts),
        moved_from: moved.and_then(|moved| moved.from).map(QueueName::from_stored),
        finished_at: view.finished_at.map(|at| offset.real(at)),
        last_error: view.last_error,
        result: result.and_then(|json| raw_json(&json)),
        report: None,
        payload,
        payload_base64,
        task_type: options.task_type,
        labels: options.labels,
        lease_ms: options.lease_ms,
        ttl_ms: options.ttl_ms,
        retry: options.retry.map(|retry| retry_document(*retry)),
        traceparent: options.traceparent,
        key: options.key,
        locks: options.locks,
        on_failure: options.on_failure,
        on_cancel: options.on_cancel,
        undo: options.undo,
        without: without(options.without),
        keeps_queue: options.keeps_queue,
        unique_ends: options.unique.as_deref().and_then(unique_end),
        unique: options.unique.map(|unique| unique_document(*unique)),
        inherited: inherited(Sources(options.sources)),
        depends_on: options.depends_on.into_iter().map(TaskId::new).collect(),
        on_dependency_failure: match options.run_on_dependency_failure {
            true => OnDependencyFailure::Run,
            false => OnDependencyFailure::Cancel,
        },
        resources: requirements.resources,
        selector: requirements.selector,
        workflow: view.workflow,
        task_ref: view.task_ref,
        firing: options.firing.map(|firing| firing_document(*firing, offset)),
        lease,
        index: view.index,
        existed: false,
        failed: view.failed.map(|failed| failed_document(*failed)),
        records: view.records,
        children: durable.child_tasks().0,
        unfinished_children: durable.child_tasks().1,
        last_chunk: view.output.map(|output| output.chunks).filter(|last| *last > 0),
        parent: (durable.parent > 0).then(|| TaskId::new(durable.parent)),
        wake: waits.then(|| wake_document(durable.wake)),
        last_attempt: view.is_last_attempt,
        stalled_by: None,
        waits_for: None,
        failure: None,
    }
}

pub(crate) fn report_document(row: ReportRow, offset: TimeOffset) -> ReportDocument {
    let ReportRow { attempt, at_ms, report, .. } = row;
    let progress = Some(report.progress).filter(|progress| !progress.is_empty());
    ReportDocument {
        attempt,
        at: offset.real_of_millis(at_ms),
        progress: progress.and_then(|json| raw_json(&json)),
        log: report.log,
    }
}

/// Prepares a task for the repeated response to a dequeue from `queues`. Returns `None` if the task
/// has got another payload since the lease, or if the queue of the lease is no longer known.
pub(crate) fn undo_changes_since(
    task: &mut TaskView,
    lease: &Lease,
    queues: &[QueueName],
    queue_of_lease: impl FnOnce() -> Option<QueueName>,
) -> Option<()> {
    if let Some(moved) = task.moved.take_if(|moved| lease.token < moved.first_token) {
        let last = moved.from.as_deref().unwrap_or(task.queue.as_str());
        let likely = || {
            queues.iter().find(|it| queues.len() == 1 || (lease.queue == 0 && it.as_str() == last))
        };
        task.queue = queue_of_lease().or_else(|| likely().cloned())?;
        task.last_error = None;
    }
    (lease.token >= task.payload_token).then_some(())
}

/// Returns a task as it was when `worker` leased it. It may have changed since then.
pub(crate) fn leased_task_document(
    mut view: TaskView,
    payload: Bytes,
    lease: &Lease,
    worker: Option<&WorkerName>,
    offset: TimeOffset,
) -> TaskDocument {
    view.options.sources = 0;
    let document = task_document(view, Some(payload), None, offset);
    let token = LeaseToken::new(lease.token);
    TaskDocument {
        state: TaskState::Leased,
        wake: None,
        attempt: lease.attempt,
        started_at: Some(offset.real_of_millis(lease.started_at_ms)),
        lease: Some(LeaseDocument {
            id: LeaseId { task: document.id, token },
            token,
            worker: worker.cloned(),
            attempt: lease.attempt,
            expires_at: offset.real_of_millis(lease.expires_at_ms),
            time_limit_ms: Some(lease.time_limit_ms).filter(|limit| *limit > 0),
        }),
        ..document
    }
}

/// Returns the fields `payload` and `payload_base64`, one of which is set.
fn payload_document(payload: &[u8], is_bytes: bool) -> (Option<Box<RawValue>>, Option<String>) {
    match is_bytes {
        true => (None, Some(BASE64_STANDARD.encode(payload))),
        false => (raw_json(payload), None),
    }
}

/// Converts a stored payload or result to a JSON value. Returns `None` only for invalid JSON, which
/// is rejected before it is stored.
pub(super) fn raw_json(json: &[u8]) -> Option<Box<RawValue>> {
    let text = String::from_utf8(json.to_vec()).ok()?;
    RawValue::from_string(text).ok()
}

/// Returns the number of tasks whose payloads and lists fit into a body, at least one.
pub(crate) fn fitting_tasks(views: &[TaskView]) -> usize {
    let mut bytes = 0;
    let first_beyond = views.iter().position(|view| {
        bytes += view.payload_bytes + view.lists_bytes();
        bytes > BODY_BYTES_MAX as u64
    });
    first_beyond.map_or(views.len(), |count| count.max(1))
}
