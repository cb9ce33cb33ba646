//! Queues, and the order in which their tasks may be leased.
//!
//! Most tasks are plain: only their priority and id matter, so they are kept in one set per
//! priority. All other tasks (with a key, type, locks or requirements) pass three stages. Each
//! stage lets only its first task through, so that a change affects few tasks:
//!
//! 1. A key group ([`key_group`]) makes its first task available while the key may have more
//!    leases.
//! 2. Available tasks are sorted into classes ([`ready_index`]): tasks of a class are subject to
//!    the same limits and have the same requirements. A task that needs locks is a candidate only
//!    while all its locks are offered to it ([`lock`]).
//! 3. The queue selects the first candidate among the classes whose limits allow another lease (see
//!    `select`).
//!
//! The indexes depend only on the current tasks, settings, limits and turns, not on the order of
//! changes. Tests rebuild them from scratch and compare.

mod key_buckets;
mod key_group;
mod key_line;
mod limits;
mod lock;
mod locks;
mod paced_moves;
mod payload_sizes;
mod queues;
mod rank;
mod ready_index;
mod reindex;
mod retimings;
mod token_bucket;

use std::collections::{BTreeMap, BTreeSet};

use ferry_types::{Priority, QueueName, TaskId};

use crate::command::QueueSettings;
use crate::machine::collections::{FixedHash, IdSet, TaskPages};
use crate::machine::task::{Size, Task, TaskState};
use crate::rejection::StateCounts;
use crate::row::OldKeyRules;
use key_group::KeyRule;
use payload_sizes::PayloadSizes;
use ready_index::ReadyIndex;

pub(crate) use key_buckets::{KeyBucket, KeyBuckets};
pub(crate) use key_group::GroupUpdate;
pub(crate) use limits::{Admission, Limit, ScopePart};
pub(crate) use queues::Queues;
pub(crate) use rank::{Rank, RankBy};
pub(crate) use ready_index::ClassKey;
pub(crate) use reindex::DispatchTransition;
pub(crate) use token_bucket::TokenBucket;

/// A queue with its counts and the indexes of its tasks.
#[derive(Debug, PartialEq)]
pub(crate) struct Queue {
    pub(crate) name: QueueName,
    pub(crate) settings: QueueSettings,
    pub(crate) paused: bool,
    /// See [`QueueRow`](crate::row::QueueRow).
    pub(crate) complete_since_ms: u64,
    counts: StateCounts,
    /// Total size of the unfinished tasks.
    size: Size,
    pub(crate) ready_payloads: PayloadSizes,
    /// Includes cancelled tasks whose lease has not ended.
    leased: u64,
    /// For the queue's rate limit.
    pub(crate) bucket: TokenBucket,
    /// The turn that tasks without a key share in a fair queue.
    pub(crate) keyless_turn: Option<u64>,
    /// Set while some keys follow the previous settings. The queue leases no tasks then.
    pub(crate) old_key_rules: Option<Box<OldKeyRules>>,
    /// True while some tasks have an old delay. The queue leases none then, so none overtakes them.
    pub(crate) changes_delays: bool,
    /// The places of its pipelines, by their first stage.
    pub(crate) places: BTreeMap<u32, u64>,
    /// Ready tasks that are not plain.
    pub(crate) ready_index: ReadyIndex,
    /// Plain ready tasks by priority.
    ready: [IdSet; Priority::COUNT],
    /// Hashes of unique keys with the tasks that own or owned them. Only the newest task of a key
    /// can own it now.
    unique: BTreeSet<(u64, TaskId)>,
    /// All tasks, in any state.
    tasks: IdSet,
}

impl Queue {
    pub(crate) fn new(name: QueueName, settings: QueueSettings) -> Self {
        Self {
            name,
            settings,
            paused: false,
            complete_since_ms: 0,
            counts: StateCounts::default(),
            size: Size::default(),
            ready_payloads: PayloadSizes::default(),
            leased: 0,
            bucket: TokenBucket::default(),
            keyless_turn: None,
            old_key_rules: None,
            changes_delays: false,
            places: BTreeMap::new(),
            ready_index: ReadyIndex::default(),
            ready: Default::default(),
            unique: BTreeSet::new(),
            tasks: IdSet::default(),
        }
    }

    /// Returns a copy without tasks but with the turns of the keys; for tests.
    pub(crate) fn without_tasks(&self) -> Self {
        let mut copy = Self::new(self.name.clone(), self.settings.clone());
        (copy.paused, copy.bucket) = (self.paused, self.bucket);
        (copy.keyless_turn, copy.changes_delays) = (self.keyless_turn, self.changes_delays);
        copy.complete_since_ms = self.complete_since_ms;
        copy.places.clone_from(&self.places);
        copy.old_key_rules.clone_from(&self.old_key_rules);
        for (key, group) in &self.ready_index.key_groups {
            copy.ready_index.change_group(key, |new| new.turn = group.turn);
        }
        copy
    }

    /// Returns the rules that the tasks with a key follow.
    pub(crate) fn key_rule(&self, key: &str) -> KeyRule {
        match &self.old_key_rules {
            Some(old) if old.updated.as_deref().is_none_or(|updated| updated < key) => {
                KeyRule::new(old.fair, old.key_concurrency)
            }
            Some(_) | None => KeyRule::new(self.settings.fair, self.settings.key_concurrency),
        }
    }

    /// Returns true if the queue leases no tasks at all.
    pub(crate) const fn is_stopped(&self) -> bool {
        self.paused || self.old_key_rules.is_some() || self.changes_delays
    }

    pub(crate) fn counts(&self) -> StateCounts {
        self.counts
    }

    pub(crate) fn size(&self) -> Size {
        self.size
    }

    pub(crate) const fn leased(&self) -> u64 {
        self.leased
    }

    /// Returns true if only plain tasks compete for leases, and the queue's own settings cannot
    /// block them.
    pub(crate) fn is_plain(&self) -> bool {
        let heads = [RankBy::Priority, RankBy::Turn].map(|rank_by| self.ready_index.heads(rank_by));
        let restricted = [RankBy::Priority, RankBy::Turn]
            .map(|rank_by| self.ready_index.restricted_heads(rank_by));
        !self.is_stopped()
            && self.settings.max_concurrency.is_none()
            && self.settings.rate.is_none()
            && heads.iter().chain(&restricted).all(|heads| heads.is_empty())
    }

    /// Returns the first plain ready task: highest priority, then lowest id (I6).
    pub(crate) fn first_plain(&self) -> Option<Rank> {
        let highest_first = (0..).zip(self.ready.iter().rev());
        let mut heads = highest_first.filter_map(|(distance, ids)| Some((distance, ids.first()?)));
        heads.next().map(|(distance, id)| Rank::below_highest(distance, id))
    }

    /// Returns the plain ready tasks in order.
    pub(crate) fn plain(&self) -> impl Iterator<Item = Rank> {
        let highest_first = (0..).zip(self.ready.iter().rev());
        highest_first.flat_map(|(distance, ids)| {
            ids.after(None).map(move |id| Rank::below_highest(distance, id))
        })
    }

    /// Returns the ready task with the lowest id, whatever its priority.
    pub(crate) fn oldest_ready(&self) -> Option<TaskId> {
        self.ready.iter().chain([&self.ready_index.ready]).filter_map(IdSet::first).min()
    }

    /// Returns the newest task with this unique key. The task may have lost the key since.
    pub(crate) fn last_with_unique_key(&self, unique: &str, table: &TaskPages) -> Option<TaskId> {
        self.last_with_unique_key_before(unique, TaskId::new(u64::MAX), table)
    }

    pub(crate) fn last_with_unique_key_before(
        &self,
        unique: &str,
        end: TaskId,
        table: &TaskPages,
    ) -> Option<TaskId> {
        let hash = unique_hash(unique);
        let mut ids = self.unique.range((hash, TaskId::new(0))..(hash, end)).map(|(_, id)| *id);
        ids.rfind(|id| table.get(*id).and_then(Task::active_unique_key) == Some(unique))
    }

    /// Returns the task with the lowest id, in any state.
    pub(crate) fn first_task(&self) -> Option<TaskId> {
        self.tasks.first()
    }

    /// Returns the ids of all tasks, in any state.
    pub(crate) const fn tasks(&self) -> &IdSet {
        &self.tasks
    }

    pub(crate) fn add(&mut self, id: TaskId, task: &Task) {
        self.tasks.insert(id);
        self.index_task(id, task);
    }

    pub(crate) fn remove(&mut self, id: TaskId, task: &Task) {
        self.tasks.remove(id);
        self.unindex_task(id, task);
    }

    /// Adds a task to the counts and indexes of its current state.
    pub(crate) fn index_task(&mut self, id: TaskId, task: &Task) {
        *count_of(&mut self.counts, task.state()) += 1;
        if task.is_unfinished() {
            self.size += Size::of(task);
        }
        self.leased += u64::from(task.has_lease());
        if matches!(task.state(), TaskState::Ready) {
            *self.ready_payloads.count_of(task.payload_bytes) += 1;
            if task.is_plain() {
                self.ready[usize::from(task.priority.get())].insert(id);
            }
        }
        if let Some(unique) = task.active_unique_key() {
            self.unique.insert((unique_hash(unique), id));
        }
    }

    /// Reverts [`index_task`](Self::index_task) before the task changes.
    pub(crate) fn unindex_task(&mut self, id: TaskId, task: &Task) {
        *count_of(&mut self.counts, task.state()) -= 1;
        if task.is_unfinished() {
            self.size -= Size::of(task);
        }
        self.leased -= u64::from(task.has_lease());
        if matches!(task.state(), TaskState::Ready) {
            *self.ready_payloads.count_of(task.payload_bytes) -= 1;
            if task.is_plain() {
                self.ready[usize::from(task.priority.get())].remove(id);
            }
        }
        if let Some(unique) = task.active_unique_key() {
            self.unique.remove(&(unique_hash(unique), id));
        }
    }
}

pub(crate) fn count_of<'a>(counts: &'a mut StateCounts, state: &TaskState) -> &'a mut u64 {
    counts.of_mut(state.name()).expect("every task has a state")
}

fn unique_hash(key: &str) -> u64 {
    FixedHash::default().text(key).finish()
}
