//! Builds the rows of the audit log from checked requests.

use std::collections::BTreeSet;

use ferry_api::{ApiKeySettings, ChangeTaskRequest, NewTask, ScheduleSettings};
use ferry_core::command::{Audit, Command, Step};
use ferry_types::{TaskId, limits};
use hyper::Method;
use percent_encoding::percent_decode_str;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use crate::request::{ApiRequest, Caller};
use crate::state::Services;

/// Returns the row for the audit log, if the command needs `manage` or `admin`.
pub(crate) fn audit(
    services: &Services,
    request: &ApiRequest,
    command: &Command,
) -> Option<Box<Audit>> {
    Some(audit_with(services, request, stored_body(services, request, command)?))
}

/// Returns a row with this text in place of the body.
pub(crate) fn audit_with(
    services: &Services,
    request: &ApiRequest,
    mut body: String,
) -> Box<Audit> {
    body.truncate(body.floor_char_boundary(limits::AUDIT_BODY_BYTES_MAX));
    let asked = request.forwarded.as_ref().and_then(|forwarded| forwarded.node);
    let path = request.uri.path_and_query().map_or("/", |path| path.as_str());
    Box::new(Audit {
        api_key: request.caller.name().into(),
        node: asked.unwrap_or(services.config.node).get(),
        request: format!("{} {}", request.method, percent_decode_str(path).decode_utf8_lossy()),
        body,
        address: request.address.map(|address| address.to_string()).unwrap_or_default(),
    })
}

/// Returns the body of a request without payloads and secrets, or `None` if the command needs no
/// administrator.
fn stored_body(services: &Services, request: &ApiRequest, command: &Command) -> Option<String> {
    // The routes of these commands reject unknown fields, and have none with payloads or secrets.
    // DELETE requests ignore their bodies.
    let whole = || match request.method {
        Method::DELETE => String::new(),
        _ => rewritten(request, |body: Value| body),
    };
    let if_other_key = |worker| belongs_to_other_key(services, &request.caller, worker).then(whole);
    match command {
        Command::PutQueue(_)
        | Command::DeleteQueue(_)
        | Command::PauseQueue(_)
        | Command::ChangeTasks(_)
        | Command::Cancel(_)
        | Command::Retry(_)
        | Command::RetryFrom(_)
        | Command::RunNow(_)
        | Command::CancelWorkflow(_)
        | Command::DeleteSchedule(_)
        | Command::RunSchedule(_)
        | Command::PutLimit(_)
        | Command::DeleteLimit(_)
        | Command::DeleteApiKey(_)
        | Command::RecordBackup(_)
        | Command::RecordBorrowing(_)
        | Command::DropArchived(_)
        | Command::RecordChange(_) => Some(whole()),
        Command::Import(import) => {
            let queues: BTreeSet<_> = import.tasks.iter().map(|it| &it.task.queue).collect();
            Some(json!({ "tasks": import.tasks.len(), "queues": queues }).to_string())
        }
        Command::ChangeTask(_) => Some(rewritten(request, |change| ChangeTaskRequest {
            payload: None,
            payload_base64: None,
            ..change
        })),
        Command::PutSchedule(_) => Some(rewritten(request, |schedule: ScheduleSettings| {
            let task =
                schedule.task.map(|task| NewTask { payload: None, payload_base64: None, ..task });
            ScheduleSettings { task, ..schedule }
        })),
        Command::PutApiKey(_) => Some(rewritten(request, |mut settings: ApiKeySettings| {
            settings.secret_sha256.fill("hidden".into());
            settings.signing_keys.iter_mut().for_each(|key| key.secret = "hidden".into());
            settings
        })),
        // Other operations could push the cancelled tasks out of the stored part.
        Command::Transact(transact) => {
            let cancels = transact.operations.iter().filter_map(|operation| {
                let Some(Step::Cancel(cancel)) = &operation.step else { return None };
                Some(json!({ "cancel": { "task": TaskId::new(cancel.task) } }))
            });
            let cancels: Vec<_> = cancels.collect();
            (!cancels.is_empty()).then(|| json!({ "operations": cancels }).to_string())
        }
        // Applications send too many signals for the log. Their values are like payloads.
        Command::Signal(signal) => (request.query.get("audit") == Some("true"))
            .then(|| json!({ "name": signal.name }).to_string()),
        Command::PutWorker(put) => if_other_key(&put.worker),
        Command::DrainWorker(drain) => if_other_key(&drain.worker),
        Command::DeleteWorker(delete) => if_other_key(&delete.worker),
        Command::Enqueue(_)
        | Command::SubmitWorkflow(_)
        | Command::Dequeue(_)
        | Command::Settle(_)
        | Command::StartChildren(_)
        | Command::RetryChildren(_)
        | Command::StartOver(_)
        | Command::EndSessions(_)
        | Command::Assign(_)
        | Command::LogOut(_)
        | Command::Fire(_) => None,
    }
}

/// Returns false for workers that were registered without an API key or with `admin`, because their
/// owner is unknown.
fn belongs_to_other_key(services: &Services, caller: &Caller, worker: &str) -> bool {
    services.replica.view(|_, machine| {
        let owner = machine.worker(worker).map_or("", |worker| worker.owner);
        !owner.is_empty() && owner != caller.name()
    })
}

/// Returns the body after `change`, or an empty text if there is none.
fn rewritten<T>(request: &ApiRequest, change: impl FnOnce(T) -> T) -> String
where
    T: DeserializeOwned + Serialize,
{
    let Ok(body) = request.json() else { return String::new() };
    serde_json::to_string(&change(body)).expect("API types can be written as JSON")
}
