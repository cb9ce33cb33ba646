//! Explains why tasks wait.

use std::collections::{BTreeSet, VecDeque};

use ferry_types::TaskId;

use super::Machine;
use super::queue::{Admission, Queue};
use super::select::Effort;
use super::tables::Member;
use super::task::{Task, TaskState};
use super::workers::Requester;
use crate::view::Hold;

/// Number of dependencies after which the search for a dead one ends.
const SEARCH_STEPS_MAX: usize = 10_000;

impl Machine {
    /// Returns the first rule that holds back the next task of a queue. Returns `None` if a worker
    /// could lease a task, or if no task is ready.
    pub fn hold_of_queue(&self, name: &str) -> Option<Hold> {
        let queue = self.queues.get(self.queues.number(name)?)?;
        let next = self.next_ready_task(queue, Requester::AnyWorker).ok();
        self.hold_of_task(next.or_else(|| queue.oldest_ready())?)
    }

    /// Returns the first rule that holds back a task. Returns `None` if a worker could lease it, or
    /// if it does not wait.
    pub fn hold_of_task(&self, id: TaskId) -> Option<Hold> {
        let task = self.known_task(id)?;
        if let Some(durable) =
            task.durable().filter(|_| task.waits_for_room()).or(task.durable_wait())
        {
            return Some(Hold::Step(task.due(), *durable));
        }
        match task.state() {
            TaskState::Scheduled | TaskState::Retrying => Some(Hold::NotDue(task.due())),
            TaskState::Blocked => {
                if let Some(failed) = task.failed().filter(|it| it.guardian > 0) {
                    return Some(Hold::Work(self.first_ward(failed.guardian)));
                }
                if let Some(dead) = self.dead_dependency(task) {
                    return Some(Hold::DeadDependency(dead));
                }
                let waits = task.relations().into_iter().flat_map(|relations| &relations.waits_for);
                Some(Hold::Dependencies(waits.take(Hold::DEPENDENCIES_MAX).copied().collect()))
            }
            TaskState::Ready => self.hold_of_ready(id, task, self.queues.get(task.queue)?),
            TaskState::Leased(_)
            | TaskState::Succeeded { .. }
            | TaskState::Dead { .. }
            | TaskState::Cancelled { .. }
            | TaskState::Expired { .. } => None,
        }
    }

    fn first_ward(&self, mut guardian: u64) -> Option<TaskId> {
        loop {
            match self.tasks.wards().first_of(guardian)? {
                Member::Task(id) => return Some(id),
                Member::StandIn(inner) => guardian = inner,
            }
        }
    }

    /// Returns the nearest dead task for whose retry a task waits, directly or through others.
    fn dead_dependency(&self, task: &Task) -> Option<TaskId> {
        let first = task.workflow().filter(|first| self.tasks.workflows.waits_for_retry(*first))?;
        if !self.tasks.workflows.has_dead_task(first) {
            return None;
        }
        let (mut seen, mut steps) = (BTreeSet::new(), 0);
        let mut next = VecDeque::from([task]);
        while let Some(task) = next.pop_front().filter(|_| steps < SEARCH_STEPS_MAX) {
            for &id in task.waits().into_iter().flat_map(|waits| waits.range(first..)) {
                steps += 1;
                match self.known_task(id).filter(|_| seen.insert(id)) {
                    Some(dependency) if dependency.is_dead() => return Some(id),
                    dependency => next.extend(dependency),
                }
            }
        }
        None
    }

    fn hold_of_ready(&self, id: TaskId, task: &Task, queue: &Queue) -> Option<Hold> {
        let now = self.now();
        if queue.paused {
            return Some(Hold::Paused);
        }
        if let Some(key) =
            task.key().filter(|it| self.queues.limits.is_paused(queue.name.as_str(), it))
        {
            return Some(Hold::PausedKey(key.into()));
        }
        if let Some(max) = queue.settings.max_concurrency.filter(|max| queue.leased() >= *max) {
            return Some(Hold::Concurrency(max));
        }
        if let Some(until) = queue.bucket.not_before(queue.settings.rate.as_ref(), now) {
            return Some(Hold::Rate(until));
        }
        if let Some((name, admission)) =
            self.queues.limits.first_exceeded(queue.name.as_str(), task, now)
        {
            let until =
                if let Admission::NotBefore(until) = admission { Some(until) } else { None };
            return Some(Hold::Limit(name.into(), until));
        }
        if let Some(key) = task.key()
            && let Some(bucket) =
                self.queues.key_buckets.get(task.queue, key).filter(|it| it.is_empty)
        {
            return Some(Hold::KeyRate(key.into(), bucket.deadline()));
        }
        if let Some(hold) = hold_of_key(id, task, queue) {
            return Some(hold);
        }
        let held = |lock: &String| Some(Hold::Lock(lock.clone(), self.queues.locks.holder(lock)?));
        if let Some(hold) = task.locks().iter().find_map(held) {
            return Some(hold);
        }
        if let Some(earlier) = self.lock_reserved_for((id, task), now, &mut Effort::new(0)) {
            return Some(Hold::Reserved(earlier));
        }
        if let Some(requirements) = task.requirements()
            && !self.queues.workers.after(None).any(|(_, worker)| worker.can_meet(requirements))
        {
            return Some(Hold::Requirements);
        }
        let next = self.next_ready_task(queue, Requester::AnyWorker).ok();
        let is_crowded = |lock: &&String| self.queues.locks.is_crowded_at(lock, id);
        match next {
            Some(next) => (next != id).then_some(Hold::Behind(next)),
            None => task.locks().iter().find(is_crowded).cloned().map(Hold::CrowdedLock),
        }
    }
}

/// Returns the reason why a task is not the first one of its key.
fn hold_of_key(id: TaskId, task: &Task, queue: &Queue) -> Option<Hold> {
    let key = task.key()?;
    let group = queue.ready_index.key_groups.get(key)?;
    match group.head {
        Some((_, head)) => (head.id != id).then_some(Hold::Behind(head.id)),
        None => Some(Hold::Key(key.into(), group.leased.iter().next())),
    }
}
