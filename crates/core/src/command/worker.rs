use std::collections::BTreeMap;

/// Registers a worker or replaces its settings. A worker that is already registered keeps its
/// session and stops draining.
#[derive(Clone, PartialEq, prost::Message)]
pub struct PutWorker {
    /// Name of the worker, unique in the cluster.
    #[prost(string, tag = "1")]
    pub worker: String,
    /// The complete new settings. They replace all old ones.
    #[prost(message, required, tag = "2")]
    pub settings: WorkerSettings,
    /// Name of the API key that registers the worker. Only the same API key can register it again,
    /// or a caller without restrictions, for which this is empty.
    #[prost(string, tag = "3")]
    pub owner: String,
}

/// Capacity and labels of a worker.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct WorkerSettings {
    /// Queues from which the leader may assign tasks. The worker itself can dequeue from any queue.
    #[prost(string, repeated, tag = "1")]
    pub queues: Vec<String>,
    /// Maximum number of tasks that the worker runs at a time.
    #[prost(uint32, tag = "2")]
    pub slots: u32,
    /// Total amount of each resource, including the amount that running tasks use.
    #[prost(btree_map = "string, uint64", tag = "3")]
    pub resources: BTreeMap<String, u64>,
    /// Labels that a task's selector can require.
    #[prost(btree_map = "string, string", tag = "4")]
    pub labels: BTreeMap<String, String>,
    /// Time without a heartbeat after which the session ends. Measured by the leader. Zero for a
    /// draining worker that is not registered.
    #[prost(uint64, tag = "5")]
    pub session_ms: u64,
    /// Identifies the process, in which suspects run apart. Empty to leave that to the worker.
    #[prost(string, tag = "6")]
    pub process: String,
}

/// Stops leasing tasks to a worker until it resumes or registers again. Its leases continue.
#[derive(Clone, PartialEq, prost::Message)]
pub struct DrainWorker {
    /// Name of the worker. It need not be registered.
    #[prost(string, tag = "1")]
    pub worker: String,
    /// True to lease tasks to the worker again.
    #[prost(bool, tag = "2")]
    pub resume: bool,
}

/// Deletes a worker. Its leases end at once.
#[derive(Clone, PartialEq, prost::Message)]
pub struct DeleteWorker {
    /// Name of a registered worker. Otherwise the command is rejected.
    #[prost(string, tag = "1")]
    pub worker: String,
}

/// Removes workers whose sessions expired, and ends their leases. One command ends a limited number
/// of leases; the leader proposes the remaining sessions again.
#[derive(Clone, PartialEq, prost::Message)]
pub struct EndSessions {
    /// Expired sessions. A session is skipped if its worker was deleted or has a newer one.
    #[prost(message, repeated, tag = "1")]
    pub sessions: Vec<Session>,
}

/// A registration of a worker, valid until the worker is removed.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Session {
    /// Name under which the worker is registered.
    #[prost(string, tag = "1")]
    pub worker: String,
    /// Number of the session. Later sessions have larger numbers.
    #[prost(uint64, tag = "2")]
    pub session: u64,
}
