//! Updates blocked tasks when the tasks that they wait for finish.
//!
//! A blocked task stores the ids of the tasks that it waits for. A task that finishes while others
//! wait for it is recorded in `Machine::ended` until all waiting tasks are updated. The same entry
//! updates a limited number of them, and later entries update the rest (I11). The record may
//! outlive the task.
//!
//! Tasks that wait for the retry of a dead task are not updated when it dies. They are updated when
//! it finishes in another way, or is removed.

use std::collections::BTreeSet;

use ferry_types::TaskId;
use ferry_types::limits::DEPENDENCIES_MAX;

use super::context::ApplyContext;
use super::work::TASK_STEPS;
use crate::command::NewTask;
use crate::event::EventName;
use crate::machine::task::{Task, TaskState};
use crate::rejection::TaskNotFound;
use crate::row::WorkflowRow;
use crate::{Feature, StateName};

/// Result of looking up the dependencies of a new task.
pub(crate) struct Dependencies {
    pub(crate) waits_for: BTreeSet<TaskId>,
    /// True if the task must not run because a dependency failed.
    pub(crate) failed: bool,
}

impl ApplyContext<'_> {
    /// Looks up the dependencies of a new task. All of them must exist.
    pub(crate) fn dependencies(&self, new: &NewTask) -> Result<Dependencies, TaskNotFound> {
        let mut dependencies = Dependencies { waits_for: BTreeSet::new(), failed: false };
        for id in new.options.depends_on.iter().copied().map(TaskId::new) {
            let not_found = || TaskNotFound { task: id.get(), item: None };
            let task = self.machine.known_task(id).ok_or_else(not_found)?;
            let outcome = self.machine.outcome(task);
            if !outcome.is_finished() {
                dependencies.waits_for.insert(id);
            } else if outcome != StateName::Succeeded && !new.options.run_on_dependency_failure {
                dependencies.failed = true;
            }
        }
        Ok(dependencies)
    }

    /// Records that a task has finished or was removed, if others wait for it.
    pub(crate) fn note_finished_dependency(&mut self, id: TaskId, failed: bool) {
        if self.machine.tasks.first_dependent(id).is_some() && !self.machine.ended.contains_key(&id)
        {
            self.machine.ended.insert(id, failed);
            self.changes.ended.insert(id);
        }
    }

    /// Updates one task that waits for a finished task, or deletes the record of the finished task
    /// if no other task waits for it. Returns false if there are no records.
    pub(crate) fn resolve_next_dependent(&mut self) -> bool {
        let Some((dependency, failed)) = self.machine.ended.first_key_value() else {
            return false;
        };
        self.resolve_dependent(*dependency, *failed);
        true
    }

    /// Updates all tasks that wait for `dependency`, before it is retried. Returns false if `left`
    /// steps were not enough.
    pub(crate) fn resolve_dependents(&mut self, dependency: TaskId, left: &mut usize) -> bool {
        self.run_bounded(left, |context| {
            let failed = context.machine.ended.get(&dependency).copied();
            failed.inspect(|failed| context.resolve_dependent(dependency, *failed)).is_some()
        });
        !self.machine.ended.contains_key(&dependency)
    }

    fn resolve_dependent(&mut self, dependency: TaskId, failed: bool) {
        self.work.add(TASK_STEPS);
        match self.machine.tasks.first_dependent(dependency) {
            Some(id) => self.dependency_ended(id, dependency, failed),
            None => {
                self.machine.ended.remove(&dependency);
                self.changes.ended.insert(dependency);
            }
        }
    }

    fn dependency_ended(&mut self, id: TaskId, dependency: TaskId, failed: bool) {
        if self.machine.tasks.get(id).and_then(Task::waits).is_none() {
            // The task has abandoned its pairs.
            self.machine.tasks.waits.remove(id, dependency);
            return self.changes.waits.push((id, dependency));
        }
        let Some(task) = self.machine.known_task(id) else { return self.remove_task(id) };
        let workflow = task.workflow();
        let is_left =
            workflow.is_none_or(|first| !self.machine.tasks.workflows.is_cancelled(first));
        let runs = !failed || task.rules().is_some_and(|rules| rules.run_on_dependency_failure);
        if is_left && runs {
            let now = self.machine.now();
            let others = task.relations().is_some_and(|relations| relations.waits_for.len() > 1);
            self.machine.tasks.waits.remove(id, dependency);
            if workflow.is_some() {
                self.changes.waits.push((id, dependency));
                if others {
                    return self.machine.tasks.remove_wait(id, dependency);
                }
            }
            let event = if others { EventName::DependencyEnded } else { EventName::Unblocked };
            self.change_task(id, event, |task| task.dependency_finished(dependency, now));
        } else {
            self.pass_on_doubt(dependency, id);
            self.finish_cancelled(id);
            if is_left {
                self.note_cause_of_cancellation(id, dependency);
            }
        }
    }

    /// Marks a task that the end of `cause` has just cancelled, if that goes back to a removal.
    pub(in crate::machine::apply) fn note_cause_of_cancellation(
        &mut self,
        id: TaskId,
        cause: TaskId,
    ) {
        if self.machine.has(Feature::Orphans)
            && self.machine.tasks.get(id).is_some()
            && self.machine.known_task(cause).is_none_or(Task::is_orphan)
        {
            self.machine.tasks.change(id, &mut self.machine.queues, Task::mark_orphan);
        }
    }

    /// Removes the pairs of a task that has stopped waiting, unless it abandons them. `have_rows` is
    /// true for a workflow task.
    pub(super) fn stop_waiting(&mut self, id: TaskId, waits: &BTreeSet<TaskId>, have_rows: bool) {
        if have_rows && self.abandons(waits) {
            return;
        }
        self.work.add(TASK_STEPS * waits.len() as u64);
        for dependency in waits.iter().copied() {
            self.machine.tasks.waits.remove(id, dependency);
            self.changes.waits.extend(have_rows.then_some((id, dependency)));
        }
    }

    /// Returns true if a workflow task with these dependencies abandons its pairs.
    pub(super) fn abandons(&self, waits: &BTreeSet<TaskId>) -> bool {
        waits.len() > DEPENDENCIES_MAX && self.machine.has(Feature::BoundedWork)
    }

    /// Removes a task that has left the memory from its workflow. Also removes and returns the workflow
    /// if this was its last task.
    pub(crate) fn remove_from_workflow(&mut self, task: &Task) -> Option<WorkflowRow> {
        let first = task.workflow()?;
        self.save_workflow(first);
        self.changes.workflows.insert(first);
        let workflows = &mut self.machine.tasks.workflows;
        workflows.record_removal(first, task);
        workflows.is_empty(first).then(|| workflows.remove(first))?
    }
}

/// Returns true unless the task succeeded.
pub(crate) fn has_failed(task: &Task) -> bool {
    !matches!(task.state(), TaskState::Succeeded { .. })
}
