use std::collections::BTreeSet;

use ferry_types::TaskId;

use super::workflows::Workflows;
use crate::machine::task::Task;
use crate::row::WaitRow;

type Pairs = BTreeSet<(TaskId, TaskId)>;

/// Pairs of a dependency and a task that waits for it.
///
/// If a task with very many dependencies stops waiting, its pairs are abandoned: each stays until
/// its dependency finishes. A transaction can therefore cancel such tasks cheaply (I11).
#[derive(Debug, Default, PartialEq)]
pub(crate) struct Waits {
    /// Pairs that end when the dependency finishes in any way.
    plain: Pairs,
    /// Pairs that stay while the dependency is dead. They are separate, so that its death and its
    /// retry need not visit them.
    for_retry: Pairs,
}

impl Waits {
    /// Returns the task that waits for `dependency`, if there is exactly one.
    pub(crate) fn only_dependent(&self, dependency: TaskId) -> Option<TaskId> {
        let range = (dependency, TaskId::new(0))..=(dependency, TaskId::new(u64::MAX));
        let mut all = self.plain.range(range.clone()).chain(self.for_retry.range(range));
        all.next().filter(|_| all.next().is_none()).map(|(_, id)| *id)
    }

    /// Returns the first task that waits for `dependency`. If that `is_dead`, leaves out the tasks
    /// that wait for its retry.
    pub(crate) fn first_dependent(&self, dependency: TaskId, is_dead: bool) -> Option<TaskId> {
        let first = |pairs: &Pairs| {
            let waiting = pairs.range((dependency, TaskId::new(0))..).next();
            waiting.filter(|(waits_for, _)| *waits_for == dependency).map(|(_, id)| *id)
        };
        let for_retry = if is_dead { None } else { first(&self.for_retry) };
        first(&self.plain).into_iter().chain(for_retry).min()
    }

    pub(crate) fn row(&self, id: TaskId, dependency: TaskId) -> Option<WaitRow> {
        let waits_for_retry = self.for_retry.contains(&(dependency, id));
        let row = WaitRow { task: id.get(), dependency: dependency.get(), waits_for_retry };
        (waits_for_retry || self.plain.contains(&(dependency, id))).then_some(row)
    }

    /// Returns false if the pair was already there.
    pub(crate) fn insert(&mut self, row: WaitRow) -> bool {
        let pairs = if row.waits_for_retry { &mut self.for_retry } else { &mut self.plain };
        pairs.insert((TaskId::new(row.dependency), TaskId::new(row.task)))
    }

    pub(crate) fn remove(&mut self, id: TaskId, dependency: TaskId) {
        if !self.plain.remove(&(dependency, id)) {
            self.for_retry.remove(&(dependency, id));
        }
    }

    /// Adds the pairs of a task, if it is blocked.
    pub(crate) fn insert_task(&mut self, id: TaskId, task: &Task, workflows: &Workflows) {
        Self::rows_of(id, task, workflows).for_each(|row| _ = self.insert(row));
    }

    /// Returns the pairs that a task must have.
    pub(crate) fn rows_of(
        id: TaskId,
        task: &Task,
        workflows: &Workflows,
    ) -> impl Iterator<Item = WaitRow> {
        let runs_anyway = task.rules().is_some_and(|rules| rules.run_on_dependency_failure);
        let first = task.workflow().filter(|it| !runs_anyway && workflows.waits_for_retry(*it));
        task.waits().into_iter().flatten().map(move |dependency| WaitRow {
            task: id.get(),
            dependency: dependency.get(),
            // Dependencies outside of a workflow are older than its first task.
            waits_for_retry: first.is_some_and(|first| *dependency >= first),
        })
    }

    /// Returns all pairs: the dependency, then the waiting task.
    pub(crate) fn pairs(&self) -> impl Iterator<Item = (TaskId, TaskId)> {
        self.plain.iter().chain(&self.for_retry).copied()
    }
}
