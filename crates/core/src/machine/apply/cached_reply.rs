//! Caches replies under idempotency keys, and returns them again (I9).
//!
//! The labels, locks, dependencies and requirements of a task never change. If they are large, the
//! cached reply leaves them out, and a repeated request takes them from the task.
//!
//! Keys such as `abc#0` and `abc#1` share the row `abc #` if their replies are small and arise in the
//! same entry. That row never changes, so later keys with this prefix get their own rows.

use std::collections::BTreeMap;
use std::time::Duration;

use ferry_types::TaskId;

use super::context::ApplyContext;
use super::work::TASK_STEPS;
use crate::command::Idempotency;
use crate::footprint::counted;
use crate::machine::tables::CachedReply;
use crate::rejection::IdempotencyMismatch;
use crate::reply::{NumberedKey, NumberedReplies};
use crate::{Feature, Rejection, Reply};

/// The replies to numbered keys in the current entry and their retention, by prefix.
pub(super) type NewNumberedReplies = BTreeMap<String, (NumberedReplies, u64)>;

impl ApplyContext<'_> {
    /// Returns the cached reply, or a rejection if the key belongs to a different request.
    pub(crate) fn cached_reply(
        &mut self,
        request: &Idempotency,
    ) -> Option<Result<Reply, Rejection>> {
        let Some(mut reply) = self.find_reply(request)? else {
            let key = request.key.clone();
            return Some(Err(Rejection::IdempotencyMismatch(IdempotencyMismatch { key })));
        };
        let tasks = &self.machine.tasks;
        if let Some(row) = reply.task_mut()
            && let Some(task) = tasks.get(TaskId::new(row.id))
            && counted(task.lists_bytes()) > 0
        {
            row.options = task.options().cloned().unwrap_or_default();
            row.requirements = task.requirements().map(|requirements| (**requirements).clone());
        }
        self.work.add_bytes(reply.footprint());
        // The leader reads the leased tasks again.
        if let Reply::Dequeued(dequeued) = &reply {
            for task in dequeued.leases.iter().filter_map(|it| tasks.get(TaskId::new(it.task))) {
                self.work.add(TASK_STEPS);
                self.work.add_bytes(task.footprint());
                self.work.add_payload(task.payload_bytes.into());
            }
        }
        Some(Ok(reply))
    }

    /// Returns the reply for a key. The inner option is `None` if it belongs to another request.
    fn find_reply(&self, request: &Idempotency) -> Option<Option<Reply>> {
        let cached = self.machine.idempotency.namespace(request.forwarded).find(&request.key);
        if let Some(cached) = cached.filter(|cached| cached.expires_at > self.machine.now()) {
            let is_same_request = *cached.fingerprint == *request.fingerprint;
            return Some(is_same_request.then(|| cached.reply.clone()));
        }
        let key = self.numbered_key(request)?;
        let new = self.numbered.get(key.prefix).map(|(replies, _)| replies);
        new.or_else(|| self.earlier_numbered(key.prefix))?.get(key.number, &request.fingerprint)
    }

    fn numbered_key<'a>(&self, request: &'a Idempotency) -> Option<NumberedKey<'a>> {
        let may_share = !request.forwarded && self.machine.has(Feature::NumberedKeys);
        may_share.then(|| NumberedKey::parse(&request.key)).flatten()
    }

    /// Returns the replies of an earlier entry to the keys with a prefix.
    fn earlier_numbered(&self, prefix: &str) -> Option<&NumberedReplies> {
        let (replies, expires_at) =
            self.machine.idempotency.namespace(false).find_numbered(prefix)?;
        (expires_at > self.machine.now()).then_some(replies)
    }

    /// Adds a reply to those with the same prefix. Returns false if it needs its own row.
    fn share_row(&mut self, request: &Idempotency, reply: &Reply) -> bool {
        let key = self.numbered_key(request).filter(|_| NumberedReplies::accepts(reply));
        let Some(NumberedKey { prefix, number }) = key else { return false };
        if !self.numbered.contains_key(prefix) && self.earlier_numbered(prefix).is_none() {
            self.numbered.insert(prefix.into(), (NumberedReplies::default(), request.retention_ms));
            self.work.add(TASK_STEPS);
        }
        let row = self.numbered.get_mut(prefix).filter(|(_, ms)| *ms == request.retention_ms);
        row.map(|(replies, _)| replies.push(number, &request.fingerprint, reply)).is_some()
    }

    /// Creates the rows for the replies to numbered keys, after the last command of an entry.
    pub(super) fn cache_numbered_replies(&mut self) {
        for (prefix, (replies, retention_ms)) in std::mem::take(&mut self.numbered) {
            let key = NumberedKey::row_key(&prefix);
            // The copy has no spare capacity.
            let reply = Reply::Numbered(replies.clone());
            self.insert_reply(Idempotency { key, retention_ms, ..Idempotency::default() }, reply);
        }
    }

    /// Caches a reply, which replaces any expired reply with the same key.
    pub(crate) fn cache_reply(&mut self, request: Idempotency, reply: &Reply) {
        if !is_worth_caching(reply) || self.share_row(&request, reply) {
            return;
        }
        let mut reply = reply.clone();
        if let Some(row) = reply.task_mut()
            && counted(row.lists_bytes()) > 0
            && self.machine.has(Feature::TableShares)
        {
            row.clear_lists();
        }
        self.insert_reply(request, reply);
    }

    fn insert_reply(&mut self, request: Idempotency, reply: Reply) {
        let number = self.machine.counters.next_idempotency;
        self.machine.counters.next_idempotency += 1;
        let expires_at = self.machine.now() + Duration::from_millis(request.retention_ms);
        let fingerprint = request.fingerprint.as_ref().into();
        let cached = CachedReply { key: request.key.into(), fingerprint, expires_at, reply };

        let namespace = self.machine.idempotency.namespace_mut(request.forwarded);
        self.changes.idempotency.extend(namespace.insert(number, cached));
        self.changes.idempotency.push(number);
        self.work.add(TASK_STEPS);
        self.evict_oldest_replies(request.forwarded);
    }
}

/// Returns false if the command had no effect. In that case, executing it again is harmless, and
/// its reply is not cached.
fn is_worth_caching(reply: &Reply) -> bool {
    if let Reply::Dequeued(dequeued) = reply {
        return !dequeued.leases.is_empty() || !dequeued.settled.is_empty();
    }
    if let Reply::Settled(settled) = reply {
        return settled.items.iter().any(|item| item.is_accepted());
    }
    true
}
