use ferry_types::limits::API_KEYS_MAX;

use crate::Rejection;
use crate::command::{Audit, DeleteApiKey, PutApiKey};
use crate::machine::apply::{ApplyContext, TASK_STEPS};
use crate::rejection::{ApiKeyNotFound, SecretTaken, TooManyApiKeys};
use crate::reply::{ApiKeyDeleted, ApiKeyPut};
use crate::row::AuditRow;

impl ApplyContext<'_> {
    /// Creates or replaces an API key.
    pub(crate) fn put_api_key(&mut self, command: PutApiKey) -> Result<ApiKeyPut, Rejection> {
        let PutApiKey { api_key: name, settings } = command;
        let api_keys = &mut self.machine.api_keys;
        let created = api_keys.get(&name).is_none();
        if created && api_keys.len() >= API_KEYS_MAX {
            return Err(Rejection::TooManyApiKeys(TooManyApiKeys { limit: API_KEYS_MAX as u64 }));
        }
        if !api_keys.insert(&name, settings) {
            return Err(Rejection::SecretTaken(SecretTaken { api_key: name }));
        }
        self.changes.api_keys.insert(name.into());
        Ok(ApiKeyPut { created })
    }

    pub(crate) fn delete_api_key(
        &mut self,
        command: DeleteApiKey,
    ) -> Result<ApiKeyDeleted, Rejection> {
        let DeleteApiKey { api_key: name } = command;
        if !self.machine.api_keys.remove(&name) {
            return Err(Rejection::ApiKeyNotFound(ApiKeyNotFound { api_key: name }));
        }
        self.changes.api_keys.insert(name.into());
        Ok(ApiKeyDeleted {})
    }

    /// Adds a row to the audit log, and removes an old one if there are too many (I8).
    pub(crate) fn record_audit(&mut self, audit: Audit) {
        // Finding the row to remove visits all API keys.
        self.work.add(TASK_STEPS + self.machine.audit_log.api_keys() as u64 / 8);
        let counters = &mut self.machine.counters;
        counters.last_audit += 1;
        let (number, index, at_ms) = (counters.last_audit, self.index.get(), counters.now_ms);
        let removed = self.machine.audit_log.add(&audit.api_key, number);
        let row = AuditRow { number, index, at_ms, audit };
        self.changes.audit.insert(number, Some(row));
        self.changes.audit.extend(removed.map(|removed| (removed, None)));
    }
}
