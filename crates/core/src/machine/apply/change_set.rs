use std::collections::{BTreeMap, BTreeSet};
use std::mem::{replace, take};

use bytes::Bytes;
use ferry_types::TaskId;

use super::archiving::ArchiveChanges;
use super::records::RecordChanges;
use super::spill::RemovedRows;
use crate::machine::Machine;
use crate::machine::queue::{KeyBucket, ScopePart};
use crate::machine::tables::Failure;
use crate::machine::task::TaskState;
use crate::row::{AuditRow, CountersRow, EndedRow, ReportRow};
use crate::{Change, Effect, Feature, StateName};

/// Records what an entry changes. At the end of the entry, each changed row is stored once, in its
/// final state.
#[derive(Debug, Default)]
pub(crate) struct ChangeSet {
    pub(crate) queues: BTreeSet<u32>,
    /// May contain duplicates.
    pub(crate) tasks: Vec<TaskId>,
    /// A later payload of a task replaces an earlier one.
    pub(crate) payloads: Vec<(TaskId, Bytes)>,
    pub(crate) results: Vec<(TaskId, Bytes)>,
    /// New reports by task and slot, or `None` if the task was removed. The last one of a slot counts.
    pub(crate) reports: Vec<((TaskId, u32), Option<ReportRow>)>,
    /// No transaction changes the archive.
    pub(crate) archive: ArchiveChanges,
    /// May contain duplicates.
    pub(crate) idempotency: Vec<u64>,
    pub(crate) limits: BTreeSet<Box<str>>,
    pub(crate) schedules: BTreeSet<Box<str>>,
    /// Removed tasks that are runs of a schedule, with its name and their last state.
    pub(crate) removed_runs: Vec<(Box<str>, TaskId, StateName)>,
    pub(crate) api_keys: BTreeSet<Box<str>>,
    pub(crate) has_logouts: bool,
    /// Rows of the audit log by number, or `None` if the row was removed.
    pub(crate) audit: BTreeMap<u64, Option<AuditRow>>,
    /// Failed attempts, which are counted at the end of the entry.
    pub(crate) failed_attempts: Vec<Failure>,
    /// Changed rows about failures, by queue number and slot.
    pub(crate) failures: BTreeSet<(u32, u32)>,
    /// By queue number and key.
    pub(crate) key_turns: BTreeSet<(u32, Box<str>)>,
    /// By queue number and key, or `None` if the bucket was removed.
    pub(crate) key_buckets: BTreeMap<(u32, Box<str>), Option<KeyBucket>>,
    pub(crate) workers: BTreeSet<Box<str>>,
    /// Names of workers that were removed, or that may now get tasks that they could not get
    /// before.
    pub(crate) workers_with_capacity: BTreeSet<Box<str>>,
    pub(crate) workers_with_expired_leases: BTreeSet<Box<str>>,
    pub(crate) completed_tasks: Vec<Effect>,
    /// Number of waiting dequeues to wake for tasks that did not change themselves, for example
    /// because a lock became free. By queue number.
    pub(crate) wakeups_by_queue: BTreeMap<u32, u64>,
    /// Number of ended leases, by the place of a group of limits.
    pub(crate) freed_limits: BTreeMap<(ScopePart, Box<str>), u64>,
    /// Tasks that were added to `Machine::ended` or removed from it.
    pub(crate) ended: BTreeSet<TaskId>,
    /// Changed workflows, identified by their first task.
    pub(crate) workflows: BTreeSet<TaskId>,
    /// Pairs of a workflow task and a dependency that it started or stopped waiting for. May
    /// contain duplicates.
    pub(crate) waits: Vec<(TaskId, TaskId)>,
    /// `None` in most entries.
    pub(super) records: Option<Box<RecordChanges>>,
    pub(super) removed_rows: Option<Box<RemovedRows>>,
}

/// A point in an entry to which a transaction can be rolled back.
#[derive(Debug)]
pub(crate) struct Savepoint {
    queues: BTreeSet<u32>,
    ended: BTreeSet<TaskId>,
    workflows: BTreeSet<TaskId>,
    pub(super) waits: usize,
    tasks: usize,
    payloads: usize,
    results: usize,
    reports: usize,
    completed_tasks: usize,
    failed_attempts: usize,
    removed_runs: usize,
    records: [usize; 4],
}

pub(crate) struct StoredChanges {
    /// Each row at most once.
    pub(crate) rows: Vec<Change>,
    /// Upper bound on the number of tasks that can now be leased, by queue.
    pub(crate) wakeups: BTreeMap<u32, u64>,
}

impl ChangeSet {
    /// Reserves capacity for the changes that this number of proposals usually causes.
    pub(crate) fn with_capacity(proposals: usize) -> Self {
        let payloads = Vec::with_capacity(proposals);
        Self { tasks: Vec::with_capacity(2 * proposals), payloads, ..Self::default() }
    }

    /// Begins a transaction. Until it ends, `queues`, `ended` and `workflows` contain only its own
    /// changes.
    pub(crate) fn savepoint(&mut self) -> Savepoint {
        Savepoint {
            queues: take(&mut self.queues),
            ended: take(&mut self.ended),
            workflows: take(&mut self.workflows),
            waits: self.waits.len(),
            tasks: self.tasks.len(),
            payloads: self.payloads.len(),
            results: self.results.len(),
            reports: self.reports.len(),
            completed_tasks: self.completed_tasks.len(),
            failed_attempts: self.failed_attempts.len(),
            removed_runs: self.removed_runs.len(),
            records: self.records.as_ref().map(|records| records.lengths()).unwrap_or_default(),
        }
    }

    /// Keeps the changes since the savepoint.
    pub(crate) fn commit(&mut self, savepoint: Savepoint) {
        fn merge<T: Ord>(new: &mut BTreeSet<T>, old: BTreeSet<T>) {
            let added = replace(new, old);
            new.extend(added);
        }
        merge(&mut self.queues, savepoint.queues);
        merge(&mut self.ended, savepoint.ended);
        merge(&mut self.workflows, savepoint.workflows);
    }

    /// Forgets the changes since the savepoint, after the caller has restored the state. Some
    /// fields keep their additions, which is harmless: rows are stored in their final state, and a
    /// dequeue may be woken unnecessarily.
    pub(crate) fn roll_back_to(&mut self, savepoint: Savepoint) {
        self.queues = savepoint.queues;
        self.ended = savepoint.ended;
        self.workflows = savepoint.workflows;
        self.waits.truncate(savepoint.waits);
        self.tasks.truncate(savepoint.tasks);
        self.payloads.truncate(savepoint.payloads);
        self.results.truncate(savepoint.results);
        self.reports.truncate(savepoint.reports);
        self.completed_tasks.truncate(savepoint.completed_tasks);
        self.failed_attempts.truncate(savepoint.failed_attempts);
        self.removed_runs.truncate(savepoint.removed_runs);
        self.records.iter_mut().for_each(|records| records.truncate(savepoint.records));
    }

    /// Returns the changed rows in their final state, and the number of tasks that can now be
    /// leased. `before` contains the counters at the start of the entry.
    pub(crate) fn into_rows(mut self, machine: &mut Machine, before: CountersRow) -> StoredChanges {
        self.tasks.sort_unstable();
        self.tasks.dedup();
        self.waits.sort_unstable();
        self.waits.dedup();
        let tasks = self.tasks.len() + self.payloads.len() + self.results.len();
        // Rows are large, so the vector should not have to grow. Counters and events need 4.
        let rows = 4 + self.queues.len() + tasks + self.idempotency.len() + self.waits.len();
        let mut changes = Vec::with_capacity(rows);
        if machine.counters != before {
            changes.push(Change::PutCounters(machine.counters));
        }
        changes.extend(self.queues.into_iter().map(|number| match machine.queues.row(number) {
            Some(row) => Change::PutQueue(row),
            None => Change::DeleteQueue(number),
        }));
        let (mut wakeups, mut deleted) = (BTreeMap::<u32, u64>::new(), Vec::new());
        for id in self.tasks {
            let Some(task) = machine.tasks.get(id) else {
                if self.archive.added.contains_key(&id) {
                    continue;
                }
                deleted.push(id);
                changes.push(if machine.tasks.shares_payload(id) {
                    Change::DeleteTaskButPayload(id)
                } else {
                    Change::DeleteTask(id)
                });
                continue;
            };
            // Ready tasks rarely change without becoming ready in this entry, and an unnecessary
            // wake-up is harmless.
            if matches!(task.state(), TaskState::Ready) {
                *wakeups.entry(task.queue).or_default() += 1;
            }
            let spills = task.must_spill() && machine.has(Feature::Spilling);
            let task = if spills { machine.spill(id, &mut changes) } else { task };
            changes.push(Change::PutTask(task.to_row(id)));
        }
        for (number, tasks) in self.wakeups_by_queue {
            *wakeups.entry(number).or_default() += tasks;
        }
        // Deleting a task also deletes its payload and result, so these are not written.
        let exists = |(id, _): &(TaskId, Bytes)| deleted.binary_search(id).is_err();
        if !self.payloads.is_sorted_by(|(one, _), (next, _)| one < next) {
            self.payloads.reverse();
            self.payloads.sort_by_key(|(id, _)| *id);
            self.payloads.dedup_by_key(|(id, _)| *id);
        }
        let payloads =
            self.payloads.into_iter().filter(|it| exists(it) || machine.tasks.shares_payload(it.0));
        changes.extend(payloads.map(|(id, payload)| Change::PutPayload(id, payload)));
        let results = self.results.into_iter().filter(exists);
        changes.extend(results.map(|(id, result)| Change::PutResult(id, result)));
        let reports: BTreeMap<_, _> = self.reports.into_iter().collect();
        changes.extend(reports.into_iter().map(|((id, slot), row)| match row {
            Some(row) => Change::PutReport(row),
            None => Change::DeleteReport(id, slot),
        }));
        self.idempotency.sort_unstable();
        self.idempotency.dedup();
        changes.extend(self.idempotency.into_iter().map(|number| {
            match machine.idempotency.row(number) {
                Some(row) => Change::PutIdempotency(row),
                None => Change::DeleteIdempotency(number),
            }
        }));
        changes.extend(self.ended.into_iter().map(|id| match machine.ended.get(&id) {
            Some(failed) => Change::PutEnded(EndedRow { task: id.get(), failed: *failed }),
            None => Change::DeleteEnded(id),
        }));
        changes.extend(self.limits.into_iter().map(
            |name| match machine.queues.limits.row(&name) {
                Some(row) => Change::PutLimit(row),
                None => Change::DeleteLimit(name),
            },
        ));
        changes.extend(self.key_turns.into_iter().map(|(queue, key)| {
            match machine.queues.key_turn_row(queue, &key) {
                Some(row) => Change::PutKeyTurn(row),
                None => Change::DeleteKeyTurn(queue, key),
            }
        }));
        changes.extend(self.key_buckets.into_iter().map(|((queue, key), bucket)| match bucket {
            Some(bucket) => Change::PutKeyBucket(bucket.to_row(queue, key.into())),
            None => Change::DeleteKeyBucket(queue, key),
        }));
        changes.extend(self.workers.into_iter().map(
            |name| match machine.queues.workers.row(&name) {
                Some(row) => Change::PutWorker(row),
                None => Change::DeleteWorker(name),
            },
        ));
        changes.extend(self.workflows.into_iter().map(|first| {
            let row = machine.tasks.workflows.row(first);
            row.map_or(Change::DeleteWorkflow(first), |row| Change::PutWorkflow(row.clone()))
        }));
        changes.extend(self.waits.into_iter().map(|(id, dependency)| {
            let row = machine.tasks.waits.row(id, dependency);
            row.map_or(Change::DeleteWait(id, dependency), Change::PutWait)
        }));
        changes.extend(self.schedules.into_iter().map(|name| match machine.schedules.row(&name) {
            Some(row) => Change::PutSchedule(Box::new(row)),
            None => Change::DeleteSchedule(name),
        }));
        changes.extend(self.api_keys.into_iter().map(|name| match machine.api_keys.row(&name) {
            Some(row) => Change::PutApiKey(row),
            None => Change::DeleteApiKey(name),
        }));
        changes.extend(self.audit.into_iter().map(|(number, row)| match row {
            Some(row) => Change::PutAudit(row),
            None => Change::DeleteAudit(number),
        }));
        changes.extend(self.failures.into_iter().map(|(queue, slot)| {
            match machine.failures.get(queue, slot) {
                Some(row) => Change::PutFailure(row.clone()),
                None => Change::DeleteFailure(queue, slot),
            }
        }));
        let exists = |id| machine.tasks.get(id).is_some() || self.archive.added.contains_key(&id);
        if let Some(records) = self.records {
            records.store(machine, exists, &mut changes);
        }
        if let Some(removed) = self.removed_rows {
            removed.store(machine, exists, &mut changes);
        }
        self.archive.store(machine, &mut changes);
        StoredChanges { rows: changes, wakeups }
    }
}
