use std::hash::{BuildHasher, RandomState};
use std::sync::atomic::{AtomicUsize, Ordering};

use bytes::Bytes;

/// Size of the random text that payloads are taken from.
const POOL_BYTES: usize = 1 << 20;
/// Distance between the starts of consecutive payloads. It has no common factor with `POOL_BYTES`,
/// so every position is used.
const STRIDE: usize = 97_003;
/// Characters that need no escaping in JSON. There are 64, so each represents six random bits.
const ALPHABET: &[u8; 64] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_";

/// Payloads of a fixed size, taken from random text so that storage cannot compress them.
#[derive(Debug)]
pub(crate) struct Payloads {
    pool: Bytes,
    bytes: usize,
    used: AtomicUsize,
}

impl Payloads {
    pub(crate) fn new(bytes: usize) -> Self {
        let mut state = random_number() | 1;
        let text = (0..POOL_BYTES + bytes).map(|_| {
            // Xorshift is random enough to defeat compression.
            state ^= state << 13;
            state ^= state >> 7;
            state ^= state << 17;
            ALPHABET[(state >> 58) as usize]
        });
        Self { pool: text.collect(), bytes, used: AtomicUsize::new(0) }
    }

    /// Returns the size of each payload.
    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(crate) fn next(&self) -> Bytes {
        let start = self.used.fetch_add(1, Ordering::Relaxed).wrapping_mul(STRIDE) % POOL_BYTES;
        self.pool.slice(start..start + self.bytes)
    }
}

pub(crate) fn random_number() -> u64 {
    // The standard library seeds its hashers with random numbers from the operating system.
    RandomState::new().hash_one(std::process::id())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn payloads_differ_and_have_the_requested_size() {
        let payloads = Payloads::new(256);
        let (first, second) = (payloads.next(), payloads.next());
        assert_eq!((first.len(), second.len()), (256, 256));
        assert_ne!(first, second);
        assert!(first.iter().all(|byte| ALPHABET.contains(byte)));
    }

    #[test]
    fn payloads_can_be_empty() {
        assert!(Payloads::new(0).next().is_empty());
    }
}
