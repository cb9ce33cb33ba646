//! Updates the indexes of ready tasks when a task, a setting or a limit changes.

use std::collections::BTreeSet;

use ferry_types::TaskId;

use super::key_group::{GroupUpdate, HeadChange, KeyGroup};
use super::limits::Limits;
use super::locks::QueueClass;
use super::queues::Queues;
use super::rank::{Rank, RankBy};
use super::ready_index::ClassKey;
use crate::command::LimitScope;
use crate::machine::collections::TaskPages;
use crate::machine::task::{DispatchState, Task};

pub(crate) struct DispatchTransition {
    pub(crate) before: DispatchState,
    pub(crate) after: DispatchState,
    /// Consequences for the task's key, if it has one.
    pub(crate) group: GroupUpdate,
}

impl Queues {
    /// Updates the locks, limits and ready index after a task changed. The task must be in the
    /// table, unless it is being removed.
    pub(crate) fn update_task(
        &mut self,
        (id, task): (TaskId, &Task),
        before: DispatchState,
        after: DispatchState,
        table: &TaskPages,
    ) -> GroupUpdate {
        if before == after {
            return GroupUpdate::default();
        }
        let mut group = GroupUpdate::default();
        // Locks are taken first, so that no other task becomes a candidate in between.
        if after == DispatchState::Leased {
            self.acquire(id, task);
        }
        if !task.is_plain() {
            let ready = &mut self.any_mut(task.queue).ready_index.ready;
            match (before, after) {
                (DispatchState::Ready, _) => ready.remove(id),
                (_, DispatchState::Ready) => ready.insert(id),
                (
                    DispatchState::Inactive | DispatchState::BackingOff | DispatchState::Leased,
                    _,
                ) => {}
            }
            if task.key().is_some() {
                group = self.update_key_group((id, task), before, after, table);
            } else {
                let head = |state| {
                    let rank = (RankBy::Priority, Rank::by_priority(task, id));
                    (state == DispatchState::Ready).then_some(rank)
                };
                let change = HeadChange { before: head(before), after: head(after) };
                self.change_head(change, |_| task);
            }
        }
        if before == DispatchState::Leased {
            self.release(task);
        }
        group
    }

    /// Returns true if the key and the locks of a ready task allow a lease. The task need not be
    /// the next one of its queue.
    pub(crate) fn is_available(&self, id: TaskId, task: &Task) -> bool {
        if task.is_plain() {
            return true;
        }
        let ready_index = &self.any(task.queue).ready_index;
        let ranked = match task.key() {
            Some(key) => ready_index.key_groups.get(key).and_then(|group| group.head),
            None => Some((RankBy::Priority, Rank::by_priority(task, id))),
        };
        ranked.is_some_and(|(rank_by, rank)| {
            rank.id == id && ready_index.contains(&self.queue_class(task, rank_by).key, rank)
        })
    }

    /// Changes the group of a key, if there is one, and updates its head.
    pub(crate) fn change_group(
        &mut self,
        number: u32,
        key: &str,
        table: &TaskPages,
        change: impl FnOnce(&mut KeyGroup),
    ) {
        let queue = self.any_mut(number);
        let rule = queue.key_rule(key);
        let Some(group) = queue.ready_index.key_groups.get_mut(key) else { return };
        change(group);
        if let Some(change) = group.update_head(rule, table) {
            let find = |id| table.get(id).expect("the head of a key group is in the table");
            self.change_head(change, find);
        }
    }

    /// Removes the head of a key group until the next update.
    pub(crate) fn clear_head(&mut self, number: u32, key: &str, table: &TaskPages) {
        let group = self.any_mut(number).ready_index.key_groups.get_mut(key);
        if let Some((rank_by, rank)) = group.and_then(|group| group.head.take()) {
            let task = table.get(rank.id).expect("the head of a key group is in the table");
            self.remove_candidate(task, rank_by, rank);
        }
    }

    /// Removes the candidate that depends on the priority of a task, before the priority changes.
    pub(crate) fn remove_ready(&mut self, id: TaskId, table: &TaskPages) {
        let Some(task) = ranked_task(id, table) else { return };
        match task.key() {
            Some(key) => self.clear_head(task.queue, key, table),
            None => {
                let rank = Rank::by_priority(task, id);
                self.remove_candidate(task, RankBy::Priority, rank);
            }
        }
    }

    /// Reverts [`remove_ready`](Self::remove_ready) after the change.
    pub(crate) fn add_ready(&mut self, id: TaskId, table: &TaskPages) {
        let Some(task) = ranked_task(id, table) else { return };
        match task.key() {
            Some(key) => self.change_group(task.queue, key, table, |_| {}),
            None => {
                let rank = Rank::by_priority(task, id);
                self.add_candidate(task, RankBy::Priority, rank);
            }
        }
    }

    /// Updates the group of a task's key. Creates the group for its first task, and removes it
    /// after its last.
    fn update_key_group(
        &mut self,
        (id, task): (TaskId, &Task),
        before: DispatchState,
        after: DispatchState,
        table: &TaskPages,
    ) -> GroupUpdate {
        let Some(key) = task.key() else { return GroupUpdate::default() };
        // The first task of a group tells it the state of the bucket.
        let bucket =
            (before == DispatchState::Inactive).then(|| self.key_buckets.get(task.queue, key));
        let is_limited = bucket.flatten().is_some_and(|bucket| bucket.is_empty);
        let queue = self.any_mut(task.queue);
        let rule = queue.key_rule(key);
        let (change, is_empty, needs_turn) = queue.ready_index.change_group(key, |group| {
            group.move_task((id, task), before, after);
            group.is_limited |= is_limited;
            (group.update_head(rule, table), group.is_empty(), group.needs_turn())
        });
        if is_empty {
            queue.ready_index.key_groups.remove(key);
        }
        let turn_changed = rule.is_fair() && (is_empty || needs_turn);
        let head_changed = change.as_ref().is_some_and(|change| change.after.is_some());
        let update = GroupUpdate { turn_changed, head_changed };
        let Some(change) = change else { return update };
        let other = |id| table.get(id).expect("the head of a key group is in the table");
        let find = |head| if head == id { task } else { other(head) };
        self.change_head(change, find);
        update
    }

    fn change_head<'a>(&mut self, change: HeadChange, find: impl Fn(TaskId) -> &'a Task) {
        if let Some((rank_by, rank)) = change.before {
            self.remove_candidate(find(rank.id), rank_by, rank);
        }
        if let Some((rank_by, rank)) = change.after {
            self.add_candidate(find(rank.id), rank_by, rank);
        }
    }

    fn add_candidate(&mut self, task: &Task, rank_by: RankBy, rank: Rank) {
        let class = self.queue_class(task, rank_by);
        if task.locks().is_empty() {
            return self.any_mut(class.queue).ready_index.insert(&class.key, rank);
        }
        self.change_locks(|locks| locks.add_waiter(task.locks(), class, rank));
    }

    fn remove_candidate(&mut self, task: &Task, rank_by: RankBy, rank: Rank) {
        let class = self.queue_class(task, rank_by);
        self.any_mut(class.queue).ready_index.remove(&class.key, rank);
        if !task.locks().is_empty() {
            self.change_locks(|locks| locks.remove_waiter(task.locks(), rank.id));
        }
    }

    /// Acquires the locks of a new lease, and counts the lease towards its limits.
    fn acquire(&mut self, id: TaskId, task: &Task) {
        let (limits, queue) = self.limits_and_queue(task.queue);
        limits.acquire(queue.name.as_str(), task);
        task.task_type()
            .into_iter()
            .for_each(|task_type| queue.ready_index.count_leased(task_type));
        if !task.locks().is_empty() {
            self.change_locks(|locks| locks.acquire(task.locks(), id));
        }
    }

    /// Reverts [`acquire`](Self::acquire).
    fn release(&mut self, task: &Task) {
        let (limits, queue) = self.limits_and_queue(task.queue);
        limits.release(queue.name.as_str(), task);
        task.task_type()
            .into_iter()
            .for_each(|task_type| queue.ready_index.uncount_leased(task_type));
        self.locks.release(task.locks());
    }

    /// Returns the class in which a task competes.
    pub(crate) fn queue_class(&self, task: &Task, rank_by: RankBy) -> QueueClass {
        let class = self.limits.class(task);
        QueueClass { queue: task.queue, key: ClassKey { rank_by, class } }
    }

    /// Changes the limits. A limit on a key moves the key's tasks to a separate class, so the heads
    /// of affected groups are removed first and added again afterwards.
    pub(crate) fn change_limits(
        &mut self,
        keys: &BTreeSet<String>,
        table: &TaskPages,
        change: impl FnOnce(&mut Limits),
    ) {
        let numbers: Vec<u32> = self.numbers_with_deleted().collect();
        for (number, key) in pairs(&numbers, keys) {
            self.clear_head(number, key, table);
        }
        change(&mut self.limits);
        for (number, key) in pairs(&numbers, keys) {
            self.change_group(number, key, table, |_| {});
        }
    }

    /// Counts the leased tasks in the scope of a limit.
    pub(crate) fn count_leased(&self, scope: &LimitScope, table: &TaskPages) -> u64 {
        let queues = self.active().chain(self.deleted()).map(|(_, queue)| queue);
        let named = queues
            .filter(|queue| scope.queue.as_deref().is_none_or(|name| name == queue.name.as_str()));
        let leased = named.map(|queue| match (scope.key.as_deref(), scope.task_type.as_deref()) {
            // An empty scope matches no task.
            (None, None) if scope.queue.is_none() => 0,
            (None, None) => queue.leased(),
            (None, Some(task_type)) => queue.ready_index.leased_of_type(task_type),
            (Some(key), _) => {
                let leased = queue
                    .ready_index
                    .key_groups
                    .get(key)
                    .into_iter()
                    .flat_map(|group| group.leased.iter());
                let tasks = leased.filter_map(|id| table.get(id));
                tasks.filter(|task| scope.matches(queue.name.as_str(), task)).count() as u64
            }
        });
        leased.sum()
    }

    /// Returns the numbers of the active queues that have ready tasks: of all, or of the named one.
    pub(crate) fn with_ready_tasks(&self, queue: Option<&str>) -> impl Iterator<Item = u32> {
        let named = queue.and_then(|name| self.number(name));
        let named = named.and_then(|number| Some((number, self.get(number)?)));
        let all = queue.is_none().then(|| self.active()).into_iter().flatten();
        all.chain(named).filter(|(_, queue)| queue.counts().ready > 0).map(|(number, _)| number)
    }
}

/// Returns a ready task, unless its queue orders it without candidates.
fn ranked_task(id: TaskId, table: &TaskPages) -> Option<&Task> {
    let is_ranked =
        |task: &&Task| task.dispatch_state() == DispatchState::Ready && !task.is_plain();
    table.get(id).filter(is_ranked)
}

fn pairs<'a>(numbers: &[u32], keys: &'a BTreeSet<String>) -> impl Iterator<Item = (u32, &'a str)> {
    numbers.iter().flat_map(|number| keys.iter().map(|key| (*number, key.as_str())))
}
