//! The part of a task that durable steps need.

use ferry_types::{TaskId, Timestamp};

use super::{ShortTime, Task, TaskState};
use crate::command::{Awaited, Stage, Wake};
use crate::row::{Durable, Life, PastLeases, RecordSpan};

/// Returns the weight of a failure task and of locks.
pub(crate) fn extra_weight(on_failure: bool, locks: usize) -> u64 {
    u64::from(on_failure) + locks as u64 / 3
}

impl Task {
    pub(crate) fn durable(&self) -> Option<&Durable> {
        self.extras()?.durable.as_deref()
    }

    pub(crate) fn durable_mut(&mut self) -> &mut Durable {
        self.details_mut().extras.get_or_insert_default().durable.get_or_insert_default()
    }

    /// Returns the default unless the task has started over.
    pub(crate) fn life(&self) -> Life {
        self.durable().and_then(|_| self.past_leases()?.life).unwrap_or_default()
    }

    /// Returns the time that clients see as that of the enqueue.
    pub(crate) fn began_at(&self) -> Timestamp {
        self.enqueued_at.max(Timestamp::from_millis(self.life().began_at_ms))
    }

    pub(crate) fn record_span(&self) -> RecordSpan {
        RecordSpan::new(self.durable(), self.life())
    }

    /// Returns false if the task has ended for good, or has started over since it started the child.
    pub(crate) fn takes_outcome_of(&self, child: TaskId) -> bool {
        self.takes_records() && child.get() >= self.life().first_child
    }

    /// Returns true if the task may run again.
    pub(crate) fn takes_records(&self) -> bool {
        self.is_unfinished() || self.is_dead()
    }

    /// Returns false if recorded steps or a parent rely on its payload.
    pub(crate) fn is_replaceable(&self) -> bool {
        !self.has_taken_steps() && self.owed_parent().is_none()
    }

    /// Also counts the steps before it has started over.
    pub(crate) fn has_taken_steps(&self) -> bool {
        self.durable().is_some_and(|it| it.records != it.signals || self.life() != Life::default())
    }

    /// Returns true if the task or one of its ancestors has `undo`.
    pub(crate) fn is_within_undo(&self) -> bool {
        self.undoes() || self.durable().is_some_and(|it| it.ancestor_undoes)
    }

    /// Returns the nearest ancestor or the workflow that has a failure handler, or 0.
    pub(crate) fn guardian(&self) -> u64 {
        self.durable().map_or(0, |it| it.guardian)
    }

    /// Makes the task a new job, with a new job key. Its earlier leases can no longer complete it.
    pub(crate) fn begin_life(&mut self, life: Life, next_token: u64) {
        self.durable_mut();
        self.change_past_leases(|past| {
            past.tokens.clear();
            (past.payload_token, past.life) = (next_token, Some(life));
        });
    }

    /// Returns a time for a new life.
    pub(crate) fn next_beginning_ms(&self, now: Timestamp) -> u64 {
        now.as_millis().max(self.began_at().as_millis() + 1)
    }

    /// Returns the parent, unless that has got the outcome.
    pub(crate) fn owed_parent(&self) -> Option<TaskId> {
        self.durable().filter(|it| it.owes_outcome).map(|it| TaskId::new(it.parent))
    }

    /// Returns the parent of a child that has reported a failure, and may run again.
    pub(crate) fn former_parent(&self) -> Option<TaskId> {
        let durable =
            self.durable().filter(|it| it.parent > 0 && !it.owes_outcome && it.summed_with == 0)?;
        self.takes_records().then(|| TaskId::new(durable.parent))
    }

    /// Leaves out dead letters, which belong to the consumers of their queues.
    pub(crate) fn parent_if_dead(&self) -> Option<TaskId> {
        self.former_parent().filter(|_| self.is_dead() && self.died_in().is_none())
    }

    pub(crate) fn generation(&self) -> u32 {
        self.durable().map_or(0, |it| it.generation)
    }

    /// Returns the tasks that it counts as at format level 4, or 0 if it can be evicted.
    pub(crate) fn weight(&self) -> u64 {
        u64::from(self.takes_records()) + self.extra_weight()
    }

    /// Returns the part of the weight that the counts of its queue lack.
    pub(crate) fn extra_weight(&self) -> u64 {
        self.rules().filter(|_| self.takes_records()).map_or(0, |it| {
            extra_weight((it.on_failure || it.on_cancel) && !self.is_dead(), self.locks().len())
        })
    }

    pub(crate) fn debtor(&self) -> Option<Stage> {
        self.durable()?.debtor
    }

    /// Returns `None` unless the task waits in a durable step.
    pub(crate) fn durable_wait(&self) -> Option<&Durable> {
        self.durable().filter(|it| it.waits && matches!(self.state(), TaskState::Scheduled))
    }

    pub(crate) fn awaits(&self, event: Awaited) -> bool {
        self.durable_wait().is_some_and(|Durable { wake, room, .. }| match event {
            Awaited::Sleep => *wake == Wake::default() && room.is_none(),
            Awaited::Signal => wake.signals > 0,
            Awaited::Children => wake.outcomes > 0,
        })
    }

    /// Returns the start of the last pass of a task that waits for a signal or a child.
    pub(crate) fn awaits_records_since(&self) -> Option<Timestamp> {
        self.durable_wait().filter(|it| it.wake != Wake::default())?;
        self.last_lease().map(|lease| lease.started_at())
    }

    /// Returns true if its failure can cause a failure task.
    pub(crate) fn is_guarded(&self) -> bool {
        self.has_handler() || self.guardian() > 0
    }

    pub(crate) fn waits_for_room(&self) -> bool {
        self.durable().is_some_and(|it| it.room.is_some())
            && matches!(self.state(), TaskState::Scheduled | TaskState::Retrying)
    }

    /// The task stays in its line, and its time to live goes on.
    pub(crate) fn end_backoff_for_room(&mut self, now: Timestamp) {
        let details = self.details_mut();
        (details.state, details.due) = (TaskState::Ready, ShortTime::new(now));
    }

    pub(super) fn leave_line(&mut self) {
        if self.durable().is_some() {
            self.durable_mut().room = None;
        }
    }

    /// Returns true if the task waits for a total that it has reached.
    pub(crate) fn is_woken(&self) -> bool {
        self.durable_wait().is_some_and(|durable| durable.has_reached(durable.wake))
    }

    pub(crate) fn set_wake(&mut self, wake: Option<Wake>) {
        if wake.is_some() || self.durable().is_some() {
            let durable = self.durable_mut();
            (durable.waits, durable.wake) = (wake.is_some(), wake.unwrap_or_default());
            durable.room = None;
        }
    }

    /// Forgets the lost leases of a task that has reached a wait. It does not crash its workers, and
    /// would otherwise die of the deploys of months.
    pub(crate) fn forget_losses(&mut self) {
        self.attempt = self.failures();
        // Without an attempt, no late ack is valid, so the tokens would only take memory.
        let has_failed = self.attempt > 0;
        self.change_past(|past| {
            past.lost = 0;
            if let Some(leases) = past.leases().filter(|it| !has_failed && it.payload_token == 0) {
                let PastLeases { output, earlier_reports, is_report_final, .. } = leases;
                let kept = PastLeases {
                    output,
                    earlier_reports,
                    is_report_final,
                    ..PastLeases::default()
                };
                past.set_leases(Some(&kept).filter(|it| **it != PastLeases::default()));
            }
        });
    }
}
