use ferry_core::command::{Report, Sweep};
use ferry_core::rejection::StateCounts;
use ferry_core::reply::{
    Accepted, Done, Enqueued, Lease, OperationResult, SettleOutcome, SettledItem, Swept,
    TaskChanged,
};
use ferry_core::row::{EventRow, ReportRow, TaskEvent};
use ferry_core::{
    Applied, Availability, Change, Effect, FailureView, HistoryView, Machine, Outcome, Rejection,
    Reply, StateName, TaskView,
};
use ferry_types::{TaskId, Timestamp};

use super::units::{id_range, list, time};
use super::{schedule, workers, workflows};
use crate::checked_machine::CheckedMachine;

/// Formats the results of an entry.
pub(crate) fn applied(applied: &Applied, deadline: Option<Timestamp>) -> String {
    let all: Vec<String> = applied.outcomes.iter().map(outcome).collect();
    let mut text = vec![if all.is_empty() { "no commands".into() } else { all.join(" & ") }];
    for effect in &applied.effects {
        text.push(match effect {
            Effect::TasksAvailable { queue, tasks } => format!("wake {queue} {tasks}"),
            Effect::WorkerCapacityChanged { worker } => format!("capacity {worker}"),
            Effect::WorkerRemoved { worker } => format!("removed {worker}"),
            Effect::LeaseExpired { worker } => format!("lease expired {worker}"),
            Effect::TaskCompleted { worker, task_type, duration } => {
                let duration = time(
                    u64::try_from(duration.as_millis()).expect("durations in scripts are short"),
                );
                format!("{worker} completed {task_type} in {duration}")
            }
            Effect::QueueDeleted { queue } => format!("queue deleted {queue}"),
            Effect::NextFiringChanged { at } => format!("firing {}", time(at.as_millis())),
        });
    }
    text.extend(deadline.map(|at| format!("deadline {}", time(at.as_millis()))));
    let rows = rows(&applied.changes).join(", ");
    if rows.is_empty() { text.join("; ") } else { format!("{} | {rows}", text.join("; ")) }
}

fn outcome(outcome: &Outcome) -> String {
    let text = match &outcome.result {
        Ok(reply) => reply_text(reply),
        Err(rejection) => rejected(rejection),
    };
    if outcome.replayed { format!("cached: {text}") } else { text }
}

fn reply_text(reply: &Reply) -> String {
    match reply {
        Reply::Enqueued(enqueued) => self::enqueued(enqueued),
        Reply::Signalled(it) => format!("t{} {}", it.task, it.state()),
        Reply::Dequeued(dequeued) => {
            let settled = dequeued.settled.iter().map(settled);
            let leases = leases(&dequeued.leases);
            let all: Vec<String> = settled.chain(leases).collect();
            if dequeued.leases.is_empty() {
                let nothing = match dequeued.not_before_ms {
                    Some(at) => format!("nothing before {}", time(at)),
                    None => "nothing".into(),
                };
                all.into_iter().chain([nothing]).collect::<Vec<_>>().join(", ")
            } else {
                all.join(", ")
            }
        }
        Reply::Settled(items) => items.items.iter().map(settled).collect::<Vec<_>>().join(", "),
        Reply::QueuePut(put) => (if put.created { "created" } else { "replaced" }).into(),
        Reply::QueueDeleted(_) => "deleted".into(),
        Reply::TaskChanged(changed) => self::changed(changed),
        Reply::QueuePaused(_) => "done".into(),
        Reply::LimitPut(put) => (if put.created { "created" } else { "replaced" }).into(),
        Reply::LimitDeleted(_) => "deleted".into(),
        Reply::WorkerPut(put) => workers::worker_put(put),
        Reply::WorkerDrained(drained) => workers::drained(drained),
        Reply::WorkerDeleted(deleted) => format!("deleted leases={}", deleted.leases),
        Reply::SessionsEnded(ended) => workers::ended(ended),
        Reply::Assigned(assigned) => workers::assigned(assigned),
        Reply::SchedulePut(put) => (if put.created { "created" } else { "replaced" }).into(),
        Reply::ScheduleDeleted(_) => "deleted".into(),
        Reply::Fired(fired) => schedule::fired(fired),
        Reply::ApiKeyPut(put) => (if put.created { "created" } else { "replaced" }).into(),
        Reply::ApiKeyDeleted(_) => "deleted".into(),
        Reply::ChangeRecorded(_) | Reply::Numbered(_) => "recorded".into(),
        Reply::TasksChanged(swept) => format!("changed {}", self::swept(swept)),
        Reply::WorkflowSubmitted(submitted) => workflows::submitted(submitted),
        Reply::WorkflowCancelled(cancelled) => workflows::cancelled(cancelled),
        Reply::Transacted(transacted) => {
            transacted.results.iter().map(done).collect::<Vec<_>>().join(" + ")
        }
    }
}

fn enqueued(enqueued: &Enqueued) -> String {
    let ttl = enqueued.ttl_ms.map(|ttl| format!(" ttl={}", time(ttl))).unwrap_or_default();
    if !enqueued.existing.is_empty() {
        let id = |(id, existed)| format!("{id}{}", if existed { " existed" } else { "" });
        return enqueued.ids().map(id).collect::<Vec<_>>().join(", ") + &ttl;
    }
    let last = enqueued.first_task + u64::from(enqueued.tasks) - 1;
    id_range(enqueued.first_task, last) + &ttl
}

fn changed(TaskChanged { queue, row }: &TaskChanged) -> String {
    format!("t{} {} in {queue} attempt={}", row.id, row.state(), row.attempt)
}

fn done(result: &OperationResult) -> String {
    match result.done.as_ref().expect("operations have a result") {
        Done::Enqueued(enqueued) => self::enqueued(enqueued),
        Done::Settled(accepted) | Done::Met(accepted) => self::accepted(accepted),
        Done::Cancelled(changed) => self::changed(changed),
    }
}

fn swept(swept: &Swept) -> String {
    let next = |Sweep { after, before, done, .. }: Sweep| format!(" from={after},{before},{done}");
    let full = if swept.full { " full" } else { "" };
    format!("{}{full}{}", swept.tasks, swept.next.map(next).unwrap_or_default())
}

/// Formats leases. Leases with consecutive ids and tokens are shown as a range.
pub(super) fn leases(leases: &[Lease]) -> Vec<String> {
    let follows = |one: &Lease, next: &Lease| {
        let expected = Lease { task: one.task + 1, token: one.token + 1, ..*one };
        expected == *next
    };
    let text = |run: &[Lease]| {
        let id = |lease: &Lease| format!("l{}.{}", lease.task, lease.token);
        let (first, last) = (&run[0], &run[run.len() - 1]);
        let ids = if first == last { id(first) } else { format!("{}..{}", id(first), id(last)) };
        format!("{ids} attempt={} until={}", first.attempt, time(first.expires_at_ms))
    };
    leases.chunk_by(follows).map(text).collect()
}

fn settled(item: &SettledItem) -> String {
    match item.outcome.as_ref().expect("items have an outcome") {
        SettleOutcome::Accepted(accepted) => self::accepted(accepted),
        SettleOutcome::Refused(why) => {
            rejected(why.rejection.as_ref().expect("rejections have a reason"))
        }
    }
}

fn accepted(accepted: &Accepted) -> String {
    let Accepted { task, attempt, expires_at_ms, .. } = accepted;
    let until = expires_at_ms.map(|at| format!(" until={}", time(at))).unwrap_or_default();
    format!("t{task} {} attempt={attempt}{until}", accepted.state())
}

fn rejected(rejection: &Rejection) -> String {
    let details = match rejection {
        Rejection::LeaseLost(lost) => format!(" ({}, attempt {})", lost.state(), lost.attempt),
        Rejection::QueueNotEmpty(full) => format!(" ({})", counts(&full.counts)),
        Rejection::QueueNotFound(_)
        | Rejection::QueueFull(_)
        | Rejection::LeaseNotFound(_)
        | Rejection::IdempotencyMismatch(_)
        | Rejection::TooManyQueues(_)
        | Rejection::TaskNotFound(_)
        | Rejection::WrongState(_)
        | Rejection::AlreadyExists(_)
        | Rejection::OperationRefused(_)
        | Rejection::WorkflowNotFound(_)
        | Rejection::DependencyCycle(_)
        | Rejection::LimitNotFound(_)
        | Rejection::WorkerNotFound(_)
        | Rejection::TooManyWorkers(_)
        | Rejection::SettingsChanged(_)
        | Rejection::TooManyKeys(_)
        | Rejection::Deferred(_)
        | Rejection::TableFull(_)
        | Rejection::RecordsFull(_)
        | Rejection::KeyNotOwned(_)
        | Rejection::TaskBusy(_)
        | Rejection::OutOfOrder(_)
        | Rejection::TooManyLimits(_)
        | Rejection::ScheduleNotFound(_)
        | Rejection::TooManySchedules(_)
        | Rejection::ApiKeyNotFound(_)
        | Rejection::TooManyApiKeys(_)
        | Rejection::SecretTaken(_)
        | Rejection::WorkerTaken(_)
        | Rejection::FiringOutdated(_) => String::new(),
    };
    format!("rejected: {rejection}{details}")
}

/// Formats rows. Rows with consecutive ids and the same state are shown as a range.
fn rows(changes: &[Change]) -> Vec<String> {
    let mut runs: Vec<(String, u64, u64, String)> = Vec::new();
    let (mut named, mut waits) = (Vec::new(), [0; 2]);
    let mut add = |before: &str, id: u64, after: String| match runs.last_mut() {
        Some((kind, _, last, state)) if *kind == before && *state == after && *last + 1 == id => {
            *last = id;
        }
        _ => runs.push((before.into(), id, id, after)),
    };
    for change in changes {
        match change {
            Change::PutCounters(_)
            | Change::PutEvents(_)
            | Change::DeleteEvents(_)
            | Change::PutFailure(_)
            | Change::DeleteFailure(..)
            | Change::PutError(..)
            | Change::DeleteError(_)
            | Change::PutHistory(..)
            | Change::DeleteHistory(..)
            | Change::PutLeaders(_) => {}
            Change::PutLimit(row) => named.push(format!("limit {}", row.limit)),
            Change::DeleteLimit(name) => named.push(format!("-limit {name}")),
            Change::PutWorker(row) => {
                let draining = if row.draining { " draining" } else { "" };
                named.push(format!("worker {}{draining}", row.worker));
            }
            Change::DeleteWorker(name) => named.push(format!("-worker {name}")),
            Change::PutSchedule(row) => named.push(format!("schedule {}", row.schedule)),
            Change::DeleteSchedule(name) => named.push(format!("-schedule {name}")),
            Change::PutApiKey(row) => named.push(format!("API key {}", row.api_key)),
            Change::DeleteApiKey(name) => named.push(format!("-API key {name}")),
            Change::PutAudit(row) => add("audit ", row.number, String::new()),
            Change::DeleteAudit(number) => add("-audit ", *number, String::new()),
            Change::PutKeyTurn(row) => named.push(format!("{} turn {}", row.key, row.turn)),
            Change::DeleteKeyTurn(_, key) => named.push(format!("-{key}")),
            Change::PutKeyBucket(_) | Change::DeleteKeyBucket(..) => named.push("bucket".into()),
            Change::PutReleasedLock(row) => named.push(format!("released {}", row.lock)),
            Change::DeleteReleasedLock(name) => named.push(format!("-released {name}")),
            Change::PutWorkflow(row) => named.push(format!("workflow w{}", row.first_task)),
            Change::DeleteWorkflow(first) => named.push(format!("-workflow w{}", first.get())),
            Change::PutWait(_) => waits[0] += 1,
            Change::DeleteWait(..) => waits[1] += 1,
            Change::PutQueue(row) => {
                let deleted = if row.deleted { " deleted" } else { "" };
                let paused = if row.paused { " paused" } else { "" };
                add("queue ", row.id.into(), format!(" {}{deleted}{paused}", row.name));
            }
            Change::DeleteQueue(id) => add("-queue ", (*id).into(), String::new()),
            Change::PutTask(row) => add("t", row.id, format!(" {}", row.state())),
            Change::DeleteTask(id) | Change::DeleteTaskButPayload(id) => {
                add("-t", id.get(), String::new())
            }
            Change::PutPayload(id, _) => add("payload t", id.get(), String::new()),
            Change::PutResult(id, _) => add("result t", id.get(), String::new()),
            Change::PutRecords(_) | Change::DeleteRecords(..) => unreachable!("no script has any"),
            Change::PutOutput(..) | Change::DeleteOutput(..) => unreachable!("no script has any"),
            Change::PutLeftover(_) | Change::DeleteLeftover(_) => unreachable!("no script has any"),
            Change::PutReport(row) => add("report t", row.task, String::new()),
            Change::DeleteReport(id, _) => add("-report t", id.get(), String::new()),
            Change::PutArchived(_) | Change::DeleteArchived(_) => panic!("there is no archive"),
            Change::PutSegment(_) | Change::DeleteSegment(_) | Change::PutLogouts(_) => panic!(),
            Change::PutIdempotency(row) => add("cached reply ", row.id, String::new()),
            Change::DeleteIdempotency(id) => add("-cached reply ", *id, String::new()),
            Change::PutEnded(row) => {
                let suffix = if row.failed { " failed" } else { "" };
                add("end of t", row.task, suffix.into());
            }
            Change::DeleteEnded(id) => add("-end of t", id.get(), String::new()),
        }
    }
    named.extend(workflows::waits(waits));
    let text = |(kind, first, last, state): (String, u64, u64, String)| {
        let prefix = if kind.ends_with('t') { "t" } else { "" };
        let more = if first == last { String::new() } else { format!("..{prefix}{last}") };
        format!("{kind}{first}{more}{state}")
    };
    runs.into_iter().map(text).chain(named).collect()
}

/// Formats a task without default values.
pub(crate) fn task(checked: &CheckedMachine, id: TaskId) -> String {
    let found = checked.machine.queue_of_task(id).zip(checked.task_row(id));
    let Some((queue, row)) = found else { return "no task".into() };
    let mut text = format!("{} in {queue} attempt={}", row.state(), row.attempt);
    let details = [
        ("enqueued", Some(time(row.enqueued_at_ms))),
        ("run_at", row.run_at_ms.map(time)),
        ("token", row.token.map(|token| token.to_string())),
        ("started", row.started_at_ms.map(time)),
        ("until", row.expires_at_ms.map(time)),
        ("worker", row.worker.clone()),
        ("finished", row.finished_at_ms.map(time)),
        ("kept_until", row.kept_until_ms.filter(|ms| *ms > 0).map(time)),
        ("ttl", row.options.ttl_ms.map(time)),
        ("ttl_ends", row.ttl_ends_at_ms.map(time)),
        ("unique", row.options.unique.as_ref().map(|unique| unique.key.clone())),
        ("depends_on", (!row.options.depends_on.is_empty()).then(|| list(&row.options.depends_on))),
        ("waits_for", (!row.waits_for.is_empty()).then(|| list(&row.waits_for))),
        ("held", row.held.then(|| "yes".into())),
        ("lost", (row.lost_leases > 0).then(|| row.lost_leases.to_string())),
        ("error", row.last_error.as_ref().map(|error| format!("{error:?}"))),
        ("type", row.options.task_type.clone()),
        ("for", row.options.key.clone()),
        ("locks", (!row.options.locks.is_empty()).then(|| row.options.locks.join(","))),
        ("trace", row.options.traceparent.clone()),
        ("needs", row.requirements.as_ref().map(workers::requirements_text)),
        (
            "firing",
            row.options.firing.as_ref().map(|of| format!("{} of {}", time(of.at_ms), of.schedule)),
        ),
        ("result", checked.result(id).map(|result| String::from_utf8_lossy(result).into())),
        ("report", checked.report(id).map(report)),
    ];
    for (name, value) in details {
        text.extend(value.map(|value| format!(" {name}={value}")));
    }
    text.extend(row.options.labels.iter().map(|(key, value)| format!(" label.{key}={value}")));
    text + &format!(" index={}", row.index)
}

fn report(row: &ReportRow) -> String {
    let ReportRow { attempt, at_ms, report: Report { progress, log, .. }, .. } = row;
    let progress = String::from_utf8_lossy(progress);
    format!("{progress}:{} (attempt {attempt} at {})", log.join(","), time(*at_ms))
}

pub(crate) fn history(checked: &CheckedMachine, id: TaskId) -> String {
    let Some(events) = checked.history(id) else { return "no task".into() };
    let event = |event: HistoryView| {
        let HistoryView { index, at, event, state, attempt, node, worker, error } = event;
        let node = node.map(|node| format!(" node={node}")).unwrap_or_default();
        let worker = worker.map(|worker| format!(" worker={worker}")).unwrap_or_default();
        let error = error.map(|error| format!(" error={error:?}")).unwrap_or_default();
        let at = time(at.as_millis());
        format!("{event} {state} attempt={attempt} at={at} index={index}{node}{worker}{error}")
    };
    let text: Vec<String> = events.into_iter().map(event).collect();
    text.join("; ")
}

pub(crate) fn failures(machine: &Machine, task_type: Option<String>) -> String {
    let failure = |view: FailureView| {
        let FailureView { queue, task_type, error, count, first_at, last_at, last_task, .. } = view;
        let times = format!("{}..{}", time(first_at.as_millis()), time(last_at.as_millis()));
        let task_type = task_type.unwrap_or_default();
        format!("{count} of {task_type:?} in {queue} {error:?} {times} {last_task}")
    };
    let failures = machine.failures(task_type.as_deref(), 100, |_| true, Default::default());
    let text: Vec<String> = failures.into_iter().map(failure).collect();
    if text.is_empty() { "nothing".into() } else { text.join("; ") }
}

/// Formats the stored events by entry.
pub(crate) fn events<'a>(rows: impl Iterator<Item = &'a EventRow>) -> String {
    let row = |row: &EventRow| {
        let event = |event: &TaskEvent| {
            let queue = row.queues.iter().find(|queue| queue.id == event.queue);
            let queue = &queue.expect("the row contains the queue's name").name;
            let (name, state) = (event.event(), event.state());
            format!("t{} in {queue} {name} {state} attempt={}", event.task, event.attempt)
        };
        let events: Vec<String> = row.events.iter().map(event).collect();
        format!("{} at={}: {}", row.index, time(row.at_ms), events.join(", "))
    };
    let text: Vec<String> = rows.map(row).collect();
    if text.is_empty() { "nothing".into() } else { text.join("; ") }
}

/// Formats the counts, size and rates of a queue.
pub(crate) fn counts_of(machine: &Machine, name: &str) -> String {
    let Some(queue) = machine.queue(name) else { return "no queue".into() };
    let mut text = format!("{}; {} bytes", counts(&queue.counts), queue.bytes);
    text.extend(queue.paused.then_some("; paused"));
    let oldest = queue.oldest_ready_at.map(|at| format!("; oldest ready {}", time(at.as_millis())));
    text.extend(oldest);
    text + &format!(
        "; recently {} enqueued, {} acked",
        queue.enqueued_recently, queue.acked_recently
    )
}

/// Describes the result that a dequeue would have.
pub(crate) fn availability(machine: &Machine, name: &str, worker: Option<&str>) -> String {
    match machine.availability(name, worker) {
        None => "no queue".into(),
        Some(Availability::Available) => "a task".into(),
        Some(Availability::Unavailable) => "nothing".into(),
        Some(Availability::NotBefore(at)) => format!("nothing before {}", time(at.as_millis())),
    }
}

pub(crate) fn page((tasks, next): (Vec<TaskView>, Option<TaskId>)) -> String {
    let task = |task: TaskView| format!("{} {}", task.id, task.state);
    let mut text: Vec<String> = tasks.into_iter().map(task).collect();
    text.extend(next.map(|next| format!("more after {next}")));
    if text.is_empty() { "nothing".into() } else { text.join(", ") }
}

pub(crate) fn counts(counts: &StateCounts) -> String {
    let StateCounts { scheduled, blocked, ready, leased, retrying, .. } = *counts;
    let StateCounts { succeeded, dead, cancelled, expired, .. } = *counts;
    let unfinished = [scheduled, blocked, ready, leased, retrying];
    let all = unfinished.into_iter().chain([succeeded, dead, cancelled, expired]);
    let some = StateName::ALL.into_iter().zip(all).filter(|(_, count)| *count > 0);
    let text: Vec<String> = some.map(|(state, count)| format!("{count} {state}")).collect();
    if text.is_empty() { "empty".into() } else { text.join(", ") }
}
