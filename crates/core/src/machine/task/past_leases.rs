//! The tokens and the effects of the leases that a task has had.

use ferry_types::TaskId;
use prost::Message;

use super::{PastAttempts, Task};
use crate::command::OnLoss;
use crate::row::{Output, PastLeases};

/// Number of tokens that a task keeps. Part of the format: a change needs a feature.
const TOKENS_MAX: usize = 25;

impl PastAttempts {
    pub(super) fn leases(&self) -> Option<PastLeases> {
        Some(PastLeases::decode(self.leases.as_deref()?).expect("`set_leases` has encoded them"))
    }

    pub(super) fn set_leases(&mut self, leases: Option<&PastLeases>) {
        self.leases = leases.map(|leases| leases.encode_to_vec().into());
        self.has_place = leases.is_some_and(|leases| leases.place.is_some());
    }
}

impl Task {
    pub(crate) fn past_leases(&self) -> Option<PastLeases> {
        self.past()?.leases()
    }

    /// Does nothing if the task was never leased.
    pub(crate) fn change_past_leases(&mut self, change: impl FnOnce(&mut PastLeases)) {
        self.change_past(|past| {
            let mut leases = past.leases().unwrap_or_default();
            change(&mut leases);
            past.set_leases(Some(&leases));
        });
    }

    pub(crate) fn output(&self) -> Option<Output> {
        self.past_leases()?.output
    }

    pub(crate) fn on_loss(&self) -> Option<OnLoss> {
        self.past_leases()?.on_loss
    }

    /// Returns the position of a task that has yielded. It must not change while the task is ready.
    pub(crate) fn place(&self) -> Option<TaskId> {
        self.past().filter(|past| past.has_place)?.leases()?.place.map(TaskId::new)
    }

    /// Returns the token of the current lease, if the task has lost an earlier one.
    pub(crate) fn token_after_loss(&self) -> Option<u64> {
        self.lease().filter(|_| self.lost_leases() > 0).map(|lease| lease.token.get())
    }

    /// Returns the number of failures from which the backoff follows, including the current attempt.
    pub(crate) fn failures_without_progress(&self) -> u32 {
        self.failures().saturating_sub(self.past_leases().map_or(0, |past| past.overcome_failures))
    }

    pub(crate) fn set_overcome_failures(&mut self, failures: u32) {
        if self.past_leases().map_or(0, |past| past.overcome_failures) != failures {
            self.change_past_leases(|past| past.overcome_failures = failures);
        }
    }

    /// Makes the next decline the first one.
    pub(crate) fn forget_declines(&mut self) {
        if self.past_leases().is_some_and(|past| past.declined_at_ms.is_some()) {
            self.change_past_leases(|past| past.declined_at_ms = None);
        }
    }

    /// Keeps the token of the current lease, which is about to end without an ack.
    pub(crate) fn keep_token(&mut self) {
        let token = self.lease().map(|lease| lease.token.get());
        self.change_past_leases(|past| {
            past.tokens.drain(..past.tokens.len().saturating_sub(TOKENS_MAX - 1));
            past.tokens.extend(token);
        });
    }

    /// Returns true if a lease with this token may have delivered the present payload. If the task
    /// had more leases than it knows, any older token may be one of them.
    pub(crate) fn may_have_had(&self, token: u64) -> bool {
        let past = self.past_leases();
        let ended = past.as_ref().map_or(&[][..], |past| &past.tokens);
        let mut known = ended.iter().copied().chain(self.lease().map(|lease| lease.token.get()));
        let has_others = ended.len() == TOKENS_MAX || self.attempt as usize > known.clone().count();
        let is_other = has_others && known.clone().all(|known| token < known);
        past.as_ref().is_none_or(|past| token >= past.payload_token)
            && (is_other || known.any(|known| known == token))
    }
}
