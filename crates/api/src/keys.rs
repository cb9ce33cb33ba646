//! Idempotency keys for clients.

use ferry_types::IdempotencyKey;

/// Generates unique idempotency keys. Each has 128 random bits from the operating system, because a
/// fork or a restored snapshot of the process would repeat any state.
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct Keys {}

impl Keys {
    /// Returns a key that was never used before.
    pub fn fresh(&self) -> IdempotencyKey {
        random_key("")
    }

    /// Like [`fresh`](Self::fresh), in the form `PREFIX#0`. For responses that share their storage,
    /// set no key: the client then numbers the writes of each request.
    pub fn numbered(&self) -> IdempotencyKey {
        random_key("#0")
    }
}

fn random_key(suffix: &str) -> IdempotencyKey {
    let mut random = [0; 16];
    getrandom::fill(&mut random).expect("the operating system has random numbers");
    let key = format!("c{:032x}{suffix}", u128::from_be_bytes(random));
    key.parse().expect("hexadecimal digits and the suffix are visible ASCII")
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
