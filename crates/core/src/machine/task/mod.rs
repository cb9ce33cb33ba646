//! Tasks in memory. Millions of them may wait, so everything that most tasks do not need is boxed.

mod attempts;
mod backoff;
mod cost;
mod durable;
mod history;
mod inheritance;
mod options;
mod packed;
mod past_leases;
mod pool;
mod relations;
mod requirements;
mod row;
mod short_time;
mod size;
mod spill;
mod state;
mod texts;

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use ferry_types::{LogIndex, Priority, TaskId, Timestamp};

use crate::command::{AttemptLimits, NewTask, QueueSettings, RetryPolicy};
use history::History;
use options::Extras;
use packed::PackedOptions;
use relations::TaskRelations;
use short_time::ShortTime;
use spill::Spilled;

pub(crate) use attempts::{LastLease, PastAttempts};
pub(crate) use backoff::backoff_ms;
pub(crate) use cost::KEY_BYTES;
pub(crate) use durable::extra_weight;
pub(crate) use history::{error_line, truncated};
pub(crate) use pool::OptionsPool;
pub(crate) use relations::{Retention, WorkflowMembership};
pub(crate) use requirements::RequirementsPool;
pub(crate) use size::Size;
pub(crate) use state::{BY_QUEUE, CancelledLease, DispatchState, Lease, TaskState};

/// Number of lost leases that make a suspect. Part of the format: a change needs a feature.
const SUSPECT_LOSSES: u32 = 3;

/// A task. Its payload, result and report are only on disk.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Task {
    pub(crate) enqueued_at: Timestamp,
    /// Index of the last log entry that changed the task.
    pub(crate) index: LogIndex,
    /// Number of the queue.
    pub(crate) queue: u32,
    pub(crate) payload_bytes: u32,
    /// Number of leases since the task was enqueued or its attempts were last reset, excluding
    /// released leases.
    pub(crate) attempt: u32,
    pub(crate) priority: Priority,
    /// True for binary payloads, false for JSON.
    pub(crate) payload_is_bytes: bool,
    /// True if a worker has sent a report.
    pub(crate) has_report: bool,
    /// True if the last lease does not belong to the worker that is registered under its name.
    pub(crate) has_namesake: bool,
    /// `None` if no option is set.
    options: Option<Arc<PackedOptions>>,
    /// `None` for most tasks that have been ready since they were enqueued.
    pub(crate) details: Option<Box<TaskDetails>>,
}

/// Data that most waiting tasks do not need.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct TaskDetails {
    pub(crate) state: TaskState,
    /// Earliest start of the next attempt.
    due: ShortTime,
    spilled: Spilled,
    /// `None` if it was never leased.
    pub(crate) last_lease: Option<LastLease>,
    extras: Option<Box<Extras>>,
    pub(crate) history: History,
}

impl Task {
    /// Creates a task that was enqueued at `now` by the entry at `index`.
    pub(crate) fn new(
        queue: u32,
        new: NewTask,
        waits_for: BTreeSet<TaskId>,
        now: Timestamp,
        index: LogIndex,
    ) -> Self {
        let (requested_at, due) = (new.requested_at(now), new.due(now));
        let state = match (waits_for.is_empty(), due <= now) {
            (false, _) => TaskState::Blocked,
            (true, true) => TaskState::Ready,
            (true, false) => TaskState::Scheduled,
        };
        let mut options = new.options;
        options.locks.sort_unstable();
        options.locks.dedup();
        let extras = (new.requirements.is_some() || !waits_for.is_empty()).then(|| {
            Box::new(Extras {
                requirements: new.requirements.map(Arc::new),
                relations: TaskRelations { waits_for, membership: None, failed: None }.boxed(),
                ..Extras::default()
            })
        });
        let mut task = Self {
            enqueued_at: now,
            index,
            queue,
            payload_bytes: payload_bytes(&new.payload),
            attempt: 0,
            priority: clamped(new.priority),
            payload_is_bytes: new.payload_is_bytes,
            has_report: false,
            has_namesake: false,
            options: PackedOptions::new(options),
            details: TaskDetails { extras, ..TaskDetails::new(state, due) }.boxed(now),
        };
        task.set_ttl_end(task.ttl_end_from(due.max(requested_at)));
        if new.generation > 0 {
            task.durable_mut().generation = new.generation;
        }
        task
    }

    pub(crate) fn state(&self) -> &TaskState {
        self.details.as_ref().map_or(&TaskState::Ready, |details| &details.state)
    }

    /// Returns the earliest start of the next attempt.
    pub(crate) fn due(&self) -> Timestamp {
        self.details.as_ref().map_or(self.enqueued_at, |details| details.due.get())
    }

    pub(crate) fn last_lease(&self) -> Option<&LastLease> {
        self.details.as_ref().and_then(|details| details.last_lease.as_ref())
    }

    pub(crate) fn is_out_of_attempts(&self, settings: &QueueSettings) -> bool {
        let own = self.rules().and_then(|rules| rules.max_attempts);
        let max_attempts = own.unwrap_or(settings.max_attempts);
        max_attempts != 0 && self.failures() >= max_attempts
    }

    /// Returns the number of attempts whose lease was not lost. During a lease, this includes the
    /// current attempt.
    pub(crate) fn failures(&self) -> u32 {
        self.attempt.saturating_sub(self.lost_leases())
    }

    /// Returns true if the task is dead when it loses its current lease.
    pub(crate) fn is_last_loss(&self, settings: &QueueSettings) -> bool {
        self.dies_within(1, settings.max_lost_leases)
    }

    /// Returns true if the task may be what crashes its workers.
    pub(crate) fn is_suspect(&self, max_of_queue: u32) -> bool {
        self.lost_leases() >= SUSPECT_LOSSES || self.dies_within(2, max_of_queue)
    }

    /// Returns true if it has lost no lease, and one loss would not make it a suspect.
    pub(crate) fn can_spare_a_lease(&self, settings: &QueueSettings) -> bool {
        self.lost_leases() == 0 && !self.dies_within(3, settings.max_lost_leases)
    }

    fn dies_within(&self, losses: u32, max_of_queue: u32) -> bool {
        let own = self.attempt_limits().and_then(|limits| limits.max_lost_leases);
        let max = own.unwrap_or(max_of_queue);
        max != 0 && self.lost_leases().saturating_add(losses) >= max
    }

    pub(crate) fn lost_leases(&self) -> u32 {
        self.past().map_or(0, |past| past.lost)
    }

    /// Returns the retry policy of the task, or by default that of the queue.
    pub(crate) fn retry(&self, settings: &QueueSettings) -> RetryPolicy {
        self.rules().and_then(|rules| rules.retry.as_deref().copied()).unwrap_or(settings.retry)
    }

    /// Returns the lease duration of the task, or by default that of the queue.
    pub(crate) fn lease_ms(&self, settings: &QueueSettings) -> u64 {
        self.rules().and_then(|rules| rules.lease_ms).unwrap_or(settings.lease_ms)
    }

    /// Returns the maximum duration of an attempt.
    pub(crate) fn time_limit_ms(&self, settings: &QueueSettings) -> Option<u64> {
        self.attempt_limits().and_then(|limits| limits.time_limit_ms).or(settings.time_limit_ms)
    }

    fn attempt_limits(&self) -> Option<&AttemptLimits> {
        self.rules().and_then(|rules| rules.attempt_limits.as_deref())
    }

    pub(crate) fn set_state(&mut self, state: TaskState) {
        self.details_mut().state = state;
    }

    pub(crate) fn set_due(&mut self, due: Timestamp) {
        self.leave_line();
        self.details_mut().due = ShortTime::new(due);
    }

    /// Makes the task wait until `due`, with its position and its key.
    pub(crate) fn back_off(&mut self, due: Timestamp, now: Timestamp) {
        self.set_due(due);
        self.set_state(if due > now { TaskState::Retrying } else { TaskState::Ready });
    }

    /// Changes the earliest start, and the state accordingly. The time to live starts again at
    /// `due`.
    pub(crate) fn reschedule(&mut self, state: TaskState, due: Timestamp) {
        if !matches!(self.state(), TaskState::Scheduled) {
            self.set_wake(None);
        }
        // A woken task stays in its line, and one that is postponed leaves it.
        if state != TaskState::Ready {
            self.leave_line();
        }
        let details = self.details_mut();
        (details.state, details.due) = (state, ShortTime::new(due));
        self.set_ttl_end(self.ttl_end_from(due));
        self.drop_default_details();
    }

    /// Makes the task equal to the one that is restored from its row.
    fn drop_default_details(&mut self) {
        let enqueued_at = self.enqueued_at;
        self.details.take_if(|details| {
            details.extras.take_if(|extras| **extras == Extras::default());
            details.are_default(enqueued_at)
        });
    }

    /// Starts a lease. The error of the previous attempt is kept.
    pub(crate) fn start_lease(&mut self, lease: Lease, started_at: Timestamp, keeps_first: bool) {
        let details = self.details_mut();
        details.state = TaskState::Leased(Box::new(lease));
        details.last_lease =
            Some(LastLease::next(details.last_lease.take(), started_at, keeps_first));
    }

    /// Returns the current lease, or the last one of a task that was cancelled while leased.
    pub(crate) fn lease_mut(&mut self) -> Option<&mut Lease> {
        let state = &mut self.details.as_mut()?.state;
        if let TaskState::Cancelled { lease: Some(cancelled), .. } = state {
            return Some(&mut cancelled.lease);
        }
        if let TaskState::Leased(lease) = state { Some(lease) } else { None }
    }

    /// Removes a finished dependency. The last one unblocks the task.
    pub(crate) fn dependency_finished(&mut self, dependency: TaskId, now: Timestamp) {
        self.remove_wait(dependency);
        let is_free = self.relations().is_none_or(|relations| relations.waits_for.is_empty());
        if is_free && matches!(self.state(), TaskState::Blocked) {
            let is_due = self.due() <= now;
            self.set_state(if is_due { TaskState::Ready } else { TaskState::Scheduled });
        }
    }

    /// Cancels the task. A current lease stays until it ends.
    pub(crate) fn cancel(&mut self, finished_at: Timestamp, kept_until: Timestamp) {
        let details = self.details_mut();
        let state = std::mem::replace(&mut details.state, TaskState::Ready);
        let lease = if let TaskState::Leased(lease) = state {
            Some(CancelledLease { lease, is_live: true })
        } else {
            None
        };
        details.state = TaskState::Cancelled { lease, finished_at, kept_until };
    }

    pub(crate) fn end_cancelled_lease(&mut self) {
        if let TaskState::Cancelled { lease: Some(lease), .. } = &mut self.details_mut().state {
            lease.is_live = false;
        }
    }

    /// Counts the current lease as lost.
    pub(crate) fn lose_lease(&mut self) {
        self.change_past(|past| past.lost = past.lost.saturating_add(1));
    }

    pub(crate) fn reset_attempts(&mut self) {
        self.attempt = 0;
        self.forget_declines();
        self.set_overcome_failures(0);
        self.change_past(|past| past.lost = 0);
    }

    pub(crate) fn set_error(&mut self, error: Option<&str>) {
        self.change_past(|past| past.set_error(error));
    }

    /// Does nothing if the task was never leased.
    pub(crate) fn change_past(&mut self, change: impl FnOnce(&mut PastAttempts)) {
        if let Some(last) = &mut self.details_mut().last_lease {
            last.change(change);
        }
    }

    pub(crate) fn details_mut(&mut self) -> &mut TaskDetails {
        let due = self.enqueued_at;
        self.details.get_or_insert_with(|| Box::new(TaskDetails::new(TaskState::Ready, due)))
    }
}

impl TaskDetails {
    pub(crate) fn new(state: TaskState, due: Timestamp) -> Self {
        Self {
            state,
            due: ShortTime::new(due),
            spilled: Spilled::default(),
            last_lease: None,
            extras: None,
            history: History::default(),
        }
    }

    /// Boxes the details. Returns `None` if all of them have default values, so that equal tasks
    /// compare equal.
    pub(crate) fn boxed(self, enqueued_at: Timestamp) -> Option<Box<Self>> {
        (!self.are_default(enqueued_at)).then(|| Box::new(self))
    }

    fn are_default(&self, enqueued_at: Timestamp) -> bool {
        let Self { state, due, last_lease, extras, history, spilled: _ } = self;
        matches!(state, TaskState::Ready)
            && due.get() == enqueued_at
            && last_lease.is_none()
            && extras.is_none()
            && history.is_empty()
    }
}

pub(crate) fn payload_bytes(payload: &Bytes) -> u32 {
    u32::try_from(payload.len()).expect("payloads are smaller than 4 GiB")
}

/// Limits a priority to the highest one. The API rejects higher priorities, but an entry in the log
/// still needs a reply.
pub(crate) fn clamped(priority: u32) -> Priority {
    let highest = u32::try_from(Priority::COUNT - 1).expect("there are ten priorities");
    let number = u8::try_from(priority.min(highest)).expect("limited to the highest priority");
    Priority::new(number).expect("limited to the highest priority")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn waiting_tasks_are_small() {
        assert!(size_of::<Task>() <= 48, "{} bytes", size_of::<Task>());
        assert!(size_of::<TaskDetails>() <= 96, "{} bytes", size_of::<TaskDetails>());
        assert!(size_of::<PastAttempts>() <= 64, "{} bytes", size_of::<PastAttempts>());
        assert!(size_of::<Extras>() <= 32, "{} bytes", size_of::<Extras>());
        assert!(size_of::<PackedOptions>() <= 32, "{} bytes", size_of::<PackedOptions>());
    }
}
