//! State of all queues and tasks, and the code that changes it.
//!
//! The modules build on each other in this order: `task`, `collections`, `workers`, `queue`,
//! `stats`, `tables`, this file, `archive`, `dead_letter`, `stages`, `failure_groups`, `leases`,
//! `handled`, `select`, `search`, `apply`, `commands`, and last
//! `invariants`, `queues_of`, `explain`, `memory`, `query` and `restore`. Each may use only the ones before
//! it. [`Machine::apply`] is in `commands`.

mod apply;
pub(crate) mod archive;
mod collections;
mod commands;
pub(crate) mod dead_letter;
mod explain;
mod failure_groups;
mod handled;
mod invariants;
mod leases;
pub(crate) mod memory;
pub(crate) mod query;
mod queue;
mod queues_of;
pub(crate) mod restore;
mod search;
mod select;
mod stages;
mod stats;
mod tables;
mod task;
mod workers;

use std::collections::BTreeMap;

use ferry_types::{LogIndex, TaskId, Timestamp};

use crate::row::{CountersRow, LeftoverKey, LeftoverRow, LogoutsRow, TimeOffset};
use crate::view::QueueTotals;
use crate::{Change, Effect, Feature, Rejection, Reply};
use queue::Queues;
use stats::{QueueStats, TypeStats};
use tables::{ApiKeys, AuditLog, Failures, IdempotencyCache, Leaders, Schedules, Segments, Tasks};
use task::{Size, Task};

/// The results of applying an entry.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Applied {
    /// One outcome per proposal, in order.
    pub outcomes: Vec<Outcome>,
    /// Hints for the leader. Expired leases come first.
    pub effects: Vec<Effect>,
    /// Rows to write or delete, each at most once.
    pub changes: Vec<Change>,
    /// The work of the entry.
    pub steps: u64,
    /// The part of that work which passed deadlines took.
    pub deadline_steps: u64,
}

/// The result of a proposal.
#[derive(Clone, Debug, PartialEq)]
pub struct Outcome {
    pub result: Result<Reply, Rejection>,
    /// True if the reply was cached by an earlier proposal with the same idempotency key.
    pub replayed: bool,
}

/// The replicated state. Except for the statistics, it is identical on every node that has applied
/// the same entries.
#[derive(Debug)]
pub struct Machine {
    counters: CountersRow,
    queues: Queues,
    tasks: Tasks,
    segments: Segments,
    idempotency: IdempotencyCache,
    /// Finished or removed tasks that other tasks still wait for. The value is false only if the
    /// task succeeded.
    ended: BTreeMap<TaskId, bool>,
    leftovers: BTreeMap<LeftoverKey, LeftoverRow>,
    /// The rows that are no work: records that failure tasks still read, and guardians with wards.
    kept_records: BTreeMap<LeftoverKey, LeftoverRow>,
    leaders: Leaders,
    schedules: Schedules,
    api_keys: ApiKeys,
    logouts: LogoutsRow,
    audit_log: AuditLog,
    failures: Failures,
    /// Statistics that this node collects, by queue number. They are neither stored nor compared.
    stats: BTreeMap<u32, QueueStats>,
    types: TypeStats,
    /// Events in all queues, including deleted ones. Neither stored nor compared.
    totals: QueueTotals,
    /// Number of cached replies that this node evicted before they expired.
    evicted_replies: u64,
    /// Number of held unique keys that this node evicted before their time.
    evicted_unique_keys: u64,
    /// See [`Machine::unload`].
    is_unloaded: bool,
}

impl Default for Machine {
    fn default() -> Self {
        let counters = CountersRow {
            now_ms: 0,
            next_task: 1,
            next_token: 1,
            next_queue: 1,
            next_idempotency: 1,
            events_from: 1,
            next_turn: 1,
            next_generation: 1,
            level: 0,
            ..CountersRow::default()
        };
        Self {
            counters,
            queues: Queues::default(),
            tasks: Tasks::default(),
            segments: Segments::default(),
            idempotency: IdempotencyCache::default(),
            ended: BTreeMap::new(),
            leftovers: BTreeMap::new(),
            kept_records: BTreeMap::new(),
            leaders: Leaders::default(),
            schedules: Schedules::default(),
            api_keys: ApiKeys::default(),
            logouts: LogoutsRow::default(),
            audit_log: AuditLog::default(),
            failures: Failures::default(),
            stats: BTreeMap::new(),
            types: TypeStats::default(),
            totals: QueueTotals::default(),
            evicted_replies: 0,
            evicted_unique_keys: 0,
            is_unloaded: false,
        }
    }
}

/// Compares everything except the statistics; for tests.
impl PartialEq for Machine {
    fn eq(&self, other: &Self) -> bool {
        let Self {
            counters,
            queues,
            tasks,
            segments,
            idempotency,
            ended,
            leftovers,
            kept_records,
            leaders,
            schedules,
            api_keys,
            logouts,
            audit_log,
            failures,
            stats: _,
            types: _,
            totals: _,
            evicted_replies: _,
            evicted_unique_keys: _,
            is_unloaded: _,
        } = self;
        *counters == other.counters
            && *queues == other.queues
            && *tasks == other.tasks
            && *segments == other.segments
            && *idempotency == other.idempotency
            && *ended == other.ended
            && *leftovers == other.leftovers
            && *kept_records == other.kept_records
            && *leaders == other.leaders
            && *schedules == other.schedules
            && *api_keys == other.api_keys
            && *logouts == other.logouts
            && *audit_log == other.audit_log
            && *failures == other.failures
    }
}

impl Machine {
    /// Returns the replicated time.
    pub fn now(&self) -> Timestamp {
        Timestamp::from_millis(self.counters.now_ms)
    }

    /// Returns the offset between replicated time and real time.
    pub fn time_offset(&self) -> TimeOffset {
        self.counters.time_offset.unwrap_or_default()
    }

    /// Returns the replicated time that is as long ago as `at` is in real time. The two differ if the
    /// time was set back since.
    pub(crate) fn aged(&self, at: Timestamp) -> Timestamp {
        let offset = self.counters.time_offset.as_ref().filter(|_| self.has(Feature::RealAges));
        offset.map_or(at, |offset| offset.replicated(offset.real(at)))
    }

    /// Returns the highest format level of all applied entries, or 0 if there are none.
    pub fn format_level(&self) -> u32 {
        self.counters.level
    }

    /// Returns true if the state has reached the level of a feature. The entry that raises the
    /// level already has its features.
    pub const fn has(&self, feature: Feature) -> bool {
        self.counters.level >= feature.level()
    }

    /// Returns true while entries process no deadlines, after [`Machine::reject`].
    pub const fn are_deadlines_held(&self) -> bool {
        self.counters.deadlines_held
    }

    /// Returns the index of the first entry whose events are kept.
    pub fn events_from(&self) -> LogIndex {
        LogIndex::new(self.counters.events_from)
    }

    /// Returns the number of the newest row of the audit log, or 0 if there is none.
    pub fn last_audit(&self) -> u64 {
        self.counters.last_audit
    }

    /// Returns the real time at which the last recorded backup was taken.
    pub fn last_backup(&self) -> Option<Timestamp> {
        Some(self.counters.last_backup_ms).filter(|ms| *ms > 0).map(Timestamp::from_millis)
    }

    /// Returns the time up to which it is known what the cluster has done.
    pub fn known_until(&self) -> Timestamp {
        Timestamp::from_millis(self.counters.now_ms.max(self.counters.restored_at_ms))
    }

    /// Returns the counters of a new cluster that is made from this state without its events, at the
    /// real time `now`. Its task ids and fencing tokens begin at `first`, which is also the index of
    /// its last entry.
    pub fn counters_from(&self, first: u64, now: Timestamp) -> CountersRow {
        CountersRow {
            restored_at_ms: self.time_offset().replicated(now).max(self.now()).as_millis(),
            next_task: first,
            next_token: first,
            events_from: first + 1,
            recent_events_bytes: 0,
            recent_events_from: 0,
            fitting_events_from: 0,
            ..self.counters
        }
    }

    /// Returns the id that the next new task will get.
    pub fn next_task(&self) -> TaskId {
        TaskId::new(self.counters.next_task)
    }

    /// Returns the bytes that count towards a queue's `max_bytes`.
    pub(crate) const fn bytes(&self, size: Size) -> u64 {
        if self.has(Feature::TextBytes) { size.payload + size.text } else { size.payload }
    }

    /// Returns a task, unless its queue was deleted.
    pub(crate) fn known_task(&self, id: TaskId) -> Option<&Task> {
        self.tasks.get(id).filter(|task| self.queues.get(task.queue).is_some())
    }

    /// Returns the tasks of a workflow with ids above `after`, except tasks of deleted queues.
    /// `after` must be at least `first - 1`.
    pub(crate) fn tasks_of_workflow(
        &self,
        first: TaskId,
        after: TaskId,
    ) -> impl Iterator<Item = (TaskId, &Task)> {
        let tasks = self.tasks.workflows.row(first).map_or(0, |row| u64::from(row.tasks));
        let end = TaskId::new(first.get().saturating_add(tasks));
        let members = self.tasks.after(Some(after)).take_while(move |(id, _)| *id < end);
        members.filter(|(_, task)| self.queues.get(task.queue).is_some())
    }

    /// Returns the time of the next firing of any schedule.
    pub fn next_firing(&self) -> Option<Timestamp> {
        self.schedules.next_firing()
    }
}
