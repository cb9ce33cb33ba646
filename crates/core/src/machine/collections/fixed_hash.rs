//! A hash that is the same with every compiler and on every platform, because the results of
//! commands depend on its collisions.

use std::hash::Hasher;

use siphasher::sip::SipHasher13;

/// SipHash-1-3 with a key of zeros.
#[derive(Default)]
pub(crate) struct FixedHash(SipHasher13);

impl FixedHash {
    pub(crate) fn number(mut self, number: u64) -> Self {
        self.0.write(&number.to_le_bytes());
        self
    }

    /// Adds a text, followed by a byte that UTF-8 does not use.
    pub(crate) fn text(mut self, text: &str) -> Self {
        self.0.write(text.as_bytes());
        self.0.write(&[0xff]);
        self
    }

    pub(crate) fn finish(self) -> u64 {
        self.0.finish()
    }
}
