use super::Settlement;

/// Settles leases, then leases ready tasks.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Dequeue {
    /// Queues in order of preference. The command is rejected if one does not exist.
    #[prost(string, repeated, tag = "1")]
    pub queues: Vec<String>,
    /// Maximum number of tasks, from 1 to 1,000. Fewer are leased if their payloads are large.
    #[prost(uint32, tag = "2")]
    pub max: u32,
    /// Lease duration. By default, the task's own setting applies, or else that of its queue.
    #[prost(uint64, optional, tag = "3")]
    pub lease_ms: Option<u64>,
    /// Name shown on the leases. If a worker is registered under it, the dequeue is limited to the
    /// capacity of that worker.
    #[prost(string, optional, tag = "4")]
    pub worker: Option<String>,
    /// Leases to settle first, for example of tasks that the worker has just finished.
    #[prost(message, repeated, tag = "5")]
    pub settle: Vec<Settlement>,
    /// Name of the caller's API key, if `worker` is set and the key has limited permissions.
    #[prost(string, tag = "6")]
    pub api_key: String,
    /// True to lease the following tasks of a key too, although it has one lease at a time.
    #[prost(bool, tag = "7")]
    pub key_batch: bool,
    /// Rules for the loss of the new leases.
    #[prost(message, optional, tag = "8")]
    pub on_loss: Option<OnLoss>,
    /// True if the tasks may wait in the worker. Their time limits begin with `running_ms`.
    #[prost(bool, tag = "9")]
    pub ahead: bool,
    /// Number of the `max` tasks for which the worker has no free slot. They are leased only while all
    /// tasks of the dequeue may wait, which then count as `ahead`.
    #[prost(uint32, tag = "10")]
    pub waiting: u32,
}

/// Rules for a task that loses its lease.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct OnLoss {
    /// Number of the attempt from which the task goes behind the others of its priority.
    #[prost(uint32, optional, tag = "1")]
    pub yield_after: Option<u32>,
    /// True to count its time to live in the dead-letter queue from the move.
    #[prost(bool, tag = "2")]
    pub restart_ttl: bool,
    /// True to keep it alive while its dead-letter queue is missing or full.
    #[prost(bool, tag = "3")]
    pub stay: bool,
}
