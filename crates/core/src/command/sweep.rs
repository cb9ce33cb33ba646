//! Commands that visit many tasks. Each command handles a limited number of tasks, and its reply
//! contains the position where the next command continues.

use std::collections::BTreeMap;

use super::{ChangeTask, Plan, Skipped};
use crate::state::StateName;

/// Progress of an operation that visits many tasks in several commands.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct Sweep {
    /// Id of the last visited task.
    #[prost(uint64, tag = "1")]
    pub after: u64,
    /// First id after the tasks to visit. Tasks that were enqueued after the operation began are
    /// not visited.
    #[prost(uint64, tag = "2")]
    pub before: u64,
    /// Number of tasks changed so far.
    #[prost(uint64, tag = "3")]
    pub done: u64,
    /// The tasks that were left alone so far.
    #[prost(message, optional, tag = "4")]
    pub skipped: Option<Skipped>,
}

/// Changes all tasks that match a filter and whose state allows the change.
#[derive(Clone, PartialEq, prost::Message)]
pub struct ChangeTasks {
    /// Selects the tasks. An empty filter selects all tasks.
    #[prost(message, required, tag = "1")]
    pub filter: TaskFilter,
    /// The change.
    #[prost(enumeration = "TaskAction", tag = "2")]
    pub action: i32,
    /// Maximum number of tasks to change, over all commands of the operation.
    #[prost(uint64, optional, tag = "3")]
    pub max: Option<u64>,
    /// Progress from the reply to the previous command. Not set in the first command.
    #[prost(message, optional, tag = "4")]
    pub from: Option<Sweep>,
    /// True to let `Delete` remove leased tasks too.
    #[prost(bool, tag = "5")]
    pub force: bool,
    /// Queue to which `Move` moves the tasks. By default, each returns to the queue in which it died.
    #[prost(string, optional, tag = "6")]
    pub to: Option<String>,
    /// Lets later entries continue a move with this number of tasks a second. It replaces any such
    /// move from the same queue; 0 only ends that.
    #[prost(uint32, optional, tag = "7")]
    pub per_second: Option<u32>,
    /// Name of the API key whose permissions limit the targets of a move, if there is one.
    #[prost(string, tag = "8")]
    pub api_key: String,
    /// True to let `Delete` free the unique keys of its tasks before their time. If it selects a whole
    /// queue, it also frees those of the tasks that were removed earlier.
    #[prost(bool, tag = "9")]
    pub free_unique_keys: bool,
    /// Decides `filter.error` for the errors on disk, which `apply` cannot read.
    #[prost(message, optional, tag = "10")]
    pub error_matches: Option<ErrorMatches>,
    /// True if the caller may not write records in `to`. Tasks with records then stay, unless they
    /// have died there.
    #[prost(bool, tag = "11")]
    pub leaves_records: bool,
    /// The fate of the records of dead tasks that have caused a failure task.
    #[prost(enumeration = "super::OldRecords", tag = "12")]
    pub records: i32,
    /// The new values for `Set`, without a task and a payload.
    #[prost(message, optional, boxed, tag = "13")]
    pub set: Option<Box<ChangeTask>>,
    /// The tasks of this command, if their change needs what `apply` cannot read. It makes `Retry` a retry
    /// from a step, `Copy` needs it, and `Delete` needs it for archived tasks.
    #[prost(message, optional, tag = "14")]
    pub plan: Option<Plan>,
}

/// The tasks in whose spilled errors the leader has found a text.
#[derive(Clone, PartialEq, prost::Message)]
pub struct ErrorMatches {
    /// A bitmap for each block of 64 ids.
    #[prost(btree_map = "uint64, uint64", tag = "1")]
    pub blocks: BTreeMap<u64, u64>,
    /// The last id that was searched, at which the command ends. Not set if all were.
    #[prost(uint64, optional, tag = "2")]
    pub until: Option<u64>,
    /// Log index at the start of the search. Errors that were spilled later do not match.
    #[prost(uint64, tag = "3")]
    pub index: u64,
}

impl ErrorMatches {
    pub fn insert(&mut self, task: u64) {
        *self.blocks.entry(task / 64).or_default() |= 1 << (task % 64);
    }

    pub(crate) fn contains(&self, task: u64) -> bool {
        self.blocks.get(&(task / 64)).is_some_and(|bits| bits >> (task % 64) & 1 == 1)
    }

    pub(crate) fn forget_before(&mut self, task: u64) {
        self.blocks = self.blocks.split_off(&(task / 64));
    }
}

/// A change that can be made to many tasks at once.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, prost::Enumeration)]
#[repr(i32)]
pub enum TaskAction {
    /// Cancels unfinished tasks.
    Cancel = 0,
    /// Retries dead tasks. They keep their positions, and their attempts are reset.
    Retry = 1,
    /// Makes scheduled and retrying tasks ready.
    RunNow = 2,
    /// Deletes tasks that are not leased.
    Delete = 3,
    /// Moves ready, retrying and dead tasks to another queue, and resets their attempts.
    /// Scheduled tasks move if the filter names their state.
    Move = 4,
    /// Changes options of waiting and dead tasks.
    Set = 5,
    /// Enqueues copies of succeeded tasks. Cancelled and expired ones count if the filter names their state.
    Copy = 6,
}

impl ChangeTasks {
    /// Returns the task if its range has only one.
    pub fn only_task(&self) -> Option<u64> {
        let from = self.from.filter(|from| from.before.saturating_sub(from.after) <= 2)?;
        Some(from.after + 1)
    }

    /// Returns true if archived tasks can change, or count as skipped.
    pub fn reaches_archive(&self) -> bool {
        matches!(self.action(), TaskAction::Delete | TaskAction::Copy)
            || self.filter.state().is_archived() && self.per_second.is_none()
    }

    /// Returns the queue if the command deletes its tasks without a further filter or a maximum.
    pub(crate) fn purged_queue(&self) -> Option<&str> {
        let whole = TaskFilter { queue: self.filter.queue.clone(), ..TaskFilter::default() };
        let is_purge = self.action() == TaskAction::Delete && self.max.is_none();
        self.filter.queue.as_deref().filter(|_| is_purge && self.filter == whole)
    }

    /// Returns the states in which a task can be changed.
    pub(crate) fn states(&self) -> &'static [StateName] {
        match self.action() {
            TaskAction::Delete if self.force => &StateName::ALL,
            TaskAction::Move => &[StateName::Ready, StateName::Retrying, StateName::Dead],
            TaskAction::Cancel => &[
                StateName::Scheduled,
                StateName::Blocked,
                StateName::Ready,
                StateName::Leased,
                StateName::Retrying,
            ],
            TaskAction::Set => &[
                StateName::Scheduled,
                StateName::Blocked,
                StateName::Ready,
                StateName::Retrying,
                StateName::Dead,
            ],
            TaskAction::Copy if self.filter.state.is_none() => &[StateName::Succeeded],
            TaskAction::Copy => &[StateName::Succeeded, StateName::Cancelled, StateName::Expired],
            TaskAction::Retry => &[StateName::Dead],
            TaskAction::RunNow => &[StateName::Scheduled, StateName::Retrying],
            TaskAction::Delete => &[
                StateName::Scheduled,
                StateName::Blocked,
                StateName::Ready,
                StateName::Retrying,
                StateName::Succeeded,
                StateName::Dead,
                StateName::Cancelled,
                StateName::Expired,
            ],
        }
    }
}

/// Selects tasks that match all given fields.
#[derive(Clone, PartialEq, prost::Message)]
pub struct TaskFilter {
    /// Selects only tasks of this queue.
    #[prost(string, optional, tag = "1")]
    pub queue: Option<String>,
    /// Selects only tasks in this state.
    #[prost(enumeration = "StateName", optional, tag = "2")]
    pub state: Option<i32>,
    /// Selects only tasks that this worker has leased.
    #[prost(string, optional, tag = "3")]
    pub worker: Option<String>,
    /// Selects only tasks of this type.
    #[prost(string, optional, tag = "4")]
    pub task_type: Option<String>,
    /// Selects only tasks with this key.
    #[prost(string, optional, tag = "5")]
    pub key: Option<String>,
    /// Selects only tasks with all of these labels.
    #[prost(btree_map = "string, string", tag = "6")]
    pub labels: BTreeMap<String, String>,
    /// Selects only tasks whose last error contains this text.
    #[prost(string, optional, tag = "7")]
    pub error: Option<String>,
    /// Selects only tasks that have been in their state since this time or longer.
    #[prost(uint64, optional, tag = "8")]
    pub since_at_most_ms: Option<u64>,
    /// Selects only tasks that entered their state at this time or later.
    #[prost(uint64, optional, tag = "9")]
    pub since_at_least_ms: Option<u64>,
    /// Selects only tasks whose queue, type and last error belong to this group of failures.
    #[prost(fixed64, optional, tag = "10")]
    pub failure: Option<u64>,
    /// Selects only the owners of this unique key. In a command, it needs `queue`.
    #[prost(string, optional, tag = "11")]
    pub unique: Option<String>,
    /// Selects only the children of this task.
    #[prost(uint64, optional, tag = "12")]
    pub parent: Option<u64>,
    /// Selects only tasks that wait for this in a durable step.
    #[prost(enumeration = "Awaited", optional, tag = "13")]
    pub waits_for: Option<i32>,
}

/// The events that can end the wait of a durable step.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, prost::Enumeration)]
#[repr(i32)]
pub enum Awaited {
    /// Only its time.
    Sleep = 0,
    /// A signal.
    Signal = 1,
    /// The outcomes of children.
    Children = 2,
}

impl TaskFilter {
    /// Returns the text that errors must contain, unless it is empty.
    pub fn error_text(&self) -> Option<&str> {
        self.error.as_deref().filter(|text| !text.is_empty())
    }
}
