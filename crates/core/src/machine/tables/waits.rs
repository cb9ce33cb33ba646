use std::collections::BTreeSet;

use ferry_types::TaskId;

use crate::machine::task::Task;

/// Pairs of a dependency and a task that waits for it.
///
/// If a task with very many dependencies stops waiting, its pairs are abandoned: each stays until
/// its dependency finishes. A transaction can therefore cancel such tasks cheaply (I11).
#[derive(Debug, Default, PartialEq)]
pub(crate) struct Waits(BTreeSet<(TaskId, TaskId)>);

impl Waits {
    /// Returns the first task that waits for `dependency`.
    pub(crate) fn first_dependent(&self, dependency: TaskId) -> Option<TaskId> {
        let waiting = self.0.range((dependency, TaskId::new(0))..).next();
        waiting.filter(|(waits_for, _)| *waits_for == dependency).map(|(_, id)| *id)
    }

    pub(crate) fn contains(&self, id: TaskId, dependency: TaskId) -> bool {
        self.0.contains(&(dependency, id))
    }

    /// Returns false if the pair was already there.
    pub(crate) fn insert(&mut self, id: TaskId, dependency: TaskId) -> bool {
        self.0.insert((dependency, id))
    }

    pub(crate) fn remove(&mut self, id: TaskId, dependency: TaskId) {
        self.0.remove(&(dependency, id));
    }

    /// Adds the pairs of a task, if it is blocked.
    pub(crate) fn insert_task(&mut self, id: TaskId, task: &Task) {
        if let Some(waits) = task.waits() {
            self.0.extend(waits.iter().map(|dependency| (*dependency, id)));
        }
    }

    /// Returns all pairs: the dependency, then the waiting task.
    pub(crate) fn pairs(&self) -> impl Iterator<Item = (TaskId, TaskId)> {
        self.0.iter().copied()
    }
}
