//! Rejections because a table or an entry is full.

/// The cluster has reached the maximum number of queues.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct TooManyQueues {
    /// Maximum number of queues in the cluster.
    #[prost(uint64, tag = "1")]
    pub limit: u64,
}

/// The cluster has reached the maximum number of named limits.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct TooManyLimits {
    /// Maximum number of named limits in the cluster.
    #[prost(uint64, tag = "1")]
    pub limit: u64,
}

/// The cluster has reached the maximum number of schedules.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct TooManySchedules {
    /// Maximum number of schedules in the cluster.
    #[prost(uint64, tag = "1")]
    pub limit: u64,
}

/// The setting affects all keys of the queue, and too many of them have tasks.
#[derive(Clone, PartialEq, prost::Message)]
pub struct TooManyKeys {
    /// Queue whose settings were not changed.
    #[prost(string, tag = "1")]
    pub queue: String,
    /// Maximum number of keys with tasks.
    #[prost(uint64, tag = "2")]
    pub limit: u64,
}

/// The cluster has reached the maximum number of workers.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct TooManyWorkers {
    /// Maximum number of registered workers in the cluster.
    #[prost(uint64, tag = "1")]
    pub limit: u64,
}

/// The cluster has reached the maximum number of API keys.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct TooManyApiKeys {
    /// Maximum number of API keys in the cluster.
    #[prost(uint64, tag = "1")]
    pub limit: u64,
}

/// A table has reached its limit in bytes.
#[derive(Clone, PartialEq, prost::Message)]
pub struct TableFull {
    /// Content of the table: `workers` or `schedules`.
    #[prost(string, tag = "1")]
    pub table: String,
    /// Maximum size of its large rows, in bytes.
    #[prost(uint64, tag = "2")]
    pub limit: u64,
}

/// The command was not executed, because it must wait for a later entry.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct Deferred {
    /// True if the leader must first look for its tasks in the archive.
    #[prost(bool, tag = "1")]
    pub needs_lookup: bool,
}

/// A key in `after` has no cached reply.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct OutOfOrder {}
