use std::collections::BTreeSet;

use ferry_types::TaskId;

use crate::command::TaskIdentity;
use crate::machine::task::Task;

/// No queue has this number.
const ANY_QUEUE: u32 = 0;

/// Finds imported tasks by their queue and their original.
#[derive(Debug, Default, PartialEq)]
pub(crate) struct Copies(BTreeSet<(u32, TaskIdentity, TaskId)>);

impl Copies {
    /// Returns the copy that was imported last.
    pub(crate) fn last(&self, queue: u32, original: TaskIdentity) -> Option<TaskId> {
        let key = |id| (queue, original, TaskId::new(id));
        self.0.range(key(0)..=key(u64::MAX)).next_back().map(|(_, _, id)| *id)
    }

    /// Returns the last copy that follows moves, whatever its queue.
    pub(crate) fn last_anywhere(&self, original: TaskIdentity) -> Option<TaskId> {
        self.last(ANY_QUEUE, original)
    }

    pub(super) fn insert(&mut self, id: TaskId, task: &Task) {
        for_each_place(task, |queue, original| _ = self.0.insert((queue, original, id)));
    }

    pub(super) fn remove(&mut self, id: TaskId, task: &Task) {
        for_each_place(task, |queue, original| _ = self.0.remove(&(queue, original, id)));
    }
}

fn for_each_place(task: &Task, mut visit: impl FnMut(u32, TaskIdentity)) {
    let Some(original) = task.links().and_then(|links| links.imported_from.as_deref()) else {
        return;
    };
    visit(task.queue, *original);
    if task.rules().is_some_and(|rules| rules.follows_moves) {
        visit(ANY_QUEUE, *original);
    }
}
