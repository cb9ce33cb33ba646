//! Results of queries.

mod task;
pub(crate) mod traffic;
pub(crate) mod types;

use std::collections::{BTreeMap, BTreeSet};

use ferry_types::{
    LimitName, LogIndex, NodeId, Permission, Priority, QueueName, QueuePattern, ScheduleName,
    TaskId, TaskRef, Timestamp, WorkerName,
};

use crate::command::{
    ApiKeySettings, LimitSettings, QueueSettings, ScheduleSettings, WorkerSettings,
};
use crate::event::EventName;
use crate::rejection::StateCounts;
use crate::row::Skip;
use crate::state::StateName;

pub use task::{TaskLease, TaskView};

/// The order in which tasks are listed. Their ids increase with their time of enqueue.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Direction {
    Ascending,
    Descending,
}

impl Direction {
    /// Returns true if a task is listed after another one.
    pub fn is_after(self, id: TaskId, other: TaskId) -> bool {
        match self {
            Self::Ascending => id > other,
            Self::Descending => id < other,
        }
    }

    /// Returns the first `max` items of two parts of a list. Each part has the last task that its search
    /// has visited, if there may be more. So does the result.
    pub fn merge<T>(
        self,
        [(mut items, next), (others, other_next)]: [(Vec<T>, Option<TaskId>); 2],
        max: usize,
        id: impl Fn(&T) -> TaskId,
    ) -> (Vec<T>, Option<TaskId>) {
        let next = self.first([next, other_next]);
        items.extend(others);
        items.retain(|item| next.is_none_or(|last| !self.is_after(id(item), last)));
        items.sort_by_key(|item| self.position(id(item)));
        // A task can move to the archive between the searches.
        items.dedup_by_key(|item| id(item));
        let is_cut = items.len() > max;
        items.truncate(max);
        let last = items.last().filter(|_| is_cut).map(id);
        (items, last.or(next))
    }

    /// Returns the task that is listed first.
    pub fn first(self, ids: [Option<TaskId>; 2]) -> Option<TaskId> {
        ids.into_iter().flatten().min_by_key(|id| self.position(*id))
    }

    /// Returns a number that rises along the list.
    pub const fn position(self, id: TaskId) -> u64 {
        match self {
            Self::Ascending => id.get(),
            Self::Descending => !id.get(),
        }
    }
}

/// An event in the history of a task.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HistoryView {
    /// Log index of the entry that caused the event.
    pub index: LogIndex,
    /// Replicated time of the entry.
    pub at: Timestamp,
    pub event: EventName,
    /// State of the task after the event.
    pub state: StateName,
    /// The task's [`attempt`](TaskView::attempt) after the event.
    pub attempt: u32,
    /// The leader that wrote the entry, if known.
    pub node: Option<NodeId>,
    /// The worker that got the lease, or had it before the event.
    pub worker: Option<WorkerName>,
    /// First line of the error, if the event ended a failed attempt.
    pub error: Option<String>,
}

#[derive(Clone, Debug, PartialEq)]
pub struct QueueView {
    pub name: QueueName,
    pub settings: QueueSettings,
    pub paused: bool,
    pub counts: StateCounts,
    /// Set if a full disk has removed tasks that have finished before this real time.
    pub complete_since: Option<Timestamp>,
    /// Size of the unfinished tasks. The bound `max_bytes` applies to it.
    pub bytes: u64,
    /// Enqueue time of the oldest ready task.
    pub oldest_ready_at: Option<Timestamp>,
    /// Number of tasks enqueued during the last [`QueueView::RATE_WINDOW`], as this node has seen
    /// it since it started. Not part of the replicated state.
    pub enqueued_recently: u64,
    /// Number of tasks acked in the same period.
    pub acked_recently: u64,
    pub totals: QueueTotals,
}

impl QueueView {
    /// Period that `enqueued_recently` and `acked_recently` cover.
    pub const RATE_WINDOW: std::time::Duration = std::time::Duration::from_secs(60);
}

/// Events that this node has seen since it started. Not part of the replicated state.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct QueueTotals {
    pub enqueued: u64,
    /// Number of leases.
    pub started: u64,
    pub completed: u64,
    /// Number of attempts that ended with a nack or an expired lease.
    pub failed: u64,
    pub dead: u64,
    /// Number of tasks in `waited_ms`.
    pub waits: u64,
    /// Time from the earliest start of a task to the lease of its first attempt. Tasks with
    /// dependencies are excluded.
    pub waited_ms: u64,
}

impl QueueTotals {
    pub(crate) fn add(&mut self, more: &Self) {
        self.enqueued += more.enqueued;
        self.started += more.started;
        self.completed += more.completed;
        self.failed += more.failed;
        self.dead += more.dead;
        self.waits += more.waits;
        self.waited_ms = self.waited_ms.saturating_add(more.waited_ms);
    }

    /// Returns the events since an earlier state. A snapshot from the leader resets the totals, so
    /// they may be lower than before. Then only the events after the snapshot are known.
    #[must_use]
    pub fn since(&self, earlier: &Self) -> Self {
        let difference = || {
            Some(Self {
                enqueued: self.enqueued.checked_sub(earlier.enqueued)?,
                started: self.started.checked_sub(earlier.started)?,
                completed: self.completed.checked_sub(earlier.completed)?,
                failed: self.failed.checked_sub(earlier.failed)?,
                dead: self.dead.checked_sub(earlier.dead)?,
                waits: self.waits.checked_sub(earlier.waits)?,
                waited_ms: self.waited_ms.checked_sub(earlier.waited_ms)?,
            })
        };
        difference().unwrap_or(*self)
    }
}

/// The load of a queue at one time.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct QueueLoad {
    /// Number of the queue. Numbers are not reused.
    pub number: u32,
    pub totals: QueueTotals,
    pub counts: StateCounts,
    /// Enqueue time of the oldest ready task.
    pub oldest_ready_at: Option<Timestamp>,
}

/// The first rule that keeps a task from being leased.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Hold {
    /// Its delay or backoff ends at this time.
    NotDue(Timestamp),
    /// It waits in a durable step, at most until this time.
    Step(Timestamp, crate::row::Durable),
    /// It depends on these tasks. At most [`Hold::DEPENDENCIES_MAX`] of them are listed.
    Dependencies(Vec<TaskId>),
    /// The task waits for the retry of this dead task, directly or through other tasks.
    DeadDependency(TaskId),
    /// It is a failure task, and this descendant of its cause has not ended.
    Work(Option<TaskId>),
    /// It leaves a lock to this earlier task.
    Reserved(TaskId),
    /// The queue is paused.
    Paused,
    /// The queue is paused for this key.
    PausedKey(String),
    /// The queue has this number of leases, which is its maximum.
    Concurrency(u64),
    /// The rate limit of the queue allows the next lease at this time.
    Rate(Timestamp),
    /// The rate limit of its key allows the next lease at this time.
    KeyRate(String, Timestamp),
    /// A named limit allows no further lease, or none before this time.
    Limit(String, Option<Timestamp>),
    /// A task with the same key is leased, backs off or comes first.
    Key(String, Option<TaskId>),
    /// Another task holds the lock.
    Lock(String, TaskId),
    /// Too many other classes of tasks wait for the lock.
    CrowdedLock(String),
    /// No registered worker has the required labels and resources, even without other tasks.
    Requirements,
    /// This task is leased first.
    Behind(TaskId),
}

impl Hold {
    pub const DEPENDENCIES_MAX: usize = 10;
}

/// Result that a dequeue from one queue would have now.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Availability {
    /// A task can be leased now.
    Available,
    /// A rate limit allows the next task at this time.
    NotBefore(Timestamp),
    /// No task can be leased until something changes.
    Unavailable,
}

#[derive(Clone, Debug, PartialEq)]
pub struct LimitView {
    pub name: LimitName,
    pub settings: LimitSettings,
    /// Number of leased tasks that the limit applies to.
    pub leased: u64,
}

#[derive(Clone, Copy, Debug)]
pub struct WorkerView<'a> {
    pub name: &'a str,
    pub session: u64,
    pub settings: &'a WorkerSettings,
    /// A draining worker gets no new tasks.
    pub draining: bool,
    /// Name of the API key that registered the worker. Empty for a caller without restrictions.
    pub owner: &'a str,
    /// Used amount of each resource, without zeros.
    pub used: &'a BTreeMap<String, u64>,
    /// Leased tasks, including cancelled ones whose lease has not ended.
    pub held: &'a BTreeSet<TaskId>,
}

/// The wait of a task that keeps its lease.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Stay {
    /// True if it has the signals or outcomes that it waits for.
    pub is_over: bool,
    /// True if a task is ready in one of the worker's queues.
    pub has_ready_tasks: bool,
    pub has_free_slot: bool,
}

/// Leases of a worker that is not registered.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct WorkerLeases {
    pub leases: u64,
    /// Start of the oldest lease.
    pub since: Timestamp,
}

impl WorkerView<'_> {
    /// Returns false for a worker that is only stored because it drains.
    pub fn is_registered(&self) -> bool {
        self.settings.session_ms > 0
    }

    /// Returns the number of further tasks that the worker can get. Always 0 while it drains.
    pub fn free_slots(&self) -> u64 {
        let slots = if self.draining { 0 } else { self.settings.slots };
        u64::from(slots).saturating_sub(self.held.len() as u64)
    }
}

/// A lease of a registered worker.
#[derive(Clone, Copy, Debug)]
pub struct LeaseView<'a> {
    pub worker: WorkerView<'a>,
    /// Resources that the lease uses. `None` if the task has no requirements.
    pub resources: Option<&'a BTreeMap<String, u64>>,
}

/// A ready task that can be assigned.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReadyTask<'a> {
    pub id: TaskId,
    pub priority: Priority,
    pub task_type: Option<&'a str>,
    pub payload_bytes: u64,
    /// Required amount of each resource.
    pub resources: Option<&'a BTreeMap<String, u64>>,
    /// Labels that the worker must have.
    pub selector: Option<&'a BTreeMap<String, String>>,
    /// Set if a worker has declined it, or could not have it. Differs each time.
    pub lot: Option<u64>,
}

/// The scheduler's answer to each ready task of a scan.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ScanStep {
    /// A worker was found. Continue with the next task.
    Assigned,
    /// No worker fits. Skip further tasks with the same type and requirements.
    NoWorker,
    /// End the scan.
    Stop,
}

#[derive(Clone, Debug, PartialEq)]
pub struct WorkflowTaskView {
    pub task: TaskView,
    /// Names of dependencies in the same workflow, and ids of other or removed tasks.
    pub depends_on: Vec<String>,
}

/// The outcome of a workflow task, without its result, which is only on disk.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct OutcomeView {
    pub id: TaskId,
    pub task_ref: TaskRef,
    pub state: StateName,
    /// `None` if the task has succeeded.
    pub last_error: Option<String>,
    /// Replaces `last_error` if that is on disk.
    pub error_key: Option<crate::row::ErrorKey>,
}

#[derive(Clone, Debug, PartialEq)]
pub struct ScheduleView {
    pub name: ScheduleName,
    pub settings: ScheduleSettings,
    /// Number that changes each time the schedule is replaced.
    pub generation: u64,
    /// The next firing. For a paused schedule, the first firing that it misses.
    pub next_at: Option<Timestamp>,
    /// End of the last pause. Earlier firings count as missed.
    pub resumed_at: Timestamp,
    /// Time of the last firing that enqueued a task.
    pub last_at: Option<Timestamp>,
    /// The last task that a firing enqueued. It may have been deleted.
    pub last_task: Option<TaskId>,
    /// The last firing that enqueued no task.
    pub last_skip: Option<Skip>,
}

#[derive(Clone, Copy, Debug)]
pub struct ApiKeyView<'a> {
    pub name: &'a str,
    pub settings: &'a ApiKeySettings,
}

impl ApiKeyView<'_> {
    /// Returns true if the API key must be rejected at this replicated time.
    pub fn has_expired(&self, now: Timestamp) -> bool {
        self.settings.expires_at_ms.is_some_and(|at| at <= now.as_millis())
    }

    /// Returns true if the API key has a permission for a queue, or for every queue if `queue` is
    /// `None`. Does not check the expiry.
    pub fn allows(&self, permission: Permission, queue: Option<&str>) -> bool {
        let patterns = match permission {
            Permission::Produce => &self.settings.produce,
            Permission::Consume => &self.settings.consume,
            Permission::Manage => &self.settings.manage,
            Permission::Read => &self.settings.read,
            Permission::Admin => return self.settings.admin,
        };
        let selects = |pattern: &String| match queue {
            Some(queue) => QueuePattern::selects(pattern, queue),
            None => pattern == QueuePattern::EVERY_QUEUE,
        };
        self.settings.admin || patterns.iter().any(selects)
    }
}
