//! The places of records, and the relations between parents and children.

use ferry_types::TaskId;

use crate::row::RecordSpan;
use crate::{Feature, Machine};

impl Machine {
    /// Returns the number of stored records of a task.
    pub fn records_of_task(&self, id: TaskId) -> Option<u32> {
        self.record_span(id).map(|span| span.count)
    }

    /// Returns the place of a task's records on disk.
    pub fn record_span(&self, id: TaskId) -> Option<RecordSpan> {
        Some(self.known_task(id)?.record_span())
    }

    /// Returns the task that a failure task reports, and the records that it may read. Returns `None`
    /// for other tasks, and after an import.
    pub fn records_of_failed(&self, id: TaskId) -> Option<(TaskId, RecordSpan)> {
        let task = self.known_task(id)?;
        let failed = task.failed().filter(|failed| failed.task > 0)?;
        let owner = TaskId::new(failed.task);
        // Below format level 4, a failure task does not store their place.
        let present = || self.known_task(owner).filter(|it| it.queue == task.queue);
        Some((owner, failed.records.or_else(|| Some(present()?.record_span())).unwrap_or_default()))
    }

    pub fn is_child_of(&self, id: TaskId, parent: u64) -> bool {
        self.known_task(id).and_then(|task| task.durable()).is_some_and(|it| it.parent == parent)
    }

    /// Returns the parent of a child that has reported a failure, if it would report there again.
    pub fn former_parent(&self, id: TaskId) -> Option<TaskId> {
        let parent = self.known_task(id)?.former_parent()?;
        self.known_task(parent)?.takes_outcome_of(id).then_some(parent)
    }

    /// Returns a child that the cancellation of a task has yet to reach.
    pub(crate) fn next_open_child(&self, parent: TaskId) -> Option<TaskId> {
        let dead = || self.tasks.first_dead_child(parent).filter(|_| self.has(Feature::Revivals));
        self.tasks.children_of(parent).next().or_else(dead)
    }
}
