use std::collections::BTreeMap;
use std::ops::Bound;

use bytes::Bytes;

use crate::command::ApiKeySettings;
use crate::row::ApiKeyRow;

/// All API keys, with an index of their secrets.
#[derive(Debug, Default, PartialEq)]
pub(crate) struct ApiKeys {
    all: BTreeMap<Box<str>, ApiKeySettings>,
    /// Names by the digest of a secret, and by the id of a signing key.
    by_digest: BTreeMap<Bytes, Box<str>>,
}

impl ApiKeys {
    pub(crate) fn len(&self) -> usize {
        self.all.len()
    }

    pub(crate) fn get(&self, name: &str) -> Option<(&str, &ApiKeySettings)> {
        self.all.get_key_value(name).map(|(name, settings)| (&**name, settings))
    }

    /// Returns the API key that has a secret with this digest.
    pub(crate) fn with_secret(&self, digest: &[u8]) -> Option<(&str, &ApiKeySettings)> {
        self.get(self.by_digest.get(digest)?)
    }

    /// Returns the API keys, sorted by name, starting after `after`.
    pub(crate) fn after(
        &self,
        after: Option<&str>,
    ) -> impl Iterator<Item = (&str, &ApiKeySettings)> {
        let start = after.map_or(Bound::Unbounded, Bound::Excluded);
        let all = self.all.range::<str, _>((start, Bound::Unbounded));
        all.map(|(name, settings)| (&**name, settings))
    }

    /// Adds an API key or replaces the one with this name. Returns false and changes nothing if one
    /// of the secrets belongs to another API key.
    pub(crate) fn insert(&mut self, name: &str, mut settings: ApiKeySettings) -> bool {
        let is_taken = |key: &[u8]| self.by_digest.get(key).is_some_and(|owner| **owner != *name);
        if index_keys(&settings).any(is_taken) {
            return false;
        }
        self.remove(name);
        // Copies, because a slice would keep the whole entry in memory.
        settings.secret_digests.iter_mut().for_each(|it| *it = Bytes::copy_from_slice(it));
        self.by_digest
            .extend(index_keys(&settings).map(|it| (Bytes::copy_from_slice(it), name.into())));
        self.all.insert(name.into(), settings);
        true
    }

    /// Removes an API key. Returns false if it does not exist.
    pub(crate) fn remove(&mut self, name: &str) -> bool {
        let Some(settings) = self.all.remove(name) else { return false };
        for digest in index_keys(&settings) {
            self.by_digest.remove(digest);
        }
        true
    }

    pub(crate) fn row(&self, name: &str) -> Option<ApiKeyRow> {
        let settings = self.all.get(name)?.clone();
        Some(ApiKeyRow { api_key: name.into(), settings })
    }

    /// Checks the index; for tests.
    pub(crate) fn check(&self) -> Result<(), String> {
        let mut expected = BTreeMap::new();
        for (name, settings) in &self.all {
            expected.extend(index_keys(settings).map(|digest| (digest, name)));
        }
        match self.by_digest.iter().map(|(digest, name)| (&digest[..], name)).eq(expected) {
            true => Ok(()),
            false => Err("the index of secrets does not match the API keys".into()),
        }
    }
}

fn index_keys(settings: &ApiKeySettings) -> impl Iterator<Item = &[u8]> {
    let digests = settings.secret_digests.iter().map(|digest| &digest[..]);
    digests.chain(settings.signing_keys.iter().map(|key| key.id.as_bytes()))
}
