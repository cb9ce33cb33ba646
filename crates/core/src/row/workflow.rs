//! The rows of workflows.

use crate::command::WorkflowOptions;
use crate::rejection::StateCounts;

/// A workflow. Deleted with its last task.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct WorkflowRow {
    /// Id of the first task. The workflow has the same id.
    #[prost(uint64, tag = "1")]
    pub first_task: u64,
    /// Number of submitted tasks, including removed ones. Their ids are consecutive.
    #[prost(uint32, tag = "2")]
    pub tasks: u32,
    /// Replicated time of the submission.
    #[prost(uint64, tag = "3")]
    pub submitted_at_ms: u64,
    /// True if a client cancelled the workflow while it had unfinished tasks.
    #[prost(bool, tag = "4")]
    pub cancelled: bool,
    /// Number of finished tasks that were removed, by final state.
    #[prost(message, required, tag = "5")]
    pub gone: StateCounts,
    /// Number of tasks that were removed before they finished, by a purge or with their queue.
    #[prost(uint64, tag = "6")]
    pub removed: u64,
    /// Not set if all options have their defaults.
    #[prost(message, optional, boxed, tag = "7")]
    pub options: Option<Box<WorkflowOptions>>,
}

/// An unfinished dependency of a workflow task. If a task with more than 100 of them stops waiting,
/// each row stays until its dependency finishes.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct WaitRow {
    /// Id of the waiting task.
    #[prost(uint64, tag = "1")]
    pub task: u64,
    /// Id of the task that must finish first.
    #[prost(uint64, tag = "2")]
    pub dependency: u64,
    /// True if the task continues to wait while the dependency is dead.
    #[prost(bool, tag = "3")]
    pub waits_for_retry: bool,
}
