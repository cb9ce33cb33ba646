//! Adds exported tasks. A task is skipped if its queue has it or a copy from an earlier import, or if
//! another task owns its unique key. That task then takes its place as a dependency.

use ferry_types::limits::ERROR_BYTES_MAX;
use ferry_types::{TaskId, Timestamp, job_key};

use super::workflow::require_acyclic;
use crate::command::{
    DeadLetter, DeadTask, Enqueue, FailedTask, Import, ImportedTask, Record, SubmitWorkflow,
    TaskIdentity, Wake, WorkflowOptions, WorkflowTask,
};
use crate::event::EventName;
use crate::machine::apply::{ApplyContext, require_room_for};
use crate::machine::task::{LastLease, Size, Task, truncated};
use crate::reply::{Enqueued, ExistingTask};
use crate::row::Moved;
use crate::state::StateName;
use crate::{Feature, Rejection};

/// The existing task for each task of an import, or `None` if it was added.
type Substitutes = Vec<Option<TaskId>>;

impl ApplyContext<'_> {
    /// Adds all tasks that the cluster lacks or none, within the bounds of their queues (I7).
    pub(crate) fn import(&mut self, command: Import) -> Result<Enqueued, Rejection> {
        let Import { mut tasks, is_workflow, create_queues, workflow_options, .. } = command;
        let records =
            tasks.iter_mut().map(|it| (std::mem::take(&mut it.records), it.wake)).collect();
        let first_task = self.machine.counters.next_task;
        self.begin();
        self.is_importing = self.machine.has(Feature::WholeImports);
        let imported = match is_workflow {
            true => self.import_workflow(tasks, create_queues, workflow_options),
            false => self.import_tasks(tasks, create_queues),
        };
        let imported =
            imported.and_then(|all| self.import_records(first_task, &all, records).map(|()| all));
        let imported = match std::mem::take(&mut self.is_importing) {
            true => imported.and_then(|all| self.require_room_since(first_task).map(|()| all)),
            false => imported,
        };
        let substitutes = imported.inspect_err(|_| self.roll_back())?;
        self.commit();
        if self.machine.has(Feature::WholeImports) {
            for id in first_task..self.machine.counters.next_task {
                self.take_over_unique_key(TaskId::new(id));
            }
        }
        let existing = |(position, task): (u32, Option<TaskId>)| {
            Some(ExistingTask { position, task: task?.get(), row: None })
        };
        let added = self.machine.counters.next_task - first_task;
        Ok(Enqueued {
            first_task,
            tasks: u32::try_from(added).expect("entries are smaller than 4 GiB"),
            at_ms: self.machine.now().as_millis(),
            index: self.index.get(),
            existing: (0..).zip(substitutes).filter_map(existing).collect(),
            ..Enqueued::default()
        })
    }

    /// Gives the new tasks their records and waits.
    fn import_records(
        &mut self,
        first_task: u64,
        substitutes: &Substitutes,
        all: Vec<(Vec<Record>, Option<Wake>)>,
    ) -> Result<(), Rejection> {
        let added = all.into_iter().zip(substitutes).filter(|(_, substitute)| substitute.is_none());
        for (id, ((records, wake), _)) in (first_task..).map(TaskId::new).zip(added) {
            let is_durable = !records.is_empty() || wake.is_some();
            let Some(task) = self.machine.tasks.get(id).filter(|_| is_durable) else { continue };
            require_room_for(id, task, &records)?;
            let (state, now) = (task.state().name(), self.machine.now());
            // Nothing wakes a blocked task, so it runs after its dependencies, and then waits again.
            let is_due = wake.is_some()
                && state == StateName::Blocked
                && self.machine.has(Feature::DurableReturns);
            self.machine.tasks.change(id, &mut self.machine.queues, |task| {
                task.set_wake(wake.filter(|_| state == StateName::Scheduled));
                if is_due {
                    task.set_due(now);
                }
            });
            self.append_records(id, records);
        }
        Ok(())
    }

    /// Rejects an import that has added unfinished tasks beyond the bounds of their queues.
    fn require_room_since(&self, first_task: u64) -> Result<(), Rejection> {
        let added = self.machine.tasks.after(Some(TaskId::new(first_task - 1)));
        let mut unfinished = added.filter(|(_, task)| task.is_unfinished());
        unfinished
            .try_for_each(|(_, task)| self.require_room_to_return(task.queue, 0, Size::default()))
    }

    fn import_tasks(
        &mut self,
        tasks: Vec<ImportedTask>,
        create_queue: bool,
    ) -> Result<Substitutes, Rejection> {
        let mut substitutes = Vec::with_capacity(tasks.len());
        let mut ids: Vec<TaskId> = Vec::with_capacity(tasks.len());
        for mut imported in tasks {
            let substitute = self.substitute(&imported);
            let id = substitute.unwrap_or_else(|| self.machine.next_task());
            if substitute.is_none() {
                let earlier = imported.task.after.iter().filter_map(|at| ids.get(*at as usize));
                let earlier = earlier.copied().collect();
                let (letter, failed) = (imported.dead_letter.take(), imported.failed.take());
                let (WorkflowTask { queue, task, .. }, dead) = self.resolved(imported, earlier);
                self.enqueue(
                    Enqueue { queue, tasks: vec![task], create_queue, if_annotation: None },
                    false,
                )?;
                failed.into_iter().for_each(|failed| self.import_failure(id, *failed));
                letter.into_iter().for_each(|letter| self.import_dead_letter(id, letter));
                dead.into_iter().for_each(|dead| self.import_death(id, &dead));
            }
            substitutes.push(substitute);
            ids.push(id);
        }
        Ok(substitutes)
    }

    fn import_workflow(
        &mut self,
        tasks: Vec<ImportedTask>,
        create_queues: bool,
        options: Option<Box<WorkflowOptions>>,
    ) -> Result<Substitutes, Rejection> {
        let substitutes: Substitutes = tasks.iter().map(|task| self.substitute(task)).collect();
        let mut new_positions = 0..;
        let positions =
            substitutes.iter().map(|it| it.map_or_else(|| new_positions.next(), |_| None));
        let positions: Vec<Option<u32>> = positions.collect();
        let added = tasks.into_iter().zip(&substitutes).filter(|(_, it)| it.is_none());
        let resolve = |(mut imported, _): (ImportedTask, _)| {
            let after = std::mem::take(&mut imported.task.after);
            imported.task.after =
                after.iter().filter_map(|at| *positions.get(*at as usize)?).collect();
            let existing = after.iter().filter_map(|at| *substitutes.get(*at as usize)?);
            self.resolved(imported, existing.collect())
        };
        let (tasks, deaths): (Vec<_>, Vec<_>) = added.map(resolve).unzip();
        require_acyclic(&tasks)?;
        let first = self.add_workflow(SubmitWorkflow { tasks, create_queues, options })?.first_task;
        for (id, dead) in (first..).map(TaskId::new).zip(deaths) {
            dead.into_iter().for_each(|dead| self.import_death(id, &dead));
        }
        Ok(substitutes)
    }

    /// Returns the task that the cluster has in place of an imported one.
    fn substitute(&self, imported: &ImportedTask) -> Option<TaskId> {
        let follows_moves = imported.task.task.options.follows_moves;
        let moved = follows_moves.then(|| self.moved_away(imported.original)).flatten();
        moved.or_else(|| self.substitute_in_queue(imported))
    }

    /// Returns the original, or the copy that stands for it, if it has changed its queue.
    fn moved_away(&self, original: TaskIdentity) -> Option<TaskId> {
        let copy = self.machine.tasks.copies.last_anywhere(original);
        let found = [self.identified(original), copy.and_then(|id| self.uncancelled(id))];
        found.into_iter().flatten().find(|(_, task)| task.has_moved()).map(|(id, _)| id)
    }

    fn substitute_in_queue(&self, imported: &ImportedTask) -> Option<TaskId> {
        let queue = self.machine.queues.number(&imported.task.queue)?;
        let original = self.identified(imported.original).filter(|(_, task)| task.queue == queue);
        let copy = || self.uncancelled(self.machine.tasks.copies.last(queue, imported.original)?);
        let unique = imported.task.task.options.unique.as_ref();
        let same = original.or_else(copy).map(|(id, _)| id);
        same.or_else(|| self.unique_key_owner(queue, &unique?.key))
    }

    fn identified(&self, identity: TaskIdentity) -> Option<(TaskId, &Task)> {
        let (id, task) = self.uncancelled(TaskId::new(identity.task))?;
        let times = [task.enqueued_at, task.began_at()]
            .map(|at| self.machine.time_offset().real(at).as_millis());
        times.contains(&identity.enqueued_at_ms).then_some((id, task))
    }

    /// Returns a task unless a purge has cancelled it, by removing a dependency or an ancestor. An
    /// import undoes that too. But a copy must not go on from steps that are undone.
    fn uncancelled(&self, id: TaskId) -> Option<(TaskId, &Task)> {
        let task = self.machine.known_task(id)?;
        let returns = match self.machine.has(Feature::Orphans) {
            true => task.is_orphan(),
            false => task.state().name() == StateName::Cancelled,
        };
        (!returns || task.undoes() && task.has_taken_steps()).then_some((id, task))
    }

    /// Records the original of a task, and collects its dependencies, including `others`, in its
    /// `depends_on`. Leaves out those that the cluster does not have, because they may have run and
    /// been removed since the import began.
    fn resolved(
        &self,
        imported: ImportedTask,
        others: Vec<TaskId>,
    ) -> (WorkflowTask, Option<DeadTask>) {
        let ImportedTask { mut task, original, original_dependencies, dead, .. } = imported;
        task.task.options.imported_from = Some(Box::new(original));
        if self.machine.has(Feature::JobKeys) {
            let TaskIdentity { task: id, enqueued_at_ms } = original;
            let key = || job_key(TaskId::new(id), 0, Timestamp::from_millis(enqueued_at_ms));
            task.task.options.job_key.get_or_insert_with(key);
        }
        let originals = original_dependencies.into_iter().filter_map(|it| self.identified(it));
        let depends_on = &mut task.task.options.depends_on;
        depends_on.extend(originals.map(|(id, _)| id).chain(others).map(TaskId::get));
        depends_on.retain(|id| self.machine.known_task(TaskId::new(*id)).is_some());
        (task, dead)
    }

    /// Makes a new task a failure task, unless a failed dependency has cancelled it.
    fn import_failure(&mut self, id: TaskId, failed: FailedTask) {
        if self.machine.tasks.get(id).is_some_and(Task::is_unfinished) {
            let error =
                failed.error.as_deref().map(|error| truncated(error, ERROR_BYTES_MAX).into());
            let failed = FailedTask {
                task: 0,
                error,
                error_key: None,
                shares_payload: false,
                records: None,
                guardian: 0,
                ..failed
            };
            self.machine.tasks.change(id, &mut self.machine.queues, |task| task.set_failed(failed));
        }
    }

    /// Records where a new task has died, unless a failed dependency has cancelled it.
    fn import_dead_letter(&mut self, id: TaskId, letter: DeadLetter) {
        if !self.machine.tasks.get(id).is_some_and(Task::is_unfinished) {
            return;
        }
        let DeadLetter { from, attempts, last_error } = letter;
        let moved = Moved {
            from: Some(from),
            attempts,
            death: None,
            first_token: self.machine.counters.next_token,
        };
        let mut last_lease = self.imported_lease(last_error.as_deref());
        last_lease.change(|past| past.moved = Some(Box::new(moved)));
        let set = |task: &mut Task| task.details_mut().last_lease = Some(last_lease);
        self.machine.tasks.change(id, &mut self.machine.queues, set);
    }

    /// Makes a new task dead, unless a failed dependency has cancelled it.
    fn import_death(&mut self, id: TaskId, dead: &DeadTask) {
        let Some(task) = self.machine.tasks.get(id).filter(|task| task.is_unfinished()) else {
            return;
        };
        let mut last_lease = self.imported_lease(dead.last_error.as_deref());
        last_lease.change(|past| past.moved = task.moved().cloned().map(Box::new));
        self.mark_dead_in_place(id, EventName::Nacked, |task| {
            // Only an attempt can make a task dead, but an edited export may have none.
            task.attempt = dead.attempt.max(1);
            task.details_mut().last_lease = Some(last_lease);
        });
    }

    fn imported_lease(&self, error: Option<&str>) -> LastLease {
        let mut last = LastLease::first(self.machine.now());
        last.change(|past| past.set_error(error.map(|error| truncated(error, ERROR_BYTES_MAX))));
        last
    }
}
