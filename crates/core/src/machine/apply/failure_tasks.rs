//! Enqueues failure tasks, in the entry in which a task dies, expires or is cancelled.
//!
//! The failure task of a task reads that task's payload row, which stays until both are removed.
//! A copy would let small entries fill the disk, and `apply` cannot read payloads anyway.

use std::collections::BTreeSet;

use bytes::Bytes;
use ferry_types::TaskId;
use ferry_types::limits::FAILURE_SUFFIX;

use super::context::ApplyContext;
use super::events::task_event;
use crate::command::{AttemptLimits, FailedTask, NewTask, QueueSettings, TaskOptions};
use crate::event::EventName;
use crate::machine::stats::Count;
use crate::machine::task::{Task, TaskState};
use crate::rejection::{Rejection, WrongState};
use crate::{Feature, StateName};

impl ApplyContext<'_> {
    /// Enqueues the failure tasks of a task that has just died or expired, and of its workflow.
    pub(super) fn enqueue_failure_tasks(&mut self, id: TaskId) {
        let Some(task) = self.machine.known_task(id).filter(|it| !it.is_in_doubt()) else { return };
        // A dead letter has had its failure task in its old queue.
        let has_own = task.handles_failure() && task.died_in().is_none();
        let own = has_own.then(|| failure_type(task));
        let workflows = &self.machine.tasks.workflows;
        let of_workflow =
            task.workflow().and_then(|first| workflows.due_failure_task(first)).cloned();
        if let Some(task_type) = own {
            self.enqueue_failure_task(id, task_type, None);
        }
        if let Some(task) = of_workflow {
            self.enqueue_failure_task(id, task.task_type, Some(task.payload.into()));
        }
    }

    /// Enqueues the failure task of a cancelled task that has no lease. An import enqueues none,
    /// because its ids must be consecutive.
    pub(super) fn handle_cancellation(&mut self, id: TaskId) {
        let task = self.machine.known_task(id).filter(|it| it.handles_cancellation());
        if let Some(task) = task.filter(|it| !self.is_importing && !it.is_in_doubt()) {
            self.enqueue_failure_task(id, failure_type(task), None);
        }
    }

    /// Returns true if a task takes only the tokens of limits that name its type. Otherwise, the
    /// failure tasks of expired tasks would make the next tasks expire too.
    pub(crate) fn is_exempt_from_rates(&self, task: &Task) -> bool {
        task.failed().is_some() && self.machine.has(Feature::FreeFailureTasks)
    }

    /// Refuses to change a payload that a task shares with a failure task.
    pub(crate) fn require_own_payload(&self, id: TaskId) -> Result<(), Rejection> {
        let tasks = &self.machine.tasks;
        let Some(task) = tasks.get(id).filter(|_| tasks.shares_payload(id)) else { return Ok(()) };
        let state = task.state().name().into();
        let wrong =
            WrongState { task: id.get(), state, shares_payload: true, ..Default::default() };
        Err(Rejection::WrongState(wrong))
    }

    /// Without a payload, the new task shares that of the failed one. It needs no room in the queue,
    /// and takes neither its time to live nor its numbers of attempts.
    fn enqueue_failure_task(
        &mut self,
        failed_id: TaskId,
        task_type: String,
        payload: Option<Bytes>,
    ) {
        let Some(failed) = self.machine.tasks.get(failed_id) else { return };
        let (queue, standard) = (failed.queue, QueueSettings::standard());
        let TaskOptions { labels, traceparent, .. } = failed.to_options();
        let options = TaskOptions {
            task_type: Some(task_type),
            max_attempts: Some(standard.max_attempts),
            attempt_limits: AttemptLimits::new(Some(standard.max_lost_leases), None),
            labels,
            traceparent,
            ..TaskOptions::default()
        };
        let new = NewTask {
            payload: payload.clone().unwrap_or_default(),
            priority: u32::MAX,
            options,
            ..NewTask::default()
        };
        let mut task = Task::new(queue, new, BTreeSet::new(), self.machine.now(), self.index);
        // The failure tasks of inner guardians run first. A workflow has none above it.
        let (awaited, guardian) = match payload {
            None => (failed_id.get(), failed.guardian()),
            Some(_) => (failed.guardian(), 0),
        };
        let waits = awaited > 0
            && (payload.is_some() || self.machine.tasks.wards().first_of(awaited).is_some());
        if waits {
            task.set_state(TaskState::Blocked);
        }
        if waits || guardian > 0 {
            task.durable_mut().guardian = guardian;
        }
        task.set_failed(FailedTask {
            guardian: if waits { awaited } else { 0 },
            task: failed_id.get(),
            expired: failed.state().name() == StateName::Expired,
            cancelled: failed.state().name() == StateName::Cancelled,
            records: Some(failed.record_span())
                .filter(|it| it.count > 0 && self.machine.has(Feature::CancelHandlers)),
            attempt: failed.attempt,
            error: failed.last_error().map(Into::into),
            // Only an expired or cancelled task has spilled its error by now, and it gets no other.
            error_key: failed.spilled_error().map(|error| error.key(failed_id.get())),
            task_type: failed.task_type().map(Into::into),
            shares_payload: payload.is_none(),
            is_archived: false,
        });
        let id = self.machine.next_task();
        match payload {
            Some(payload) => {
                self.work.add_bytes(payload.len() as u64);
                self.changes.payloads.push((id, payload));
            }
            None => {
                (task.payload_bytes, task.payload_is_bytes) =
                    (failed.payload_bytes, failed.payload_is_bytes)
            }
        }
        self.machine.counters.next_task += 1;
        self.record_event(task_event(id, EventName::Enqueued, &task));
        self.insert_task(id, task);
        self.count(queue, Count::Enqueued { tasks: 1, ready: u64::from(!waits) });
    }
}

fn failure_type(task: &Task) -> String {
    format!("{}{FAILURE_SUFFIX}", task.task_type().unwrap_or_default())
}
