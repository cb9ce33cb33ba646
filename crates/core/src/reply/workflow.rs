use crate::command::{Sweep, WorkflowOptions};
use crate::rejection::StateCounts;

/// The workflow was submitted.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct WorkflowSubmitted {
    /// Id of the first task and of the workflow. The other tasks follow in the order of the
    /// request, without gaps.
    #[prost(uint64, tag = "1")]
    pub first_task: u64,
    /// Number of tasks.
    #[prost(uint32, tag = "2")]
    pub tasks: u32,
}

/// The progress of a workflow's cancellation after one command.
#[derive(Clone, PartialEq, prost::Message)]
pub struct WorkflowCancelled {
    /// The workflow after this command.
    #[prost(message, required, tag = "1")]
    pub workflow: WorkflowView,
    /// Position at which the next command continues. Not set after the last command.
    #[prost(message, optional, tag = "2")]
    pub next: Option<Sweep>,
}

/// A workflow and its progress.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct WorkflowView {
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
    /// Number of tasks by state, including finished tasks that were removed.
    #[prost(message, required, tag = "5")]
    pub counts: StateCounts,
    /// Number of tasks that were removed before they finished, by a purge or with their queue.
    #[prost(uint64, tag = "6")]
    pub removed: u64,
    /// Not set if all options have their defaults.
    #[prost(message, optional, boxed, tag = "7")]
    pub options: Option<Box<WorkflowOptions>>,
    /// True if it waits for the retry of a dead task, and all its unfinished tasks are blocked.
    #[prost(bool, tag = "8")]
    pub stalled: bool,
}
