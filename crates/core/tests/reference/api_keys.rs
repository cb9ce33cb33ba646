use ferry_core::command::{Audit, DeleteApiKey, PutApiKey};
use ferry_core::rejection::{ApiKeyNotFound, SecretTaken};
use ferry_core::reply::{ApiKeyDeleted, ApiKeyPut};
use ferry_core::row::{ApiKeyRow, AuditRow};
use ferry_core::{Rejection, Reply};

use super::Reference;

impl Reference {
    pub(crate) fn put_api_key(&mut self, put: PutApiKey) -> Result<Reply, Rejection> {
        let PutApiKey { api_key, settings } = put;
        let is_same = |row: &ApiKeyRow| row.api_key == api_key;
        let has_secret =
            |row: &ApiKeyRow| settings.secret_digests.iter().any(|digest| owns(row, digest));
        if self.api_keys.iter().any(|row| !is_same(row) && has_secret(row)) {
            return Err(Rejection::SecretTaken(SecretTaken { api_key }));
        }
        let created = !self.api_keys.iter().any(is_same);
        self.api_keys.retain(|row| !is_same(row));
        self.api_keys.push(ApiKeyRow { api_key, settings });
        self.api_keys.sort_by(|one, other| one.api_key.cmp(&other.api_key));
        Ok(Reply::ApiKeyPut(ApiKeyPut { created }))
    }

    pub(crate) fn delete_api_key(
        &mut self,
        DeleteApiKey { api_key }: DeleteApiKey,
    ) -> Result<Reply, Rejection> {
        let before = self.api_keys.len();
        self.api_keys.retain(|row| row.api_key != api_key);
        if self.api_keys.len() == before {
            return Err(Rejection::ApiKeyNotFound(ApiKeyNotFound { api_key }));
        }
        Ok(Reply::ApiKeyDeleted(ApiKeyDeleted {}))
    }

    pub(crate) fn record_audit(&mut self, audit: Audit) {
        let number = self.audit.len() as u64 + 1;
        self.audit.push(AuditRow { number, index: self.index, at_ms: self.now, audit });
    }

    pub(crate) fn may_consume(&self, api_key: &str, queue: &str) -> bool {
        let matches = |pattern: &String| match pattern.strip_suffix('*') {
            Some(prefix) => queue.starts_with(prefix),
            None => pattern == queue,
        };
        let row = self.api_keys.iter().find(|row| row.api_key == api_key);
        row.is_some_and(|row| row.settings.admin || row.settings.consume.iter().any(matches))
    }

    /// Returns the API keys, sorted by name.
    pub(crate) fn api_keys(&self) -> &[ApiKeyRow] {
        &self.api_keys
    }

    /// Returns the name of the API key that has a secret with this digest.
    pub(crate) fn api_key_with_secret(&self, digest: &[u8]) -> Option<&str> {
        let row = self.api_keys.iter().find(|row| owns(row, digest));
        row.map(|row| row.api_key.as_str())
    }
}

fn owns(row: &ApiKeyRow, digest: &[u8]) -> bool {
    row.settings.secret_digests.iter().any(|own| own == digest)
}
