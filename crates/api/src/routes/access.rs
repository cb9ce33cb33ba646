use ferry_types::Permission;

/// Condition for requests to a route.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Access {
    /// Everyone, also without an API key.
    Open,
    /// Every API key.
    AnyKey,
    /// API keys with the permission for each queue that the request concerns: those that it names,
    /// and those of its tasks, leases, workflows and schedules.
    Queue(Permission),
    /// API keys with any permission for the queue.
    AnyForQueue,
    /// API keys with the permission for all queues (`*`).
    AllQueues(Permission),
    /// Every API key. The response contains only items of queues that the key may read.
    Listed,
    /// API keys with the permissions of all operations in the request.
    PerOperation,
    /// Every API key. Each write in the request needs the permission of its own route.
    PerWrite,
    /// The API key that registered the worker, and keys that may read its queues.
    ReadWorker,
    /// The API key that registered the worker, and keys with the permission `admin`.
    OwnWorker,
    /// API keys with the permission `admin`.
    Admin,
}

impl Access {
    /// Describes the condition for requests to `path` in a sentence for the documentation.
    pub fn describe(self, path: &str) -> String {
        let queues = if path.contains("{queue}") { "the queue" } else { "each queue involved" };
        match self {
            Self::Open => "Needs no API key.".into(),
            Self::AnyKey => "Any API key can use it.".into(),
            Self::Queue(permission) => format!("Needs `{permission}` for {queues}."),
            Self::AnyForQueue => "Needs any permission for the queue.".into(),
            Self::AllQueues(permission) => format!("Needs `{permission}` for all queues (`*`)."),
            Self::Listed => "Returns only items of queues for which the key has `read`.".into(),
            Self::PerOperation => "Needs `produce` for `enqueue`, `consume` for `ack` and `nack`, \
                                   `manage` for `cancel`, and `read` for `require`."
                .into(),
            Self::PerWrite => "Each write needs the permission of its own route.".into(),
            Self::ReadWorker => {
                "Needs `read` for its queues, unless the key registered the worker.".into()
            }
            Self::OwnWorker => "Needs `admin`, unless the key registered the worker.".into(),
            Self::Admin => "Needs `admin`.".into(),
        }
    }
}
