//! The token buckets of keys. A key has one only from a lease until the bucket is full again.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ferry_types::Timestamp;

use super::TokenBucket;
use crate::command::Rate;
use crate::row::KeyBucketRow;

/// The number of a queue, and a key.
type Place = (u32, Arc<str>);

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct KeyBuckets {
    all: BTreeMap<Place, KeyBucket>,
    deadlines: BTreeSet<(Timestamp, Place)>,
    /// The deleted queues that still have buckets.
    deleted: BTreeSet<u32>,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct KeyBucket {
    pub(crate) tokens: TokenBucket,
    /// Differs from the setting of the queue until a change of that has reached this key.
    pub(crate) rate: Rate,
    /// True if it had no token when it last changed. The key then has no head.
    pub(crate) is_empty: bool,
}

impl KeyBucket {
    /// Returns `None` if the bucket is full.
    pub(crate) fn new(tokens: TokenBucket, rate: Rate, now: Timestamp) -> Option<Self> {
        (tokens.full_at() > now).then(|| Self {
            tokens,
            rate,
            is_empty: tokens.next_at(&rate) > now,
        })
    }

    /// Returns the time at which it has a token again, or else at which it is full.
    pub(crate) fn deadline(&self) -> Timestamp {
        if self.is_empty { self.tokens.next_at(&self.rate) } else { self.tokens.full_at() }
    }

    pub(crate) const fn to_row(self, queue: u32, key: String) -> KeyBucketRow {
        KeyBucketRow {
            queue,
            key,
            rate: self.rate,
            full_at_ns: self.tokens.to_row(),
            is_empty: self.is_empty,
        }
    }
}

impl KeyBuckets {
    pub(crate) fn get(&self, queue: u32, key: &str) -> Option<&KeyBucket> {
        if self.all.is_empty() { None } else { self.all.get(&(queue, key.into())) }
    }

    /// Returns the keys of a queue that have buckets, in order, from `first` on.
    pub(crate) fn keys(
        &self,
        queue: u32,
        first: &str,
    ) -> impl Iterator<Item = &Arc<str>> + use<'_> {
        self.all
            .range((queue, Arc::from(first))..)
            .map_while(move |((of, key), _)| (*of == queue).then_some(key))
    }

    pub(crate) fn next_deadline(&self) -> Option<&(Timestamp, Place)> {
        self.deadlines.first()
    }

    /// Adds, replaces or removes a bucket. Returns the old one and the new one.
    pub(crate) fn change(
        &mut self,
        place: Place,
        change: impl FnOnce(Option<KeyBucket>) -> Option<KeyBucket>,
    ) -> [Option<KeyBucket>; 2] {
        let queue = place.0;
        let entry = self.all.entry(place);
        let old = if let Entry::Occupied(old) = &entry { Some(*old.get()) } else { None };
        let new = change(old);
        if let Some(old) = old {
            self.deadlines.remove(&(old.deadline(), entry.key().clone()));
        }
        self.deadlines.extend(new.map(|new| (new.deadline(), entry.key().clone())));
        match (entry, new) {
            (entry, Some(new)) => *entry.or_insert(new) = new,
            (Entry::Occupied(entry), None) => _ = entry.remove(),
            (Entry::Vacant(_), None) => {}
        }
        if self.deleted.contains(&queue) && self.keys(queue, "").next().is_none() {
            self.deleted.remove(&queue);
        }
        [old, new]
    }

    pub(super) fn mark_deleted(&mut self, queue: u32) {
        if self.keys(queue, "").next().is_some() {
            self.deleted.insert(queue);
        }
    }

    /// Marks the queues of restored buckets.
    pub(crate) fn find_deleted(&mut self, is_deleted: impl Fn(u32) -> bool) {
        self.deleted.extend(self.all.keys().map(|(queue, _)| *queue).filter(|it| is_deleted(*it)));
    }

    pub(crate) fn next_deleted(&self) -> Option<Place> {
        let queue = *self.deleted.first()?;
        Some((queue, self.keys(queue, "").next()?.clone()))
    }

    pub(crate) fn restore(&mut self, row: KeyBucketRow) {
        let KeyBucketRow { queue, key, rate, full_at_ns, is_empty } = row;
        self.change((queue, key.into()), |_| {
            Some(KeyBucket { tokens: TokenBucket::from_row(full_at_ns), rate, is_empty })
        });
    }
}
