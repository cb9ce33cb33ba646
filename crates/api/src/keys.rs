//! Idempotency keys for clients, and for nodes that forward a write.

use std::sync::atomic::{AtomicU64, Ordering};

use ferry_types::IdempotencyKey;

/// Number of numbered keys with the same prefix.
const GROUP_SIZE: u64 = 64;

/// Generates unique idempotency keys from 128 random bits and a counter.
#[derive(Debug)]
pub struct Keys {
    prefix: String,
    next: AtomicU64,
}

impl Default for Keys {
    fn default() -> Self {
        let mut random = [0; 16];
        getrandom::fill(&mut random).expect("the operating system has random numbers");
        let prefix = format!("c{:032x}", u128::from_be_bytes(random));
        Self { prefix, next: AtomicU64::new(1) }
    }
}

impl Keys {
    /// Returns a key that was never used before.
    pub fn fresh(&self) -> IdempotencyKey {
        let number = self.next.fetch_add(1, Ordering::Relaxed);
        let key = format!("{}.{number}", self.prefix);
        key.parse().expect("hexadecimal digits and a number are visible ASCII")
    }

    /// Like [`fresh`](Self::fresh), but the responses to consecutive keys can share their storage.
    pub fn numbered(&self) -> IdempotencyKey {
        let number = self.next.fetch_add(1, Ordering::Relaxed);
        let key = format!("{}.{}#{}", self.prefix, number / GROUP_SIZE, number % GROUP_SIZE);
        key.parse().expect("hexadecimal digits and numbers are visible ASCII")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_are_unique_within_and_across_clients() {
        let (one, other) = (Keys::default(), Keys::default());
        let keys = [
            one.fresh(),
            one.fresh(),
            one.numbered(),
            one.numbered(),
            other.fresh(),
            other.fresh(),
        ];
        for (index, key) in keys.iter().enumerate() {
            assert!(!keys[..index].contains(key), "{key} was generated twice");
        }
    }
}
