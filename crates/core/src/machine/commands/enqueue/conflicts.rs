//! Decides what an enqueue does with the tasks that own its unique keys.

use std::collections::BTreeMap;

use ferry_types::TaskId;

use super::item;
use crate::command::{ChangeTask, NewTask, OnConflict, Unique};
use crate::machine::apply::ApplyContext;
use crate::machine::task::Task;
use crate::rejection::AlreadyExists;
use crate::{Feature, Rejection};

/// The fate of the task that owns the unique key of a new one.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Decision {
    Return,
    Replace,
    /// It gives up the key, and the new task is added behind it.
    Follow,
}

/// The position of a new task, and the owner of its unique key.
pub(super) type Conflict = (u32, TaskId, Decision);

impl ApplyContext<'_> {
    /// # Errors
    /// `AlreadyExists` if the enqueue may not use an owner, or two tasks of the batch have the same key.
    pub(super) fn conflicts(
        &self,
        queue: Option<u32>,
        tasks: &[NewTask],
    ) -> Result<Vec<Conflict>, Rejection> {
        let (mut conflicts, mut positions) = (Vec::new(), BTreeMap::new());
        for (position, task) in tasks.iter().enumerate() {
            let Some(unique) = &task.options.unique else { continue };
            let exists = |owner, sibling| {
                let (unique, item) = (unique.key.clone(), item(tasks, position));
                Rejection::AlreadyExists(AlreadyExists { task: owner, unique, item, sibling })
            };
            if tasks.len() > 1
                && let Some(first) = positions.insert(&unique.key, position)
            {
                return Err(exists(0, item(tasks, first)));
            }
            let at = task.requested_at(self.machine.now());
            let owner = queue.and_then(|queue| self.unique_key_owner_at(queue, &unique.key, at));
            let Some(owner) = owner else { continue };
            let waits_here =
                |it: &Task| it.is_waiting() && it.is_replaceable() && Some(it.queue) == queue;
            let fits =
                |it: &Task| has_type_of(it, task) || !self.machine.has(Feature::StoredRequests);
            let can_replace =
                self.machine.tasks.get(owner).is_some_and(|it| waits_here(it) && fits(it));
            let decision = match unique.on_conflict() {
                _ if task.age_ms.is_some() => self.decide(owner, unique, can_replace, tasks.len()),
                _ if self.takes_over(task, owner) => Some(Decision::Follow),
                // An earlier attempt of the sender has added this successor.
                OnConflict::Reject if self.follows_sender(owner, task) => Some(Decision::Return),
                OnConflict::Return => Some(Decision::Return),
                OnConflict::Replace if can_replace => {
                    self.require_own_payload(owner)?;
                    Some(Decision::Replace)
                }
                OnConflict::Replace | OnConflict::Reject => None,
            };
            let decision = decision.ok_or_else(|| exists(owner.get(), None))?;
            let position = u32::try_from(position).expect("entries are smaller than 4 GiB");
            conflicts.push((position, owner, decision));
        }
        Ok(conflicts)
    }

    /// Returns true if a task is the successor of the owner, or a firing finds a dead owner. A key with
    /// a time lasts that long.
    fn takes_over(&self, new: &NewTask, id: TaskId) -> bool {
        let owner = self.machine.tasks.get(id).filter(|it| it.unique_until().is_none());
        owner.filter(|_| self.machine.has(Feature::FreshPayloads)).is_some_and(|owner| {
            new.sender == id.get() || new.options.firing.is_some() && owner.is_dead()
        })
    }

    fn follows_sender(&self, owner: TaskId, new: &NewTask) -> bool {
        let waits = self.machine.tasks.get(owner).and_then(Task::waits);
        waits.is_some_and(|waits| waits.contains(&TaskId::new(new.sender)))
    }

    /// Decides for a stored request, whose sender cannot react to a rejection. An owner stands for
    /// the new task only if it does the work, or has the key for a time.
    fn decide(
        &self,
        owner: TaskId,
        unique: &Unique,
        can_replace: bool,
        tasks: usize,
    ) -> Option<Decision> {
        let task = self.machine.tasks.get(owner);
        let has_time = task.is_none_or(|task| task.unique_until().is_some());
        // An old row can have outlived its time before its deadline is processed.
        let is_too_late = task.is_some_and(|it| {
            it.is_waiting() && it.ttl_end().is_some_and(|end| end <= self.machine.now())
        });
        Some(match unique.on_conflict() {
            _ if is_too_late && !has_time => Decision::Follow,
            OnConflict::Replace if can_replace && self.require_own_payload(owner).is_ok() => {
                Decision::Replace
            }
            OnConflict::Replace if has_time && unique.until_ms.is_some() => Decision::Return,
            OnConflict::Replace => Decision::Follow,
            _ if !has_time && task.is_some_and(Task::is_dead) => Decision::Follow,
            // The batch has asked for all tasks or none.
            OnConflict::Reject if tasks > 1 => return None,
            OnConflict::Reject | OnConflict::Return => Decision::Return,
        })
    }

    /// Separates the new tasks of a batch from the changes of existing ones.
    pub(super) fn separate_existing(
        &self,
        tasks: Vec<NewTask>,
        conflicts: &[Conflict],
    ) -> (Vec<NewTask>, Vec<ChangeTask>) {
        if conflicts.is_empty() {
            return (tasks, Vec::new());
        }
        let (mut new, mut replacements) = (Vec::new(), Vec::new());
        let mut conflicts = conflicts.iter().peekable();
        for (position, mut task) in (0..).zip(tasks) {
            match conflicts.next_if(|conflict| conflict.0 == position) {
                None => new.push(task),
                Some((_, _, Decision::Return)) => {}
                Some((_, owner, Decision::Replace)) => {
                    replacements.extend(self.replacement(*owner, task));
                }
                Some((_, owner, Decision::Follow)) => {
                    let unfinished = self.machine.tasks.get(*owner).filter(|it| it.is_unfinished());
                    let supersedes =
                        unfinished.is_some_and(|it| has_type_of(it, &task) && task.sender == 0);
                    let options = &mut task.options;
                    if unfinished.is_some() && options.depends_on.is_empty() {
                        options.depends_on.push(owner.get());
                        options.run_on_dependency_failure = true;
                        options.unique.iter_mut().for_each(|unique| unique.supersedes = supersedes);
                    }
                    new.push(task);
                }
            }
        }
        (new, replacements)
    }

    fn replacement(&self, id: TaskId, new: NewTask) -> Option<ChangeTask> {
        let first = self.machine.tasks.get(id)?.unique_since().as_millis();
        let max_delay_ms = new.options.unique.as_ref()?.max_delay_ms;
        let latest = max_delay_ms.map_or(u64::MAX, |max| first.saturating_add(max));
        let due = new.due(self.machine.now()).as_millis();
        Some(ChangeTask {
            max_attempts: None,
            retry: None,
            time_limit_ms: None,
            task: id.get(),
            payload: Some(new.payload),
            payload_is_bytes: new.payload_is_bytes,
            priority: Some(new.priority),
            run_at_ms: Some(due.min(latest)),
            delay_ms: None,
        })
    }
}

/// Returns false if the tasks have different handlers, so that neither can stand for the other.
fn has_type_of(owner: &Task, new: &NewTask) -> bool {
    owner.task_type().zip(new.options.task_type.as_deref()).is_none_or(|(old, new)| old == new)
}
