use bytes::Bytes;
use ferry_core::command::{ApiKeySettings, Audit, PutApiKey};
use ferry_core::row::AuditRow;
use ferry_core::{ApiKeyView, Machine};
use ferry_types::Permission;

use super::parse::list;
use super::units::time;
use super::words::Words;

/// Parses `NAME secrets=a,b expires=60s produce=mail,billing.*`, with optional `consume=`,
/// `manage=`, `read=` and `admin`.
pub(super) fn put(words: &mut Words) -> PutApiKey {
    let api_key = words.next();
    let secrets = words.option("secrets").map(|text| list(&text)).unwrap_or_default();
    let mut queues =
        |permission: &str| words.option(permission).map(|text| list(&text)).unwrap_or_default();
    let settings = ApiKeySettings {
        secret_digests: secrets.iter().map(|text| Bytes::from(digest(text).to_vec())).collect(),
        produce: queues("produce"),
        consume: queues("consume"),
        manage: queues("manage"),
        read: queues("read"),
        expires_at_ms: words.duration("expires"),
        admin: words.flag("admin"),
        ..ApiKeySettings::default()
    };
    PutApiKey { api_key, settings }
}

/// Stands for the SHA-256 of a secret.
fn digest(secret: &str) -> [u8; 32] {
    let mut digest = [0; 32];
    digest[..secret.len()].copy_from_slice(secret.as_bytes());
    digest
}

/// Returns the audit of a command that the API key `api_key` sends.
pub(super) fn audit(api_key: String, request: &str) -> Box<Audit> {
    Box::new(Audit { api_key, request: request.into(), ..Audit::default() })
}

/// Returns the name of the API key with a secret, and whether it has expired.
pub(super) fn with_secret(machine: &Machine, secret: &str) -> String {
    let Some(view) = machine.api_key_with_secret(&digest(secret)) else {
        return "no API key".into();
    };
    format!("{}{}", view.name, if view.has_expired(machine.now()) { " expired" } else { "" })
}

/// Returns the permissions that an API key has for a queue, or for every queue if the queue is `*`.
pub(super) fn permissions(machine: &Machine, name: &str, queue: &str) -> String {
    let Some(view) = machine.api_key(name) else { return "no API key".into() };
    let queue = Some(queue).filter(|queue| *queue != "*");
    let is_allowed = |view: &ApiKeyView<'_>, permission| view.allows(permission, queue);
    let allowed = Permission::ALL.into_iter().filter(|permission| is_allowed(&view, *permission));
    let allowed: Vec<&str> = allowed.map(Permission::as_str).collect();
    if allowed.is_empty() { "nothing".into() } else { allowed.join(", ") }
}

/// Formats the audit log.
pub(super) fn audit_log<'a>(rows: impl Iterator<Item = &'a AuditRow>) -> String {
    let row = |row: &AuditRow| {
        let AuditRow { number, index, at_ms, audit } = row;
        format!("{number} {} {:?} index={index} at={}", audit.api_key, audit.request, time(*at_ms))
    };
    let text: Vec<String> = rows.map(row).collect();
    if text.is_empty() { "nothing".into() } else { text.join("; ") }
}
