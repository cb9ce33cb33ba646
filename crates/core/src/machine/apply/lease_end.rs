//! Ends a lease, as its [`LeaseEnd`] says.

use std::time::Duration;

use ferry_types::limits::DELAY_MAX;
use ferry_types::{LeaseToken, TaskId};

use super::context::ApplyContext;
use crate::command::OnLoss;
use crate::machine::stats::TypeCount;
use crate::machine::task::{Task, TaskState};
use crate::{CountsAs, EventName, Feature, LeaseEnd, NextState, StateName};

const SUPERSEDED: &str = "replaced by a newer task with its unique key";

/// The particulars of the end of a lease.
#[derive(Clone, Copy, Default)]
pub(crate) struct Particulars<'a> {
    /// Without one, the task keeps its earliest start.
    pub(crate) delay_ms: Option<u64>,
    pub(crate) error: Option<&'a str>,
    /// By default, that of a release.
    pub(crate) event: Option<EventName>,
    /// True if the task dies even if it has attempts left.
    pub(crate) is_fatal: bool,
    /// The token with which it succeeds.
    pub(crate) token: Option<LeaseToken>,
    /// The time for which it has run, if that is less than the age of the lease.
    pub(crate) running_ms: Option<u64>,
}

impl Particulars<'_> {
    pub(crate) fn delayed(delay_ms: u64) -> Self {
        Self { delay_ms: Some(delay_ms), ..Self::default() }
    }
}

impl ApplyContext<'_> {
    /// Returns the new state. `note` makes the last changes to a task that is not finished.
    pub(crate) fn end_lease(
        &mut self,
        id: TaskId,
        reason: LeaseEnd,
        particulars: Particulars<'_>,
        note: impl FnOnce(&mut Task),
    ) -> StateName {
        let Particulars { delay_ms, error, event, is_fatal, token, running_ms } = particulars;
        let (rule, event) = (reason.rule(), event.unwrap_or(EventName::Released));
        if rule.next == NextState::Finished {
            let Some(token) = token else { return self.finish_cancelled_lease(id) };
            self.succeed(id, token, running_ms);
            return StateName::Succeeded;
        }
        if rule.refunds_tokens {
            self.refund_tokens(id);
        }
        let keeps_token = self.machine.has(Feature::PastLeases);
        let counts_as = match rule.counts_as {
            CountsAs::LostLease if !self.machine.has(Feature::LostLeases) => CountsAs::Failure,
            other @ (CountsAs::Nothing | CountsAs::Failure | CountsAs::LostLease) => other,
        };
        let clears_error = reason == LeaseEnd::Failed && self.machine.has(Feature::ErrorHistory);
        let is_last = is_fatal || self.is_last_attempt(id, counts_as);
        let is_held = is_last
            && event == EventName::LeaseExpired
            && self.doubt_if_restored(id, |task| Some(task.last_lease()?.started_at()));
        let is_dead = is_last && !is_held;
        // A pass that is cut short may have acted on an outcome without recording that.
        let may_have_acted =
            counts_as != CountsAs::Nothing && self.machine.has(Feature::RetiredChildren);
        let keeps_report =
            counts_as != CountsAs::Nothing && self.machine.has(Feature::AttemptReports);
        let index = self.index.get();
        let keeps_key = rule.keeps_key && !is_dead && self.machine.has(Feature::HeldKeys);
        let ends_ttl = self.machine.has(Feature::Outages);
        let count = |task: &mut Task| {
            let keeps_key = keeps_key && task.key().is_some();
            if keeps_key != task.keeps_key() {
                task.change_past(|past| past.keeps_key = keeps_key);
            }
            // For dead letters and for consumers with rules for a loss, it is a retention.
            if ends_ttl
                && (rule.has_started || task.has_taken_steps())
                && task.died_in().is_none()
                && task.on_loss().is_none()
            {
                task.set_started(true);
            }
            if may_have_acted && task.durable().is_some_and(|it| it.children > 0) {
                task.durable_mut().step_index = index;
            }
            if keeps_report {
                task.keep_report();
            }
            if keeps_token {
                task.keep_token();
            }
            if error.is_some() || clears_error {
                task.set_error(error);
            }
            match counts_as {
                CountsAs::Nothing => task.attempt = task.attempt.saturating_sub(1),
                CountsAs::Failure => {}
                CountsAs::LostLease => task.lose_lease(),
            }
        };
        if counts_as != CountsAs::Nothing {
            // Nobody knows for how long a lost attempt has run.
            let is_known = reason == LeaseEnd::Failed;
            let now = self.machine.now();
            let task = self.machine.tasks.get(id).expect("the lease has a task");
            Self::count_attempt(&mut self.machine.types, self.undo_log.as_mut(), now, task, |ms| {
                TypeCount::Failed { ran_ms: ms.filter(|_| is_known), is_dead }
            });
        }
        if is_dead {
            self.mark_dead(id, event, |task| {
                count(task);
                note(task);
            });
            return StateName::Dead;
        }
        let now = self.machine.now();
        let due = now + Duration::from_millis(delay_ms.unwrap_or(0));
        let mut state = StateName::Unknown;
        self.change_task(id, event, |task| {
            count(task);
            match rule.next {
                _ if is_held => task.back_off(now + DELAY_MAX, now),
                NextState::Scheduled => {
                    task.forget_declines();
                    task.reschedule(TaskState::Scheduled, due);
                }
                NextState::Back => task.reschedule(TaskState::Ready, due),
                NextState::InPlace if delay_ms.is_some() => task.back_off(due, now),
                NextState::InPlace | NextState::Finished => task.set_state(TaskState::Ready),
            }
            note(task);
            state = task.state().name();
        });
        self.interrupted.extend(self.machine.tasks.first_dependent(id).map(|_| id));
        state
    }

    /// Cancels the tasks whose retry would only delay their replacement. One that has begun its durable
    /// steps, or for which others wait, goes on.
    pub(super) fn cancel_superseded(&mut self) {
        for id in std::mem::take(&mut self.interrupted) {
            let may_end =
                |it: &Task| it.is_waiting() && it.is_replaceable() && it.workflow().is_none();
            let follower = self.machine.tasks.waits.only_dependent(id);
            if self.machine.known_task(id).is_some_and(may_end)
                && follower.and_then(|it| self.machine.known_task(it)).is_some_and(Task::supersedes)
            {
                self.change_task(id, EventName::Changed, |task| task.set_error(Some(SUPERSEDED)));
                self.finish_cancelled(id);
            }
        }
    }

    fn finish_cancelled_lease(&mut self, id: TaskId) -> StateName {
        self.change_task(id, EventName::Released, Task::end_cancelled_lease);
        self.handle_cancellation(id);
        self.evict_oldest_tasks();
        StateName::Cancelled
    }

    fn is_last_attempt(&self, id: TaskId, counts_as: CountsAs) -> bool {
        let task = self.machine.tasks.get(id).expect("the caller has checked that the task exists");
        match counts_as {
            CountsAs::Nothing => false,
            CountsAs::Failure => task.is_out_of_attempts(self.settings(task.queue)),
            CountsAs::LostLease => {
                let OnLoss { stay, .. } = task.on_loss().unwrap_or_default();
                task.is_last_loss(self.settings(task.queue))
                    && !(stay && self.is_dead_letter_queue_closed(task))
            }
        }
    }

    /// Ends the lease of a cancelled task. After that, the task counts as finished.
    pub(crate) fn end_cancelled_lease(&mut self, id: TaskId) {
        self.end_lease(id, LeaseEnd::Cancelled, Particulars::default(), |_| {});
    }

    /// Ends a lease whose attempt has no known outcome (I4). A task that loses too many leases is
    /// dead, because it may be the reason why its workers die.
    pub(crate) fn lose_lease(
        &mut self,
        id: TaskId,
        error: &str,
        delay_ms: Option<u64>,
    ) -> StateName {
        let task = self.machine.tasks.get(id).expect("the caller has checked that the task exists");
        let yield_after = task.on_loss().and_then(|rule| rule.yield_after);
        let yields = yield_after.is_some_and(|attempt| task.attempt >= attempt)
            && !self.is_last_attempt(id, CountsAs::LostLease);
        let place = yields.then_some(self.machine.counters.next_task);
        self.machine.counters.next_task += u64::from(yields);
        if self.machine.has(Feature::FailureSums) {
            self.note_failure(id, Some(error));
        }
        let (error, event) = (Some(error), Some(EventName::LeaseExpired));
        let particulars = Particulars { delay_ms, error, event, ..Particulars::default() };
        self.end_lease(id, LeaseEnd::Lost, particulars, |task| {
            if yields {
                task.change_past_leases(|past| past.place = place);
            }
        })
    }
}
