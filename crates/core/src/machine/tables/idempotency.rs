//! Cached replies by idempotency key (I9). They expire in replicated time.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use ferry_types::Timestamp;

use super::shares::Shares;
use crate::command::Idempotency;
use crate::reply::{NumberedKey, NumberedReplies, Reply};
use crate::row::{IdempotencyRow, StoredReply};

/// Separate namespaces for the keys of clients and the keys that forwarding nodes generate.
#[derive(Debug, Default, PartialEq)]
pub(crate) struct IdempotencyCache {
    callers: KeyNamespace,
    forwarders: KeyNamespace,
}

/// Cached replies of one namespace, with indexes by key and expiry.
#[derive(Debug, Default, PartialEq)]
pub(crate) struct KeyNamespace {
    numbers: BTreeMap<Arc<str>, u64>,
    replies: BTreeMap<u64, CachedReply>,
    expiries: BTreeSet<(Timestamp, u64)>,
    /// By name of the API key.
    pub(crate) shares: Shares<String, u64>,
}

#[derive(Debug, PartialEq)]
pub(crate) struct CachedReply {
    pub(crate) key: Arc<str>,
    /// A copy, because a slice would keep the whole entry in memory.
    pub(crate) fingerprint: Box<[u8]>,
    pub(crate) expires_at: Timestamp,
    pub(crate) reply: Reply,
}

impl IdempotencyCache {
    pub(crate) fn namespace(&self, forwarded: bool) -> &KeyNamespace {
        if forwarded { &self.forwarders } else { &self.callers }
    }

    pub(crate) fn namespace_mut(&mut self, forwarded: bool) -> &mut KeyNamespace {
        if forwarded { &mut self.forwarders } else { &mut self.callers }
    }

    pub(crate) fn next_expiry(&self) -> Option<Timestamp> {
        let next = |namespace: &KeyNamespace| namespace.expiries.first().map(|(at, _)| *at);
        next(&self.callers).into_iter().chain(next(&self.forwarders)).min()
    }

    /// Removes the reply that expires next and returns its number.
    pub(crate) fn remove_next_expired(&mut self) -> Option<u64> {
        let callers = self.callers.expiries.first();
        let forwarders = self.forwarders.expiries.first();
        let (_, number) = callers.into_iter().chain(forwarders).min().copied()?;
        self.callers.remove(number);
        self.forwarders.remove(number);
        Some(number)
    }

    pub(crate) fn row(&self, number: u64) -> Option<IdempotencyRow> {
        let callers = self.callers.replies.get(&number).map(|cached| (cached, false));
        let forwarders = || self.forwarders.replies.get(&number).map(|cached| (cached, true));
        let (cached, forwarded) = callers.or_else(forwarders)?;
        Some(IdempotencyRow {
            id: number,
            key: cached.key.as_ref().into(),
            forwarded,
            fingerprint: Bytes::copy_from_slice(&cached.fingerprint),
            expires_at_ms: cached.expires_at.as_millis(),
            reply: StoredReply { reply: Some(cached.reply.clone()) },
        })
    }
}

impl KeyNamespace {
    pub(crate) fn find(&self, key: &str) -> Option<&CachedReply> {
        self.numbers.get(key).and_then(|number| self.replies.get(number))
    }

    /// Returns the replies to the numbered keys with a prefix, and the time at which they expire.
    pub(crate) fn find_numbered(&self, prefix: &str) -> Option<(&NumberedReplies, Timestamp)> {
        let cached = self.find(&NumberedKey::row_key(prefix))?;
        let Reply::Numbered(replies) = &cached.reply else { return None };
        Some((replies, cached.expires_at))
    }

    /// Returns true if a key has its own row or a part of one.
    pub(crate) fn has(&self, key: &str) -> bool {
        let is_part = |key: NumberedKey<'_>| {
            self.find_numbered(key.prefix).is_some_and(|(replies, _)| replies.contains(key.number))
        };
        self.find(key).is_some() || NumberedKey::parse(key).is_some_and(is_part)
    }

    pub(crate) fn len(&self) -> u64 {
        self.replies.len() as u64
    }

    pub(crate) fn contains(&self, number: u64) -> bool {
        self.replies.contains_key(&number)
    }

    /// Adds a reply with a new number. If it replaces a reply with the same key, returns the number
    /// of that reply.
    pub(crate) fn insert(&mut self, number: u64, cached: CachedReply) -> Option<u64> {
        let replaced = self.numbers.insert(cached.key.clone(), number);
        self.expiries.insert((cached.expires_at, number));
        self.shares.insert(Idempotency::owner(&cached.key), number, cached.reply.footprint());
        self.replies.insert(number, cached);
        let (replaced, old) = self.replies.remove_entry(&replaced?)?;
        self.expiries.remove(&(old.expires_at, replaced));
        self.shares.remove(Idempotency::owner(&old.key), replaced);
        Some(replaced)
    }

    pub(crate) fn remove(&mut self, number: u64) {
        if let Some(cached) = self.replies.remove(&number) {
            self.numbers.remove(&cached.key);
            self.expiries.remove(&(cached.expires_at, number));
            self.shares.remove(Idempotency::owner(&cached.key), number);
        }
    }

    /// Returns the number of the oldest reply if there are more than `max`.
    pub(crate) fn oldest_above(&self, max: u64) -> Option<u64> {
        let over = self.len() > max;
        self.replies.keys().next().copied().filter(|_| over)
    }

    /// Checks the indexes; for tests.
    pub(crate) fn check(&self) -> Result<(), String> {
        let expected = self.replies.iter().map(|(number, cached)| (&cached.key, number));
        let numbers: BTreeMap<_, _> = expected.collect();
        let expiries: BTreeSet<_> =
            self.replies.iter().map(|(number, cached)| (cached.expires_at, *number)).collect();
        let mut shares = Shares::default();
        for (number, cached) in &self.replies {
            shares.insert(Idempotency::owner(&cached.key), *number, cached.reply.footprint());
        }
        if !self.numbers.iter().eq(numbers) || self.expiries != expiries || self.shares != shares {
            return Err("the indexes do not match the cached replies".into());
        }
        Ok(())
    }

    pub(crate) fn last_number(&self) -> Option<u64> {
        self.replies.keys().next_back().copied()
    }
}
