//! The tasks of one step of a bulk operation, and the reasons to skip them.

use super::{Enqueue, RetryFrom};

/// What one step of an operation does with each matching task.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Plan {
    /// In the order of their ids.
    #[prost(message, repeated, tag = "1")]
    pub tasks: Vec<PlannedTask>,
    /// Id after which the next step begins. Not set in the last step.
    #[prost(uint64, optional, tag = "2")]
    pub next: Option<u64>,
}

/// A task with at most one of the other fields. Without any, it has gone since the search.
#[derive(Clone, PartialEq, prost::Message)]
pub struct PlannedTask {
    /// Id of the task.
    #[prost(uint64, tag = "1")]
    pub task: u64,
    /// The reason to leave it alone.
    #[prost(enumeration = "TaskSkipReason", optional, tag = "2")]
    pub skip: Option<i32>,
    /// Its retry from a step.
    #[prost(message, optional, boxed, tag = "3")]
    pub retry: Option<Box<RetryFrom>>,
    /// The enqueue of its copy.
    #[prost(message, optional, boxed, tag = "4")]
    pub copy: Option<Box<Enqueue>>,
}

impl Plan {
    /// Leaves the tasks from a position on to the next step.
    pub fn truncate(&mut self, position: usize) {
        self.next = self.tasks.get(position).map(|it| it.task - 1).or(self.next);
        self.tasks.truncate(position);
    }
}

/// A reason why an operation leaves a matching task alone.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, prost::Enumeration)]
#[repr(i32)]
pub enum TaskSkipReason {
    /// It is a failure task, or a descendant of one.
    FailureTask = 0,
    /// It is dead, and its failure was handled.
    Handled = 1,
    /// Its state does not allow the change.
    WrongState = 2,
    /// It has no record of the step.
    NoSuchStep = 3,
    /// The queue in which it died has no room.
    QueueFull = 4,
    /// The API key may not use its target.
    Forbidden = 5,
    /// Other tasks of its workflow have provided its input.
    NeedsWorkflow = 6,
}

/// Numbers of matching tasks that an operation has left alone, by [`TaskSkipReason`].
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct Skipped {
    /// Failure tasks and their descendants.
    #[prost(uint64, tag = "1")]
    pub failure_tasks: u64,
    /// Dead tasks whose failure was handled.
    #[prost(uint64, tag = "2")]
    pub handled: u64,
    /// Tasks whose state does not allow the change.
    #[prost(uint64, tag = "3")]
    pub wrong_state: u64,
    /// Tasks without a record of the step.
    #[prost(uint64, tag = "4")]
    pub no_such_step: u64,
    /// Dead letters whose queue has no room.
    #[prost(uint64, tag = "5")]
    pub queue_full: u64,
    /// Tasks whose target the API key may not use.
    #[prost(uint64, tag = "6")]
    pub forbidden: u64,
    /// Tasks whose input came from a workflow.
    #[prost(uint64, tag = "7")]
    pub needs_workflow: u64,
}

impl Skipped {
    /// Returns the numbers in the order of the reasons.
    pub const fn counts_mut(&mut self) -> [&mut u64; 7] {
        let Self {
            failure_tasks,
            handled,
            wrong_state,
            no_such_step,
            queue_full,
            forbidden,
            needs_workflow,
        } = self;
        [failure_tasks, handled, wrong_state, no_such_step, queue_full, forbidden, needs_workflow]
    }
}

/// A task that was left alone.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct SkippedTask {
    /// Id of the task.
    #[prost(uint64, tag = "1")]
    pub task: u64,
    /// Why it was left alone.
    #[prost(enumeration = "TaskSkipReason", tag = "2")]
    pub reason: i32,
}

impl SkippedTask {
    /// Number of tasks that are named for each reason. Part of the format.
    pub const EXAMPLES_MAX: usize = 10;

    /// Adds the task to examples, unless they have enough with its reason.
    pub fn add_to(self, examples: &mut Vec<Self>) {
        if examples.iter().filter(|it| it.reason == self.reason).count() < Self::EXAMPLES_MAX {
            examples.push(self);
        }
    }
}
