/// Creates or replaces a named limit. Current leases count towards it.
#[derive(Clone, PartialEq, prost::Message)]
pub struct PutLimit {
    /// Name of the limit, unique in the cluster.
    #[prost(string, tag = "1")]
    pub limit: String,
    /// The complete new settings. They replace all old ones.
    #[prost(message, required, tag = "2")]
    pub settings: LimitSettings,
}

/// Settings of a named limit: the tasks to limit, and their maximum number or rate.
#[derive(Clone, PartialEq, prost::Message)]
pub struct LimitSettings {
    /// Tasks that the limit applies to.
    #[prost(message, required, tag = "1")]
    pub scope: LimitScope,
    /// Maximum number of tasks that are leased at the same time.
    #[prost(uint64, optional, tag = "2")]
    pub max_concurrency: Option<u64>,
    /// Maximum rate of new leases.
    #[prost(message, optional, tag = "3")]
    pub rate: Option<Rate>,
    /// True if no task is leased. Only `PauseQueue` sets it, with a queue and a key as the scope.
    #[prost(bool, tag = "4")]
    pub paused: bool,
}

/// Selects tasks that match all given fields. An empty scope matches none.
#[derive(Clone, PartialEq, prost::Message)]
pub struct LimitScope {
    /// Selects only tasks of this queue.
    #[prost(string, optional, tag = "1")]
    pub queue: Option<String>,
    /// Selects only tasks with this key.
    #[prost(string, optional, tag = "2")]
    pub key: Option<String>,
    /// Selects only tasks of this type.
    #[prost(string, optional, tag = "3")]
    pub task_type: Option<String>,
}

/// Deletes a named limit. Tasks that it blocked can then be leased.
#[derive(Clone, PartialEq, prost::Message)]
pub struct DeleteLimit {
    /// Name of an existing limit. Otherwise the command is rejected.
    #[prost(string, tag = "1")]
    pub limit: String,
}

/// A rate limit, implemented as a token bucket.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct Rate {
    /// Leases per second, in thousandths: 500 allows one lease every two seconds. `divisor` divides
    /// it.
    #[prost(uint64, tag = "1")]
    pub per_second_milli: u64,
    /// Size of the bucket: the number of leases allowed at once. Defaults to the number per second,
    /// and is at least 1.
    #[prost(uint64, optional, tag = "2")]
    pub burst: Option<u64>,
    /// Makes a rate exact that is not a whole number of thousandths: 1,000 with the divisor 3,600
    /// allows one lease per hour. 0 for other rates.
    #[prost(uint64, tag = "3")]
    pub divisor: u64,
}

impl Rate {
    /// Returns the size of the bucket, which is at least 1.
    pub fn most_at_once(&self) -> u64 {
        self.burst.unwrap_or(self.per_second_milli / 1_000 / self.divisor.max(1)).max(1)
    }
}
