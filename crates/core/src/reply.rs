//! Replies to commands. They are cached on disk under idempotency keys, so tags never change their
//! meaning.

mod api_key;
mod numbered;
mod schedule;
mod worker;
mod workflow;

use crate::command::{QueueSettings, Sweep};
use crate::rejection::{Rejection, StateCounts};
use crate::row::TaskRow;

pub use api_key::{ApiKeyDeleted, ApiKeyPut, ChangeRecorded};
pub(crate) use numbered::NumberedKey;
pub use numbered::NumberedReplies;
pub use schedule::{Fired, ScheduleDeleted, SchedulePut};
pub use worker::{
    Assigned, AssignedItem, AssignmentOutcome, NotAssigned, NotAssignedReason, SessionsEnded,
    WorkerDeleted, WorkerDrained, WorkerPut, WorkerStatus,
};
pub use workflow::{WorkflowCancelled, WorkflowSubmitted, WorkflowView};

/// The reply to a command that was not rejected.
#[derive(Clone, PartialEq, prost::Oneof)]
pub enum Reply {
    /// Reply to `Enqueue`, `Import` and `StartChildren`.
    #[prost(message, tag = "1")]
    Enqueued(Enqueued),
    /// Reply to `Dequeue`.
    #[prost(message, tag = "2")]
    Dequeued(Dequeued),
    /// Reply to `Settle`.
    #[prost(message, tag = "3")]
    Settled(Settled),
    /// Reply to `PutQueue`.
    #[prost(message, tag = "4")]
    QueuePut(QueuePut),
    /// Reply to `DeleteQueue`.
    #[prost(message, tag = "5")]
    QueueDeleted(QueueDeleted),
    /// Reply to `Cancel`, `Retry`, `RunNow` and `ChangeTask`.
    #[prost(message, boxed, tag = "6")]
    TaskChanged(Box<TaskChanged>),
    /// Reply to `PauseQueue`.
    #[prost(message, tag = "7")]
    QueuePaused(QueuePaused),
    /// Reply to `ChangeTasks`.
    #[prost(message, tag = "8")]
    TasksChanged(Box<Swept>),
    /// Reply to `PutLimit`.
    #[prost(message, tag = "10")]
    LimitPut(LimitPut),
    /// Reply to `DeleteLimit`.
    #[prost(message, tag = "11")]
    LimitDeleted(LimitDeleted),
    /// Reply to `Transact`.
    #[prost(message, tag = "12")]
    Transacted(Transacted),
    /// Reply to `PutWorker`.
    #[prost(message, tag = "13")]
    WorkerPut(WorkerPut),
    /// Reply to `DrainWorker`.
    #[prost(message, tag = "14")]
    WorkerDrained(WorkerDrained),
    /// Reply to `DeleteWorker`.
    #[prost(message, tag = "15")]
    WorkerDeleted(WorkerDeleted),
    /// Reply to `EndSessions`.
    #[prost(message, tag = "16")]
    SessionsEnded(SessionsEnded),
    /// Reply to `Assign`.
    #[prost(message, tag = "17")]
    Assigned(Assigned),
    /// Reply to `SubmitWorkflow`.
    #[prost(message, tag = "21")]
    WorkflowSubmitted(WorkflowSubmitted),
    /// Reply to `CancelWorkflow`.
    #[prost(message, boxed, tag = "22")]
    WorkflowCancelled(Box<WorkflowCancelled>),
    /// Reply to `PutSchedule`.
    #[prost(message, tag = "18")]
    SchedulePut(SchedulePut),
    /// Reply to `DeleteSchedule`.
    #[prost(message, tag = "19")]
    ScheduleDeleted(ScheduleDeleted),
    /// Reply to `Fire` and `RunSchedule`.
    #[prost(message, tag = "20")]
    Fired(Fired),
    /// Reply to `PutApiKey`.
    #[prost(message, tag = "23")]
    ApiKeyPut(ApiKeyPut),
    /// Reply to `DeleteApiKey`.
    #[prost(message, tag = "24")]
    ApiKeyDeleted(ApiKeyDeleted),
    /// Reply to `RecordChange`, `RecordBackup`, `RecordBorrowing` and `LogOut`.
    #[prost(message, tag = "25")]
    ChangeRecorded(ChangeRecorded),
    /// Only in stored rows, from format level 2.
    #[prost(message, tag = "26")]
    Numbered(NumberedReplies),
    /// Reply to `Signal`.
    #[prost(message, tag = "27")]
    Signalled(Accepted),
}

/// The tasks were added, or existed already.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Enqueued {
    /// Id of the first new task. The others follow in the order of the request, without gaps.
    #[prost(uint64, tag = "1")]
    pub first_task: u64,
    /// Number of new tasks.
    #[prost(uint32, tag = "2")]
    pub tasks: u32,
    /// Replicated time of the enqueue.
    #[prost(uint64, tag = "3")]
    pub at_ms: u64,
    /// Log index of the entry.
    #[prost(uint64, tag = "4")]
    pub index: u64,
    /// State of the new task, if there is only one and it has dependencies. Otherwise `Unknown`,
    /// because the states follow from the request.
    #[prost(enumeration = "crate::state::StateName", tag = "5")]
    pub state: i32,
    /// Time to live from the queue's settings, if there is only one new task and it set none.
    #[prost(uint64, optional, tag = "6")]
    pub ttl_ms: Option<u64>,
    /// Existing tasks that were returned or changed instead of adding one, in order.
    #[prost(message, repeated, tag = "7")]
    pub existing: Vec<ExistingTask>,
    /// Defaults of the type, if there is only one new task.
    #[prost(message, optional, boxed, tag = "8")]
    pub defaults: Option<Box<crate::command::TaskDefaults>>,
}

/// The owner of a unique key that an enqueue returned or changed.
#[derive(Clone, PartialEq, prost::Message)]
pub struct ExistingTask {
    /// Position in the request, from 0.
    #[prost(uint32, tag = "1")]
    pub position: u32,
    /// Id of the task.
    #[prost(uint64, tag = "2")]
    pub task: u64,
    /// The task after the enqueue, if the request contained no other and is not a transaction.
    #[prost(message, optional, boxed, tag = "3")]
    pub row: Option<Box<TaskRow>>,
}

/// The outcomes of all settlements, and the new leases.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Dequeued {
    /// One outcome per settlement, in order.
    #[prost(message, repeated, tag = "1")]
    pub settled: Vec<SettledItem>,
    /// The new leases, or none if no task was available.
    #[prost(message, repeated, tag = "2")]
    pub leases: Vec<Lease>,
    /// Time at which a rate limit allows the next lease. Only set if there are no new leases.
    #[prost(uint64, optional, tag = "3")]
    pub not_before_ms: Option<u64>,
}

/// A new lease.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct Lease {
    /// Id of the task.
    #[prost(uint64, tag = "1")]
    pub task: u64,
    /// Fencing token of the lease.
    #[prost(uint64, tag = "2")]
    pub token: u64,
    /// Number of the attempt, from 1.
    #[prost(uint32, tag = "3")]
    pub attempt: u32,
    /// Start in replicated time.
    #[prost(uint64, tag = "4")]
    pub started_at_ms: u64,
    /// End in replicated time.
    #[prost(uint64, tag = "5")]
    pub expires_at_ms: u64,
    /// Number of the queue, or 0 below format level 3.
    #[prost(uint32, tag = "6")]
    pub queue: u32,
    /// The time limit if it has not begun, because the task was leased ahead. Otherwise 0.
    #[prost(uint64, tag = "7")]
    pub time_limit_ms: u64,
}

/// The outcomes of all settlements.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Settled {
    /// One outcome per settlement, in order.
    #[prost(message, repeated, tag = "1")]
    pub items: Vec<SettledItem>,
}

/// The outcome of a settlement.
#[derive(Clone, PartialEq, prost::Message)]
pub struct SettledItem {
    /// The task after the settlement, or the reason for the rejection. Always set.
    #[prost(oneof = "SettleOutcome", tags = "1, 2")]
    pub outcome: Option<SettleOutcome>,
}

impl SettledItem {
    /// Returns true if the settlement was accepted.
    pub const fn is_accepted(&self) -> bool {
        matches!(self.outcome, Some(SettleOutcome::Accepted(_)))
    }
}

/// The two possible outcomes of a settlement.
#[derive(Clone, PartialEq, prost::Oneof)]
pub enum SettleOutcome {
    /// Accepted. A repeated ack gets the same reply as the first one.
    #[prost(message, tag = "1")]
    Accepted(Accepted),
    /// Rejected without any change, except that the lease of a cancelled task ends.
    #[prost(message, tag = "2")]
    Refused(Refused),
}

/// A task after it was settled or its state was checked.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct Accepted {
    /// Id of the task.
    #[prost(uint64, tag = "1")]
    pub task: u64,
    /// State after the operation.
    #[prost(enumeration = "crate::state::StateName", tag = "2")]
    pub state: i32,
    /// Number of attempts, except released leases.
    #[prost(uint32, tag = "3")]
    pub attempt: u32,
    /// Deadline of the lease. Only set for extensions.
    #[prost(uint64, optional, tag = "4")]
    pub expires_at_ms: Option<u64>,
    /// True if an extension came after the time limit.
    #[prost(bool, tag = "5")]
    pub is_overdue: bool,
}

/// A rejected settlement or operation.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Refused {
    /// The reason for the rejection. Always set.
    #[prost(
        oneof = "Rejection",
        tags = "1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15, 18, 19, 20, 21, 22, 24, 25, 26, 27, 28, 29, 30, 31, 32, 33, 34, 35"
    )]
    pub rejection: Option<Rejection>,
}

/// The queue was created or changed.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct QueuePut {
    /// True if the queue is new.
    #[prost(bool, tag = "1")]
    pub created: bool,
    /// The queue after the command. Always set.
    #[prost(message, optional, boxed, tag = "2")]
    pub status: Option<Box<QueueStatus>>,
}

/// A queue directly after a command. Cached with the reply, so that a repeated command gets the
/// same answer.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct QueueStatus {
    /// All settings, including defaults.
    #[prost(message, required, tag = "1")]
    pub settings: QueueSettings,
    /// A paused queue leases no tasks.
    #[prost(bool, tag = "2")]
    pub paused: bool,
    /// Number of tasks by state.
    #[prost(message, required, tag = "3")]
    pub counts: StateCounts,
    /// Size of unfinished tasks in bytes. The bound `max_bytes` applies to it.
    #[prost(uint64, tag = "4")]
    pub bytes: u64,
    /// Time since the oldest ready task was enqueued. Not set if no task is ready.
    #[prost(uint64, optional, tag = "5")]
    pub oldest_ready_age_ms: Option<u64>,
}

/// The queue was deleted.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct QueueDeleted {}

/// The task after the command.
#[derive(Clone, PartialEq, prost::Message)]
pub struct TaskChanged {
    /// Queue that contains the task.
    #[prost(string, tag = "1")]
    pub queue: String,
    /// The task without its payload and result.
    #[prost(message, required, tag = "2")]
    pub row: TaskRow,
}

/// The queue was paused or resumed.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct QueuePaused {
    /// The queue after the command. Always set.
    #[prost(message, optional, boxed, tag = "1")]
    pub status: Option<Box<QueueStatus>>,
}

/// The progress of a change of many tasks after one command.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Swept {
    /// Number of tasks changed so far.
    #[prost(uint64, tag = "1")]
    pub tasks: u64,
    /// Position at which the next command continues. Not set after the last command.
    #[prost(message, optional, tag = "2")]
    pub next: Option<Sweep>,
    /// True if a queue had no space for a task. This ends the operation, unless it moves tasks back.
    #[prost(bool, tag = "3")]
    pub full: bool,
    /// True if a task stayed, because the API key may not use its target.
    #[prost(bool, tag = "4")]
    pub denied: bool,
    /// The tasks that were left alone so far.
    #[prost(message, optional, tag = "5")]
    pub skipped: Option<crate::command::Skipped>,
    /// The first tasks that this command has left alone, for each reason.
    #[prost(message, repeated, tag = "6")]
    pub examples: Vec<crate::command::SkippedTask>,
}

/// All operations were executed.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Transacted {
    /// One result per operation, in order.
    #[prost(message, repeated, tag = "1")]
    pub results: Vec<OperationResult>,
}

/// The result of an operation.
#[derive(Clone, PartialEq, prost::Message)]
pub struct OperationResult {
    /// Always set. The variant depends on the kind of operation.
    #[prost(oneof = "Done", tags = "1, 2, 3, 4")]
    pub done: Option<Done>,
}

/// The results of the different kinds of operations.
#[derive(Clone, PartialEq, prost::Oneof)]
pub enum Done {
    /// The new tasks.
    #[prost(message, tag = "1")]
    Enqueued(Enqueued),
    /// The task after an ack, a nack or a cancel.
    #[prost(message, tag = "2")]
    Settled(Accepted),
    /// The cancelled task, below format level 2.
    #[prost(message, boxed, tag = "3")]
    Cancelled(Box<TaskChanged>),
    /// The task whose state was checked.
    #[prost(message, tag = "4")]
    Met(Accepted),
}

/// The limit was created or replaced.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct LimitPut {
    /// True if the limit is new.
    #[prost(bool, tag = "1")]
    pub created: bool,
    /// Number of leased tasks that the limit applies to.
    #[prost(uint64, tag = "2")]
    pub leased: u64,
}

/// The limit was deleted.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct LimitDeleted {}
