use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

use ferry_types::{QueueName, TaskId};

use super::Queue;
use super::key_buckets::KeyBuckets;
use super::limits::Limits;
use super::locks::{Locks, Waiter};
use super::paced_moves::PacedMoves;
use super::retimings::Time;
use crate::machine::task::Task;
use crate::machine::workers::Workers;
use crate::row::{KeyTurnRow, QueueRow, Retiming};

/// All queues, with the locks, limits and workers that they share.
#[derive(Debug, Default, PartialEq)]
pub(crate) struct Queues {
    active: BTreeMap<u32, Queue>,
    /// Deleted queues whose tasks have not been removed yet.
    deleted: BTreeMap<u32, Queue>,
    /// Numbers of the active queues by name.
    numbers: BTreeMap<QueueName, u32>,
    /// Active queues with tasks to assign: not paused, with ready tasks and an assignment policy.
    assigning: BTreeSet<u32>,
    /// Active queues in which some keys follow old rules.
    pub(crate) updating_keys: BTreeSet<u32>,
    /// Number of tasks to which the current entry has offered all their locks, by queue.
    pub(crate) unlocked: BTreeMap<u32, u64>,
    /// Active queues in which buckets may have an old `key_rate`, with the first such key.
    pub(crate) old_key_rates: BTreeMap<u32, String>,
    pub(super) retimings: BTreeMap<(Time, u32), Retiming>,
    pub(crate) paced_moves: PacedMoves,
    pub(crate) key_buckets: KeyBuckets,
    pub(crate) locks: Locks,
    pub(crate) limits: Limits,
    pub(crate) workers: Workers,
}

impl Queues {
    /// Returns the number of an active queue.
    pub(crate) fn number(&self, name: &str) -> Option<u32> {
        self.numbers.get(name).copied()
    }

    /// Returns `None` if the queue was deleted.
    pub(crate) fn get(&self, number: u32) -> Option<&Queue> {
        self.active.get(&number)
    }

    /// Returns `None` if the queue was deleted.
    pub(crate) fn get_mut(&mut self, number: u32) -> Option<&mut Queue> {
        self.active.get_mut(&number)
    }

    /// Returns the queue of an existing task, even if the queue was deleted.
    pub(crate) fn any(&self, number: u32) -> &Queue {
        let active = self.active.get(&number);
        active.or_else(|| self.deleted.get(&number)).expect("queues are removed after their tasks")
    }

    /// Returns the queue of an existing task, even if the queue was deleted.
    pub(crate) fn any_mut(&mut self, number: u32) -> &mut Queue {
        self.limits_and_queue(number).1
    }

    /// Returns all limits, and the queue of an existing task, even if the queue was deleted.
    pub(crate) fn limits_and_queue(&mut self, number: u32) -> (&mut Limits, &mut Queue) {
        let active = self.active.get_mut(&number);
        let queue = active.or_else(|| self.deleted.get_mut(&number));
        (&mut self.limits, queue.expect("queues are removed after their tasks"))
    }

    /// Changes the locks, then the candidates of the queues whose tasks wait for them.
    pub(super) fn change_locks(&mut self, change: impl FnOnce(&mut Locks)) {
        let Self { active, deleted, unlocked, locks, .. } = self;
        change(locks);
        locks.take_changed(|Waiter { class, rank, .. }, is_candidate| {
            let queue = active.get_mut(&class.queue).or_else(|| deleted.get_mut(&class.queue));
            let index = &mut queue.expect("queues are removed after their tasks").ready_index;
            if is_candidate {
                index.insert(&class.key, *rank);
                *unlocked.entry(class.queue).or_default() += 1;
            } else {
                index.remove(&class.key, *rank);
            }
        });
    }

    /// Offers a released lock to its waiting tasks. Returns false if there is none.
    pub(crate) fn offer_next_lock(&mut self) -> bool {
        let has_released = self.locks.has_released();
        if has_released {
            self.change_locks(Locks::offer_next);
        }
        has_released
    }

    /// Limits the number of classes that compete for each lock, from now on.
    pub(crate) fn bound_lock_classes(&mut self) {
        self.change_locks(Locks::bound_classes);
        self.locks.take_steps();
    }

    /// Forgets the work and the wake-ups of changes that no entry has made.
    pub(crate) fn forget_changes(&mut self) {
        self.unlocked.clear();
        drop(self.locks.take_crowded_queues());
        self.locks.take_steps();
    }

    /// Returns true if changes to this task may affect when other tasks can be leased.
    pub(crate) fn is_constrained(&self, task: &Task) -> bool {
        !task.is_plain() || !self.limits.is_empty()
    }

    /// Returns the name of an active or deleted queue.
    pub(crate) fn name(&self, number: u32) -> Option<&str> {
        let queue = self.active.get(&number).or_else(|| self.deleted.get(&number))?;
        Some(queue.name.as_str())
    }

    /// Returns true if there is an active or deleted queue with this number.
    pub(crate) fn contains(&self, number: u32) -> bool {
        self.active.contains_key(&number) || self.deleted.contains_key(&number)
    }

    /// Returns the number of active queues.
    pub(crate) fn len(&self) -> usize {
        self.active.len()
    }

    /// Returns the number of active and deleted queues.
    pub(crate) fn len_with_deleted(&self) -> usize {
        self.active.len() + self.deleted.len()
    }

    pub(crate) fn active(&self) -> impl Iterator<Item = (u32, &Queue)> {
        self.active.iter().map(|(number, queue)| (*number, queue))
    }

    /// Returns the active queues with numbers above `after`, sorted by number.
    pub(crate) fn active_after(&self, after: u32) -> impl Iterator<Item = (u32, &Queue)> {
        let queues = self.active.range((Bound::Excluded(after), Bound::Unbounded));
        queues.map(|(number, queue)| (*number, queue))
    }

    /// Returns the numbers of active and deleted queues.
    pub(crate) fn numbers_with_deleted(&self) -> impl Iterator<Item = u32> {
        self.active.keys().chain(self.deleted.keys()).copied()
    }

    /// Returns the active queues that have tasks to assign.
    pub(crate) fn assigning(&self) -> impl Iterator<Item = &Queue> {
        self.assigning.iter().filter_map(|number| self.active.get(number))
    }

    pub(crate) fn add(&mut self, id: TaskId, task: &Task) {
        let queue = self.any_mut(task.queue);
        queue.add(id, task);
        if queue.settings.assign.is_some() {
            self.update_assigning(task.queue);
        }
    }

    pub(crate) fn remove(&mut self, id: TaskId, task: &Task) {
        let queue = self.any_mut(task.queue);
        queue.remove(id, task);
        if queue.settings.assign.is_some() {
            self.update_assigning(task.queue);
        }
    }

    /// Updates whether a queue has tasks to assign, after its settings, pause or tasks changed.
    pub(crate) fn update_assigning(&mut self, number: u32) {
        let Some(queue) = self.active.get(&number) else { return };
        let assigns = queue.settings.assign.is_some();
        if assigns && !queue.paused && queue.counts().ready > 0 {
            self.assigning.insert(number);
        } else {
            self.assigning.remove(&number);
        }
    }

    pub(crate) fn deleted(&self) -> impl Iterator<Item = (u32, &Queue)> {
        self.deleted.iter().map(|(number, queue)| (*number, queue))
    }

    /// Returns the numbers of the active queues, sorted by name, starting after `after`.
    pub(crate) fn after(&self, after: Option<&str>) -> impl Iterator<Item = u32> {
        let start = after.map_or(Bound::Unbounded, Bound::Excluded);
        self.numbers.range::<str, _>((start, Bound::Unbounded)).map(|(_, number)| *number)
    }

    /// Returns the row of an active or deleted queue.
    pub(crate) fn row(&self, number: u32) -> Option<QueueRow> {
        let active = self.active.get(&number).map(|queue| (queue, false));
        let deleted = || self.deleted.get(&number).map(|queue| (queue, true));
        let (queue, deleted) = active.or_else(deleted)?;
        let name = queue.name.as_str().into();
        Some(QueueRow {
            id: number,
            name,
            settings: queue.settings.clone(),
            deleted,
            paused: queue.paused,
            complete_since_ms: queue.complete_since_ms,
            full_at_ns: queue.bucket.to_row(),
            keyless_turn: queue.keyless_turn,
            places: queue.places.clone(),
            old_key_rules: queue.old_key_rules.clone(),
            old_key_rates_from: self.old_key_rates.get(&number).cloned(),
            retimings: self.retimings_of(number).collect(),
            paced_moves: self.paced_moves.of(number).to_vec(),
        })
    }

    pub(crate) fn key_turn_row(&self, number: u32, key: &str) -> Option<KeyTurnRow> {
        let queue = self.active.get(&number).or_else(|| self.deleted.get(&number))?;
        let turn = queue.ready_index.key_groups.get(key)?.turn?;
        Some(KeyTurnRow { queue: number, key: key.into(), turn })
    }

    /// Returns a copy without tasks; for tests.
    pub(crate) fn without_tasks(&self) -> Self {
        let copy = |(number, queue): (&u32, &Queue)| (*number, queue.without_tasks());
        Self {
            active: self.active.iter().map(copy).collect(),
            deleted: self.deleted.iter().map(copy).collect(),
            numbers: self.numbers.clone(),
            assigning: BTreeSet::new(),
            updating_keys: self.updating_keys.clone(),
            unlocked: BTreeMap::new(),
            old_key_rates: self.old_key_rates.clone(),
            retimings: self.retimings.clone(),
            paced_moves: self.paced_moves.clone(),
            key_buckets: self.key_buckets.clone(),
            locks: self.locks.without_tasks(),
            limits: self.limits.without_tasks(),
            workers: self.workers.without_tasks(),
        }
    }

    /// Adds a queue. Returns false if its name or number was taken.
    pub(crate) fn insert(&mut self, number: u32, queue: Queue) -> bool {
        let number_is_new = !self.contains(number);
        let name_is_new = self.numbers.insert(queue.name.clone(), number).is_none();
        self.updating_keys.extend(queue.old_key_rules.as_ref().map(|_| number));
        self.active.insert(number, queue);
        name_is_new && number_is_new
    }

    /// Adds a deleted queue. The caller adds its tasks afterwards. Returns false if its number was
    /// taken.
    pub(crate) fn insert_deleted(&mut self, number: u32, queue: Queue) -> bool {
        let is_new = !self.contains(number);
        self.deleted.insert(number, queue);
        is_new
    }

    /// Deletes an active queue. Its name is free at once; the queue stays until its last task is
    /// removed.
    pub(crate) fn delete(&mut self, number: u32) {
        self.retimings_of(number).for_each(|retiming| self.end_retiming(number, retiming));
        if let Some(queue) = self.active.remove(&number) {
            self.numbers.remove(&queue.name);
            self.assigning.remove(&number);
            self.updating_keys.remove(&number);
            self.old_key_rates.remove(&number);
            self.paced_moves.take(number);
            self.key_buckets.mark_deleted(number);
            if queue.first_task().is_some() {
                self.deleted.insert(number, queue);
            }
        }
    }

    /// Returns the next task to remove from a deleted queue.
    pub(crate) fn next_deleted_task(&self) -> Option<TaskId> {
        self.deleted.values().next().and_then(Queue::first_task)
    }

    /// Removes and returns a deleted queue if it has no tasks left.
    pub(crate) fn remove_if_drained(&mut self, number: u32) -> Option<Queue> {
        self.deleted.get(&number).filter(|queue| queue.first_task().is_none())?;
        self.deleted.remove(&number)
    }
}
