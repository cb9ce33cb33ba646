//! Rows that store the state on disk. Tags never change their meaning.

mod api_key;
mod archive;
mod event;
mod output;
mod past;
mod queue;
mod record;
mod schedule;
mod spilled;
mod time_offset;
mod workflow;

use bytes::Bytes;

use crate::command::{FailedTask, Load, Requirements, TaskOptions, WorkerSettings};
use crate::event::EventName;
use crate::reply::Reply;
use crate::state::StateName;

pub use api_key::{ApiKeyRow, AuditRow, LogoutsRow};
pub use archive::{ArchivedRow, SegmentRow};
pub use event::{
    EventQueue, EventRow, FailureRow, HistoryEvent, HistoryRow, LeaderRow, LeadersRow, TaskEvent,
};
pub use output::{Output, OutputRow};
pub use past::{Moved, PastLeases, ReplacedError, ReportRow, Reports, StoredDeath};
pub use queue::{
    KeyBucketRow, KeyTurnRow, LimitRow, OldKeyRules, PacedMove, QueueRow, ReleasedLockRow, Retiming,
};
pub use record::{Durable, LeftoverKey, LeftoverRow, Life, RecordRow, RecordSpan, Sums};
pub use schedule::{Run, ScheduleRow, Skip, SkipReason};
pub(crate) use spilled::HISTORY_SLOTS;
pub use spilled::{ErrorKey, SpilledError, history_slots};
pub use time_offset::{OlderOffset, TimeOffset};
pub use workflow::{WaitRow, WorkflowRow};

/// The replicated time, and counters for ids and other numbers. There is one such row.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct CountersRow {
    /// Replicated time, in milliseconds since the epoch.
    #[prost(uint64, tag = "1")]
    pub now_ms: u64,
    /// Id of the next task. The first is 1.
    #[prost(uint64, tag = "2")]
    pub next_task: u64,
    /// Next fencing token or session number. The first is 1.
    #[prost(uint64, tag = "3")]
    pub next_token: u64,
    /// Number of the next queue. The first is 1.
    #[prost(uint32, tag = "4")]
    pub next_queue: u32,
    /// Row number of the next cached reply. The first is 1.
    #[prost(uint64, tag = "5")]
    pub next_idempotency: u64,
    /// Next turn number to assign in a fair queue.
    #[prost(uint64, tag = "6")]
    pub next_turn: u64,
    /// Log index of the first entry whose events are kept.
    #[prost(uint64, tag = "7")]
    pub events_from: u64,
    /// Generation number for the next schedule that is created or replaced.
    #[prost(uint64, tag = "9")]
    pub next_generation: u64,
    /// Highest format level of all applied entries.
    #[prost(uint32, tag = "10")]
    pub level: u32,
    /// Number of the newest row of the audit log, or 0 if there is none.
    #[prost(uint64, tag = "11")]
    pub last_audit: u64,
    /// Absent until an operator ends a lead of replicated time.
    #[prost(message, optional, tag = "40")]
    pub time_offset: Option<TimeOffset>,
    /// True after an operator has rejected an entry without commands, until an entry resumes the
    /// deadlines.
    #[prost(bool, tag = "12")]
    pub deadlines_held: bool,
    /// Estimated size of the events from `recent_events_from` on.
    #[prost(uint64, tag = "13")]
    pub recent_events_bytes: u64,
    /// Log index after the entry at which the recent events last reached half of the limit in
    /// bytes.
    #[prost(uint64, tag = "14")]
    pub recent_events_from: u64,
    /// The previous value of `recent_events_from`. Earlier events are deleted.
    #[prost(uint64, tag = "15")]
    pub fitting_events_from: u64,
    /// Real time at which the last recorded backup was taken, or 0 if there is none.
    #[prost(uint64, tag = "16")]
    pub last_backup_ms: u64,
    /// True if the level has risen from 2 or 3 to 4 or more. It has no effect, but is a part of the
    /// digest that nodes compare.
    #[prost(bool, tag = "17")]
    pub predates_reservations: bool,
    /// Set while children may borrow reserved memory.
    #[prost(message, optional, tag = "18")]
    pub load_before_borrowing: Option<Load>,
    /// The `process` of the last entry that has one.
    #[prost(fixed32, tag = "19")]
    pub process: u32,
    /// The log index of that entry.
    #[prost(uint64, tag = "20")]
    pub process_index: u64,
    /// The first such `process`, which tells the job keys of clusters apart.
    #[prost(fixed32, tag = "21")]
    pub cluster_number: u32,
    /// The first task whose job key has that number.
    #[prost(uint64, tag = "22")]
    pub first_numbered_task: u64,
    /// The sum of all outages.
    #[prost(uint64, tag = "23")]
    pub outage_ms: u64,
    /// Replicated time of the last restore, or 0. Nobody knows what tasks have done since the backup.
    #[prost(uint64, tag = "24")]
    pub restored_at_ms: u64,
    /// The end of the last outage in `outage_ms`.
    #[prost(uint64, tag = "25")]
    pub outage_until_ms: u64,
}

impl CountersRow {
    /// Returns the next turn and increments the counter.
    pub(crate) const fn allocate_turn(&mut self) -> u64 {
        let turn = self.next_turn;
        self.next_turn += 1;
        turn
    }

    /// Returns the next generation and increments the counter.
    pub(crate) const fn allocate_generation(&mut self) -> u64 {
        let generation = self.next_generation;
        self.next_generation += 1;
        generation
    }
}

/// A task. Its payload, result and report are stored separately.
#[derive(Clone, PartialEq, prost::Message)]
pub struct TaskRow {
    /// Id of the task. Later tasks have larger ids.
    #[prost(uint64, tag = "1")]
    pub id: u64,
    /// Number of the queue, as in its `QueueRow`.
    #[prost(uint32, tag = "2")]
    pub queue: u32,
    /// Current state. Never `Unknown`.
    #[prost(enumeration = "StateName", tag = "3")]
    pub state: i32,
    /// 0 (lowest) to 9.
    #[prost(uint32, tag = "4")]
    pub priority: u32,
    /// Number of leases since the task was enqueued or its attempts were last reset, excluding
    /// released leases.
    #[prost(uint32, tag = "5")]
    pub attempt: u32,
    /// Size of the payload, which is not part of this row.
    #[prost(uint64, tag = "6")]
    pub payload_bytes: u64,
    /// True for binary payloads, false for JSON.
    #[prost(bool, tag = "7")]
    pub payload_is_bytes: bool,
    /// Replicated time of the enqueue.
    #[prost(uint64, tag = "8")]
    pub enqueued_at_ms: u64,
    /// Log index of the entry that last changed the task.
    #[prost(uint64, tag = "9")]
    pub index: u64,
    /// Earliest start, including delays and backoffs. Not set if it equals `enqueued_at_ms`.
    #[prost(uint64, optional, tag = "10")]
    pub run_at_ms: Option<u64>,
    /// Options from the enqueue. If it set no `ttl_ms`, the queue's value is stored.
    #[prost(message, required, tag = "11")]
    pub options: TaskOptions,
    /// Resources and labels that the worker must have. Not set if any worker can run the task.
    #[prost(message, optional, tag = "12")]
    pub requirements: Option<Requirements>,
    /// End of the time to live. The task expires then, unless it is leased or finished.
    #[prost(uint64, optional, tag = "13")]
    pub ttl_ends_at_ms: Option<u64>,
    /// Token of the current lease. A task keeps its last token after an ack, or if it was cancelled
    /// during a lease.
    #[prost(uint64, optional, tag = "14")]
    pub token: Option<u64>,
    /// Start of the current or latest lease.
    #[prost(uint64, optional, tag = "15")]
    pub started_at_ms: Option<u64>,
    /// Deadline of the current lease. A task that was cancelled during a lease keeps it.
    #[prost(uint64, optional, tag = "16")]
    pub expires_at_ms: Option<u64>,
    /// Duration of the current lease, counted from its start or last extension.
    #[prost(uint64, optional, tag = "17")]
    pub leased_for_ms: Option<u64>,
    /// Name that the worker gave when it leased the task. Removed when the lease ends, except for
    /// cancelled tasks.
    #[prost(string, optional, tag = "18")]
    pub worker: Option<String>,
    /// True while the lease of a cancelled task has not ended.
    #[prost(bool, tag = "19")]
    pub held: bool,
    /// Error of the last failed attempt: the message of a nack, or the reason why a lease expired.
    #[prost(string, optional, tag = "20")]
    pub last_error: Option<String>,
    /// Time at which the task succeeded, became dead, was cancelled or expired.
    #[prost(uint64, optional, tag = "21")]
    pub finished_at_ms: Option<u64>,
    /// End of the retention of a finished task, or 0 if that follows the setting of its queue. Not set
    /// for dead tasks that are kept for ever.
    #[prost(uint64, optional, tag = "22")]
    pub kept_until_ms: Option<u64>,
    /// Ids of the dependencies that a blocked task waits for. Workflow tasks store them in
    /// `WaitRow`s.
    #[prost(uint64, repeated, tag = "23")]
    pub waits_for: Vec<u64>,
    /// Id of the task's workflow, which is the id of the workflow's first task.
    #[prost(uint64, optional, tag = "24")]
    pub workflow: Option<u64>,
    /// Name of the task within its workflow. Empty for other tasks.
    #[prost(string, tag = "25")]
    pub task_ref: String,
    /// An encoded `HistoryRow` with the events after the enqueue, except `last_event`.
    #[prost(bytes = "vec", tag = "26")]
    pub history: Vec<u8>,
    /// Log index of the enqueue, if the task has changed since.
    #[prost(uint64, tag = "27")]
    pub enqueued_index: u64,
    /// State after the enqueue, if the task has changed since.
    #[prost(enumeration = "StateName", tag = "28")]
    pub enqueued_state: i32,
    /// Last recorded event after the enqueue, unless `history` already contains it.
    #[prost(enumeration = "EventName", tag = "29")]
    pub last_event: i32,
    /// Time of `last_event`.
    #[prost(uint64, tag = "30")]
    pub last_event_at_ms: u64,
    /// Number of attempts whose lease expired or ended with the session of its worker.
    #[prost(uint32, tag = "31")]
    pub lost_leases: u32,
    /// True if the task has a `ReportRow`.
    #[prost(bool, tag = "32")]
    pub has_report: bool,
    /// True if the last lease does not belong to the worker that is registered under its name.
    #[prost(bool, tag = "33")]
    pub has_namesake: bool,
    /// True while its workflow keeps results. Only a dead task is then removed at `kept_until_ms`.
    #[prost(bool, tag = "34")]
    pub kept_for_workflow: bool,
    /// Time at which its workflow stopped keeping results, and its retention began.
    #[prost(uint64, optional, tag = "35")]
    pub kept_from_ms: Option<u64>,
    /// Start of the first lease, if there was a later one.
    #[prost(uint64, optional, tag = "36")]
    pub first_started_at_ms: Option<u64>,
    /// Set if the task has moved to its queue after a lease in another one.
    #[prost(message, optional, boxed, tag = "37")]
    pub moved: Option<Box<Moved>>,
    /// Set if a lease has ended without an ack. From format level 3.
    #[prost(message, optional, boxed, tag = "38")]
    pub past_leases: Option<Box<PastLeases>>,
    /// Set if this is a failure task.
    #[prost(message, optional, boxed, tag = "39")]
    pub failed: Option<Box<FailedTask>>,
    /// Set if it has records or a parent, or has waited in a durable step.
    #[prost(message, optional, boxed, tag = "40")]
    pub durable: Option<Box<Durable>>,
    /// Replaces `last_error` if that has its own row. From format level 4, like the next fields.
    #[prost(message, optional, tag = "41")]
    pub spilled_error: Option<SpilledError>,
    /// A bit for each slot in which it has spilled an error.
    #[prost(uint32, tag = "42")]
    pub error_slots: u32,
    /// Number of rows with the events before `history`. After 199, it continues with 100.
    #[prost(uint32, tag = "43")]
    pub spilled_histories: u32,
    /// True while the time limit of its lease waits for the worker to report the start.
    #[prost(bool, tag = "44")]
    pub is_ahead: bool,
    /// True if it has started, and no other task of its key may run before it continues.
    #[prost(bool, tag = "45")]
    pub keeps_key: bool,
    /// True if it has started, so that its time to live no longer applies.
    #[prost(bool, tag = "46")]
    pub has_started: bool,
    /// True if its lease can last beyond the time limit, until the function has ended.
    #[prost(bool, tag = "47")]
    pub outlasts_limit: bool,
    /// The sum of all outages when its lease began.
    #[prost(uint64, tag = "48")]
    pub outage_at_start_ms: u64,
    /// The sum of all outages that `expires_at_ms` allows for.
    #[prost(uint64, tag = "49")]
    pub outage_at_expiry_ms: u64,
}

impl TaskRow {
    /// Returns the other task under whose id the payload is stored, if there is one.
    pub fn payload_owner(&self) -> Option<u64> {
        self.failed.as_ref().filter(|failed| failed.shares_payload).map(|failed| failed.task)
    }
}

/// A registered worker.
#[derive(Clone, PartialEq, prost::Message)]
pub struct WorkerRow {
    /// Name of the worker, unique in the cluster.
    #[prost(string, tag = "1")]
    pub worker: String,
    /// Number of the session. Leases that belong to it have larger tokens.
    #[prost(uint64, tag = "2")]
    pub session: u64,
    /// Settings from the last `PutWorker`.
    #[prost(message, required, tag = "3")]
    pub settings: WorkerSettings,
    /// A draining worker gets no new tasks.
    #[prost(bool, tag = "4")]
    pub draining: bool,
    /// Name of the API key that registered the worker, or empty.
    #[prost(string, tag = "5")]
    pub owner: String,
}

/// A reply that is cached under an idempotency key.
#[derive(Clone, PartialEq, prost::Message)]
pub struct IdempotencyRow {
    /// Row number. The rows of an API key are evicted in this order.
    #[prost(uint64, tag = "1")]
    pub id: u64,
    /// Key chosen by the client or generated by a forwarding node.
    #[prost(string, tag = "2")]
    pub key: String,
    /// True if a forwarding node generated the key.
    #[prost(bool, tag = "3")]
    pub forwarded: bool,
    /// Hash of the request. Other requests with the same key are rejected.
    #[prost(bytes = "bytes", tag = "4")]
    pub fingerprint: Bytes,
    /// End of the retention. The row may be evicted earlier.
    #[prost(uint64, tag = "5")]
    pub expires_at_ms: u64,
    /// Reply to return if the request is repeated.
    #[prost(message, required, tag = "6")]
    pub reply: StoredReply,
    /// Decides when the row is evicted.
    #[prost(enumeration = "ReplyKind", tag = "7")]
    pub kind: i32,
}

/// The use of a cached reply.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, prost::Enumeration)]
#[repr(i32)]
pub enum ReplyKind {
    /// Any reply below format level 3.
    Unmarked = 0,
    /// The reply to a dequeue or to settlements.
    Worker = 1,
    /// The reply to any other command.
    Other = 2,
    /// The enqueue of a task that has left its queue, under the unique key that it still owns.
    UniqueKey = 3,
}

/// Wraps a reply, because protobuf allows a `oneof` only inside a message.
#[derive(Clone, PartialEq, prost::Message)]
pub struct StoredReply {
    /// Always set.
    #[prost(
        oneof = "Reply",
        tags = "1, 2, 3, 4, 5, 6, 7, 8, 10, 11, 12, 13, 14, 15, 16, 17, 18, 19, 20, 21, 22, 23, 24, 25, 26, 27"
    )]
    pub reply: Option<Reply>,
}

/// Records that a task finished while others wait for it. Deleted when all of them have been
/// updated.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct EndedRow {
    /// Id of the task, which may already be removed.
    #[prost(uint64, tag = "1")]
    pub task: u64,
    /// False only if the task succeeded.
    #[prost(bool, tag = "2")]
    pub failed: bool,
}
