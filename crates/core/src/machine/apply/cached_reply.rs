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
use crate::machine::Machine;
use crate::machine::tables::{CachedReply, Namespace};
use crate::rejection::{IdempotencyMismatch, OutOfOrder};
use crate::reply::{NumberedKey, NumberedReplies};
use crate::row::ReplyKind;
use crate::{Feature, Rejection, Reply};

/// Maximum number of rows for one prefix. The largest request is spread over five entries.
const NUMBERED_ROWS_MAX: usize = 8;

/// The replies to numbered keys in the current entry with their retention and kind, by prefix.
/// Those of clients come first, then those of nodes.
pub(super) type NewNumberedReplies = [BTreeMap<String, (NumberedReplies, u64, ReplyKind)>; 2];

impl Machine {
    /// Returns the reply that a repetition of this request would get.
    pub fn stored_reply(&self, request: &Idempotency) -> Option<Reply> {
        self.find_reply(request, &NewNumberedReplies::default())?
    }

    /// Returns the reply for a key. The inner option is `None` if it belongs to another request.
    fn find_reply(&self, request: &Idempotency, new: &NewNumberedReplies) -> Option<Option<Reply>> {
        let cached =
            self.idempotency.namespace(Namespace::of_request(request.forwarded)).find(&request.key);
        if let Some(cached) = cached.filter(|cached| cached.expires_at > self.now()) {
            let is_same_request = *cached.fingerprint == *request.fingerprint;
            return Some(is_same_request.then(|| self.with_lists(cached.reply.clone())));
        }
        let key = self.numbered_key(request)?;
        let new = new[usize::from(request.forwarded)].get(key.prefix).map(|(replies, ..)| replies);
        new.into_iter()
            .chain(self.earlier_numbered(key.prefix, request.forwarded))
            .find_map(|replies| replies.get(key.number, &request.fingerprint))
            .map(|reply| reply.map(|it| self.with_lists(it)))
    }

    fn numbered_key<'a>(&self, request: &'a Idempotency) -> Option<NumberedKey<'a>> {
        let may_share = self.has(if request.forwarded {
            Feature::NumberedNodeKeys
        } else {
            Feature::NumberedKeys
        });
        may_share.then(|| NumberedKey::parse(&request.key)).flatten()
    }

    /// Returns the replies of earlier entries to the keys with a prefix.
    fn earlier_numbered(
        &self,
        prefix: &str,
        forwarded: bool,
    ) -> impl Iterator<Item = &NumberedReplies> {
        let rows =
            self.idempotency.namespace(Namespace::of_request(forwarded)).find_numbered(prefix);
        rows.filter(|(_, expires_at)| *expires_at > self.now()).map(|(replies, _)| replies)
    }

    /// Returns true if the keys with a prefix may get another shared row.
    fn has_room_for_numbered(&self, prefix: &str, forwarded: bool) -> bool {
        let rows = || {
            self.idempotency
                .namespace(Namespace::of_request(forwarded))
                .find_numbered(prefix)
                .count()
        };
        self.earlier_numbered(prefix, forwarded).next().is_none()
            || self.has(Feature::SplitRequests) && rows() < NUMBERED_ROWS_MAX
    }

    fn with_lists(&self, mut reply: Reply) -> Reply {
        if let Some(row) = reply.task_mut()
            && let Some(task) = self.tasks.get(TaskId::new(row.id))
            && counted(task.lists_bytes()) > 0
        {
            let (options, own) = (task.to_options(), &mut row.options);
            (own.labels, own.locks, own.depends_on) =
                (options.labels, options.locks, options.depends_on);
            row.requirements = task.requirements().map(|requirements| (**requirements).clone());
        }
        reply
    }

    fn kind_of(&self, reply: &Reply) -> ReplyKind {
        match matches!(reply, Reply::Dequeued(_) | Reply::Settled(_)) {
            _ if !self.has(Feature::WorkerReplies) => ReplyKind::Unmarked,
            true => ReplyKind::Worker,
            false => ReplyKind::Other,
        }
    }
}

impl ApplyContext<'_> {
    /// Returns the cached reply, or a rejection if the key belongs to a different request.
    pub(crate) fn cached_reply(
        &mut self,
        request: &Idempotency,
    ) -> Option<Result<Reply, Rejection>> {
        let Some(reply) = self.machine.find_reply(request, &self.numbered)? else {
            let key = request.key.clone();
            return Some(Err(Rejection::IdempotencyMismatch(IdempotencyMismatch { key })));
        };
        let tasks = &self.machine.tasks;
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

    /// Rejects a request that would overtake another one.
    pub(crate) fn require_predecessors(&mut self, request: &Idempotency) -> Result<(), Rejection> {
        for key in &request.after {
            let earlier = Idempotency { key: key.clone(), ..Idempotency::default() };
            self.work.add(TASK_STEPS);
            self.machine
                .find_reply(&earlier, &self.numbered)
                .ok_or(Rejection::OutOfOrder(OutOfOrder {}))?;
        }
        Ok(())
    }

    /// Adds a reply to those with the same prefix. Returns false if it needs its own row.
    fn share_row(&mut self, request: &Idempotency, reply: &Reply) -> bool {
        let key = self.machine.numbered_key(request).filter(|_| NumberedReplies::accepts(reply));
        let Some(NumberedKey { prefix, number }) = key else { return false };
        let kind = self.machine.kind_of(reply);
        let rows = &mut self.numbered[usize::from(request.forwarded)];
        if !rows.contains_key(prefix)
            && self.machine.has_room_for_numbered(prefix, request.forwarded)
        {
            let row = (NumberedReplies::default(), request.retention_ms, kind);
            rows.insert(prefix.into(), row);
            self.work.add(TASK_STEPS);
        }
        let row = rows.get_mut(prefix).filter(|(_, ms, _)| *ms == request.retention_ms);
        let Some((replies, _, kind_of_row)) = row else { return false };
        replies.push(number, &request.fingerprint, reply);
        // A row belongs to workers only if all its replies do.
        *kind_of_row = kind.max(*kind_of_row);
        true
    }

    /// Creates the rows for the replies to numbered keys, after the last command of an entry.
    pub(crate) fn cache_numbered_replies(&mut self) {
        [false, true].into_iter().for_each(|forwarded| self.cache_numbered_replies_of(forwarded));
    }

    fn cache_numbered_replies_of(&mut self, forwarded: bool) {
        for (prefix, (replies, retention_ms, kind)) in
            std::mem::take(&mut self.numbered[usize::from(forwarded)])
        {
            let key = match self.machine.earlier_numbered(&prefix, forwarded).next() {
                None => NumberedKey::row_key(&prefix),
                Some(_) => NumberedKey::further_row_key(&prefix, &replies),
            };
            // The copy has no spare capacity.
            let reply = Reply::Numbered(replies.clone());
            let request = Idempotency { key, retention_ms, forwarded, ..Idempotency::default() };
            self.insert_reply(request, kind, reply);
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
        self.insert_reply(request, self.machine.kind_of(&reply), reply);
    }

    pub(super) fn insert_reply(&mut self, request: Idempotency, kind: ReplyKind, reply: Reply) {
        let number = self.machine.counters.next_idempotency;
        self.machine.counters.next_idempotency += 1;
        let expires_at = self.machine.now() + Duration::from_millis(request.retention_ms);
        let fingerprint = request.fingerprint.as_ref().into();
        let cached = CachedReply { key: request.key.into(), fingerprint, expires_at, reply, kind };
        let name = Namespace::of(request.forwarded, kind);

        let namespace = self.machine.idempotency.namespace_mut(name);
        self.changes.idempotency.extend(namespace.insert(number, cached));
        self.changes.idempotency.push(number);
        self.work.add(TASK_STEPS);
        self.evict_oldest_replies(name);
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
