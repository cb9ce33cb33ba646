//! Compares the stored records with the counts of their tasks.

use std::collections::BTreeSet;

use ferry_core::command::{Record, RecordKind};
use ferry_core::row::{Durable, LeftoverRow, RecordSpan};
use ferry_types::TaskId;

use super::stored::Stored;

impl Stored {
    /// Returns all records of a span, which must exist.
    pub(super) fn read_records(&self, task: u64, span: RecordSpan) -> Vec<Record> {
        span.numbers().map(|number| self.records[&task][&number].clone()).collect()
    }

    /// Checks that records match the counts of their task, or are left to be deleted.
    pub(super) fn check_records(&self) {
        let sizes = |it: Durable| {
            (it.records, it.bytes, it.signals, it.signal_bytes, it.notes, it.note_bytes)
        };
        let sum = |all: &[Record]| all.iter().fold(Durable::default(), Durable::with);
        for task in self.tasks.values() {
            let durable = task.durable.as_deref().copied().unwrap_or_default();
            let all = self.read_records(task.id, task.record_span());
            assert_eq!(sizes(sum(&all)), sizes(durable));
            let valid = task.record_span().select(all);
            let Durable { records, children, outcomes, .. } = sum(&valid);
            assert_eq!(
                (records + task.life().ignored, children, outcomes),
                (durable.records, durable.children, durable.outcomes)
            );
            let ended: BTreeSet<_> = valid
                .iter()
                .filter(|it| it.kind() == RecordKind::Outcome)
                .map(|it| it.child)
                .collect();
            assert_eq!(ended.len(), outcomes as usize, "a child of t{} ends twice", task.id);
            if let Some(failed) = task.failed.as_ref().filter(|_| !task.state().is_finished()) {
                self.read_records(failed.task, failed.records.unwrap_or_default());
            }
        }
        for (id, list) in &self.records {
            let left = self
                .leftovers
                .get(&(LeftoverRow::RECORDS, *id))
                .map(|row| (row.first, row.records));
            let own = self.tasks.get(&TaskId::new(*id)).map(|task| task.record_span());
            let (first, count) = own.map(|it| (it.first, it.count)).or(left).unwrap_or_default();
            assert!(list.keys().all(|it| it.wrapping_sub(first) < count), "records of t{id} stay");
        }
    }
}
