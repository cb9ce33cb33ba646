//! Operations on API keys and the audit log.

use super::{Operation, local, read, write};
use crate::routes::*;
use crate::*;

pub(super) fn api_keys() -> Vec<Operation> {
    let example = r#"{
        "secret_sha256": ["9f86d081884c7d659a2feaa0c55ad015a3bf4f1b2b0b822cd15d6c15b0f00a08"],
        "produce": ["mail"], "read": ["billing.*"]
    }"#;
    let missing = [Code::ApiKeyNotFound];
    vec![
        read(LIST_API_KEYS, "listApiKeys", "List API keys.")
            .query::<PageQuery>()
            .returns::<ApiKeyList>(200),
        read(GET_API_KEY, "getApiKey", "Get an API key.")
            .returns::<ApiKeyDocument>(200)
            .fails(&missing),
        write(PUT_API_KEY, "putApiKey", "Create an API key (201) or replace it (200).")
            .body::<ApiKeySettings, ApiKeySettings>(example)
            .returns::<ApiKeyDocument>(200)
            .returns::<ApiKeyDocument>(201)
            .fails(&[Code::AlreadyExists, Code::QuotaExceeded]),
        write(
            DELETE_API_KEY,
            "deleteApiKey",
            "Delete an API key. All nodes then reject its requests.",
        )
        .returns_nothing()
        .fails(&missing),
        local(GET_PERMISSIONS, "getPermissions", "Get the permissions of the API key that asks.")
            .returns::<Permissions>(200)
            .fails(&[Code::NoLeader]),
        write(LOG_OUT, "logOut", "End a session of the dashboard on all nodes. An unknown or ended one is ignored.")
            .body::<LogoutRequest, LogoutRequest>(r#"{"session": "rJ3k"}"#)
            .returns_nothing(),
        read(
            LIST_AUDIT,
            "listAudit",
            "List the latest changes that needed `manage` or `admin`, and signals with `audit=true`, \
             newest first. Changes of nodes \
             are listed even if they failed.",
        )
        .query::<PageQuery>()
        .returns::<AuditList>(200),
    ]
}
