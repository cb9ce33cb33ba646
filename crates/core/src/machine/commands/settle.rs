mod decline;
mod late;
mod no_room;
mod start_over;

use ferry_types::limits::ERROR_BYTES_MAX;
use ferry_types::{LeaseId, LeaseToken, TaskId, Timestamp};

use super::task::wrong_state;
use crate::command::{Ack, Action, Extend, Nack, Release, Report, Settle, Settlement};
use crate::event::EventName;
use crate::machine::Machine;
use crate::machine::apply::{ApplyContext, Particulars, require_room_for};
use crate::machine::stats::Count;
use crate::machine::task::{CancelledLease, Task, TaskState, backoff_ms, truncated};
use crate::reply::{Accepted, Refused, SettleOutcome, Settled, SettledItem};
use crate::row::ReportRow;
use crate::state::StateName;
use crate::{Feature, LeaseEnd, Rejection};

const GIVEN_UP: &str = "lease given up";

impl ApplyContext<'_> {
    /// Settles leases in order and independently of each other.
    pub(crate) fn settle(&mut self, command: Settle) -> Settled {
        Settled { items: self.settle_all(command.items) }
    }

    pub(crate) fn settle_all(&mut self, items: Vec<Settlement>) -> Vec<SettledItem> {
        let outcome = |item| match self.settle_one(item) {
            Ok(accepted) => SettleOutcome::Accepted(accepted),
            Err(rejection) => SettleOutcome::Refused(Refused { rejection: Some(rejection) }),
        };
        items
            .into_iter()
            .map(outcome)
            .map(|outcome| SettledItem { outcome: Some(outcome) })
            .collect()
    }

    pub(crate) fn settle_one(&mut self, settlement: Settlement) -> Result<Accepted, Rejection> {
        let is_late_change = settlement.is_late_change();
        let Settlement { task, token, action, report } = settlement;
        let lease = LeaseId { task: TaskId::new(task), token: LeaseToken::new(token) };
        if let Some(outcome) = self.settle_cancelled(lease, action.as_ref()) {
            return outcome;
        }
        let Some(mut action) = action else { return Err(self.machine.lease_lost(lease)) };
        if is_late_change && self.machine.leased_task(lease).is_err() {
            return self.change_late(lease, action);
        }
        if let Action::Extend(Extend { records, .. }) = &mut action
            && !records.is_empty()
        {
            require_room_for(lease.task, self.machine.held_task(lease)?, records)?;
            self.append_steps(lease.task, std::mem::take(records));
        }
        if let Some(report) = report {
            self.store_report(lease, &action, *report);
        }
        let overdue = self.machine.held_task(lease).ok().filter(|it| self.machine.is_overdue(it));
        if let Some(&Task { attempt, .. }) = overdue
            && !matches!(action, Action::Extend(_) | Action::Ack(Ack { late: true, .. }))
        {
            let state = self.fail_at_time_limit(lease.task);
            return match action {
                Action::Ack(_) => Err(self.machine.lease_lost(lease)),
                Action::Nack(_) | Action::Extend(_) | Action::Release(_) => {
                    Ok(accepted(lease.task, state, attempt))
                }
            };
        }
        match self.wait_for_room(lease, &action).map_or(action, Action::Release) {
            Action::Ack(ack) => self.ack(lease, ack),
            Action::Nack(nack) => self.nack(lease, nack),
            Action::Extend(extend) => self.extend(lease, extend),
            Action::Release(release) => self.release(lease, release),
        }
    }

    /// Replaces the report of an attempt, unless the lease is invalid. The settlement that follows
    /// stores the task itself.
    fn store_report(&mut self, lease: LeaseId, action: &Action, mut report: Report) {
        let has_only_output = report.has_only_output();
        if let Some(output) = report.output.take() {
            self.append_output(lease, *output);
        }
        if has_only_output {
            return;
        }
        let is_late = matches!(action, Action::Ack(Ack { late: true, .. }))
            && self.machine.has(Feature::PastLeases);
        let late = || self.machine.late_task(lease).filter(|_| is_late);
        let Some(task) = self.machine.held_task(lease).ok().or_else(late) else { return };
        let (task, attempt) = (lease.task.get(), task.attempt);
        let at_ms = self.machine.now().as_millis();
        let Machine { tasks, queues, .. } = &mut *self.machine;
        let (slot, ..) = tasks.change(lease.task, queues, Task::begin_report);
        let row = ReportRow { task, attempt, at_ms, report, slot };
        self.changes.reports.push(((lease.task, slot), Some(row)));
    }

    /// Extends or ends the lease of a cancelled task. The rejection, or the state in the reply to an
    /// extension, notifies the worker. Returns `None` for all other leases.
    pub(crate) fn settle_cancelled(
        &mut self,
        lease: LeaseId,
        action: Option<&Action>,
    ) -> Option<Result<Accepted, Rejection>> {
        let id = lease.task;
        let task = self.machine.known_task(id)?;
        let TaskState::Cancelled {
            lease: Some(CancelledLease { lease: current, is_live }), ..
        } = task.state()
        else {
            return None;
        };
        if current.token != lease.token {
            return None;
        }
        let (attempt, expires_at, is_live) =
            (task.attempt, current.end(self.machine.counters.outage_ms), *is_live);
        if let Some(Action::Extend(extend)) = action
            && is_live
            && expires_at > self.machine.now()
            && (task.handles_cancellation() || self.machine.has(Feature::HeldKeys))
        {
            // The failure task must see the step that is still running.
            return Some(require_room_for(id, task, &extend.records).map(|()| {
                if !extend.records.is_empty() {
                    self.append_records(id, extend.records.iter().cloned());
                }
                self.move_deadline(id, extend)
            }));
        }
        if is_live {
            self.end_cancelled_lease(id);
        }
        Some(match action {
            Some(Action::Extend(_)) if expires_at > self.machine.now() => {
                let expires_at_ms = Some(expires_at.as_millis());
                Ok(Accepted { expires_at_ms, ..accepted(id, StateName::Cancelled, attempt) })
            }
            _ => Err(wrong_state(id, StateName::Cancelled)),
        })
    }

    /// Completes a task. Repeating the ack that completed it returns the same reply as long as the
    /// task is kept (I5).
    pub(crate) fn ack(&mut self, lease: LeaseId, ack: Ack) -> Result<Accepted, Rejection> {
        let id = lease.task;
        if let Some(task) = self.machine.known_task(id)
            && let TaskState::Succeeded { token, .. } = task.state()
            && (*token == lease.token || ack.late && was_late_ack(task, lease))
        {
            return Ok(accepted(id, StateName::Succeeded, task.attempt));
        }
        let (attempt, token) = match self.machine.leased_task(lease) {
            Ok(task) => (task.attempt, lease.token),
            Err(lost) => {
                let attempt =
                    self.machine.late_task(lease).filter(|_| ack.late).ok_or(lost)?.attempt;
                (attempt, self.late_token(lease))
            }
        };
        let (token, running_ms) = (Some(token), ack.running_ms);
        let particulars = Particulars { token, running_ms, ..Particulars::default() };
        self.end_lease(id, LeaseEnd::Succeeded, particulars, |_| {});
        if !ack.result.is_empty() {
            self.changes.results.push((id, ack.result));
        }
        Ok(accepted(id, StateName::Succeeded, attempt))
    }

    /// Prepares a late ack. Returns the token that the succeeded task gets.
    fn late_token(&mut self, lease: LeaseId) -> LeaseToken {
        if self.machine.has(Feature::PastLeases) {
            let token = Some(lease.token.get());
            let note = |task: &mut Task| task.change_past_leases(|past| past.late_token = token);
            self.machine.tasks.change(lease.task, &mut self.machine.queues, note);
        }
        // No two tasks may store the same token, and the caller may have made this one up.
        self.machine.counters.next_token += 1;
        LeaseToken::new(self.machine.counters.next_token - 1)
    }

    pub(crate) fn nack(&mut self, lease: LeaseId, nack: Nack) -> Result<Accepted, Rejection> {
        let attempt = self.machine.leased_task(lease)?.attempt;
        if let Some(state) = self.decline(lease.task, &nack) {
            return Ok(accepted(lease.task, state, attempt - 1));
        }
        let state = if nack.lost && !nack.dead {
            if !self.machine.has(Feature::FailureSums) {
                self.note_failure(lease.task, nack.short_error());
            }
            let error = nack.short_error().unwrap_or(GIVEN_UP);
            self.lose_lease(lease.task, error, Some(nack.delay_or(|| 0)))
        } else {
            self.fail(lease.task, EventName::Nacked, &nack)
        };
        Ok(accepted(lease.task, state, attempt))
    }

    /// Returns a failed task to its old position in the queue, after a backoff (I6). If this was
    /// the last attempt or `nack.dead` is set, the task is dead. Returns the new state.
    pub(crate) fn fail(&mut self, id: TaskId, event: EventName, nack: &Nack) -> StateName {
        let task = self.machine.tasks.get(id).expect("the caller has checked that the task exists");
        let retry = task.retry(self.settings(task.queue));
        let particulars = Particulars {
            delay_ms: Some(
                nack.delay_or(|| backoff_ms(&retry, id, task.failures_without_progress())),
            ),
            error: nack.short_error(),
            event: Some(event),
            is_fatal: nack.dead,
            ..Particulars::default()
        };
        let started_at = task.last_lease().map(|lease| lease.started_at());
        self.count(task.queue, Count::Nacked { started_at });
        self.note_failure(id, particulars.error);
        self.end_lease(id, LeaseEnd::Failed, particulars, |task| {
            if nack.decline_ms.is_none() {
                task.forget_declines();
            }
        })
    }

    /// Moves the deadline of a lease. The new duration starts now. Token and attempt stay the same.
    pub(crate) fn extend(&mut self, lease: LeaseId, extend: Extend) -> Result<Accepted, Rejection> {
        self.machine.held_task(lease)?;
        if extend.refused.is_some() {
            self.note_refusal(lease, extend.refused);
        }
        Ok(self.move_deadline(lease.task, &extend))
    }

    fn move_deadline(&mut self, id: TaskId, extend: &Extend) -> Accepted {
        let task = self.machine.tasks.get(id).expect("the caller has checked that the task exists");
        let reply = accepted(id, task.state().name(), task.attempt);
        let limit_ms = task.time_limit_ms(self.settings(task.queue));
        let now = self.machine.now();
        let (mut deadline, outage_ms) = (now, self.machine.counters.outage_ms);
        self.change_task(id, EventName::Extended, |task| {
            if let Some(running_ms) = extend.running_ms {
                task.note_start(Timestamp::from_millis(now.as_millis().saturating_sub(running_ms)));
            }
            if let Some(lease) = task.lease_mut() {
                lease.length_ms = extend.lease_ms.unwrap_or(lease.length_ms);
            }
            deadline = task.renew_lease(now, limit_ms, outage_ms);
        });
        let expires_at_ms = Some(deadline.as_millis());
        let is_overdue = self.machine.tasks.get(id).is_some_and(|it| self.machine.is_overdue(it));
        Accepted { expires_at_ms, is_overdue, ..reply }
    }

    /// Returns a task to its old position without counting the attempt.
    pub(crate) fn release(
        &mut self,
        lease: LeaseId,
        release: Release,
    ) -> Result<Accepted, Rejection> {
        let attempt = self.machine.leased_task(lease)?.attempt;
        let (id, Release { delay_ms, room, .. }) = (lease.task, release);
        if release.lost {
            return Ok(accepted(id, self.lose_lease(id, GIVEN_UP, None), attempt));
        }
        let delayed = Particulars::delayed(delay_ms);
        let state = if let Some(wake) = release.wake {
            let now = self.machine.now();
            // A record that the worker has not seen wakes the task too (I14).
            let reason = if release.keeps_key { LeaseEnd::StepBackoff } else { LeaseEnd::Waiting };
            self.end_lease(id, reason, delayed, |task| {
                task.forget_losses();
                if !task.lacks_stored_death() {
                    task.forget_passes();
                }
                task.set_wake(Some(wake));
                task.durable_mut().room = room;
                if delay_ms == 0 || task.is_woken() {
                    task.reschedule(TaskState::Ready, now);
                }
            })
        } else if room.is_some() {
            self.end_lease(id, LeaseEnd::NoRoom, delayed, |task| {
                task.set_state(TaskState::Retrying);
                task.durable_mut().room = room;
            })
        } else if delay_ms > 0 {
            self.end_lease(id, LeaseEnd::Snoozed, delayed, |_| {})
        } else {
            self.end_lease(id, LeaseEnd::Returned, Particulars::default(), |_| {})
        };
        Ok(accepted(id, state, self.find_task(id)?.attempt))
    }
}

impl Nack {
    fn short_error(&self) -> Option<&str> {
        self.error.as_deref().map(|error| truncated(error, ERROR_BYTES_MAX))
    }

    fn delay_or(&self, backoff_ms: impl FnOnce() -> u64) -> u64 {
        self.delay_ms.unwrap_or_else(backoff_ms).max(self.min_delay_ms)
    }
}

impl Machine {
    /// Returns an unfinished task if the lease can be one that it had, with its queue and payload.
    fn late_task(&self, lease: LeaseId) -> Option<&Task> {
        let token = lease.token.get();
        self.known_task(lease.task).filter(|task| {
            task.is_unfinished()
                && task.attempt > 0
                && token < self.counters.next_token
                && !self.is_lease_of_other_queue(lease.task, token)
                && (task.may_have_had(token) || !self.has(Feature::PastLeases))
        })
    }
}

fn was_late_ack(task: &Task, lease: LeaseId) -> bool {
    task.past_leases().is_some_and(|past| past.late_token == Some(lease.token.get()))
}

pub(crate) fn accepted(id: TaskId, state: StateName, attempt: u32) -> Accepted {
    Accepted { task: id.get(), state: state.into(), attempt, ..Accepted::default() }
}
