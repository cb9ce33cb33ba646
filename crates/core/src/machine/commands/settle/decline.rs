//! A worker declines a task that it cannot run, for example because its code is too old.

use std::time::Duration;

use ferry_types::TaskId;
use ferry_types::limits::DELAY_MAX;

use crate::LeaseEnd;
use crate::command::Nack;
use crate::event::EventName;
use crate::machine::apply::{ApplyContext, Particulars};
use crate::machine::queue::TokenBucket;
use crate::machine::task::Task;
use crate::state::StateName;

/// Bounds of the backoff, which is half of the time since the first decline.
const BACKOFF_MIN_MS: u64 = 1_000;
const BACKOFF_MAX_MS: u64 = 60_000;

impl ApplyContext<'_> {
    /// Makes a leased task back off without counting its attempt. It keeps its position and its key.
    /// Returns its new state, or `None` if the nack is an ordinary failure.
    pub(super) fn decline(&mut self, id: TaskId, nack: &Nack) -> Option<StateName> {
        let limit_ms = nack.decline_ms.filter(|_| !nack.dead)?;
        let now = self.machine.now();
        let past = self.machine.tasks.get(id)?.past_leases();
        let first_ms = past.and_then(|past| past.declined_at_ms).unwrap_or(now.as_millis());
        let waited_ms = now.as_millis().saturating_sub(first_ms);
        if waited_ms >= limit_ms {
            return None;
        }
        let delay_ms = nack.delay_or(|| (waited_ms / 2).clamp(BACKOFF_MIN_MS, BACKOFF_MAX_MS));
        let error = nack.short_error();
        let is_limited = Duration::from_millis(limit_ms) < DELAY_MAX;
        if error.is_some() {
            self.note_failure(id, error);
        }
        let event = error.and(Some(EventName::Nacked));
        let particulars = Particulars { error, event, ..Particulars::delayed(delay_ms) };
        Some(self.end_lease(id, LeaseEnd::Declined, particulars, |task| {
            task.change_past_leases(|past| {
                past.declined_token = past.tokens.last().copied();
                past.declined_at_ms = past.declined_at_ms.or(is_limited.then_some(first_ms));
            });
        }))
    }

    /// Returns true if a task would die with a worker that had no time to decline it. `culprit` is the
    /// worker's first lease of a task that has lost one, beside which it runs no such task.
    pub(crate) fn is_bystander(&self, task: &Task, culprit: Option<u64>) -> bool {
        task.past_leases().is_some_and(|past| past.declined_token.is_some())
            && task.token_after_loss() > culprit
            && task.is_last_loss(self.settings(task.queue))
    }

    /// Declines a bystander in place of its worker.
    pub(crate) fn spare(&mut self, id: TaskId) {
        self.decline(
            id,
            &Nack { delay_ms: Some(0), decline_ms: Some(u64::MAX), ..Nack::default() },
        );
    }

    /// Returns the tokens of a lease to its rate limits.
    pub(crate) fn refund_tokens(&mut self, id: TaskId) {
        self.change_key_tokens(id, TokenBucket::refund);
        let Some(task) = self.machine.tasks.get(id) else { return };
        let is_exempt = self.is_exempt_from_rates(task);
        let (limits, queue) = self.machine.queues.limits_and_queue(task.queue);
        let mut has_rate = !is_exempt && queue.bucket.refund(queue.settings.rate.as_ref());
        if has_rate && self.changes.queues.insert(task.queue) {
            self.work.add_bytes(queue.settings.footprint());
        }
        limits.for_each_applicable(queue.name.as_str(), task, |name, limit| {
            let applies = !is_exempt || limit.settings.scope.task_type.is_some();
            if applies && limit.bucket.refund(limit.settings.rate.as_ref()) {
                self.changes.limits.insert(name.into());
                has_rate = true;
            }
        });
        if has_rate {
            *self.changes.wakeups_by_queue.entry(task.queue).or_default() += 1;
        }
    }
}
