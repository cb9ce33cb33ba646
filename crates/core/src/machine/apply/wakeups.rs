//! Finds the queues whose waiting dequeues should be woken although none of their tasks became
//! ready: a lease ended, a setting changed, or a key, lock or limit became free. An unnecessary
//! wake-up is harmless.

use std::collections::BTreeMap;

use ferry_types::TaskId;

use super::change_set::ChangeSet;
use super::context::ApplyContext;
use super::work::ITEM_STEPS;
use crate::machine::queue::{DispatchTransition, Queues};
use crate::machine::task::{DispatchState, Task};

impl ApplyContext<'_> {
    /// Wakes dequeues for other tasks that can be leased because this one changed. Also updates the
    /// turn of its key.
    pub(crate) fn apply_transition(&mut self, id: TaskId, transition: &DispatchTransition) {
        let queues = &self.machine.queues;
        let task = self.machine.tasks.get(id).expect("the caller has just changed the task");
        self.changes.add_wakeups(queues, task, transition);
        let states = [transition.before, transition.after];
        if !queues.limits.is_empty() && states.contains(&DispatchState::Leased) {
            let limits = queues.limits.examined(queues.any(task.queue).name.as_str(), task);
            self.work.add(3 * ITEM_STEPS * limits);
        }
        if let Some(key) = task.key().filter(|_| transition.group.turn_changed) {
            let (number, key) = (task.queue, Box::<str>::from(key));
            self.assign_turn(number, &key);
        }
    }

    /// Records that a worker may have a free slot, because a lease of its session ended.
    pub(crate) fn note_capacity(&mut self, session: Option<u64>) {
        let worker = session.and_then(|session| self.machine.queues.workers.get(session));
        if let Some(worker) = worker {
            self.changes.workers_with_capacity.insert(worker.name.clone());
        }
    }

    /// Wakes one waiting dequeue for each ready task of a queue.
    pub(crate) fn wake_queue(&mut self, number: u32) {
        if let Some(queue) = self.machine.queues.get(number) {
            *self.changes.wakeups_by_queue.entry(number).or_default() += queue.counts().ready;
        }
    }

    /// Offers released locks to their waiting tasks, as a part of its own.
    pub(crate) fn offer_released_locks(&mut self) {
        if self.machine.queues.locks.has_released() {
            self.begin_part();
            while self.has_steps_left() && self.machine.queues.offer_next_lock() {}
        }
    }

    /// Wakes dequeues that a lock or a concurrency limit blocked until this entry.
    pub(crate) fn wake_unblocked(&mut self) {
        let queues = &mut self.machine.queues;
        for number in queues.locks.take_crowded_queues() {
            *self.changes.wakeups_by_queue.entry(number).or_default() += 1;
        }
        while let Some((number, tasks)) = queues.unlocked.pop_first() {
            *self.changes.wakeups_by_queue.entry(number).or_default() += tasks;
        }
        if self.changes.freed_limits.is_empty() {
            return;
        }
        let mut by_scope = BTreeMap::<Option<&str>, u64>::new();
        for ((part, value), count) in std::mem::take(&mut self.changes.freed_limits) {
            for (_, limit) in queues.limits.group(part, &value).into_iter().flatten() {
                if limit.settings.max_concurrency.is_some_and(|max| limit.leased + count >= max) {
                    *by_scope.entry(limit.settings.scope.queue.as_deref()).or_default() += count;
                }
            }
        }
        for (queue, count) in by_scope {
            for number in queues.with_ready_tasks(queue) {
                *self.changes.wakeups_by_queue.entry(number).or_default() += count;
            }
        }
    }

    /// Assigns the last turn to a key. If none of its tasks is ready, leased or retrying, only its
    /// stored turn is deleted.
    pub(crate) fn assign_turn(&mut self, number: u32, key: &str) {
        if self.machine.queues.any(number).ready_index.key_groups.contains_key(key) {
            let turn = self.machine.counters.allocate_turn();
            let (queues, tasks) = (&mut self.machine.queues, &self.machine.tasks);
            queues.change_group(number, key, tasks.table(), |group| group.turn = Some(turn));
        }
        self.changes.key_turns.insert((number, key.into()));
    }
}

impl ChangeSet {
    /// Adds wake-ups for tasks that the transition of `task` may have unblocked.
    pub(crate) fn add_wakeups(
        &mut self,
        queues: &Queues,
        task: &Task,
        transition: &DispatchTransition,
    ) {
        let frees = match (transition.before, transition.after) {
            (DispatchState::Inactive, _) => false,
            // The key's next task may now be leased, although it did not change.
            (DispatchState::Ready, DispatchState::Leased) => {
                if transition.group.head_changed {
                    *self.wakeups_by_queue.entry(task.queue).or_default() += 1;
                }
                false
            }
            (before, after) => before != after,
        };
        if !frees {
            return;
        }
        let lease_ended = transition.before == DispatchState::Leased;
        let has_concurrency_limit = queues.any(task.queue).settings.max_concurrency.is_some();
        if !task.is_plain() || (lease_ended && has_concurrency_limit) {
            *self.wakeups_by_queue.entry(task.queue).or_default() += 1;
        }
        if lease_ended && !queues.limits.is_empty() {
            let queue = queues.any(task.queue).name.as_str();
            for ((part, value), _) in queues.limits.groups_of(queue, task) {
                *self.freed_limits.entry((part, value.into())).or_default() += 1;
            }
        }
    }
}
