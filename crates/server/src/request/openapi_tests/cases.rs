//! A valid request around each schema.

use super::*;

pub(super) fn cases() -> Vec<Case> {
    let case = |schema, body, required, path, read| Case { schema, body, required, path, read };
    let settle = r#"{"settle": [{FIELDS}]}"#;
    let operation = r#"{"operations": [{"OPERATION": {FIELDS}}]}"#;
    let payload = r#""payload": 1"#;
    let write = r#""path": "/v1/leases/settle", "idempotency_key": "k""#;
    vec![
        case("QueueSettings", "{FIELDS}", "", "", queue),
        case("RetryPolicy", r#"{"retry": {FIELDS}}"#, RETRY, "retry.", queue),
        case("Rate", r#"{"rate": {FIELDS}}"#, r#""per_second": 1"#, "rate.", queue),
        case("TaskDefaults", r#"{"types": {"a": {FIELDS}}}"#, "", "types.a.", queue),
        case("Declaration", "{FIELDS}", "", "", |body| {
            let declaration: api::Declaration = parse(body)?;
            debug_text(declaration.check().map(|()| declaration))
        }),
        case("LimitSettings", "{FIELDS}", LIMIT, "", limit),
        case("RedriveRequest", "{FIELDS}", "", "", redrive),
        case("MoveRequest", "{FIELDS}", "", "", |body| {
            debug_text(parse::<api::MoveRequest>(body)?.check())
        }),
        case("NewTask", r#"{"tasks": [{FIELDS}]}"#, payload, "tasks[0].", batch),
        case("Unique", r#"{"payload": 1, "unique": {FIELDS}}"#, UNIQUE, "unique.", task),
        case("EnqueueOperation", operation, ENQUEUE, "operations[0].enqueue.", transaction),
        case("WorkflowTask", r#"{"tasks": [{FIELDS}]}"#, MEMBER, "tasks[0].", workflow),
        case("WorkflowRequest", "{FIELDS}", WORKFLOW, "", workflow),
        case("WorkflowOptions", OPTIONS, "", "workflow_options.", import),
        case("CombinedWrite", r#"{"writes": [{FIELDS}]}"#, write, "writes[0].", writes),
        case("ImportRequest", "{FIELDS}", IMPORT, "", import),
        case("ImportedTask", r#"{"tasks": [{FIELDS}]}"#, IMPORTED, "tasks[0].", import),
        case("DeadTask", DEAD, r#""attempt": 1"#, "tasks[0].dead.", import),
        case("FailedTask", FAILED, r#""attempt": 1"#, "tasks[0].failed.", import),
        case("DeadLetter", LETTER, ORIGIN, "tasks[0].dead_letter.", import),
        case("WorkerSettings", "{FIELDS}", "", "", worker),
        case("ScheduleSettings", "{FIELDS}", SCHEDULE, "", schedule),
        case("NackOperation", operation, r#""lease": "l1.1""#, "operations[0].nack.", transaction),
        case("OnLoss", r#"{"on_loss": {FIELDS}}"#, "", "on_loss.", dequeue),
        case("DequeueRequest", "{FIELDS}", "", "", dequeue),
        case("DequeueFromRequest", "{FIELDS}", r#""queues": ["q"]"#, "", dequeue_from),
        case("AckRequest", "{FIELDS}", "", "", ack),
        case("NackRequest", "{FIELDS}", "", "", nack),
        case("Report", r#"{"report": {FIELDS}}"#, "", "report.", extend),
        case(
            "OpenStep",
            r#"{"report": {"steps": [{FIELDS}]}}"#,
            r#""name": "a""#,
            "report.steps[0].",
            extend,
        ),
        case(
            "ChunkOrigin",
            r#"{"report": {"output": [1], "output_origins": [{FIELDS}]}}"#,
            "",
            "report.output_origins[0].",
            extend,
        ),
        case("ExtendRequest", "{FIELDS}", "", "", extend),
        case("ChangeTaskRequest", "{FIELDS}", "", "", change_task),
        case("ReleaseRequest", "{FIELDS}", "", "", release),
        case("StartOver", r#"{"start_over": {FIELDS}}"#, payload, "start_over.", release),
        case("RetryRequest", "{FIELDS}", r#""from": "a""#, "", |body| {
            let retry: api::RetryRequest = parse(body)?;
            debug_text(retry.check().map(|()| retry))
        }),
        case("Wake", r#"{"wake": {FIELDS}}"#, "", "wake.", release),
        case("NewRecord", r#"{"records": [{FIELDS}]}"#, NAME, "records[0].", extend),
        case("RecordDocument", RECORDS, RECORD, "tasks[0].records[0].", import),
        case("SignalRequest", "{FIELDS}", NAME, "", |body| {
            let signal: api::SignalRequest = parse(body)?;
            debug_text(signal.check().map(|()| signal))
        }),
        case("ChildrenRequest", "{FIELDS}", CHILDREN, "", |body| {
            let children: api::ChildrenRequest = parse(body)?;
            debug_text(children.check().map(|()| children))
        }),
        case("AckSettlement", settle, SETTLEMENT, "settle[0].", settlements),
        case("NackSettlement", settle, SETTLEMENT, "settle[0].", settlements),
        case("ExtendSettlement", settle, SETTLEMENT, "settle[0].", settlements),
        case("ReleaseSettlement", settle, SETTLEMENT, "settle[0].", settlements),
        case("ApiKeySettings", "{FIELDS}", "", "", api_key),
        case("AddNode", "{FIELDS}", NODE, "", add_node),
        case("TransferLeader", "{FIELDS}", "", "", transfer),
        case("SetTime", "{FIELDS}", "", "", set_time),
        case("LimitMatch", r#"{"match": {FIELDS}, "max_concurrency": 1}"#, MATCH, "match.", limit),
        case("ChangeTasksRequest", "{FIELDS}", CHANGE, "", change_tasks),
        case("TaskChanges", "{FIELDS}", r#""priority": 1, "max_attempts": 1"#, "", changes),
        case("TaskFilter", r#"{"filter": {FIELDS}}"#, "", "filter.", redrive),
    ]
}

/// These are the lowest and the highest value, so that `initial_ms` never exceeds `max_ms` while
/// the other field is tested.
const RETRY: &str = r#""initial_ms": 0, "max_ms": 315360000000"#;
const LIMIT: &str = r#""match": {"queue": "q"}, "rate": {"per_second": 1}"#;
/// At least one field is required, so `OTHER` is replaced with a field that is not being tested.
const MATCH: &str = r#""OTHER": "o""#;
const UNIQUE: &str = r#""key": "u", "on_conflict": "replace""#;
const ENQUEUE: &str = r#""queue": "q", "payload": 1"#;
const MEMBER: &str = r#""ref": "a", "queue": "q", "payload": 1"#;
const WORKFLOW: &str = r#""tasks": [{"ref": "a", "queue": "q", "payload": 1}]"#;
const OPTIONS: &str = r#"{"workflow": true, "workflow_options": {FIELDS}, "tasks": [{"ref": "a",
    "queue":"q","task":{},"original":{"id":"t1","enqueued_at":"1971-01-01T00:00:00Z"}}]}"#;
const IMPORT: &str = r#""tasks": [{"queue":"q","task":{},
    "original":{"id":"t1","enqueued_at":"1971-01-01T00:00:00Z"}}]"#;
const IMPORTED: &str =
    r#""queue":"q","task":{},"original":{"id":"t1","enqueued_at":"1971-01-01T00:00:00Z"}"#;
const DEAD: &str = r#"{"tasks": [{"dead": {FIELDS}, "queue": "q", "task": {},
    "original":{"id":"t1","enqueued_at":"1971-01-01T00:00:00Z"}}]}"#;
const FAILED: &str = r#"{"tasks": [{"failed": {FIELDS}, "queue": "q", "task": {},
    "original":{"id":"t1","enqueued_at":"1971-01-01T00:00:00Z"}}]}"#;
const LETTER: &str = r#"{"tasks": [{"dead_letter": {FIELDS}, "queue": "q", "task": {},
    "original":{"id":"t1","enqueued_at":"1971-01-01T00:00:00Z"}}]}"#;
const RECORDS: &str = r#"{"tasks": [{"records": [{FIELDS}], "queue": "q", "task": {},
    "original":{"id":"t1","enqueued_at":"1971-01-01T00:00:00Z"}}]}"#;
const RECORD: &str = r#""kind": "result", "name": "a", "at": "1971-01-01T00:00:00Z""#;
const NAME: &str = r#""name": "a""#;
const CHILDREN: &str = r#""name": "a", "queue": "q", "tasks": [{"payload": 1}]"#;
const ORIGIN: &str = r#""moved_from": "a", "earlier_attempts": 1"#;
const SCHEDULE: &str = r#"WHEN, "queue": "q", "task": {"payload": 1}"#;
const SETTLEMENT: &str = r#""lease": "l1.1", "action": "ACTION""#;
const CHANGE: &str = r#""action": "cancel", "filter": {"queue": "q"}"#;
const NODE: &str = r#""http": "http://127.0.0.1:1", "peer": "127.0.0.1:2""#;
