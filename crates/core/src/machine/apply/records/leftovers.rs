//! Cancels the children and deletes the records and output that tasks have left, a bounded number per entry (I11).

use ferry_types::TaskId;
use ferry_types::limits::DUE_PER_ENTRY_MAX;

use crate::machine::apply::{ApplyContext, TASK_STEPS};
use crate::row::{LeftoverRow, RecordSpan};
use crate::{Feature, Machine};

/// Number of records that are deleted at a time.
const DELETED_MAX: u32 = 500;

impl Machine {
    /// Adds work for the next entries, or keeps records while a failure task reads them.
    pub(crate) fn add_leftover(&mut self, row: LeftoverRow) {
        let is_read = row.key().0 == LeftoverRow::RECORDS
            && self.tasks.record_readers(TaskId::new(row.task)).next().is_some();
        if row.guardian > 0 {
            self.tasks.wards_mut().update_stand_in(row.task, row.guardian, true);
        }
        let is_kept = is_read || row.guardian > 0 || row.sums.is_some();
        let rows = if is_kept { &mut self.kept_records } else { &mut self.leftovers };
        rows.insert(row.key(), row);
    }
}

impl ApplyContext<'_> {
    /// Notes the removal of a failure task that could read the records of `owner`.
    pub(in crate::machine::apply) fn note_removed_reader(&mut self, owner: TaskId) {
        self.work.add(TASK_STEPS);
        self.record_changes().unread.push(owner);
    }

    /// Cancels the children that have died so far, because their parent will never take them up again.
    pub(crate) fn retire_dead_children(&mut self, parent: TaskId) {
        if self.machine.has(Feature::RetiredChildren)
            && self.machine.tasks.first_dead_child(parent).is_some()
        {
            let dead_before = self.machine.counters.next_task;
            self.leave(LeftoverRow { task: parent.get(), dead_before, ..LeftoverRow::default() });
        }
    }

    pub(super) fn leave(&mut self, leftover: LeftoverRow) {
        self.work.add(TASK_STEPS);
        self.record_changes().new_leftovers.push(leftover);
    }

    pub(in crate::machine::apply) fn clear_leftovers(&mut self) {
        self.adopt_leftovers();
        if !self.machine.counters.deadlines_held {
            self.begin_part();
            self.run_bounded(&mut DUE_PER_ENTRY_MAX.clone(), Self::clear_next_leftover);
        }
    }

    pub(in crate::machine::apply) fn adopt_leftovers(&mut self) {
        let changes = self.changes.records.get_or_insert_default();
        for row in changes.new_leftovers.drain(..) {
            changes.changed_leftovers.insert(row.key());
            self.machine.add_leftover(row);
        }
        for id in changes.unread.drain(..) {
            if let Some(row) = self.machine.kept_records.remove(&(LeftoverRow::RECORDS, id.get())) {
                self.machine.add_leftover(row);
            }
        }
    }

    /// Returns false if there is none.
    fn clear_next_leftover(&mut self) -> bool {
        let Some((key, mut row)) = self.machine.leftovers.pop_first() else { return false };
        let id = TaskId::new(row.task);
        let has_more = if row.records == 0 {
            let dead =
                || self.machine.tasks.first_dead_child(id).filter(|it| it.get() < row.dead_before);
            let child = if row.dead_before > 0 { dead() } else { self.machine.next_open_child(id) };
            child.inspect(|child| self.cancel_child(*child, id, row.dead_before == 0)).is_some()
        } else {
            let count = row.records.min(DELETED_MAX);
            row.records -= count;
            let numbers =
                RecordSpan { first: row.first.wrapping_add(row.records), count, inherited: 0 };
            self.work.add(TASK_STEPS * u64::from(count));
            if row.is_output {
                self.record_changes().deleted_output.push((id, row.records..row.records + count));
            } else {
                self.record_changes().deleted.push((id, numbers));
            }
            row.records > 0
        };
        self.machine.leftovers.extend(has_more.then_some((key, row)));
        self.record_changes().changed_leftovers.insert(key);
        self.adopt_leftovers();
        true
    }

    fn cancel_child(&mut self, child: TaskId, parent: TaskId, is_abandoned: bool) {
        self.pass_on_doubt(parent, child);
        // Only the deletion of its queue keeps a child from being cancelled.
        if self.retire(child).is_err() {
            self.remove_task(child);
        }
        if is_abandoned {
            self.note_cause_of_cancellation(child, parent);
        }
    }
}
