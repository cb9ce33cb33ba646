//! Commands: requests to change the state. Tags never change their meaning and are never reused,
//! because the log may contain entries of any format level. The API has already validated names
//! and numbers.
//!
//! A new command or field must be declared as a [`Feature`](crate::Feature).

mod api_key;
mod archive;
mod assign;
mod audit;
mod borrowing;
mod dequeue;
mod enqueue;
mod import;
mod limit;
mod new_tasks;
mod output;
mod plan;
mod queue;
mod schedule;
mod settle;
mod sweep;
mod task;
mod transact;
mod types;
mod worker;
mod workflow;

use bytes::Bytes;
use ferry_types::limits::TABLE_BYTES_MAX;

pub use api_key::{ApiKeySettings, DeleteApiKey, LogOut, PutApiKey, SigningKey};
pub use archive::{DropArchived, Lookup};
pub use assign::{Assign, AssignPolicy, Assignment, BestFit, LeastLoaded};
pub use audit::{Audit, RecordBackup, RecordChange};
pub use borrowing::{Load, Pipeline, RecordBorrowing, Stage};
pub use dequeue::{Dequeue, OnLoss};
pub use enqueue::{
    AttemptLimits, Enqueue, NewTask, OnConflict, Requirements, TaskOptions, Unique, UniqueEnd,
};
pub use import::{DeadLetter, DeadTask, FailedTask, Import, ImportedTask, TaskIdentity};
pub use limit::{DeleteLimit, LimitScope, LimitSettings, PutLimit, Rate};
pub(crate) use output::lines;
pub use output::{NewOutput, OpenStep};
pub use plan::{Plan, PlannedTask, Skipped, SkippedTask, TaskSkipReason};
pub use queue::{
    Annotation, DelayChange, DeleteQueue, PauseQueue, PutQueue, QueueSettings, RetryPolicy,
};
pub use schedule::{
    CatchUp, Cron, DeleteSchedule, Fire, Firing, PutSchedule, Recurrence, RunSchedule,
    ScheduleSettings,
};
pub use settle::{Ack, Action, Extend, Nack, Release, Report, RoomWait, Settle, Settlement};
pub use sweep::{Awaited, ChangeTasks, ErrorMatches, Sweep, TaskAction, TaskFilter};
pub use task::record::{
    Record, RecordKind, RetryChildren, RetryFrom, Signal, StartChildren, StartOver, Wake,
};
pub use task::{Cancel, ChangeTask, OldRecords, Retry, RunNow};
pub use transact::{LeaseAck, LeaseNack, Operation, Require, Step, Transact};
pub(crate) use types::Inheritance;
pub use types::{Inheritable, Source, Sources, TaskDefaults, TaskTypes};
pub use worker::{DeleteWorker, DrainWorker, EndSessions, PutWorker, Session, WorkerSettings};
pub use workflow::{CancelWorkflow, FailureTask, SubmitWorkflow, WorkflowOptions, WorkflowTask};

/// A log entry: commands, with the time and the table limits that apply to them.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Entry {
    /// The leader's replicated time, in milliseconds since the epoch.
    #[prost(uint64, tag = "1")]
    pub at_ms: u64,
    /// Table limits from the leader's configuration.
    #[prost(message, required, tag = "2")]
    pub limits: TableLimits,
    /// Executed in order. Empty if the entry only advances the time.
    #[prost(message, repeated, tag = "3")]
    pub proposals: Vec<Proposal>,
    /// Number of the node that wrote the entry. Entries below format level 1 may have 0.
    #[prost(uint64, tag = "4")]
    pub node: u64,
    /// Format level. A node that does not support it stops before it applies the entry.
    #[prost(uint32, tag = "5")]
    pub level: u32,
    /// Digest that a majority of the voters had at an earlier entry. Only set when there is a new
    /// one. A node with a different digest stops; the state machine ignores this field.
    #[prost(message, optional, tag = "6")]
    pub majority: Option<DigestAt>,
    /// Raises the offset between replicated time and real time to this number of milliseconds. Only
    /// set when an operator ends a lead.
    #[prost(uint64, tag = "40")]
    pub time_offset_ms: u64,
    /// Ends the hold on deadlines that began when an operator rejected an entry without commands.
    #[prost(bool, tag = "7")]
    pub resumes_deadlines: bool,
    /// A random number of the leader's process, from format level 5. It is never 0 there.
    #[prost(fixed32, tag = "8")]
    pub process: u32,
    /// A time without a majority. The part since the previous entry counts against no lease.
    #[prost(message, optional, tag = "9")]
    pub outage: Option<Outage>,
}

/// A span of replicated time in which workers could not reach the cluster.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct Outage {
    /// Its beginning.
    #[prost(uint64, tag = "1")]
    pub from_ms: u64,
    /// Its end, which can be later than the entry.
    #[prost(uint64, tag = "2")]
    pub until_ms: u64,
}

/// A digest of the replicated state.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct DigestAt {
    /// Log index of the last entry that the state includes.
    #[prost(uint64, tag = "1")]
    pub index: u64,
    /// SHA-256 of all rows.
    #[prost(bytes = "bytes", tag = "2")]
    pub sha256: Bytes,
}

/// Limits for tables that would otherwise grow without bound. They are part of the log, because all
/// nodes must evict the same rows even if their configurations differ.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct TableLimits {
    /// Maximum number of replies cached for clients' idempotency keys. A separate limit of the same
    /// size applies to the keys of forwarding nodes. Below format level 5, also to held unique keys.
    #[prost(uint64, tag = "1")]
    pub idempotency_keys_max: u64,
    /// Maximum number of succeeded, cancelled and expired tasks that are kept.
    #[prost(uint64, tag = "2")]
    pub finished_tasks_max: u64,
    /// Number of most recent log entries whose events are kept.
    #[prost(uint64, tag = "3")]
    pub events_max: u64,
    /// Maximum size of the large rows in a table, or 0 for the default. From format level 2.
    #[prost(uint64, tag = "4")]
    pub table_bytes_max: u64,
    /// Tasks with a longer retention are archived when they end. If it is not set, as below format
    /// level 5, a full table evicts its tasks instead of archiving them.
    #[prost(uint64, optional, tag = "5")]
    pub memory_retention_ms: Option<u64>,
}

impl TableLimits {
    pub(crate) const fn table_bytes(&self) -> u64 {
        if self.table_bytes_max == 0 { TABLE_BYTES_MAX } else { self.table_bytes_max }
    }
}

/// A command with its idempotency key, if the client or a forwarding node set one.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Proposal {
    /// Always set: [`Entry::read`] rejects proposals whose command is missing or unknown.
    #[prost(
        oneof = "Command",
        tags = "1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 12, 16, 17, 18, 19, 20, 21, 22, 23, 24, 25, 26, 27, 28, 29, 30, 33, 34, 35, 36, 37, 38, 39, 40, 41, 43, 44, 45"
    )]
    pub command: Option<Command>,
    /// Key under which the reply is cached. Without a key, the reply is not cached.
    #[prost(message, optional, tag = "15")]
    pub idempotency: Option<Idempotency>,
    /// Set for changes that the audit log must contain.
    #[prost(message, optional, boxed, tag = "31")]
    pub audit: Option<Box<Audit>>,
    /// Set if the command names tasks that may be archived.
    #[prost(message, optional, boxed, tag = "42")]
    pub lookup: Option<Box<Lookup>>,
}

impl From<Command> for Proposal {
    fn from(command: Command) -> Self {
        Self { command: Some(command), ..Self::default() }
    }
}

/// An idempotency key, and the request that it belongs to.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Idempotency {
    /// Key chosen by the client or generated by a forwarding node. The two kinds are stored
    /// separately, so they cannot collide.
    #[prost(string, tag = "1")]
    pub key: String,
    /// The first 16 bytes of the SHA-256 of method, path, query and body.
    #[prost(bytes = "bytes", tag = "2")]
    pub fingerprint: Bytes,
    /// Time for which the reply is cached.
    #[prost(uint64, tag = "3")]
    pub retention_ms: u64,
    /// True if a forwarding node generated the key to be able to repeat the request.
    #[prost(bool, tag = "4")]
    pub forwarded: bool,
    /// Keys that must have cached replies before the command runs. Only set for tasks with an age.
    #[prost(string, repeated, tag = "5")]
    pub after: Vec<String>,
}

impl Idempotency {
    /// Returns the key under which the replies to an API key are cached. Keys of clients and names
    /// of API keys contain no spaces.
    pub fn key_of(api_key: &str, key: &str) -> String {
        format!(" {api_key} {key}")
    }

    /// Returns the API key that [`key_of`](Self::key_of) was called with, or an empty name.
    pub(crate) fn owner(key: &str) -> &str {
        key.strip_prefix(' ').and_then(|rest| rest.split_once(' ')).map_or("", |(owner, _)| owner)
    }
}

/// One of the requests that a log entry can contain.
#[derive(Clone, PartialEq, prost::Oneof)]
pub enum Command {
    /// Adds tasks to a queue: all of them or none.
    #[prost(message, tag = "1")]
    Enqueue(Enqueue),
    /// Settles leases, then leases ready tasks.
    #[prost(message, tag = "2")]
    Dequeue(Dequeue),
    /// Settles leases, independently of each other.
    #[prost(message, tag = "3")]
    Settle(Settle),
    /// Creates a queue or replaces its settings.
    #[prost(message, boxed, tag = "4")]
    PutQueue(Box<PutQueue>),
    /// Deletes a queue. Its tasks are removed in batches.
    #[prost(message, tag = "5")]
    DeleteQueue(DeleteQueue),
    /// Cancels an unfinished task, even if it is leased.
    #[prost(message, tag = "6")]
    Cancel(Cancel),
    /// Makes a dead task ready again and resets its attempts.
    #[prost(message, tag = "7")]
    Retry(Retry),
    /// Makes a scheduled or retrying task ready now.
    #[prost(message, tag = "8")]
    RunNow(RunNow),
    /// Changes the payload, priority or earliest start of a task.
    #[prost(message, boxed, tag = "33")]
    ChangeTask(Box<ChangeTask>),
    /// Pauses or resumes a queue. A paused queue leases no tasks.
    #[prost(message, tag = "9")]
    PauseQueue(PauseQueue),
    /// Changes all tasks that match a filter, a batch at a time.
    #[prost(message, boxed, tag = "10")]
    ChangeTasks(Box<ChangeTasks>),
    /// Executes all operations of a transaction or none.
    #[prost(message, tag = "12")]
    Transact(Transact),
    /// Creates or replaces a named limit.
    #[prost(message, boxed, tag = "16")]
    PutLimit(Box<PutLimit>),
    /// Deletes a named limit. Tasks that it blocked can then be leased.
    #[prost(message, tag = "17")]
    DeleteLimit(DeleteLimit),
    /// Registers a worker or replaces its settings.
    #[prost(message, boxed, tag = "18")]
    PutWorker(Box<PutWorker>),
    /// Leases no further tasks to a worker, or resumes it.
    #[prost(message, tag = "19")]
    DrainWorker(DrainWorker),
    /// Deletes a worker and ends its leases.
    #[prost(message, tag = "20")]
    DeleteWorker(DeleteWorker),
    /// Removes workers whose sessions expired.
    #[prost(message, tag = "21")]
    EndSessions(EndSessions),
    /// Leases tasks to the workers that the leader chose.
    #[prost(message, tag = "22")]
    Assign(Assign),
    /// Adds the tasks of a workflow: all of them or none.
    #[prost(message, tag = "26")]
    SubmitWorkflow(SubmitWorkflow),
    /// Cancels the unfinished tasks of a workflow, a batch at a time.
    #[prost(message, tag = "27")]
    CancelWorkflow(CancelWorkflow),
    /// Creates or replaces a schedule.
    #[prost(message, boxed, tag = "23")]
    PutSchedule(Box<PutSchedule>),
    /// Deletes a schedule. Tasks that it enqueued stay.
    #[prost(message, tag = "24")]
    DeleteSchedule(DeleteSchedule),
    /// Enqueues the task of a firing or skips the firing, then sets the next one.
    #[prost(message, tag = "25")]
    Fire(Fire),
    /// Creates or replaces an API key.
    #[prost(message, boxed, tag = "28")]
    PutApiKey(Box<PutApiKey>),
    /// Deletes an API key.
    #[prost(message, tag = "29")]
    DeleteApiKey(DeleteApiKey),
    /// Changes nothing. Stores only the audit of the proposal.
    #[prost(message, tag = "30")]
    RecordChange(RecordChange),
    /// Adds exported tasks, except those that the cluster already has: all of them or none.
    #[prost(message, tag = "34")]
    Import(Import),
    /// Records that a client has stored a backup.
    #[prost(message, tag = "35")]
    RecordBackup(RecordBackup),
    /// Appends a signal to the records of a task.
    #[prost(message, boxed, tag = "36")]
    Signal(Box<Signal>),
    /// Enqueues children of a leased task.
    #[prost(message, boxed, tag = "37")]
    StartChildren(Box<StartChildren>),
    /// Records that children have begun or ceased to borrow memory, at format level 4.
    #[prost(message, tag = "38")]
    RecordBorrowing(RecordBorrowing),
    /// Retries failed children of a leased task.
    #[prost(message, tag = "39")]
    RetryChildren(RetryChildren),
    /// Retries a dead task from one of its steps.
    #[prost(message, boxed, tag = "40")]
    RetryFrom(Box<RetryFrom>),
    /// Releases a task with a new payload, and drops its records.
    #[prost(message, boxed, tag = "41")]
    StartOver(Box<StartOver>),
    /// Removes archived tasks whose retention has ended.
    #[prost(message, boxed, tag = "43")]
    DropArchived(Box<DropArchived>),
    /// Enqueues the task of a schedule now. Its next firing stays.
    #[prost(message, tag = "44")]
    RunSchedule(RunSchedule),
    /// Ends a session of the dashboard.
    #[prost(message, tag = "45")]
    LogOut(LogOut),
}
