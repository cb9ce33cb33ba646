//! Appends records to tasks, and wakes those that wait for them (I14).

mod guardians;
mod leftovers;
mod outcomes;
mod output;
mod revivals;
mod sums;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use ferry_types::TaskId;

use super::context::ApplyContext;
use super::work::TASK_STEPS;
use crate::command::Record;
use crate::machine::task::{Task, TaskState};
use crate::rejection::RecordsFull;
use crate::row::{Durable, LeftoverKey, LeftoverRow, OutputRow, RecordRow, RecordSpan};
use crate::{Change, EventName, Feature, Machine, Rejection};

pub(super) use outcomes::Ending;

/// The changes of an entry that concern records and output.
#[derive(Debug, Default)]
pub(super) struct RecordChanges {
    appended: Vec<RecordRow>,
    /// Outcomes with their parents, which get them at the end of the entry.
    outcomes: Vec<(TaskId, Record)>,
    /// Summed children that have ended, with true for a success.
    summed: Vec<(Durable, bool)>,
    /// These become a part of the state at the end of the entry.
    new_leftovers: Vec<LeftoverRow>,
    changed_leftovers: BTreeSet<LeftoverKey>,
    /// Tasks whose records have lost a reader, even if a transaction has undone that.
    unread: Vec<TaskId>,
    deleted: Vec<(TaskId, RecordSpan)>,
    /// By task and slot. Transactions have no output.
    output: BTreeMap<(TaskId, u32), Option<OutputRow>>,
    deleted_output: Vec<(TaskId, Range<u32>)>,
}

impl RecordChanges {
    /// Returns the lengths of the lists to which a transaction can add.
    pub(super) const fn lengths(&self) -> [usize; 4] {
        [self.appended.len(), self.outcomes.len(), self.summed.len(), self.new_leftovers.len()]
    }

    pub(super) fn truncate(&mut self, [appended, outcomes, summed, leftovers]: [usize; 4]) {
        self.appended.truncate(appended);
        self.outcomes.truncate(outcomes);
        self.summed.truncate(summed);
        self.new_leftovers.truncate(leftovers);
    }

    pub(super) fn store(
        mut self,
        machine: &Machine,
        exists: impl Fn(TaskId) -> bool,
        changes: &mut Vec<Change>,
    ) {
        self.appended.retain(|row| {
            exists(TaskId::new(row.task))
                || machine.kept_records.contains_key(&(LeftoverRow::RECORDS, row.task))
        });
        changes.extend((!self.appended.is_empty()).then_some(Change::PutRecords(self.appended)));
        changes.extend(
            self.deleted.into_iter().map(|(id, numbers)| Change::DeleteRecords(id, numbers)),
        );
        // The leftover of a removed task deletes all its slots.
        self.output.retain(|(id, _), _| exists(*id));
        changes.extend(self.output.into_iter().map(|((id, slot), row)| match row {
            Some(row) => Change::PutOutput(id, slot, row),
            None => Change::DeleteOutput(id, slot..slot + 1),
        }));
        let deleted = self.deleted_output.into_iter();
        changes.extend(deleted.map(|(id, slots)| Change::DeleteOutput(id, slots)));
        changes.extend(self.changed_leftovers.into_iter().map(|key| {
            machine
                .leftovers
                .get(&key)
                .or(machine.kept_records.get(&key))
                .map_or(Change::DeleteLeftover(key), |row| Change::PutLeftover(*row))
        }));
    }
}

/// Rejects records that would exceed the limits of a task.
pub(crate) fn require_room_for(
    id: TaskId,
    task: &Task,
    records: &[Record],
) -> Result<(), Rejection> {
    let after = records.iter().fold(task.durable().copied().unwrap_or_default(), Durable::with);
    if after.fits() {
        return Ok(());
    }
    Err(Rejection::RecordsFull(RecordsFull { task: id.get(), signals: !after.signals_fit() }))
}

impl ApplyContext<'_> {
    /// Appends records for which an existing task has room. This is no event unless it wakes the task.
    pub(crate) fn append_records(&mut self, id: TaskId, records: impl IntoIterator<Item = Record>) {
        let now = self.machine.now();
        let (rows, work) =
            (&mut self.changes.records.get_or_insert_default().appended, &mut self.work);
        let (is_woken, ..) = self.machine.tasks.change(id, &mut self.machine.queues, |task| {
            work.add_task(id, task.footprint());
            // What a task in doubt waits for may have come in time before the restore.
            let at = task.awaits_records_since().filter(|_| task.is_in_doubt()).unwrap_or(now);
            let span = task.record_span();
            let durable = task.durable_mut();
            for mut record in records {
                work.add(TASK_STEPS);
                work.add_payload(record.value.len() as u64);
                if !(1..=now.as_millis()).contains(&record.at_ms) {
                    record.at_ms = at.as_millis();
                }
                let number = span.number(durable.records);
                *durable = durable.with(&record);
                rows.push(RecordRow { task: id.get(), number, record });
            }
            task.is_woken()
        });
        self.changes.tasks.push(id);
        if is_woken {
            self.change_task(id, EventName::Due, |task| task.reschedule(TaskState::Ready, now));
        }
    }

    /// Appends records from the worker of a task. If they show progress, its backoff starts again.
    pub(crate) fn append_steps(&mut self, id: TaskId, records: Vec<Record>) {
        let failures = self.machine.tasks.get(id).map_or(0, Task::failures).saturating_sub(1);
        if failures > 0
            && self.machine.has(Feature::BackoffResets)
            && records.iter().any(Record::is_progress)
        {
            self.machine
                .tasks
                .change(id, &mut self.machine.queues, |it| it.set_overcome_failures(failures));
        }
        if self.machine.has(Feature::RetiredChildren) && records.iter().any(Record::is_step) {
            let index = self.index.get();
            let note = |task: &mut Task| task.durable_mut().step_index = index;
            self.machine.tasks.change(id, &mut self.machine.queues, note);
            self.set_in_doubt(id, false);
        }
        self.append_records(id, records);
    }

    /// Deletes records, and writes `kept` over those that follow them.
    pub(crate) fn replace_records(&mut self, id: TaskId, deleted: RecordSpan, kept: Vec<Record>) {
        self.work.add(TASK_STEPS / 2 * u64::from(deleted.count));
        self.record_changes().deleted.extend((deleted.count > 0).then_some((id, deleted)));
        for (position, record) in (deleted.count..).zip(kept) {
            self.work.add(TASK_STEPS);
            self.work.add_payload(record.value.len() as u64);
            let row = RecordRow { task: id.get(), number: deleted.number(position), record };
            self.record_changes().appended.push(row);
        }
    }

    fn record_changes(&mut self) -> &mut RecordChanges {
        self.changes.records.get_or_insert_default()
    }
}
