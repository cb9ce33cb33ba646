//! A program with the additions of release 0.1.0.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::error::Error as StdError;
use std::fmt::{Debug, Display};
use std::hash::Hash;
use std::io::{self, BufRead};
use std::path::Path;
use std::str::FromStr;
use std::time::Duration;

use ferry_client::api::payload_check::PayloadError;
use ferry_client::api::routes::Route;
use ferry_client::api::*;
use ferry_client::types::encoding::{Decoder, Utf16};
use ferry_client::types::values::{Frequency, InvalidValue};
use ferry_client::types::*;
use ferry_client::worker::{Outcome, RunningTask};
use ferry_client::{Backup, Client, Error, Events, Request};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::value::RawValue;

#[tokio::test]
async fn sends_and_receives_json() -> Result<(), Box<dyn StdError>> {
    let node = crate::node().await;
    let client = Client::builder().server(&node.url).build()?;
    let request = client.enqueue(&"mail".parse()?, NewTask::default()).key(Keys::default().fresh());
    let body = RawValue::from_string(r#"{"payload": "hello"}"#.into())?;
    let (task, json) = request.json_body(body).send_with_json().await?;
    assert_eq!(read_response::<TaskDocument>(json.get().as_bytes())?.id, task.id);
    assert_eq!(encoding::decode(Decoder::new(b"text".as_slice()))?, "text");
    assert_eq!(QueueName::from_stored("mail"), task.queue);
    Ok(())
}

#[expect(dead_code, reason = "it only has to compile")]
async fn streams(client: &Client, task: &RunningTask, events: &mut Events) -> Result<u8, Error> {
    let mut backup: Backup = client.backup().await?;
    let _: Option<bytes::Bytes> = backup.next().await?;
    let _: Option<Box<RawValue>> = events.next_json().await?;
    task.input(client).await
}

traits! {
    [Clone + Debug + Serialize + DeserializeOwned + Send + Sync]
        DeadTask, FailureId, ImportRequest, ImportResponse, ImportedTask, MoveRequest, Moved,
        NewWorkflow, ScheduleRun, SetTime, SigningKey, StoredBackup, TaskIdentity, WorkflowOptions,
        WorkflowResult, WorkflowResults;
    [Default]
        DeadTask, ImportRequest, ImportResponse, MoveRequest, Moved, NewWorkflow, WorkflowOptions,
        WorkflowResults;
    [Debug + Eq]
        DeadTask, ImportResponse, MoveRequest, PayloadError, ScheduleRun, SigningKey,
        WorkflowOptions;
    [Copy + Debug + Eq] Frequency, Moved, SetTime, StoredBackup, TaskIdentity, Utf16;
    [Copy + Ord + Hash] FailureId;
    [Display + FromStr] FailureId, Frequency;
    [Clone + Eq + StdError + Into<String> + Send + Sync] InvalidValue;
    [Debug + Send + Sync] Backup;
    [BufRead + Debug] Decoder<io::Empty>;
}

constants! {
    &str => { SigningKey::ID_PREFIX, headers::RETURN_MINIMAL }
    Duration => { limits::CLOCK_TOLERANCE, limits::IMPORT_RETENTION }
    Route => {
        routes::DELETE_TASK, routes::GET_BACKUP, routes::GET_LEASE_RESULTS,
        routes::GET_WORKFLOW_RESULTS, routes::IMPORT_TASKS, routes::MOVE_TASKS,
        routes::RECORD_BACKUP, routes::SET_TIME,
    }
    f64 => { limits::RATE_PER_SECOND_MIN }
    u64 => {
        limits::BURST_SECONDS_MAX, limits::EVENT_TABLES_MAX, limits::LARGE_ROW_BYTES,
        limits::TABLE_BYTES_MAX, limits::WORK_STEPS_MAX,
    }
    usize => {
        limits::ANNOTATIONS_BYTES_MAX, limits::ANNOTATIONS_MAX, limits::IMPORT_BYTES_MAX,
        limits::LOCK_CLASSES_MAX, limits::SCHEDULE_RUNS_MAX, limits::TASKS_COUNTED_MAX,
        limits::URI_BYTES_MAX, limits::WORKFLOW_NAME_BYTES_MAX,
    }
    fn(&str) -> Cow<'_, str> => { escape_json, escape_line, escape_lines }
    fn(&str) -> String => { error_summary, error_text }
}

some_variants! {
    Utf16 { LittleEndian, BigEndian }
}

structs_with_default! {
    AckRequest { late: bool }
    ApiKeySettings { signing_keys: Vec<SigningKey>, keep_signing_keys: Option<u32> }
    DequeueRequest { key_batch: bool }
    LimitSettings { exact_rate: bool }
    QueueSettings {
        exact_rate: bool, dead_letter_queue: Option<QueueName>,
        annotations: BTreeMap<String, String>,
    }
    ReleaseRequest { lost: bool }
    TaskFilter { failure: Option<FailureId> }
    TaskList { counts: Option<StateCounts>, partly_counted: Vec<TaskState> }
    TasksQuery { failure: Option<FailureId>, counts: Option<bool> }
}

fields! {
    ApiKeyDocument { signing_key_ids: Vec<String> }
    CheckedDequeue { key_batch: bool }
    ClusterStatus { format_level: Option<u32>, time_ahead_ms: Option<i64> }
    DeadTask { attempt: u32, last_error: Option<String> }
    FailureDocument { failure: Option<FailureId>, last_error: Option<String> }
    ImportRequest {
        tasks: Vec<ImportedTask>, workflow: bool, workflow_options: Option<WorkflowOptions>,
    }
    ImportResponse { tasks: Vec<EnqueuedTask>, replayed: bool }
    ImportedTask {
        queue: QueueName, original: TaskIdentity, task: NewTask, task_ref: Option<TaskRef>,
        after: Vec<u32>, original_dependencies: Vec<TaskIdentity>, traceparent: Option<String>,
        dead: Option<DeadTask>,
    }
    MoveRequest { to: Option<QueueName>, filter: TaskFilter, max: Option<u64> }
    Moved { moved: u64, stopped: Option<Code> }
    NewWorkflow {
        tasks: Vec<WorkflowTask>, name: Option<String>, keep_results: bool, wait_for_retry: bool,
    }
    NodeStatus { format_level_max: Option<u32>, clock_ahead_ms: Option<i64> }
    PayloadError { position: usize, message: String }
    ScheduleDocument { description: Option<String>, runs: Option<Vec<ScheduleRun>> }
    ScheduleRun { at: Timestamp, task: TaskId, state: Option<TaskState> }
    SetTime { node: NodeId }
    SigningKey { id: String, secret: String }
    StoredBackup { taken_at: Timestamp }
    TaskDocument {
        first_started_at: Option<Timestamp>, moved_from: Option<QueueName>,
        earlier_attempts: Option<u32>, failure: Option<FailureId>,
    }
    TaskIdentity { id: TaskId, enqueued_at: Timestamp }
    WorkflowOptions { name: Option<String>, keep_results: bool, wait_for_retry: bool }
    WorkflowResult {
        id: TaskId, task_ref: TaskRef, state: TaskState, result: Option<Box<RawValue>>,
        last_error: Option<String>,
    }
    WorkflowResults { results: Vec<WorkflowResult>, next_page_token: Option<String> }
    WorkflowStatus { name: Option<String>, stalled: bool, keep_results: bool, wait_for_retry: bool }
}

methods! {
    Client {
        import_tasks(&Client, &ImportRequest) -> Request<ImportResponse>;
        lease_results(&Client, LeaseId, &PageQuery) -> Request<WorkflowResults>;
        move_tasks(&Client, &QueueName, &MoveRequest) -> Request<Moved>;
        record_backup(&Client, &StoredBackup) -> Request<()>;
        set_time(&Client, NodeId) -> Request<ClusterStatus>;
        submit_workflow_with_options(&Client, &NewWorkflow) -> Request<SubmittedWorkflow>;
        workflow_results(&Client, WorkflowId, &PageQuery) -> Request<WorkflowResults>;
    }
    FailureId { new(u64) -> FailureId; get(FailureId) -> u64; }
    Frequency {
        from_per_second(f64) -> Option<Frequency>; count(Frequency) -> u64;
        seconds(Frequency) -> u64; per_second(Frequency) -> f64;
        whole_count_in(Frequency, u64) -> Option<u64>;
    }
    IdempotencyKey { unquoted(&IdempotencyKey) -> Option<IdempotencyKey>; }
    ImportRequest { check(&ImportRequest) -> Result<(), InvalidField>; }
    ImportedTask { new(QueueName, TaskIdentity, NewTask) -> ImportedTask; }
    InvalidField { within(InvalidField, String) -> InvalidField; }
    MoveRequest { check(MoveRequest) -> Result<MoveRequest, InvalidField>; }
    NewWorkflow {
        new(Vec<WorkflowTask>) -> NewWorkflow;
        into_parts(NewWorkflow) -> (WorkflowRequest, WorkflowOptions);
    }
    NodeRole { as_str(NodeRole) -> &'static str; }
    QueuePattern { from_stored(&str) -> QueuePattern; }
    Rate { frequency(&Rate) -> Result<Frequency, InvalidField>; }
    RunningTask { snooze(&RunningTask, Duration) -> Outcome; }
    ScheduleRun { new(Timestamp, TaskId, Option<TaskState>) -> ScheduleRun; }
    SetTime { new(NodeId) -> SetTime; check(SetTime) -> Result<SetTime, InvalidField>; }
    SigningKey { new(String, String) -> SigningKey; is_id(&str) -> bool; }
    StoredBackup { new(Timestamp) -> StoredBackup; }
    TaskDocument { into_new_task(TaskDocument) -> NewTask; }
    TaskIdentity { new(TaskId, Timestamp) -> TaskIdentity; }
    Utf16 { detect(&[u8]) -> Option<Utf16>; }
    WorkflowOptions { check(&WorkflowOptions) -> Result<(), InvalidField>; }
    WorkflowResult { new(TaskId, TaskRef, TaskState) -> WorkflowResult; }
    WorkflowState { as_str(WorkflowState) -> &'static str; }
    WorkflowStatus { options(&WorkflowStatus) -> WorkflowOptions; }
    encoding { read(&Path) -> io::Result<Vec<u8>>; without_byte_order_mark(&[u8]) -> &[u8]; }
    openapi { query_parameters(Route) -> &'static [&'static str]; }
    payload_check {
        check(&[u8]) -> Result<(), PayloadError>; check_json(&str, usize) -> Result<(), String>;
    }
    values {
        parse_duration(&str) -> Result<u64, InvalidValue>; format_duration(u64) -> String;
        parse_size(&str) -> Result<u64, InvalidValue>; format_size(u64) -> String;
        parse_labels(&str) -> Result<BTreeMap<String, String>, InvalidValue>;
        format_labels(&BTreeMap<String, String>) -> String;
        parse_time(&str) -> Result<Timestamp, InvalidValue>;
    }
}
