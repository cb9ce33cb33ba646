use std::time::Duration;

use ferry_types::{QueueName, Timestamp};

/// A hint to the leader. A missed hint can delay tasks, but never lose them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Effect {
    /// Tasks became available: wake waiting dequeues.
    TasksAvailable {
        /// Queue that contains the tasks.
        queue: QueueName,
        /// Number of dequeues to wake. At most the number of ready tasks.
        tasks: u64,
    },
    /// A registered worker may now get tasks that it could not get before: it is new, its settings
    /// changed, or one of its leases ended. Wake its waiting dequeues.
    WorkerCapacityChanged {
        /// Name under which the worker is registered.
        worker: String,
    },
    /// A worker was deleted or its session ended. Wake its waiting dequeues and discard what the
    /// leader has learned about it.
    WorkerRemoved {
        /// Name under which the worker was registered.
        worker: String,
    },
    /// A lease of a registered worker expired. The worker may be stuck although its connections are
    /// open.
    LeaseExpired {
        /// Name under which the worker is registered.
        worker: String,
    },
    /// A registered worker completed a task. The scheduler uses this to estimate the worker's
    /// speed.
    TaskCompleted {
        /// Name under which the worker is registered.
        worker: String,
        /// Type of the task. Tasks without a type cause no such effect.
        task_type: String,
        /// Time from the lease to the ack.
        duration: Duration,
    },
    /// A queue was deleted: answer its waiting dequeues.
    QueueDeleted {
        /// Former name of the queue. A new queue may already use it.
        queue: QueueName,
    },
    /// The earliest firing of all schedules changed: propose it at this time.
    NextFiringChanged {
        /// Replicated time of the firing.
        at: Timestamp,
    },
}
