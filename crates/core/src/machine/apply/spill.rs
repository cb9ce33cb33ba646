//! Spills errors and histories at the end of an entry, and deletes them with their tasks.
//!
//! Within the entry in which a task fails, its error is still in memory. The outcome for a parent
//! and the failure task of a dead task rely on that.

use std::collections::BTreeSet;

use ferry_types::{FailureId, TaskId};

use super::context::ApplyContext;
use super::work::TASK_STEPS;
use crate::Change;
use crate::machine::Machine;
use crate::machine::task::Task;
use crate::row::{ErrorKey, SpilledError};

/// The spilled rows of the tasks that an entry has removed, even if a transaction has undone that.
#[derive(Debug, Default)]
pub(super) struct RemovedRows {
    errors: BTreeSet<ErrorKey>,
    histories: BTreeSet<(TaskId, u32)>,
}

impl RemovedRows {
    pub(super) fn store(
        self,
        machine: &Machine,
        exists: impl Fn(TaskId) -> bool,
        rows: &mut Vec<Change>,
    ) {
        let errors = self.errors.into_iter().filter(|key| !exists(TaskId::new(key.task)));
        rows.extend(
            errors.filter(|key| !machine.tasks.shares_error(*key)).map(Change::DeleteError),
        );
        let histories = self.histories.into_iter().filter(|(id, _)| !exists(*id));
        rows.extend(histories.map(|(id, slot)| Change::DeleteHistory(id, slot)));
    }
}

impl ApplyContext<'_> {
    pub(super) fn remove_spilled_rows(&mut self, id: TaskId, task: &Task) {
        let spilled = task.spilled();
        if spilled.is_empty() && task.shared_error().is_none() {
            return;
        }
        let removed = self.changes.removed_rows.get_or_insert_default();
        removed.errors.extend(spilled.errors(id));
        removed.histories.extend(spilled.history_slots().map(|slot| (id, slot)));
        self.work.add(TASK_STEPS * (1 + spilled.history_slots().count() as u64));
    }

    pub(super) fn remove_shared_error(&mut self, task: &Task) {
        if let Some(key) = task.shared_error() {
            self.changes.removed_rows.get_or_insert_default().errors.insert(key);
        }
    }
}

impl Machine {
    /// Returns the task without its long parts.
    pub(super) fn spill(&mut self, id: TaskId, rows: &mut Vec<Change>) -> &Task {
        const EXISTS: &str = "the caller has checked that the task exists";
        if self.tasks.get(id).expect(EXISTS).lacks_stored_death() {
            self.tasks.change(id, &mut self.queues, Task::store_death_from_history);
        }
        let task = self.tasks.get(id).expect(EXISTS);
        let replaced = self.replaced_failure(task);
        let repeats_death = self.failures_of(task).any(|failure| Some(failure) == replaced);
        let errors = [self.failures_of(task).next(), replaced].map(|failure| SpilledError {
            slot: 0,
            failure: failure.map_or(0, FailureId::get),
            index: task.index.get(),
            repeats_death,
        });
        self.tasks.change(id, &mut self.queues, |task| task.spill(id, errors, rows));
        self.tasks.get(id).expect(EXISTS)
    }
}
