//! Retries children, or a task from one of its steps. Both commands keep their progress when they are
//! deferred, and skip it when they are repeated (I11).

use ferry_types::limits::DUE_PER_ENTRY_MAX;
use ferry_types::{LeaseId, LeaseToken, TaskId, record_names};

use super::{accepted, blocked_by};
use crate::command::{OldRecords, Record, RecordKind, RetryChildren, RetryFrom};
use crate::machine::apply::{ApplyContext, ITEM_STEPS, require_room_for};
use crate::machine::task::{Size, Task};
use crate::rejection::{Deferred, Obstacle, TaskBusy};
use crate::reply::{Accepted, TaskChanged};
use crate::row::{Durable, Life};
use crate::{Feature, Rejection, StateName};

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
        let may_return = matches!(
            task.state().name(),
            StateName::Ready | StateName::Retrying | StateName::Scheduled | StateName::Dead
        );
        let origin =
            self.machine.destination(id, task, None).filter(|_| command.returns && may_return);
        match origin {
            None if command.returns => {
                return Err(Rejection::WrongState(blocked_by(id, task, Obstacle::None)));
            }
            None => self.require_retryable(id, OldRecords::Keep)?,
            Some(_) => {}
        }
        // Steps that a handler may have undone run with new keys, but not before it has ended.
        let is_fresh = self.machine.has(Feature::Compensation) && self.machine.is_handled(task);
        let obstacle = self.machine.obstacle(id, OldRecords::Discard, true);
        if obstacle != Obstacle::None && (task.died_in().is_none() || command.returns) {
            return Err(Rejection::WrongState(blocked_by(id, task, obstacle)));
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
        self.require_room_to_return(origin.unwrap_or(task.queue), 1, Size::of(task))?;
        for child in command.children.iter().copied().map(TaskId::new) {
            self.work.add(ITEM_STEPS);
            if child > id && self.machine.known_task(child).is_some_and(Task::takes_records) {
                self.require_steps()?;
                self.retire(child)?;
            }
        }
        if !self.resolve_dependents(id, &mut DUE_PER_ENTRY_MAX.clone()) {
            return Err(Rejection::Deferred(Deferred::default()));
        }
        self.append_records(id, records);
        if is_fresh {
            self.begin_life(id, |_, life| life);
        }
        // The failure tasks of the children must not take the room that was checked.
        self.ignores_bounds = true;
        let retried = match origin {
            Some(queue) => self
                .move_task(id, queue, None)
                .map(|()| self.task_changed(queue, self.task_row(id))),
            None => self.run_again(id, false),
        };
        self.ignores_bounds = false;
        retried
    }

    /// Lets a dead task run from its start. Of its records, only the signals count from now on.
    pub(crate) fn discard_records(&mut self, id: TaskId) {
        let first_child = self.machine.counters.next_task;
        self.begin_life(id, |durable, life| {
            *durable = durable.without_children();
            let ignored = durable.records - durable.signals;
            Life { first_child, inherited: durable.records, ignored, ..life }
        });
        self.retire_dead_children(id);
    }

    fn begin_life(&mut self, id: TaskId, change: impl FnOnce(&mut Durable, Life) -> Life) {
        let (now, next_token) = (self.machine.now(), self.machine.counters.next_token);
        self.machine.tasks.change(id, &mut self.machine.queues, |task| {
            let life = Life { began_at_ms: task.next_beginning_ms(now), ..task.life() };
            let life = change(task.durable_mut(), life);
            task.begin_life(life, next_token);
        });
    }

    /// Like a new child, it needs no room in the queue of its parent, and its unique key must be free.
    /// One with a failure task is left to be replaced, because that may have undone its steps.
    fn retry_child(&mut self, id: TaskId, queue_of_parent: u32) -> Result<(), Rejection> {
        self.revival(id)?;
        let task = self.find_task(id)?;
        if task.died_in().is_none() {
            if task.is_dead() && task.handles_failure() {
                return self.retire(id);
            }
            if task.is_dead() {
                self.has_key_to_restore(id, task.queue)?;
                self.ignores_bounds = task.queue == queue_of_parent;
                return self.run_again(id, false).map(drop);
            }
            // It was retried below format level 4.
            self.revive(id);
            return Ok(());
        }
        if task.has_lease() {
            return Err(Rejection::TaskBusy(TaskBusy { task: id.get() }));
        }
        let target = self.machine.destination(id, task, None).filter(|_| !task.handles_failure());
        let Some(target) = target else { return self.retire(id) };
        self.has_key_to_restore(id, target)?;
        self.ignores_bounds = target == queue_of_parent;
        self.move_task(id, target, None)
    }

    /// Cancels an unfinished or dead child, so that no redrive runs it.
    pub(crate) fn retire(&mut self, id: TaskId) -> Result<(), Rejection> {
        if !self.find_task(id)?.is_dead() {
            return self.stop_task(id).map(drop);
        }
        self.finish_cancelled(id);
        Ok(())
    }

    fn require_steps(&mut self) -> Result<(), Rejection> {
        if self.has_steps_left() { Ok(()) } else { Err(Rejection::Deferred(Deferred::default())) }
    }
}
