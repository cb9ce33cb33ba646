//! Seals the values and prefixes the names of all requests, and reverses that in responses.
//! `docs/internals/envelopes.md` has the format.
//!
//! `parts` finds the values and names in JSON. `encoding` and `decoding` replace only these, so all
//! other bytes stay. A worker opens payloads and stores results itself, while it extends their leases.

mod decoding;
mod encoding;
mod keys;
mod parts;
mod store;

use std::sync::Arc;

use serde_json::value::RawValue;

use crate::{Client, Error};
pub(crate) use encoding::Encoding;
pub(crate) use keys::Key;
pub use keys::SealingKeys;
pub use store::ValueStore;

/// Size of JSON above which a value goes to the store, if there is one.
const INLINE_BYTES_MAX: usize = 64 << 10;
const PREFIX_BYTES_MAX: usize = 40;

/// A setting is `None` unless the program or its environment has chosen it.
#[derive(Clone, Debug, Default)]
pub(crate) struct Codec {
    pub(crate) keys: Option<SealingKeys>,
    pub(crate) store: Option<Arc<dyn store::Store>>,
    /// Empty, or with its final dot.
    prefix: Option<String>,
}

/// The values of a response that a client opens.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Opening {
    /// Values that need neither the store nor a missing key. The others stay envelopes.
    Inline,
    /// All, or else the request fails.
    Whole,
    /// Like `Whole`, but like `Inline` for payloads.
    Outcome,
    /// Like `Inline`, but no payloads. In requests, results that are envelopes pass.
    Worker,
    /// None, and requests stay as they are.
    Never { announces_keys: bool },
}

impl Codec {
    pub(crate) fn set_prefix(&mut self, prefix: &str) {
        self.prefix = Some(if prefix.is_empty() { String::new() } else { format!("{prefix}.") });
    }

    /// Takes the missing settings from another codec, and then from the environment.
    pub(crate) fn or_env(mut self, other: &Self) -> Result<Self, Error> {
        let variable = |name| std::env::var_os(name).filter(|it| !it.is_empty());
        self.store = self.store.or_else(|| other.store.clone());
        self.keys = self.keys.or_else(|| other.keys.clone());
        self.prefix = self.prefix.or_else(|| other.prefix.clone());
        if let (None, Some(file)) = (&self.keys, variable("FERRY_SEALING_KEYS_FILE")) {
            self.keys = Some(SealingKeys::read(file)?);
        }
        if let (None, Some(prefix)) = (&self.prefix, variable("FERRY_PREFIX")) {
            self.set_prefix(&prefix.to_string_lossy());
        }
        Ok(self)
    }

    pub(crate) fn checked(self) -> Result<Arc<Self>, Error> {
        let prefix = self.prefix().strip_suffix('.').unwrap_or_default();
        let is_allowed = |it: char| it.is_ascii_alphanumeric() || "_-".contains(it);
        if prefix.len() > PREFIX_BYTES_MAX || !prefix.chars().all(is_allowed) {
            return Err(Error::Invalid(format!(
                "a prefix has up to {PREFIX_BYTES_MAX} of the characters A-Z a-z 0-9 _ -, not {prefix:?}"
            )));
        }
        Ok(Arc::new(self))
    }

    pub(crate) fn prefix(&self) -> &str {
        self.prefix.as_deref().unwrap_or_default()
    }

    /// Returns true if a value goes to the store, so that the limits of the nodes do not apply to it.
    pub(crate) fn stores(&self, value: &RawValue) -> bool {
        self.store.is_some() && value.get().len() > INLINE_BYTES_MAX
    }

    /// Returns the keys in their order, with `None` for `plain`.
    fn keys(&self) -> &[Option<Arc<Key>>] {
        self.keys.as_ref().map_or(&[], |it| &it.0)
    }

    fn sealing_key(&self) -> Option<&Key> {
        self.keys().first()?.as_deref()
    }
}

impl Client {
    /// Returns a client that neither seals nor opens values, and adds no prefix. It is for programs
    /// that carry the tasks of others. Only with `announces_keys` does it get those of sealed queues.
    #[must_use]
    pub fn passing_envelopes(&self, announces_keys: bool) -> Self {
        self.opening(Opening::Never { announces_keys })
    }

    /// A client that passes envelopes keeps doing so.
    pub(crate) fn opening(&self, opening: Opening) -> Self {
        let is_kept = self.passes_envelopes() && !matches!(opening, Opening::Never { .. });
        Self { opening: if is_kept { self.opening } else { opening }, ..self.clone() }
    }

    pub(crate) fn announces_keys(&self) -> bool {
        if let Opening::Never { announces_keys } = self.opening {
            return announces_keys;
        }
        self.codec.keys().iter().any(Option::is_some)
    }

    const fn passes_envelopes(&self) -> bool {
        matches!(self.opening, Opening::Never { .. })
    }
}

/// Runs the cipher for a large value, which would delay the extensions of leases.
async fn on_thread<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> T {
    crate::worker::joined(tokio::task::spawn_blocking(work).await)
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

#[cfg(test)]
mod tests;
