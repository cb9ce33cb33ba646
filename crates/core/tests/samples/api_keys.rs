//! Examples of API keys and audits.

use bytes::Bytes;
use ferry_core::command::{
    ApiKeySettings, Audit, DeleteApiKey, PutApiKey, PutWorker, RecordChange, WorkerSettings,
};
use ferry_core::rejection::{ApiKeyNotFound, SecretTaken, TooManyApiKeys, WorkerTaken};
use ferry_core::reply::{ApiKeyDeleted, ApiKeyPut, ChangeRecorded};
use ferry_core::row::{ApiKeyRow, AuditRow, CountersRow, WorkerRow};
use ferry_core::{Command, Entry, Proposal, Rejection, Reply};

fn settings() -> ApiKeySettings {
    let digest = |text: &'static [u8; 32]| Bytes::from_static(text);
    let queues = |name: &str| vec![name.to_owned(), format!("{name}.*")];
    ApiKeySettings {
        secret_digests: vec![
            digest(b"0123456789abcdef0123456789abcdef"),
            digest(b"fedcba9876543210fedcba9876543210"),
        ],
        expires_at_ms: Some(401),
        produce: queues("p"),
        consume: queues("c"),
        manage: queues("m"),
        read: queues("r"),
        admin: true,
        ..ApiKeySettings::default()
    }
}

pub(super) fn check(golden: &mut crate::Golden) {
    let settings = ApiKeySettings { backup: true, ..ApiKeySettings::default() };
    let put = Command::PutApiKey(Box::new(PutApiKey { api_key: "a".into(), settings }));
    golden.check(("command-put-api-key-backup", super::entry(put)));
}

fn audit() -> Audit {
    let (api_key, request, body) = ("a".into(), "PUT /v1/queues/q".into(), "{}".into());
    Audit { api_key, node: 402, request, body, address: "10.0.0.8".into() }
}

/// Returns an entry with an audit.
pub(crate) fn audited() -> Entry {
    let command = Some(Command::RecordChange(RecordChange {}));
    let proposal =
        Proposal { command, idempotency: None, audit: Some(Box::new(audit())), lookup: None };
    Entry { proposals: vec![proposal], ..Entry::default() }
}

pub(crate) fn commands() -> [(&'static str, Command); 4] {
    let put = PutApiKey { api_key: "a".into(), settings: settings() };
    let settings = WorkerSettings::default();
    let worker = PutWorker { worker: "w".into(), settings, owner: "a".into() };
    [
        ("command-put-api-key", Command::PutApiKey(Box::new(put))),
        ("command-delete-api-key", Command::DeleteApiKey(DeleteApiKey { api_key: "a".into() })),
        ("command-record-change", Command::RecordChange(RecordChange {})),
        ("command-put-worker-owner", Command::PutWorker(Box::new(worker))),
    ]
}

pub(crate) fn replies() -> [(&'static str, Reply); 3] {
    [
        ("reply-api-key-put", Reply::ApiKeyPut(ApiKeyPut { created: true })),
        ("reply-api-key-deleted", Reply::ApiKeyDeleted(ApiKeyDeleted {})),
        ("reply-change-recorded", Reply::ChangeRecorded(ChangeRecorded {})),
    ]
}

pub(crate) fn rejections() -> [(&'static str, Rejection); 4] {
    let api_key = || "a".to_owned();
    let not_found = ApiKeyNotFound { api_key: api_key() };
    [
        ("rejection-api-key-not-found", Rejection::ApiKeyNotFound(not_found)),
        ("rejection-too-many-api-keys", Rejection::TooManyApiKeys(TooManyApiKeys { limit: 403 })),
        ("rejection-secret-taken", Rejection::SecretTaken(SecretTaken { api_key: api_key() })),
        ("rejection-worker-taken", Rejection::WorkerTaken(WorkerTaken { worker: "w".into() })),
    ]
}

pub(crate) struct ApiKeyRows {
    pub(crate) api_key: ApiKeyRow,
    pub(crate) audit: AuditRow,
    pub(crate) counters: CountersRow,
    pub(crate) worker: WorkerRow,
}

pub(crate) fn rows() -> ApiKeyRows {
    ApiKeyRows {
        api_key: ApiKeyRow { api_key: "a".into(), settings: settings() },
        audit: AuditRow { number: 404, index: 405, at_ms: 406, audit: audit() },
        counters: CountersRow { last_audit: 407, ..CountersRow::default() },
        worker: WorkerRow { worker: "w".into(), owner: "a".into(), ..WorkerRow::default() },
    }
}
