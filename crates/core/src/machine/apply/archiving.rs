//! Moves finished tasks from memory to the archive, at the end of an entry.
//!
//! For the rest of the state, such a task is removed. But it has no event, and its contents stay.

use std::collections::{BTreeMap, BTreeSet};

use ferry_types::limits::SEGMENT_TASKS_MAX;
use ferry_types::{TaskId, Timestamp};

use super::context::ApplyContext;
use super::work::ITEM_STEPS;
use crate::machine::Machine;
use crate::machine::queue::count_of;
use crate::machine::task::Task;
use crate::row::{ArchivedRow, LeftoverRow, SegmentRow};
use crate::{Change, Feature};

/// A segment spans this part of the retention, or the shortest period. Part of the format.
const PERIODS: u64 = 16;
const PERIOD_MS_MIN: u64 = 1_000;

/// The changes of an entry to the archive.
#[derive(Debug, Default)]
pub(crate) struct ArchiveChanges {
    pub(crate) added: BTreeMap<TaskId, ArchivedRow>,
    pub(crate) deleted: Vec<ArchivedRow>,
    pub(crate) segments: BTreeSet<u64>,
}

impl ArchiveChanges {
    pub(super) fn store(self, machine: &Machine, rows: &mut Vec<Change>) {
        rows.extend(self.added.into_values().map(Change::PutArchived));
        rows.extend(self.deleted.into_iter().map(Change::DeleteArchived));
        rows.extend(self.segments.into_iter().map(|number| {
            let row = machine.segments.get(number);
            row.map_or(Change::DeleteSegment(number), |row| Change::PutSegment(*row))
        }));
    }
}

impl ApplyContext<'_> {
    /// Returns `None` if the entry evicts tasks instead of archiving them.
    pub(super) fn memory_retention_ms(&self) -> Option<u64> {
        self.limits.memory_retention_ms.filter(|_| self.machine.has(Feature::Archive))
    }

    /// Archives the tasks that have just ended in queues with long retentions, and then the oldest
    /// ones of a full table.
    pub(crate) fn archive_finished(&mut self) {
        let Some(memory_ms) = self.memory_retention_ms() else { return };
        for position in 0..self.changes.tasks.len() {
            let id = self.changes.tasks[position];
            let task = self.machine.known_task(id).filter(|it| it.retained_since().is_some());
            if task.is_some_and(|it| {
                self.settings(it.queue).result_retention_ms > memory_ms && !self.is_needed(id, it)
            }) {
                self.archive_task(id);
            }
        }
        self.begin_part();
        self.shrink_finished(Self::archive_task);
        if self.changes.records.is_some() {
            self.adopt_leftovers();
        }
    }

    /// Returns true if later commands can look for a finished task without naming it.
    fn is_needed(&self, id: TaskId, task: &Task) -> bool {
        task.kept_by_queue_since().is_none()
            || task.active_unique_key().is_some() && task.unique_until() > Some(self.machine.now())
            || task.has_handler() && task.durable().is_some_and(|it| it.children > 0)
            || self.machine.ended.contains_key(&id)
            || self.machine.leftovers.contains_key(&(LeftoverRow::CHILDREN, id.get()))
    }

    fn archive_task(&mut self, id: TaskId) {
        // A failure task that shares a payload has no retention.
        if self.machine.known_task(id).is_none_or(|it| it.payload_owner().is_some()) {
            return self.remove_task(id);
        }
        let (task, ..) = self.machine.tasks.remove(id, &mut self.machine.queues);
        self.work.add_task(id, task.footprint());
        self.hold_unique_key(id, &task);
        self.stop_sharing(&task);
        self.tell_readers(id, true);
        self.note_removed_run(id, &task);
        let workflow = self.remove_from_workflow(&task).map(Box::new);
        let row =
            ArchivedRow { task: task.to_row(id), segment: self.count_in(id, &task), workflow };
        self.changes.tasks.push(id);
        self.changes.archive.added.insert(id, row);
    }

    /// Tells the failure tasks of a task whether the archive has the rows that they read.
    pub(crate) fn tell_readers(&mut self, id: TaskId, is_archived: bool) {
        for reader in self.machine.tasks.readers(id) {
            let tell = |task: &mut Task| task.set_cause_archived(is_archived);
            self.machine.tasks.change(reader, &mut self.machine.queues, tell);
            self.changes.tasks.push(reader);
        }
    }

    /// Adds a task to a segment, and returns the number of that.
    fn count_in(&mut self, id: TaskId, task: &Task) -> u64 {
        let since_ms = task.retained_since().map_or(0, Timestamp::as_millis);
        let width_ms = (self.settings(task.queue).result_retention_ms / PERIODS).max(PERIOD_MS_MIN);
        let (period_ms, segments) = (since_ms - since_ms % width_ms, &mut self.machine.segments);
        let work = &mut self.work;
        let open = segments.of_queue(task.queue, period_ms..=period_ms).rfind(|it| {
            work.add(ITEM_STEPS);
            !it.has_ended && it.counts.finished() < SEGMENT_TASKS_MAX
        });
        let number = open.map(|it| it.number).unwrap_or_else(|| {
            let (number, queue, lowest) = (id.get(), task.queue, u64::MAX);
            let new = SegmentRow { first_task: lowest, first_ms: lowest, ..SegmentRow::default() };
            segments.insert(SegmentRow { number, queue, period_ms, ..new });
            number
        });
        let row = segments.get_mut(number).expect("it was just found or added");
        (row.first_task, row.last_task) =
            (row.first_task.min(id.get()), row.last_task.max(id.get()));
        row.first_ms = row.first_ms.min(task.in_state_since().as_millis());
        row.last_ms = row.last_ms.max(since_ms);
        let own_end = task.deadline().filter(|_| task.is_in_doubt());
        row.kept_until_ms = row.kept_until_ms.max(own_end.map_or(0, Timestamp::as_millis));
        *count_of(&mut row.counts, task.state()) += 1;
        self.changes.archive.segments.insert(number);
        number
    }
}
