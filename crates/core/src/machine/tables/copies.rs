use std::collections::BTreeSet;

use ferry_types::TaskId;

use crate::command::TaskIdentity;
use crate::machine::task::Task;

/// Finds imported tasks by their queue and their original.
#[derive(Debug, Default, PartialEq)]
pub(crate) struct Copies(BTreeSet<(u32, TaskIdentity, TaskId)>);

impl Copies {
    /// Returns the copy that was imported last.
    pub(crate) fn last(&self, queue: u32, original: TaskIdentity) -> Option<TaskId> {
        let key = |id| (queue, original, TaskId::new(id));
        self.0.range(key(0)..=key(u64::MAX)).next_back().map(|(_, _, id)| *id)
    }

    pub(super) fn insert(&mut self, id: TaskId, task: &Task) {
        if let Some(original) = original(task) {
            self.0.insert((task.queue, original, id));
        }
    }

    pub(super) fn remove(&mut self, id: TaskId, task: &Task) {
        if let Some(original) = original(task) {
            self.0.remove(&(task.queue, original, id));
        }
    }
}

fn original(task: &Task) -> Option<TaskIdentity> {
    task.options()?.imported_from.as_deref().copied()
}
