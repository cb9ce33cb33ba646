use super::{NewTask, Sweep};

/// Adds the tasks of a workflow: all of them or none.
#[derive(Clone, PartialEq, prost::Message)]
pub struct SubmitWorkflow {
    /// 1 to 20,000 tasks. Their ids increase in this order.
    #[prost(message, repeated, tag = "1")]
    pub tasks: Vec<WorkflowTask>,
    /// If a queue does not exist: true creates it with default settings, false rejects the command.
    #[prost(bool, tag = "2")]
    pub create_queues: bool,
    /// Not set if all options have their defaults. From format level 2.
    #[prost(message, optional, boxed, tag = "3")]
    pub options: Option<Box<WorkflowOptions>>,
}

/// Options of a workflow as a whole.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct WorkflowOptions {
    /// Up to 256 bytes. Empty if the workflow has no name.
    #[prost(string, tag = "1")]
    pub name: String,
    /// True if the retention of its succeeded, cancelled and expired tasks begins only when no task
    /// is unfinished or dead.
    #[prost(bool, tag = "2")]
    pub keep_results: bool,
    /// True if its tasks stay blocked while a dependency within the workflow is dead.
    #[prost(bool, tag = "3")]
    pub wait_for_retry: bool,
    /// The task to enqueue when the first of its tasks dies or expires.
    #[prost(message, optional, tag = "4")]
    pub on_failure: Option<FailureTask>,
}

/// The failure task of a workflow.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct FailureTask {
    /// Type of the task.
    #[prost(string, tag = "1")]
    pub task_type: String,
    /// Its payload, as JSON text.
    #[prost(string, tag = "2")]
    pub payload: String,
}

/// A task of a workflow.
#[derive(Clone, PartialEq, prost::Message)]
pub struct WorkflowTask {
    /// Name of the task, unique within the workflow.
    #[prost(string, tag = "1")]
    pub task_ref: String,
    /// Queue to which the task is added.
    #[prost(string, tag = "2")]
    pub queue: String,
    /// The task itself. Its `depends_on` can only contain tasks outside the workflow.
    #[prost(message, required, tag = "3")]
    pub task: NewTask,
    /// Positions of its dependencies within the workflow, from 0. Invalid positions are ignored.
    #[prost(uint32, repeated, tag = "4")]
    pub after: Vec<u32>,
}

/// Cancels the unfinished tasks of a workflow, a batch at a time.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct CancelWorkflow {
    /// Id of the workflow's first task.
    #[prost(uint64, tag = "1")]
    pub workflow: u64,
    /// Progress from the reply to the previous command. Not set in the first command.
    #[prost(message, optional, tag = "2")]
    pub from: Option<Sweep>,
}
