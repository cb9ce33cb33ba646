//! Unique keys that outlast their tasks.

use ferry_core::StateName;
use ferry_core::command::{ChangeTasks, TaskAction, TaskFilter};
use ferry_core::row::TaskRow;

use super::Reference;

#[derive(Clone)]
pub(crate) struct HeldKey {
    key: String,
    pub(crate) until: u64,
    /// What remains of the owner.
    pub(crate) row: TaskRow,
}

impl Reference {
    pub(crate) fn hold_unique_key(&mut self, id: u64) {
        let task = self.task(id);
        let until = task.kept_until(0);
        let Some(unique) = task.row.options.unique.as_ref() else { return };
        if until > self.now && !task.is_queue_deleted() {
            let TaskRow { queue, enqueued_at_ms, state, .. } = task.row;
            let state = if task.is_unfinished() { StateName::Cancelled.into() } else { state };
            let row = TaskRow {
                id,
                queue,
                enqueued_at_ms,
                state,
                index: self.index,
                priority: 4,
                ..TaskRow::default()
            };
            self.held_keys.push(HeldKey { key: unique.key.clone(), until, row });
        }
    }

    pub(crate) fn free_earlier_keys(&mut self, change: &ChangeTasks) {
        let mut filter = change.filter.clone();
        if let Some(queue) = filter.queue.take()
            && change.free_unique_keys
            && (change.action(), change.max) == (TaskAction::Delete, None)
            && filter == TaskFilter::default()
        {
            let number = self.queues[&queue].number;
            self.held_keys.retain(|held| held.row.queue != number);
        }
    }

    pub(crate) fn holder(&self, queue: &str, key: &str) -> Option<u64> {
        let number = self.queues.get(queue)?.number;
        let held = self.held_keys.iter().find(|held| held.row.queue == number && held.key == key);
        held.map(|held| held.row.id)
    }

    /// Returns the owner of a unique key as an enqueue to the queue shows it.
    pub(crate) fn owner_row(&self, queue: &str, id: u64) -> TaskRow {
        let held = self.held_keys.iter().find(|held| held.row.id == id);
        let held = || held.expect("the owner has left").row.clone();
        match self.find_task(id) {
            Ok(task) if task.queue == queue => task.row.clone(),
            _ => held(),
        }
    }
}
