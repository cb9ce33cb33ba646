//! API keys and the audit log.

use bytes::Bytes;
use ferry_api as api;
use ferry_core::row::AuditRow;
use ferry_core::row::TimeOffset;
use ferry_core::{ApiKeyView, command};
use ferry_types::limits::API_KEY_SECRETS_MAX;
use ferry_types::{ApiKeyName, LogIndex, NodeId, QueuePattern, Timestamp};

/// Checks and converts the settings of an API key. `current` has its earlier secrets.
pub(crate) fn api_key_settings(
    settings: api::ApiKeySettings,
    current: command::ApiKeySettings,
) -> Result<command::ApiKeySettings, api::InvalidField> {
    let new = settings.check()?.into_iter().map(|digest| Bytes::copy_from_slice(&digest));
    let kept = current.secret_digests.iter().take(settings.keep_secrets as usize).cloned();
    let secret_digests: Vec<Bytes> = new.chain(kept).take(API_KEY_SECRETS_MAX).collect();
    if secret_digests.is_empty() {
        let detail = match current.secret_digests[..] {
            [] => "is required for a new API key",
            [_, ..] => "is required; to keep the current secret, set keep_secrets to 1",
        };
        return Err(api::InvalidField::new("secret_sha256", detail));
    }
    let key = |api::SigningKey { id, secret, .. }| command::SigningKey { id, secret };
    let mut signing_keys: Vec<_> = settings.signing_keys.into_iter().map(key).collect();
    let kept = settings.keep_signing_keys.map_or(API_KEY_SECRETS_MAX, |count| count as usize);
    for old in current.signing_keys.into_iter().take(kept) {
        if signing_keys.len() < API_KEY_SECRETS_MAX
            && signing_keys.iter().all(|new| new.id != old.id)
        {
            signing_keys.push(old);
        }
    }
    let names = |queues: Vec<QueuePattern>| queues.into_iter().map(Into::into).collect();
    Ok(command::ApiKeySettings {
        secret_digests,
        expires_at_ms: settings.expires_at.map(Timestamp::as_millis),
        produce: names(settings.produce),
        consume: names(settings.consume),
        manage: names(settings.manage),
        read: names(settings.read),
        admin: settings.admin,
        backup: settings.backup,
        signing_keys,
    })
}

pub(crate) fn api_key_document(view: ApiKeyView<'_>) -> api::ApiKeyDocument {
    api_key_document_after_write(ApiKeyName::from_stored(view.name), view.settings)
}

/// Returns an API key with these settings.
pub(crate) fn api_key_document_after_write(
    api_key: ApiKeyName,
    settings: &command::ApiKeySettings,
) -> api::ApiKeyDocument {
    let patterns =
        |queues: &[String]| queues.iter().map(|queue| QueuePattern::from_stored(queue)).collect();
    api::ApiKeyDocument {
        api_key,
        secrets: settings.secret_digests.len(),
        expires_at: settings.expires_at_ms.map(Timestamp::from_millis),
        produce: patterns(&settings.produce),
        consume: patterns(&settings.consume),
        manage: patterns(&settings.manage),
        read: patterns(&settings.read),
        admin: settings.admin,
        backup: settings.backup,
        signing_key_ids: settings.signing_keys.iter().map(|key| key.id.clone()).collect(),
    }
}

pub(crate) fn audit_document(row: AuditRow, offset: TimeOffset) -> api::AuditDocument {
    let command::Audit { api_key, node, request, body, address } = row.audit;
    let is_set = |text: &String| !text.is_empty();
    api::AuditDocument {
        index: LogIndex::new(row.index),
        at: offset.real_of_millis(row.at_ms),
        api_key: Some(api_key).filter(is_set),
        address: Some(address).filter(is_set),
        node: NodeId::new(node),
        request,
        body: Some(body).filter(is_set),
    }
}
