//! The idempotency keys that a node gives to the writes that it forwards.

use std::sync::atomic::{AtomicU64, Ordering};

use ferry_types::IdempotencyKey;

/// Number of numbered keys with the same prefix.
const GROUP_SIZE: u64 = 64;

/// Counts after a random prefix. Unlike a client, a node never runs beside a copy of itself.
#[derive(Debug)]
pub(super) struct Keys {
    prefix: IdempotencyKey,
    next: AtomicU64,
}

impl Default for Keys {
    fn default() -> Self {
        Self { prefix: ferry_api::Keys::default().fresh(), next: AtomicU64::new(1) }
    }
}

impl Keys {
    /// Returns a key that was never used before.
    pub(super) fn fresh(&self) -> IdempotencyKey {
        let number = self.next.fetch_add(1, Ordering::Relaxed);
        let key = format!("{}.{number}", self.prefix);
        key.parse().expect("a generated key and a number are visible ASCII")
    }

    /// Like [`fresh`](Self::fresh), but the responses to consecutive keys can share their storage.
    pub(super) fn numbered(&self) -> IdempotencyKey {
        let number = self.next.fetch_add(1, Ordering::Relaxed);
        let key = format!("{}.{}#{}", self.prefix, number / GROUP_SIZE, number % GROUP_SIZE);
        key.parse().expect("a generated key and numbers are visible ASCII")
    }
}
