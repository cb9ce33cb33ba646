use ferry_core::command::{Ack, Action, Nack, QueueSettings, Release, Settlement};
use ferry_core::rejection::{LeaseLost, LeaseNotFound};
use ferry_core::reply::{Accepted, Refused, SettleOutcome, SettledItem};
use ferry_core::row::{ReportRow, TaskRow};
use ferry_core::{EventName, Rejection, StateName};

use super::events::finishing_event;
use super::inheritance::stored_end;
use super::operate::wrong_state;
use super::times::{count_ttl_from, note_start};
use super::{Reference, Task};

impl Reference {
    pub(crate) fn settle_all(&mut self, items: Vec<Settlement>) -> Vec<SettledItem> {
        let mut outcomes = Vec::new();
        for item in items {
            let outcome = match self.settle(item) {
                Ok(accepted) => SettleOutcome::Accepted(accepted),
                Err(rejection) => SettleOutcome::Refused(Refused { rejection: Some(rejection) }),
            };
            outcomes.push(SettledItem { outcome: Some(outcome) });
            self.update_turns();
        }
        outcomes
    }

    pub(crate) fn settle(&mut self, item: Settlement) -> Result<Accepted, Rejection> {
        let Settlement { task: id, token, action, report } = item;
        let is_visible = |task: &&Task| task.row.id == id && !task.is_queue_deleted();
        let Some(task) = self.tasks.iter().find(is_visible) else {
            return Err(Rejection::LeaseNotFound(LeaseNotFound { task: id, token }));
        };
        let (state, attempt) = (task.row.state(), task.row.attempt);
        let shows_token = task.row.token == Some(token);
        let accepted = |state: StateName, attempt| Accepted {
            task: id,
            state: state.into(),
            attempt,
            ..Accepted::default()
        };
        let past = task.row.past_leases.clone().unwrap_or_default();
        let is_late = matches!(action, Some(Action::Ack(Ack { late: true, .. })));
        let is_repeated = shows_token || (is_late && past.late_token == Some(token));
        if state == StateName::Succeeded && is_repeated && matches!(action, Some(Action::Ack(_))) {
            return Ok(accepted(state, attempt));
        }
        if state == StateName::Cancelled && shows_token {
            let expires_at_ms = task.row.expires_at_ms;
            if let Some(Action::Extend(extend)) = &action
                && task.row.held
                && expires_at_ms > Some(self.now)
            {
                return Ok(self.extend(id, extend));
            }
            if task.row.held {
                self.end_cancelled_lease(id);
            }
            if let Some(Action::Extend(_)) = action
                && expires_at_ms > Some(self.now)
            {
                return Ok(Accepted { expires_at_ms, ..accepted(state, attempt) });
            }
            return Err(wrong_state(id, state));
        }
        let is_live = task.row.expires_at_ms.is_some_and(|at| at > self.now);
        let is_lost = state != StateName::Leased || !shows_token || !is_live;
        let first_token = task.row.moved.as_ref().map_or(0, |moved| moved.first_token);
        let is_forgotten = past.tokens.len() == 25 && token < past.tokens[0];
        let was_own = (shows_token || past.tokens.contains(&token) || is_forgotten)
            && token >= first_token.max(past.payload_token);
        if is_lost && !(is_late && was_own && task.is_unfinished() && attempt > 0) {
            let state = state.into();
            return Err(Rejection::LeaseLost(LeaseLost { task: id, token, state, attempt }));
        }
        if let Some(report) = report {
            let (at_ms, task) = (self.now, self.task_mut(id));
            let slot = task.row.past_leases.as_mut().map_or(0, |past| {
                past.earlier_reports += u32::from(std::mem::take(&mut past.is_report_final));
                past.earlier_reports % 10
            });
            let row = ReportRow { task: id, attempt, at_ms, report: *report, slot };
            (task.report, task.row.has_report) = (Some(row), true);
        }
        let is_overdue = !is_lost && self.is_overdue(id);
        if is_overdue && !is_late && !matches!(action, Some(Action::Extend(_))) {
            let state = self.fail_at_time_limit(id);
            return match (action, self.find_task(id).map(|it| &it.row)) {
                (Some(Action::Ack(_)), Ok(&TaskRow { state, attempt, .. })) => {
                    Err(Rejection::LeaseLost(LeaseLost { task: id, token, state, attempt }))
                }
                (Some(Action::Ack(_)), Err(_)) => {
                    Err(Rejection::LeaseNotFound(LeaseNotFound { task: id, token }))
                }
                _ => Ok(accepted(state, attempt)),
            };
        }
        let is_lost = is_lost || is_overdue;
        match action.expect("random settlements have an action") {
            Action::Ack(ack) => {
                if is_lost {
                    self.last_token += 1;
                    self.task_mut(id).row.past_leases.get_or_insert_default().late_token =
                        Some(token);
                }
                self.ack(id, if is_lost { self.last_token } else { token }, ack);
                Ok(accepted(StateName::Succeeded, attempt))
            }
            Action::Nack(nack) => Ok(match self.decline(id, &nack) {
                Some(state) => accepted(state, attempt - 1),
                None if nack.lost && !nack.dead => {
                    let delay_ms = nack.delay_ms.unwrap_or(0).max(nack.min_delay_ms);
                    let error = nack.error.as_deref().unwrap_or("lease given up");
                    accepted(self.lose_lease(id, error, Some(delay_ms)), attempt)
                }
                None => accepted(self.nack(id, EventName::Nacked, nack), attempt),
            }),
            Action::Extend(extend) => Ok(self.extend(id, &extend)),
            Action::Release(Release { lost: true, .. }) => {
                Ok(accepted(self.expire_lease(id, "lease given up"), attempt))
            }
            Action::Release(Release { delay_ms, .. }) => {
                let due = self.now + delay_ms;
                let row = &mut self.task_mut(id).row;
                row.attempt -= 1;
                let state = if delay_ms == 0 { StateName::Ready } else { StateName::Scheduled };
                if delay_ms > 0 {
                    forget_declines(row);
                    row.run_at_ms = Some(due);
                    count_ttl_from(row, due);
                    note_start(row);
                }
                self.change_state(id, EventName::Released, state);
                Ok(accepted(state, attempt - 1))
            }
        }
    }

    fn ack(&mut self, id: u64, token: u64, Ack { result, .. }: Ack) {
        self.task_mut(id).result = result;
        self.finish(id, StateName::Succeeded);
        for task in self.tasks.iter_mut().filter(|task| task.row.id == id) {
            task.row.token = Some(token);
        }
    }

    /// Changes a task to a final state other than dead.
    pub(crate) fn finish(&mut self, id: u64, state: StateName) {
        let now = self.now;
        let retention = self.settings(id).result_retention_ms;
        self.change_state(id, finishing_event(state), state);
        let task = self.task_mut(id);
        task.row.finished_at_ms = Some(now);
        let kept_until = task.kept_until(now + retention);
        task.row.kept_until_ms = stored_end(kept_until, now + retention);
        if kept_until <= now && !task.row.kept_for_workflow {
            return self.remove(|task| task.row.id == id);
        }
        self.record_finished(id, state != StateName::Succeeded);
    }

    pub(crate) fn decline(&mut self, id: u64, nack: &Nack) -> Option<StateName> {
        let now = self.now;
        let past = self.task(id).row.past_leases.clone().unwrap_or_default();
        let first = past.declined_at_ms.unwrap_or(now);
        if nack.dead || nack.decline_ms? <= now - first {
            return None;
        }
        if nack.error.is_some() {
            self.count_failure(id, nack.error.as_deref());
            self.task_mut(id).row.last_error.clone_from(&nack.error);
        }
        self.refund_tokens(id);
        let due = now
            + nack
                .delay_ms
                .unwrap_or(((now - first) / 2).clamp(1_000, 60_000))
                .max(nack.min_delay_ms);
        let task = self.task_mut(id);
        task.jitter = 0;
        task.row.attempt -= 1;
        task.row.past_leases.get_or_insert_default().declined_token = task.row.token;
        task.row.past_leases.get_or_insert_default().declined_at_ms =
            if nack.decline_ms == Some(u64::MAX) { past.declined_at_ms } else { Some(first) };
        task.row.run_at_ms = (due != task.row.enqueued_at_ms).then_some(due);
        let state = if due == now { StateName::Ready } else { StateName::Retrying };
        let event = if nack.error.is_some() { EventName::Nacked } else { EventName::Released };
        self.change_state(id, event, state);
        Some(state)
    }

    pub(crate) fn nack(
        &mut self,
        id: u64,
        event: EventName,
        Nack { error, delay_ms, dead, decline_ms, min_delay_ms, .. }: Nack,
    ) -> StateName {
        let out_of_attempts = self.is_out_of_attempts(id);
        let now = self.now;
        let standard = self.settings(id).retry;
        self.count_failure(id, error.as_deref());
        let task = self.task_mut(id);
        let retry = task.row.options.retry.as_deref().copied().unwrap_or(standard);
        task.row.last_error = error;
        note_start(&mut task.row);
        if decline_ms.is_none() {
            forget_declines(&mut task.row);
        }
        if dead || out_of_attempts {
            self.mark_dead(id, event);
            return StateName::Dead;
        }
        // The tests only use multipliers that are whole numbers, so nothing is rounded.
        let mut backoff = retry.initial_ms;
        for _ in 1..task.row.attempt - task.row.lost_leases {
            backoff = (backoff * u64::from(retry.multiplier_milli) / 1_000).min(1 << 40);
        }
        let backoff = backoff.min(retry.max_ms);
        let delay = delay_ms.unwrap_or(backoff).max(min_delay_ms);
        let jitter = backoff * u64::from(retry.jitter_milli) / 1_000;
        task.jitter = if delay_ms.is_none() { jitter } else { 0 };
        let due = now + delay;
        task.row.run_at_ms = (due != task.row.enqueued_at_ms).then_some(due);
        let state = if delay == 0 { StateName::Ready } else { StateName::Retrying };
        self.change_state(id, event, state);
        state
    }

    pub(crate) fn expire_lease(&mut self, id: u64, error: &str) -> StateName {
        self.lose_lease(id, error, None)
    }

    fn lose_lease(&mut self, id: u64, error: &str, delay_ms: Option<u64>) -> StateName {
        let now = self.now;
        self.count_failure(id, Some(error));
        let standard = self.settings(id).max_lost_leases;
        let row = &mut self.task_mut(id).row;
        row.last_error = Some(error.into());
        row.lost_leases += 1;
        note_start(row);
        let own = row.options.attempt_limits.as_ref().and_then(|own| own.max_lost_leases);
        let max = own.unwrap_or(standard);
        if max != 0 && row.lost_leases >= max {
            self.mark_dead(id, EventName::LeaseExpired);
            StateName::Dead
        } else {
            if let Some(due) = delay_ms.map(|delay| now + delay) {
                row.run_at_ms = (due != row.enqueued_at_ms).then_some(due);
                self.task_mut(id).jitter = 0;
            }
            let state = if delay_ms > Some(0) { StateName::Retrying } else { StateName::Ready };
            self.change_state(id, EventName::LeaseExpired, state);
            state
        }
    }

    /// The errors of random tests have no digits and only one line.
    fn count_failure(&mut self, id: u64, error: Option<&str>) {
        let (task, now) = (self.task(id), self.now);
        let task_type = task.row.options.task_type.clone().unwrap_or_default();
        let group = (task.queue.clone(), task_type, error.unwrap_or_default().to_owned());
        let (count, _, last_at, last_task) =
            self.failures.entry(group).or_insert((0, now, now, id));
        (*count, *last_at, *last_task) = (*count + 1, now, id);
    }

    pub(crate) fn mark_dead(&mut self, id: u64, event: EventName) {
        let now = self.now;
        let retention = self.settings(id).dead_retention_ms;
        self.change_state(id, event, StateName::Dead);
        let task = self.task_mut(id);
        let kept_until = retention.map(|retention| task.kept_until(now + retention));
        task.row.finished_at_ms = Some(now);
        task.row.kept_until_ms =
            kept_until.zip(retention).map_or(Some(0), |(end, ms)| stored_end(end, now + ms));
        if self.move_to_dead_letter_queue(id) {
            return;
        }
        if kept_until.is_some_and(|at| at <= now) {
            return self.remove(|task| task.row.id == id);
        }
        self.record_finished(id, true);
    }

    pub(crate) fn is_out_of_attempts(&self, id: u64) -> bool {
        let row = &self.task(id).row;
        let max = row.options.max_attempts.unwrap_or(self.settings(id).max_attempts);
        max != 0 && row.attempt - row.lost_leases >= max
    }

    pub(crate) fn settings(&self, id: u64) -> QueueSettings {
        self.queues[&self.task(id).queue].settings.clone()
    }

    pub(crate) fn task(&self, id: u64) -> &Task {
        self.tasks.iter().find(|task| task.row.id == id).expect("the caller has found the task")
    }

    pub(crate) fn task_mut(&mut self, id: u64) -> &mut Task {
        self.tasks.iter_mut().find(|task| task.row.id == id).expect("the caller has found the task")
    }
}

pub(crate) fn forget_declines(row: &mut ferry_core::row::TaskRow) {
    row.past_leases.iter_mut().for_each(|past| past.declined_at_ms = None);
}
