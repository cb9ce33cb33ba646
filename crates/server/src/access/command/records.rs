//! Records reach a queue only from API keys that could write them there.

use ferry_core::Feature;
use ferry_core::command::{ChangeTasks, Signal};
use ferry_types::{Permission, TaskId};

use super::{CommandCheck, Denied};

impl CommandCheck<'_> {
    /// Checks that the worker of a task may add records. A dead letter takes them back to the queue
    /// in which it died.
    pub(super) fn records_of(&self, task: u64) -> Result<(), Denied> {
        self.machine.died_in(TaskId::new(task)).map_or(Ok(()), |queue| self.records_for(queue))
    }

    /// Workers write the records of a queue, and so do imports.
    pub(super) fn records_for(&self, queue: &str) -> Result<(), Denied> {
        match self.grants.allows(Permission::Manage, queue) {
            true => Ok(()),
            false => self.queue(Permission::Consume, queue),
        }
    }

    /// Lets the state machine leave the tasks whose records the caller may not bring into the
    /// target. Below its level, refuses a step that has one.
    pub(super) fn moved_records(&self, change: &mut ChangeTasks) -> Result<(), Denied> {
        let Some(Err(denied)) = change.to.as_deref().map(|to| self.records_for(to)) else {
            return Ok(());
        };
        if self.machine.has(Feature::MoveRules) {
            change.leaves_records = true;
            return Ok(());
        }
        let (tasks, _) = self.machine.preview_change(change).unwrap_or_default();
        let brings_records = |id| self.machine.brings_records(id, change.to.as_deref());
        if tasks.into_iter().any(brings_records) { Err(denied) } else { Ok(()) }
    }

    /// Like a replacement, a signal changes a task that another producer may have enqueued. A dead
    /// letter takes its records back to the queue in which it died.
    pub(super) fn signal(&self, signal: &Signal) -> Result<(), Denied> {
        let died_in =
            self.machine.died_in(TaskId::new(signal.task)).filter(|_| !self.is_hidden(signal.task));
        let queue = signal.unique.as_ref().map(|_| signal.queue.as_str()).or(died_in);
        [Permission::Produce, Permission::Read].into_iter().try_for_each(|permission| match queue {
            Some(queue) => self.queue(permission, queue),
            None => self.task(permission, signal.task),
        })
    }
}
