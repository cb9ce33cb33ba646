use super::{Record, Wake, WorkflowOptions, WorkflowTask};
use crate::row::{ErrorKey, RecordSpan};

/// Adds exported tasks, except those that the cluster already has: all of them or none.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Import {
    /// 1 to 1,000 tasks, or up to 20,000 in a workflow. The new ids increase in this order.
    #[prost(message, repeated, tag = "1")]
    pub tasks: Vec<ImportedTask>,
    /// True if the new tasks form a workflow.
    #[prost(bool, tag = "2")]
    pub is_workflow: bool,
    /// If a queue does not exist: true creates it with default settings, false rejects the command.
    #[prost(bool, tag = "3")]
    pub create_queues: bool,
    /// Options of the new workflow. Not set if all of them have their defaults.
    #[prost(message, optional, boxed, tag = "4")]
    pub workflow_options: Option<Box<WorkflowOptions>>,
    /// The tasks that earlier imports have added for the same originals. The leader names them, because
    /// they may be archived.
    #[prost(uint64, repeated, tag = "5")]
    pub copies: Vec<u64>,
}

/// A task of an import.
#[derive(Clone, PartialEq, prost::Message)]
pub struct ImportedTask {
    /// The task and its queue. Outside a workflow, its name is ignored, and so are the positions of
    /// later tasks. Tasks in its `depends_on` that do not exist are ignored.
    #[prost(message, required, tag = "1")]
    pub task: WorkflowTask,
    /// The exported task. Nothing is added if the queue has it or a copy of it, unless a purge has
    /// cancelled that.
    #[prost(message, required, tag = "2")]
    pub original: TaskIdentity,
    /// Further dependencies, which count if the cluster has them and no purge has cancelled them.
    #[prost(message, repeated, tag = "3")]
    pub original_dependencies: Vec<TaskIdentity>,
    /// Set if the task is added as a dead task.
    #[prost(message, optional, tag = "4")]
    pub dead: Option<DeadTask>,
    /// Set if the task has died in another queue. Ignored in a workflow.
    #[prost(message, optional, tag = "5")]
    pub dead_letter: Option<DeadLetter>,
    /// Set if it is a failure task. Ignored in a workflow.
    #[prost(message, optional, boxed, tag = "6")]
    pub failed: Option<Box<FailedTask>>,
    /// Its records. Each child in them has an outcome.
    #[prost(message, repeated, tag = "7")]
    pub records: Vec<Record>,
    /// Set if it waits in a durable step.
    #[prost(message, optional, tag = "8")]
    pub wake: Option<Wake>,
}

/// The task whose end a failure task reports.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct FailedTask {
    /// Its id, or 0 after an import, because ids differ between clusters.
    #[prost(uint64, tag = "1")]
    pub task: u64,
    /// True if it has expired.
    #[prost(bool, tag = "2")]
    pub expired: bool,
    /// Number of its attempts.
    #[prost(uint32, tag = "3")]
    pub attempt: u32,
    /// Its last error.
    #[prost(string, optional, tag = "4")]
    pub error: Option<String>,
    /// Its type.
    #[prost(string, optional, tag = "5")]
    pub task_type: Option<String>,
    /// True if the failure task has no payload row, and reads that of the failed task.
    #[prost(bool, tag = "6")]
    pub shares_payload: bool,
    /// Replaces `error` in a stored task, if that has its own row. Ignored in an import.
    #[prost(message, optional, tag = "7")]
    pub error_key: Option<ErrorKey>,
    /// True if it was cancelled.
    #[prost(bool, tag = "8")]
    pub cancelled: bool,
    /// Its records at that time, if it had any. They stay on disk. Ignored in an import.
    #[prost(message, optional, tag = "9")]
    pub records: Option<RecordSpan>,
    /// The guardian for whose wards the failure task has waited, or 0. Ignored in an import.
    #[prost(uint64, tag = "10")]
    pub guardian: u64,
    /// True while the archive has the failed task, and so keeps the rows that this one reads.
    #[prost(bool, tag = "11")]
    pub is_archived: bool,
}

/// The past of an imported dead letter.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct DeadLetter {
    /// The queue in which it died.
    #[prost(string, tag = "1")]
    pub from: String,
    /// Number of its attempts before it came to the dead-letter queue.
    #[prost(uint32, tag = "2")]
    pub attempts: u32,
    /// Error of the last attempt.
    #[prost(string, optional, tag = "3")]
    pub last_error: Option<String>,
}

/// Distinguishes a task from one of another cluster that has the same id.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, prost::Message)]
pub struct TaskIdentity {
    /// Id of the task.
    #[prost(uint64, tag = "1")]
    pub task: u64,
    /// Real time of its enqueue.
    #[prost(uint64, tag = "2")]
    pub enqueued_at_ms: u64,
}

/// The attempts of an imported dead task.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct DeadTask {
    /// Number of attempts.
    #[prost(uint32, tag = "1")]
    pub attempt: u32,
    /// Error of the last attempt.
    #[prost(string, optional, tag = "2")]
    pub last_error: Option<String>,
}
