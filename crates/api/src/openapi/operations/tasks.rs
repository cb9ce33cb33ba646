//! Operations on tasks and leases.

use schemars::JsonSchema;

use super::{Kind, Operation, local, read, write};
use crate::openapi::parameters::{
    DequeueHeaders, EnqueueHeaders, EnqueueQuery, EventsHeaders, EventsQuery, MinimalHeaders,
    ResultHeaders, SignalQuery, StoredQuery, WatchHeaders, WorkflowFilter,
};
use crate::routes::*;
use crate::*;

/// Error codes of operations that enqueue tasks.
const OF_ENQUEUE: &[Code] = &[
    Code::QueueNotFound,
    Code::TaskNotFound,
    Code::AlreadyExists,
    Code::QueueFull,
    Code::QuotaExceeded,
    Code::DiskFull,
    Code::MemoryFull,
];
/// Error codes of operations that settle a lease.
const OF_LEASE: &[Code] = &[Code::LeaseNotFound, Code::LeaseLost, Code::WrongState];
/// Error codes of operations that change a task.
const OF_TASK: &[Code] = &[Code::TaskNotFound, Code::WrongState];

/// The response to an enqueue, which depends on the form of the request.
#[derive(JsonSchema)]
#[schemars(untagged, inline)]
#[expect(dead_code, reason = "only its schema is used")]
enum EnqueueResponse {
    /// The task, if the request was one task.
    One(Box<TaskDocument>),
    /// The ids of the tasks, if the request was a batch.
    Many(EnqueuedTasks),
    /// The id of one task, for `Prefer: id-only`.
    Id(crate::EnqueuedTask),
}

pub(super) fn tasks() -> Vec<Operation> {
    vec![
        write(
            ENQUEUE,
            "enqueue",
            "Enqueue a task or a batch. Either all tasks of a batch are enqueued or none. Returns 200 \
             if all tasks existed already (see `unique.on_conflict`).",
        )
        .query::<EnqueueQuery>()
        .query::<StoredQuery>()
        .headers::<EnqueueHeaders>()
        .headers::<MinimalHeaders>()
        .body::<EnqueueRequest, EnqueueRequest>(
            r#"{"payload": {"to": "ada@example.com"}, "priority": 7, "labels": {"tenant": "acme"}}"#,
        )
        .returns::<EnqueueResponse>(201)
        .returns::<EnqueueResponse>(200)
        .fails(OF_ENQUEUE),
        read(LIST_TASKS, "listTasks", "List tasks. This does not lease them.")
            .query::<TasksQuery>()
            .returns::<TaskList>(200)
            .fails(&[Code::QueueNotFound]),
        write(
            CHANGE_TASKS,
            "changeTasks",
            "Change all tasks that match a filter, oldest first. Tasks that are \
             enqueued later are not changed. Without a queue in the filter, this needs the permission \
             for all queues (`*`).",
        )
        .body::<ChangeTasksRequest, ChangeTasksRequest>(
            r#"{"action": "cancel", "filter": {"queue": "mail", "type": "charge"}, "dry_run": true}"#,
        )
        .returns::<ChangedTasks>(200)
        .fails(&[Code::QueueNotFound, Code::QueueFull, Code::DiskFull, Code::MemoryFull]),
        write(
            IMPORT_TASKS,
            "importTasks",
            "Add exported tasks: all that the cluster lacks, or none. `ferry import` uses this route. \
             The answer for an `Idempotency-Key` is stored for 30 days.",
        )
        .body::<ImportRequest, ImportRequest>(
            r#"{"tasks": [{"queue": "mail", "original": {"id": "t7", "enqueued_at": "2026-01-31T12:00:00Z"}, "task": {"payload": "hello"}}]}"#,
        )
        .returns::<ImportResponse>(200)
        .fails(&[
            Code::QueueNotFound,
            Code::TaskNotFound,
            Code::AlreadyExists,
            Code::DependencyCycle,
            Code::PreconditionFailed,
            Code::QueueFull,
            Code::QuotaExceeded,
            Code::DiskFull,
        ]),
        read(GET_TASK, "getTask", "Get a task.")
            .returns::<TaskDocument>(200)
            .fails(&[Code::TaskNotFound]),
        read(
            GET_TASK_RESULT,
            "getTaskResult",
            "Wait for the result of a task. Returns 200 if the task has ended and 202 if it has not. \
             With `Prefer: wait=SECONDS`, the response waits until the task ends. A dead letter is \
             returned as a dead task.",
        )
        .headers::<ResultHeaders>()
        .returns::<TaskDocument>(200)
        .returns::<TaskDocument>(202)
        .fails(&[Code::TaskNotFound, Code::TooManyWaiters]),
        read(
            GET_TASK_HISTORY,
            "getTaskHistory",
            "Get the history of a task. It holds the enqueue and up to 99 of the latest changes.",
        )
        .returns::<TaskHistory>(200)
        .fails(&[Code::TaskNotFound]),
        read(
            LIST_FAILURES,
            "listFailures",
            "List the errors of failed attempts. Similar errors are counted together.",
        )
        .query::<FailuresQuery>()
        .returns::<FailureList>(200)
        .fails(&[Code::QueueNotFound]),
        write(
            CHANGE_TASK,
            "changeTask",
            "Change the payload, time or options of a waiting task, or the options of a dead one. \
             Fields that you omit do not change. A new payload for a dead letter also needs the \
             permission `produce` or `manage` for the queue in which it died.",
        )
        .body::<ChangeTaskRequest, ChangeTaskRequest>(r#"{"priority": 9, "delay_ms": 0}"#)
        .returns::<TaskDocument>(200)
        .fails(OF_TASK)
        .fails(&[Code::QueueFull, Code::DiskFull, Code::MemoryFull]),
        write(
            CANCEL,
            "cancel",
            "Cancel a task. If it is leased, its worker is notified when it next extends or settles \
             the lease.",
        )
        .returns::<TaskDocument>(200)
        .fails(OF_TASK),
        write(RETRY, "retry", "Retry a dead task. It gets all its attempts again and keeps its place.")
            .optional_body::<RetryRequest, RetryRequest>("{}")
            .returns::<TaskDocument>(200)
            .fails(OF_TASK)
            .fails(&[Code::QueueFull]),
        write(DELETE_TASK, "deleteTask", "Delete a task that is not leased, with its result and history.")
            .returns_nothing()
            .fails(OF_TASK),
        write(RUN_NOW, "runNow", "Make a scheduled or retrying task ready now.")
            .returns::<TaskDocument>(200)
            .fails(OF_TASK),
        local(
            WATCH_TASK,
            "watchTask",
            "Stream the state, progress, steps, output and result of a task. The stream consists of \
             server-sent events, each with a `WatchEvent` as its data. Any node serves it. For a dead \
             letter, it ends with the death.",
        )
        .query::<WatchQuery>()
        .headers::<WatchHeaders>()
        .timeout()
        .streams_events::<WatchEvent>()
        .fails(&[Code::TaskNotFound, Code::TooManyWaiters])
        .fails(&[Code::NoLeader, Code::ShuttingDown, Code::IndexNotReached]),
        local(
            FOLLOW_EVENTS,
            "followEvents",
            "Stream changes of tasks. The stream consists of server-sent events: the data of each is \
             an `EventDocument`, its id the log index. Every node serves its own copy. It ends if \
             the node stops or is not current; continue on any node with the last id.",
        )
        .query::<EventsQuery>()
        .headers::<EventsHeaders>()
        .streams_events::<EventDocument>()
        .fails(&[Code::EventsExpired, Code::NoLeader, Code::ShuttingDown, Code::IndexNotReached]),
    ]
}

pub(super) fn leases() -> Vec<Operation> {
    let dequeue = [Code::QueueNotFound, Code::TooManyWaiters];
    vec![
        write(DEQUEUE_FROM_QUEUE, "dequeueFromQueue", "Lease ready tasks of a queue, or wait for one.")
            .optional_body::<DequeueFromOneQueue, DequeueRequest>(
                r#"{"max": 10, "wait_ms": 20000, "worker": "worker-1"}"#,
            )
            .headers::<DequeueHeaders>()
            .returns::<DequeueResponse>(200)
            .fails(&dequeue),
        write(DEQUEUE, "dequeue", "Lease ready tasks of several queues, or wait for one.")
            .body::<DequeueRequest, DequeueRequest>(r#"{"queues": ["urgent", "mail"], "max": 10}"#)
            .headers::<DequeueHeaders>()
            .returns::<DequeueResponse>(200)
            .fails(&dequeue),
        write(ACK, "ack", "Complete a task. Repeating the ack returns the same response.")
            .optional_body::<AckRequest, AckRequest>(r#"{"result": {"sent": true}}"#)
            .returns::<Settled>(200)
            .fails(OF_LEASE),
        write(
            NACK,
            "nack",
            "Report a failed attempt. The task is retried after its backoff, or dead after its last \
             attempt.",
        )
        .optional_body::<NackRequest, NackRequest>(r#"{"error": "mailbox full", "delay_ms": 60000}"#)
        .returns::<Settled>(200)
        .fails(OF_LEASE),
        write(EXTEND, "extend", "Extend a lease, and report the progress of the attempt. It can also append records.")
            .optional_body::<ExtendRequest, ExtendRequest>(
                r#"{"lease_ms": 30000, "report": {"progress": 0.4, "log": ["page 12 of 30"]}}"#,
            )
            .returns::<Extended>(200)
            .fails(&[Code::PreconditionFailed])
            .fails(OF_LEASE),
        write(
            RELEASE,
            "release",
            "Return a task to its queue. It keeps its place, and the attempt does not count.",
        )
        .optional_body::<ReleaseBody, ReleaseBody>(r#"{"delay_ms": 60000}"#)
        .returns::<Settled>(200)
        .fails(OF_LEASE),
        write(SETTLE, "settle", "Settle several leases. Each succeeds or fails independently.")
            .body::<SettleRequest, SettleRequest>(
                r#"{"settle": [{"lease": "l42.7", "action": "ack"}, {"lease": "l43.8", "action": "nack", "error": "timeout"}]}"#,
            )
            .returns::<SettleResponse>(200),
    ]
}

pub(super) fn records() -> Vec<Operation> {
    let full = [Code::PreconditionFailed, Code::DiskFull, Code::MemoryFull];
    let children = r#"{"name": "render", "queue": "images", "tasks": [{"payload": 1}]}"#;
    vec![
        read(GET_TASK_RECORDS, "getTaskRecords", "Get the records of a task.")
            .returns::<RecordList>(200)
            .fails(&[Code::TaskNotFound]),
        read(GET_LEASE_RECORDS, "getLeaseRecords", "Get the records of a leased task. Leaves out those that a retry from a step has made void.")
            .query::<RecordsQuery>()
            .returns::<RecordList>(200)
            .fails(&[Code::TaskNotFound, Code::LeaseNotFound, Code::LeaseLost]),
        write(
            SIGNAL_TASK,
            "signalTask",
            "Send a signal to an unfinished or dead task. It stays in its records. This also \
             needs the permission `read`. For a dead letter, the queue in which it died counts.",
        )
        .query::<SignalQuery>()
        .body::<SignalRequest, SignalRequest>(r#"{"name": "approved", "value": {"by": "ada"}}"#)
        .returns::<Settled>(200)
        .fails(OF_TASK)
        .fails(&full),
        write(
            SIGNAL_BY_KEY,
            "signalByKey",
            "Send a signal to the task with a unique key. This also needs the permission `read`.",
        )
        .body::<SignalRequest, SignalRequest>(r#"{"unique": "order-7", "name": "approved"}"#)
        .returns::<Settled>(200)
        .fails(OF_TASK)
        .fails(&[Code::QueueNotFound])
        .fails(&full),
        write(
            START_CHILDREN,
            "startChildren",
            "Start children of a leased task. The task gets a record of them, and later the \
             outcome of each. For their queue, the permission is `produce`.",
        )
        .headers::<EnqueueHeaders>()
        .body::<ChildrenRequest, ChildrenRequest>(children)
        .returns::<EnqueuedTasks>(201)
        .fails(OF_ENQUEUE)
        .fails(&[Code::LeaseNotFound, Code::LeaseLost, Code::PreconditionFailed]),
        write(
            RETRY_CHILDREN,
            "retryChildren",
            "Retry failed children of a leased task. Afterwards, each of them has a `$ferry:revived` \
             record, or can never run again. Those with `on_failure` are cancelled. \
             After an error, some may have been retried. Needs \
             the permission `produce` for their queues.",
        )
        .body::<RetryChildrenRequest, RetryChildrenRequest>(r#"{"tasks": ["t43"]}"#)
        .returns::<Settled>(200)
        .fails(&[Code::LeaseNotFound, Code::LeaseLost, Code::AlreadyExists, Code::QueueFull])
        .fails(&full),
    ]
}

pub(super) fn transactions() -> Vec<Operation> {
    let example = r#"{"operations": [
        {"ack": {"lease": "l42.7"}},
        {"enqueue": {"queue": "invoices", "payload": {"order": 7}}}
    ]}"#;
    vec![
        write(
            TRANSACT,
            "transact",
            "Run several operations in order. Either all succeed or nothing changes.",
        )
        .body::<TransactionRequest, TransactionRequest>(example)
        .returns::<TransactionResponse>(200)
        .fails(OF_ENQUEUE)
        .fails(OF_LEASE),
    ]
}

pub(super) fn writes() -> Vec<Operation> {
    let example = r#"{"writes": [
        {"path": "/v1/queues/mail/tasks", "idempotency_key": "a", "body": {"payload": "hello"}},
        {"path": "/v1/leases/l42.7/ack", "idempotency_key": "b"}
    ]}"#;
    let text = "Send several independent writes in one request. Each has its own idempotency key, \
                status and response.";
    vec![
        Operation::new(Kind::Repeatable, WRITES, "combineWrites", text)
            .headers::<MinimalHeaders>()
            .body::<WritesRequest, WritesRequest>(example)
            .returns::<WritesResponse>(200),
    ]
}

pub(super) fn workflows() -> Vec<Operation> {
    let example = r#"{"tasks": [
        {"ref": "resize", "queue": "images", "payload": {"image": 7}},
        {"ref": "notify", "queue": "mail", "payload": {"user": 3}, "depends_on": ["resize"]}
    ]}"#;
    let missing = [Code::WorkflowNotFound];
    vec![
        read(LIST_WORKFLOWS, "listWorkflows", "List workflows, newest first.")
            .query::<PageQuery>()
            .query::<WorkflowFilter>()
            .returns::<WorkflowList>(200),
        write(
            SUBMIT_WORKFLOW,
            "submitWorkflow",
            "Submit a workflow. It consists of tasks that depend on each other. Either all are \
             enqueued or none.",
        )
        .query::<StoredQuery>()
        .headers::<EnqueueHeaders>()
        .body::<NewWorkflow, NewWorkflow>(example)
        .returns::<SubmittedWorkflow>(201)
        .fails(OF_ENQUEUE)
        .fails(&[Code::DependencyCycle]),
        read(GET_WORKFLOW, "getWorkflow", "Get the progress of a workflow and a page of its tasks.")
            .query::<PageQuery>()
            .returns::<WorkflowDocument>(200)
            .fails(&missing),
        read(GET_WORKFLOW_RESULTS, "getWorkflowResults", "Get the results of a workflow's tasks.")
            .query::<PageQuery>()
            .returns::<WorkflowResults>(200)
            .fails(&missing),
        read(
            GET_LEASE_RESULTS,
            "getLeaseResults",
            "Get the results of a leased task's dependencies. Returns only direct dependencies in \
             the task's own workflow. Fails if it has only others, or if one was deleted and the \
             task does not run after failures. The permission is needed only for the queue of the \
             leased task.",
        )
        .query::<PageQuery>()
        .returns::<WorkflowResults>(200)
        .fails(&[Code::LeaseNotFound, Code::LeaseLost, Code::TaskNotFound]),
        write(
            CANCEL_WORKFLOW,
            "cancelWorkflow",
            "Cancel a workflow and its unfinished tasks. Returns its status after the cancellation.",
        )
        .returns::<WorkflowStatus>(200)
        .fails(&missing),
    ]
}
