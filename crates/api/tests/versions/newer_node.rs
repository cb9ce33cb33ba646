//! Responses may have unknown fields and values. Requests may not.

use ferry_api::*;
use schemars::JsonSchema;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use crate::samples::{self, Sample, UNKNOWN};

/// Parses a document and returns the JSON form of the result.
type Reader = fn(&Value) -> serde_json::Result<Value>;

/// Returns `$read` for the type with this name.
macro_rules! reader {
    ($read:ident, $name:expr; $($type:ident)*) => {
        match $name {
            $(stringify!($type) => $read::<$type>,)*
            name => panic!("add {name} to the list of types"),
        }
    };
}

fn response_reader(name: &str) -> Reader {
    reader! { as_client, name;
        Liveness
        ActivityList ApiKeyDocument ApiKeyList AuditList ChangedTasks ClusterStatus DequeueResponse
        Digest EnqueuedTasks EventDocument Extended FailureList ForecastDocument Heartbeat
        HistoryDocument LimitDocument LimitList Problem Purged QueueDocument QueueList Redriven
        ScheduleDocument ScheduleList SettleResponse Settled SubmittedWorkflow TaskDocument
        TaskHistory TaskList TransactionResponse WorkerDocument WorkerList WorkflowDocument
        WorkflowList WorkflowResults WorkflowStatus WritesResponse ImportResponse Moved RecordList
        MoveList Declared EnqueuedTask WatchEvent TypeList TypeHistory Permissions KeyList
        StartedRun
    }
}

fn request_reader(name: &str) -> Reader {
    type DequeueFromRequest = DequeueRequest;
    type ReleaseRequest = ReleaseBody;
    type WorkflowRequest = NewWorkflow;
    reader! { as_node, name;
        AckRequest AddNode ApiKeySettings ChangeTaskRequest ChangeTasksRequest DequeueFromRequest
        DequeueRequest ExtendRequest LimitSettings NackRequest NewTask PurgeRequest QueueSettings
        MoveRequest RedriveRequest ReleaseRequest ScheduleSettings SettleRequest TaskBatch TransactionRequest
        SetTime TransferLeader WorkerSettings WorkflowRequest WritesRequest ImportRequest Declaration
        StoredBackup SignalRequest ChildrenRequest RetryRequest RetryChildrenRequest KeyRequest
        LogoutRequest
    }
}

fn as_client<T>(json: &Value) -> serde_json::Result<Value>
where
    T: DeserializeOwned + Serialize + JsonSchema,
{
    read_response::<T>(json.to_string().as_bytes()).map(|read| json!(read))
}

fn as_node<T: DeserializeOwned + Serialize>(json: &Value) -> serde_json::Result<Value> {
    serde_json::from_str::<T>(&json.to_string()).map(|read| json!(read))
}

#[test]
fn every_response_may_have_unknown_fields_and_values() {
    let mut failures = Vec::new();
    let mut count = 0;
    for (name, schema) in samples::responses() {
        let read = response_reader(name);
        for Sample { place, json, known } in samples::with_unknown_parts(schema, name) {
            count += 1;
            let expected = known.map(|known| read(&known).expect("the sample is valid"));
            match read(&json) {
                Ok(read) if expected.is_none_or(|expected| expected == read) => {}
                Ok(read) => failures.push(format!("{place}: known fields changed: {read}")),
                Err(error) => failures.push(format!("{place}: {error}")),
            }
        }
    }
    assert!(count > 200, "only {count} samples");
    let advice = "an enum needs an `x-fallback` in its schema";
    assert!(failures.is_empty(), "{advice}:\n{}", failures.join("\n"));
}

#[test]
fn no_request_may_have_an_unknown_field_or_value() {
    for (name, schema) in samples::requests() {
        let read = request_reader(name);
        read(&samples::full(schema)).expect(name);
        for Sample { place, json, .. } in samples::with_unknown_parts(schema, name) {
            assert!(read(&json).is_err(), "{place} is accepted");
        }
    }
}

#[test]
fn an_unknown_value_is_neither_a_success_nor_an_end() {
    let unknown = json!(UNKNOWN).to_string();
    let unknown = unknown.as_bytes();
    assert!(!read_response::<TaskState>(unknown).expect("a fallback").is_finished());
    assert_eq!(read_response(unknown).ok(), Some(WorkflowState::Running));
    assert_eq!(read_response(unknown).ok(), Some(TaskChange::Changed));
    assert_eq!(read_response(unknown).ok(), Some(NodeRole::Learner));
    assert_eq!(read_response(unknown).ok(), Some(Some(Code::Unrecognized)));
    // A worker may always dequeue, but it must not wait for assignments that never come.
    assert_eq!(read_response(unknown).ok(), Some(AssignPolicy::Pull));
}

#[test]
fn known_parts_are_kept_exactly() {
    let payload = r#"{"z": 1e400, "state": "x",  "n": 123456789012345678901234567890}"#;
    let task = format!(
        r#"{{"id": "t1", "queue": "mail", "state": "succeeded", "priority": 4, "attempt": 1,
            "enqueued_at": "2026-01-31T12:00:00Z", "index": 1, "labels": {{"a\"b": "c"}},
            "payload": {payload}, "result": null, "retry": {{"max_ms": 7, "{UNKNOWN}": 1}}}}"#
    );
    let task: TaskDocument = read_response(task.as_bytes()).expect("the task is valid");
    assert_eq!(task.payload.expect("a payload").get(), payload);
    assert_eq!(task.result.expect("a result").get(), "null");
    assert_eq!(task.state, TaskState::Succeeded);
    assert_eq!(task.labels["a\"b"], "c");
    assert_eq!(task.retry.map(|retry| retry.max_ms), Some(7));
}

#[test]
fn an_invalid_response_is_still_an_error() {
    for body in [
        "<html>",
        r#"{"task": "t1", "attempt": 1}"#,
        r#"{"task": "t1", "state": null, "attempt": 1}"#,
        r#"{"task": "t1", "state": "ready", "attempt": "one"}"#,
    ] {
        assert!(read_response::<Settled>(body.as_bytes()).is_err(), "{body}");
    }
}

#[test]
fn a_route_without_a_response_may_get_one() {
    read_response::<()>(br#"{"deleted": 3}"#).expect("the body is ignored");
}
