//! Retries children, or a task from one of its steps. Both commands keep their progress when they are
//! deferred, and skip it when they are repeated (I11).

use ferry_types::limits::DUE_PER_ENTRY_MAX;
use ferry_types::{LeaseId, LeaseToken, TaskId, record_names};

use super::{accepted, wrong_state};
use crate::command::{Record, RecordKind, Retry, RetryChildren, RetryFrom};
use crate::machine::apply::{ApplyContext, ITEM_STEPS, require_room_for};
use crate::machine::task::{Size, Task};
use crate::rejection::{Deferred, TaskBusy};
use crate::reply::{Accepted, TaskChanged};
use crate::{Rejection, StateName};

impl ApplyContext<'_> {
    pub(crate) fn retry_children(
        &mut self,
        command: &RetryChildren,
    ) -> Result<Accepted, Rejection> {
        let id = TaskId::new(command.task);
        let &Task { queue, attempt, .. } = self
            .machine
            .leased_task(LeaseId { task: id, token: LeaseToken::new(command.token) })?;
        for child in command.children.iter().copied().map(TaskId::new) {
            self.work.add(ITEM_STEPS);
            if self.machine.former_parent(child) == Some(id) {
                self.require_steps()?;
                let retried = self.retry_child(child, queue);
                self.ignores_bounds = false;
                retried?;
            }
        }
        Ok(accepted(id, StateName::Leased, attempt))
    }

    pub(crate) fn retry_from(&mut self, command: &RetryFrom) -> Result<TaskChanged, Rejection> {
        let id = TaskId::new(command.task);
        let task = self.find_task(id)?;
        if !task.is_dead() {
            return Err(wrong_state(id, task.state().name()));
        }
        if task.index.get() != command.index {
            return Err(Rejection::TaskBusy(TaskBusy { task: id.get() }));
        }
        let records = [Record {
            kind: RecordKind::Restart.into(),
            name: record_names::VOID.into(),
            value: format!(r#"{{"first":{}}}"#, command.first).into(),
            is_note: true,
            ..Record::default()
        }];
        require_room_for(id, task, &records)?;
        self.require_room_to_return(task.queue, 1, Size::of(task))?;
        for descendant in command.descendants.iter().copied().map(TaskId::new) {
            self.work.add(ITEM_STEPS);
            if descendant > id
                && self.machine.known_task(descendant).is_some_and(Task::takes_records)
            {
                self.require_steps()?;
                self.retire(descendant)?;
            }
        }
        if !self.resolve_dependents(id, &mut DUE_PER_ENTRY_MAX.clone()) {
            return Err(Rejection::Deferred(Deferred {}));
        }
        self.append_records(id, records);
        // The failure tasks of the descendants must not take the room that was checked.
        self.ignores_bounds = true;
        let retried = self.retry(Retry { task: id.get() });
        self.ignores_bounds = false;
        retried
    }

    /// Like a new child, it needs no room in the queue of its parent.
    fn retry_child(&mut self, id: TaskId, queue_of_parent: u32) -> Result<(), Rejection> {
        self.revival(id)?;
        let task = self.find_task(id)?;
        if task.died_in().is_none() {
            if task.is_dead() {
                self.ignores_bounds = task.queue == queue_of_parent;
                return self.retry(Retry { task: id.get() }).map(drop);
            }
            // It was retried below format level 4.
            self.revive(id);
            return Ok(());
        }
        if task.has_lease() {
            return Err(Rejection::TaskBusy(TaskBusy { task: id.get() }));
        }
        let Some(target) = self.machine.destination(id, task, None) else { return self.retire(id) };
        self.ignores_bounds = target == queue_of_parent;
        self.move_task(id, target, None)
    }

    /// Cancels an unfinished or dead child that its parent will replace, so that no redrive runs it.
    fn retire(&mut self, id: TaskId) -> Result<(), Rejection> {
        if !self.find_task(id)?.is_dead() {
            return self.cancel_task(id).map(drop);
        }
        self.finish_cancelled(id);
        Ok(())
    }

    fn require_steps(&mut self) -> Result<(), Rejection> {
        if self.has_steps_left() { Ok(()) } else { Err(Rejection::Deferred(Deferred {})) }
    }
}
