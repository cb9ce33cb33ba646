use crate::event::EventName;
use crate::state::StateName;

/// History of a task. New events are appended to the encoded row without decoding it.
#[derive(Clone, PartialEq, prost::Message)]
pub struct HistoryRow {
    /// The most recent events, without the enqueue. The last event may still be in the `TaskRow`.
    #[prost(message, repeated, tag = "1")]
    pub events: Vec<HistoryEvent>,
}

/// An event in the history of a task, after the enqueue.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct HistoryEvent {
    /// Kind of the event. `Extended` and `DependencyEnded` are not recorded, because there may be
    /// many of them.
    #[prost(enumeration = "EventName", tag = "1")]
    pub event: i32,
    /// State of the task after the event.
    #[prost(enumeration = "StateName", tag = "2")]
    pub state: i32,
    /// Log index of the entry that caused the event.
    #[prost(uint64, tag = "3")]
    pub index: u64,
    /// Time between the enqueue and the event.
    #[prost(uint64, tag = "4")]
    pub later_ms: u64,
    /// The task's `attempt` after the event.
    #[prost(uint32, tag = "5")]
    pub attempt: u32,
    /// Name of the worker that got the lease. Empty for other events.
    #[prost(string, tag = "6")]
    pub worker: String,
    /// Start of the error's first line, if the event ended a failed attempt.
    #[prost(string, tag = "7")]
    pub error: String,
}

/// Failures of a queue that have the same task type and a similar error.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct FailureRow {
    /// Number of the queue, as in its `QueueRow`.
    #[prost(uint32, tag = "1")]
    pub queue: u32,
    /// Position in the queue's table, from 0. From 50 on, the row has the sum of replaced groups.
    #[prost(uint32, tag = "2")]
    pub slot: u32,
    /// Type of the tasks, or empty if they have none.
    #[prost(string, tag = "3")]
    pub task_type: String,
    /// First line of the errors. Words with digits are replaced by `#`, except status codes from
    /// level 2 on.
    #[prost(string, tag = "4")]
    pub error: String,
    /// Number of failures.
    #[prost(uint64, tag = "5")]
    pub count: u64,
    /// Replicated time of the first failure.
    #[prost(uint64, tag = "6")]
    pub first_at_ms: u64,
    /// Replicated time of the latest failure.
    #[prost(uint64, tag = "7")]
    pub last_at_ms: u64,
    /// Id of the task that failed last. It may already be removed.
    #[prost(uint64, tag = "8")]
    pub last_task: u64,
    /// First line of the latest error. Empty at level 1, and if it equals `error`.
    #[prost(string, tag = "9")]
    pub last_error: String,
}

/// Events of one log entry.
#[derive(Clone, PartialEq, prost::Message)]
pub struct EventRow {
    /// Log index of the entry.
    #[prost(uint64, tag = "1")]
    pub index: u64,
    /// Replicated time of the entry.
    #[prost(uint64, tag = "2")]
    pub at_ms: u64,
    /// Names of the queues that the events refer to.
    #[prost(message, repeated, tag = "3")]
    pub queues: Vec<EventQueue>,
    /// The events, in the order in which they happened.
    #[prost(message, repeated, tag = "4")]
    pub events: Vec<TaskEvent>,
}

/// Name of a queue. Stored with the events, because the queue may be deleted later.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct EventQueue {
    /// Number of the queue, as in the events.
    #[prost(uint32, tag = "1")]
    pub id: u32,
    /// Name of the queue. A newer queue may have the same name.
    #[prost(string, tag = "2")]
    pub name: String,
}

/// An event in the event stream.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct TaskEvent {
    /// Id of the task that changed.
    #[prost(uint64, tag = "1")]
    pub task: u64,
    /// Number of its queue, as in `EventRow.queues`.
    #[prost(uint32, tag = "2")]
    pub queue: u32,
    /// Kind of the event.
    #[prost(enumeration = "EventName", tag = "3")]
    pub event: i32,
    /// State after the event, or the last state of a removed task.
    #[prost(enumeration = "StateName", tag = "4")]
    pub state: i32,
    /// The task's `attempt` after the event.
    #[prost(uint32, tag = "5")]
    pub attempt: u32,
}

/// Recent changes of leader. They show which node wrote an entry.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct LeadersRow {
    /// Up to 1,000 changes, in log order. The oldest are dropped first.
    #[prost(message, repeated, tag = "1")]
    pub leaders: Vec<LeaderRow>,
}

/// A change of leader.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct LeaderRow {
    /// Log index of the first entry that the leader wrote, not counting Raft's own entries.
    #[prost(uint64, tag = "1")]
    pub index: u64,
    /// Number of the leader, or 0 if the entry does not contain it.
    #[prost(uint64, tag = "2")]
    pub node: u64,
    /// The `process` of its entries.
    #[prost(fixed32, tag = "3")]
    pub process: u32,
    /// Log index of the last entry of the leader before it. Only set with `process`.
    #[prost(uint64, tag = "4")]
    pub previous_index: u64,
}
