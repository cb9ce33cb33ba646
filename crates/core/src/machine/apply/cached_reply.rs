//! Caches replies under idempotency keys, and returns them again (I9).
//!
//! The labels, locks, dependencies and requirements of a task never change. If they are large, the
//! cached reply leaves them out, and a repeated request takes them from the task.

use std::time::Duration;

use ferry_types::TaskId;

use super::context::ApplyContext;
use super::work::TASK_STEPS;
use crate::command::Idempotency;
use crate::footprint::counted;
use crate::machine::tables::CachedReply;
use crate::rejection::IdempotencyMismatch;
use crate::{Feature, Rejection, Reply};

impl ApplyContext<'_> {
    /// Returns the cached reply, or a rejection if the key belongs to a different request.
    pub(crate) fn cached_reply(
        &mut self,
        request: &Idempotency,
    ) -> Option<Result<Reply, Rejection>> {
        let cached = self.machine.idempotency.namespace(request.forwarded).find(&request.key)?;
        if cached.expires_at <= self.machine.now() {
            return None;
        }
        if *cached.fingerprint != *request.fingerprint {
            let key = request.key.clone();
            return Some(Err(Rejection::IdempotencyMismatch(IdempotencyMismatch { key })));
        }
        let (mut reply, tasks) = (cached.reply.clone(), &self.machine.tasks);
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

    /// Caches a reply, which replaces any expired reply with the same key.
    pub(crate) fn cache_reply(&mut self, request: Idempotency, reply: &Reply) {
        if !is_worth_caching(reply) {
            return;
        }
        let mut reply = reply.clone();
        if let Some(row) = reply.task_mut()
            && counted(row.lists_bytes()) > 0
            && self.machine.has(Feature::TableShares)
        {
            row.clear_lists();
        }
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
