//! The permissions for the tasks that a command names.

use ferry_core::Machine;
use ferry_core::command::NewTask;
use ferry_types::{Permission, TaskId};

use super::{CommandCheck, Denied, missing_task};

impl<'a> CommandCheck<'a> {
    /// Returns the state that has a task, if any does.
    pub(super) fn state_of(&self, id: TaskId) -> &'a Machine {
        self.archived.filter(|it| it.queue_of_task(id).is_some()).unwrap_or(self.machine)
    }

    /// Returns true if the caller may use a task. Also returns true for a removed one, which the
    /// state machine rejects. An id that is not in use yet may belong to a task of another queue by
    /// the time at which the command is applied.
    pub(super) fn sees_task(&self, permission: Permission, task: u64) -> Result<bool, Denied> {
        let id = TaskId::new(task);
        match self.state_of(id).queue_of_task(id) {
            Some(queue) => Ok(self.grants.sees(permission, queue.as_str())?),
            None if id < self.machine.next_task() => Ok(true),
            None if self.is_current => Ok(false),
            None => Err(Denied::NotApplied),
        }
    }

    pub(super) fn task(&self, permission: Permission, task: u64) -> Result<(), Denied> {
        match self.sees_task(permission, task)? {
            true => Ok(()),
            false => Err(missing_task(task, None)),
        }
    }

    /// Returns true if the caller has no permission for the queue of a task, nor for the one in
    /// which it has died.
    pub(super) fn is_hidden(&self, task: u64) -> bool {
        let id = TaskId::new(task);
        self.state_of(id).queue_of_task(id).is_some_and(|queue| !self.grants.knows(queue.as_str()))
            && !self.state_of(id).died_in(id).is_some_and(|queue| self.grants.knows(queue))
    }

    /// Rejects dependencies on tasks in queues for which the caller has no permission.
    pub(super) fn dependencies(&self, tasks: &[NewTask]) -> Result<(), Denied> {
        let is_hidden = |task: &u64| self.is_hidden(*task);
        for (item, task) in (0..).zip(tasks) {
            if let Some(hidden) = task.options.depends_on.iter().copied().find(is_hidden) {
                return Err(missing_task(hidden, (tasks.len() > 1).then_some(item)));
            }
        }
        Ok(())
    }
}
