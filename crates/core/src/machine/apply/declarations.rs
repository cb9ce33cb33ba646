//! Lets tasks follow the declarations of their types, to other options and to another queue.
//!
//! A task is brought up to date when it is enqueued, leased or about to expire, and at the end of an
//! entry that has changed it. After a change of its queue, a retiming visits the others.

use ferry_types::TaskId;
use ferry_types::limits::FAILURE_SUFFIX;

use super::context::ApplyContext;
use super::work::ITEM_STEPS;
use crate::Feature;
use crate::command::{NewTask, TaskDefaults};
use crate::event::EventName;
use crate::machine::stats::Count;
use crate::machine::task::{Task, TaskState};

/// Number of moves of a type that a task follows at a time. Part of the format.
const MOVES_MAX: usize = 4;

impl ApplyContext<'_> {
    pub(crate) fn function_of(&self, queue: u32, task: &NewTask) -> Option<&TaskDefaults> {
        let function = self.settings(queue).defaults_for(task.options.task_type.as_deref());
        function.filter(|_| !self.is_importing || self.machine.has(Feature::Precedence))
    }

    pub(crate) fn inherit_at_enqueue(&self, queue: u32, task: &mut NewTask) {
        let (function, ttl_ms) = (self.function_of(queue, task), self.settings(queue).ttl_ms);
        if function.is_some() || ttl_ms.is_some() || task.options.copy.is_some() {
            task.options.inherit(function, ttl_ms);
            if !self.machine.has(Feature::Precedence) {
                task.options.sources = 0;
            }
        }
    }

    /// Returns the queue to which the types of all these tasks have moved, or else the given one. There
    /// they find the owners of their unique keys, but a producer must not reach those of other types.
    pub(crate) fn queue_of_all(&self, queue: u32, tasks: &[NewTask]) -> u32 {
        let target = |NewTask { options, .. }: &NewTask| {
            let task_type = options.task_type.as_deref().filter(|_| !options.keeps_queue);
            let target = self.new_queue(queue, task_type?)?;
            let owner_in = |queue| self.unique_key_owner(queue, &options.unique.as_ref()?.key);
            let owner = owner_in(target).and_then(|id| self.machine.tasks.get(id));
            let follows = owner.map_or(!self.is_paused(queue, options.key.as_deref()), |it| {
                it.task_type() == task_type
            });
            (follows && owner_in(queue).is_none()).then_some(target)
        };
        let first = tasks.first().filter(|_| !self.is_importing).and_then(target);
        first.filter(|_| tasks.iter().all(|it| target(it) == first)).unwrap_or(queue)
    }

    /// Returns the owner of a unique key that has left a queue with its type.
    pub(crate) fn moved_owner(&mut self, queue: u32, key: &str) -> Option<TaskId> {
        let moved = &self.settings(queue).types.as_ref()?.moved;
        let owner = moved.keys().find_map(|name| {
            let id = self.unique_key_owner(self.new_queue(queue, name)?, key)?;
            (self.machine.tasks.get(id)?.task_type() == Some(name)).then_some(id)
        });
        self.work.add(ITEM_STEPS * moved.len() as u64);
        owner
    }

    pub(crate) fn update_changed_tasks(&mut self) {
        if self.machine.has(Feature::Precedence) {
            for position in 0..self.changes.tasks.len() {
                self.follow_declaration(self.changes.tasks[position]);
            }
        }
    }

    /// Returns false if the task needs no change.
    pub(super) fn follow_declaration(&mut self, id: TaskId) -> bool {
        let Some(task) = self.machine.known_task(id).filter(|it| it.is_unfinished()) else {
            return false;
        };
        // A running task moves too, so that the others with its key still wait for it.
        let stays =
            |task: &Task| task.died_in().is_some() || task.rules().is_some_and(|it| it.keeps_queue);
        let target = task.task_type().and_then(|name| self.new_queue(task.queue, name));
        let target = target.filter(|_| !stays(task) && !self.is_paused(task.queue, task.key()));
        target.into_iter().for_each(|target| self.change_queue(id, target));
        self.inherit(id) || target.is_some()
    }

    /// Gives a task the options that are declared now. Returns false if it has them.
    pub(crate) fn inherit(&mut self, id: TaskId) -> bool {
        let task = self.machine.known_task(id).filter(|_| self.machine.has(Feature::Precedence));
        let Some(task) = task else { return false };
        let Some(new) = task.new_inheritance(self.settings(task.queue)) else { return false };
        self.work.add_task(id, task.footprint());
        self.save_task(id);
        self.machine.tasks.change(id, &mut self.machine.queues, |task| task.set_inheritance(new));
        self.changes.tasks.push(id);
        true
    }

    /// A paused queue or key holds its tasks back, wherever their types are.
    fn is_paused(&self, queue: u32, key: Option<&str>) -> bool {
        let (limits, queue) = (&self.machine.queues.limits, self.machine.queues.any(queue));
        queue.paused || key.is_some_and(|key| limits.is_paused(queue.name.as_str(), key))
    }

    /// Failure tasks follow the type of their cause.
    fn new_queue(&self, queue: u32, task_type: &str) -> Option<u32> {
        let task_type = task_type.strip_suffix(FAILURE_SUFFIX).unwrap_or(task_type);
        let next = |queue: &u32| {
            let name = self.settings(*queue).types.as_ref()?.moved.get(task_type)?;
            self.machine.queues.number(name)
        };
        std::iter::successors(next(&queue), next).take(MOVES_MAX).last().filter(|it| *it != queue)
    }

    /// The task needs no room, and keeps its state, its lease and its attempts. It also keeps its unique key,
    /// unless a task of the target has that.
    fn change_queue(&mut self, id: TaskId, target: u32) {
        let mut task = self.take_out_of_queue(id);
        if task.active_unique_key().is_some_and(|key| {
            let table = self.machine.tasks.table();
            self.unique_key_owner(target, key).is_some()
                || self.machine.queues.any(target).last_with_unique_key(key, table) > Some(id)
        }) {
            task.give_up_unique_key();
        }
        task.queue = target;
        let ready = u64::from(*task.state() == TaskState::Ready);
        self.insert_task(id, task);
        self.change_task(id, EventName::Changed, |_| {});
        self.count(target, Count::Enqueued { tasks: 1, ready });
    }
}
