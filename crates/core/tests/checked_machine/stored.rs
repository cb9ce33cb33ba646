use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use ferry_core::command::{Record, RecordKind};
use ferry_core::row::{
    ApiKeyRow, AuditRow, CountersRow, EndedRow, EventRow, FailureRow, IdempotencyRow, KeyBucketRow,
    KeyTurnRow, LeadersRow, LeftoverKey, LeftoverRow, LimitRow, LogoutsRow, QueueRow,
    ReleasedLockRow, ReportRow, ScheduleRow, TaskRow, WaitRow, WorkerRow, WorkflowRow,
};
use ferry_core::{Change, Machine, RestoreBuilder, StateName};
use ferry_types::TaskId;
use prost::Message;

/// The rows that a node would have on disk.
#[derive(Default)]
pub(super) struct Stored {
    pub(super) counters: Option<CountersRow>,
    queues: BTreeMap<u32, QueueRow>,
    pub(super) tasks: BTreeMap<TaskId, TaskRow>,
    payloads: BTreeMap<TaskId, Bytes>,
    pub(super) results: BTreeMap<TaskId, Bytes>,
    pub(super) reports: BTreeMap<(TaskId, u32), ReportRow>,
    cached_replies: BTreeMap<u64, IdempotencyRow>,
    ended: BTreeMap<TaskId, EndedRow>,
    pub(super) records: BTreeMap<u64, BTreeMap<u32, Record>>,
    pub(super) leftovers: BTreeMap<LeftoverKey, LeftoverRow>,
    pub(super) events: BTreeMap<u64, EventRow>,
    leaders: Option<LeadersRow>,
    logouts: Option<LogoutsRow>,
    /// The tasks whose payloads were deleted after them, with a failure task.
    pub(super) freed_payloads: BTreeSet<TaskId>,
    /// The tasks whose last change affected at most their time to live, unique key and records.
    pub(super) retimed: BTreeSet<TaskId>,
    limits: BTreeMap<String, LimitRow>,
    key_turns: BTreeMap<(u32, String), KeyTurnRow>,
    key_buckets: BTreeMap<(u32, String), KeyBucketRow>,
    released_locks: BTreeMap<String, ReleasedLockRow>,
    workers: BTreeMap<String, WorkerRow>,
    workflows: BTreeMap<TaskId, WorkflowRow>,
    waits: BTreeMap<(TaskId, TaskId), WaitRow>,
    schedules: BTreeMap<String, ScheduleRow>,
    api_keys: BTreeMap<String, ApiKeyRow>,
    pub(super) audit: BTreeMap<u64, AuditRow>,
    failures: BTreeMap<(u32, u32), FailureRow>,
    pub(super) output: super::output::StoredOutput,
    pub(super) spilled: super::spilled::SpilledRows,
}

impl Stored {
    pub(super) fn store(&mut self, changes: &[Change]) {
        let mut seen = BTreeSet::new();
        for change in changes {
            let row = self.store_change(change);
            assert!(seen.insert(row.clone()), "{row} is stored twice");
        }
        self.check_output();
    }

    /// The other rows of tasks are compared with the tasks after each entry.
    pub(super) fn rows_of_queues(&self) -> usize {
        let of_tasks =
            self.tasks.len() + self.ended.len() + self.leftovers.len() + self.waits.len();
        let of_keys = self.key_turns.len() + self.key_buckets.len() + self.released_locks.len();
        self.queues.len() + self.workflows.len() + self.failures.len() + of_tasks + of_keys
    }

    /// Stores a change and returns a name for its row.
    fn store_change(&mut self, change: &Change) -> String {
        match change {
            Change::PutCounters(row) => {
                assert_ne!(self.counters, Some(*row), "the counters have not changed");
                self.counters = Some(reencoded(row));
                "counters".into()
            }
            Change::PutQueue(row) => {
                self.queues.insert(row.id, reencoded(row));
                format!("queue {}", row.id)
            }
            Change::DeleteQueue(id) => {
                self.queues.remove(id);
                format!("queue {id}")
            }
            Change::PutTask(row) => {
                let id = TaskId::new(row.id);
                self.retimed.remove(&id);
                if let Some(mut old) = self.tasks.insert(id, reencoded(row)) {
                    (old.options.ttl_ms, old.ttl_ends_at_ms) =
                        (row.options.ttl_ms, row.ttl_ends_at_ms);
                    if (old.options.sources | row.options.sources) != 0 {
                        old.options.clone_from(&row.options);
                    }
                    if old.outage_at_expiry_ms != row.outage_at_expiry_ms {
                        (old.outage_at_expiry_ms, old.expires_at_ms) =
                            (row.outage_at_expiry_ms, row.expires_at_ms);
                    }
                    old.kept_until_ms = row.kept_until_ms;
                    old.durable.clone_from(&row.durable);
                    old.options.labels.clone_from(&row.options.labels);
                    old.options.unique.take_if(|_| row.options.unique.is_none());
                    if let Some(new) = &row.past_leases {
                        old.past_leases.get_or_insert_default().overcome_failures =
                            new.overcome_failures;
                    }
                    let death = |it: &TaskRow| it.moved.as_ref().map(|it| it.death.is_some());
                    let spills = |it: &TaskRow| (it.error_slots, it.spilled_histories, death(it));
                    self.retimed.extend((old == *row || spills(&old) != spills(row)).then_some(id));
                }
                format!("t{}", row.id)
            }
            Change::DeleteTask(id) => {
                let is_left = !self.tasks.contains_key(id) && self.payloads.contains_key(id);
                self.freed_payloads.extend(is_left.then_some(*id));
                self.tasks.remove(id);
                self.payloads.remove(id);
                self.results.remove(id);
                id.to_string()
            }
            Change::DeleteTaskButPayload(id) => {
                // One of its several failure tasks was removed.
                let is_left = !self.tasks.contains_key(id) && self.payloads.contains_key(id);
                self.freed_payloads.extend(is_left.then_some(*id));
                self.tasks.remove(id);
                self.results.remove(id);
                id.to_string()
            }
            Change::PutKeyBucket(row) => {
                self.key_buckets.insert((row.queue, row.key.clone()), reencoded(row));
                format!("bucket {} of {}", row.key, row.queue)
            }
            Change::DeleteKeyBucket(queue, key) => {
                self.key_buckets.remove(&(*queue, key.to_string()));
                format!("bucket {key} of {queue}")
            }
            Change::PutPayload(id, payload) => {
                self.payloads.insert(*id, payload.clone());
                format!("payload of {id}")
            }
            Change::PutResult(id, result) => {
                let before = self.results.insert(*id, result.clone());
                assert_eq!(before, None, "the result of {id} changes");
                format!("result of {id}")
            }
            Change::PutError(key, text) => {
                self.spilled.errors.insert(*key, text.clone());
                format!("{key:?}")
            }
            Change::DeleteError(key) => {
                self.spilled.errors.remove(key);
                format!("{key:?}")
            }
            Change::PutHistory(id, slot, events) => {
                self.spilled.histories.insert((id.get(), *slot), events.clone());
                format!("history {slot} of {id}")
            }
            Change::DeleteHistory(id, slot) => {
                self.spilled.histories.remove(&(id.get(), *slot));
                format!("history {slot} of {id}")
            }
            Change::PutRecords(rows) => {
                for row in rows {
                    let list = self.records.entry(row.task).or_default();
                    let old = list.insert(row.number, reencoded(row).record);
                    // A task that starts over moves its unused signals.
                    assert!(
                        old.is_none() || row.record.kind() == RecordKind::Signal,
                        "{old:?} changes"
                    );
                }
                "records".into()
            }
            Change::DeleteRecords(id, numbers) => {
                let list = self.records.entry(id.get()).or_default();
                numbers.numbers().for_each(|number| _ = list.remove(&number));
                format!("records {numbers:?} of {id}")
            }
            Change::PutOutput(id, slot, row) => {
                self.output.put(*id, *slot, reencoded(row));
                format!("output {:?} of {id}", *slot..slot + 1)
            }
            Change::DeleteOutput(id, slots) => {
                slots.clone().for_each(|slot| _ = self.output.rows.remove(&(*id, slot)));
                format!("output {slots:?} of {id}")
            }
            Change::PutLeftover(row) => {
                self.leftovers.insert(row.key(), reencoded(row));
                format!("leftover {:?}", row.key())
            }
            Change::DeleteLeftover(key) => {
                self.leftovers.remove(key);
                format!("leftover {key:?}")
            }
            Change::PutReport(row) => {
                self.reports.insert((TaskId::new(row.task), row.slot), reencoded(row));
                format!("report {} of t{}", row.slot, row.task)
            }
            Change::DeleteReport(id, slot) => {
                self.reports.remove(&(*id, *slot));
                format!("report {slot} of {id}")
            }
            Change::PutArchived(_)
            | Change::DeleteArchived(_)
            | Change::PutSegment(_)
            | Change::DeleteSegment(_) => {
                panic!("`laws/archive.rs` checks the archive")
            }
            Change::PutIdempotency(row) => {
                self.cached_replies.insert(row.id, reencoded(row));
                format!("reply {}", row.id)
            }
            Change::DeleteIdempotency(id) => {
                self.cached_replies.remove(id);
                format!("reply {id}")
            }
            Change::PutEnded(row) => {
                self.ended.insert(TaskId::new(row.task), reencoded(row));
                format!("end of t{}", row.task)
            }
            Change::DeleteEnded(id) => {
                self.ended.remove(id);
                format!("end of {id}")
            }
            Change::PutEvents(row) => {
                let before = self.events.insert(row.index, reencoded(row));
                assert_eq!(before, None, "the events of entry {} change", row.index);
                format!("events of {}", row.index)
            }
            Change::DeleteEvents(index) => {
                self.events.remove(&index.get());
                format!("events of {index}")
            }
            Change::PutLeaders(row) => {
                self.leaders = Some(reencoded(row));
                "leaders".into()
            }
            Change::PutLogouts(row) => {
                self.logouts = Some(reencoded(row));
                "logouts".into()
            }
            Change::PutLimit(row) => {
                self.limits.insert(row.limit.clone(), reencoded(row));
                format!("limit {}", row.limit)
            }
            Change::DeleteLimit(name) => {
                self.limits.remove(&**name);
                format!("limit {name}")
            }
            Change::PutKeyTurn(row) => {
                self.key_turns.insert((row.queue, row.key.clone()), reencoded(row));
                format!("key {} of {}", row.key, row.queue)
            }
            Change::PutWorker(row) => {
                self.workers.insert(row.worker.clone(), reencoded(row));
                format!("worker {}", row.worker)
            }
            Change::DeleteWorker(name) => {
                self.workers.remove(&**name);
                format!("worker {name}")
            }
            Change::DeleteKeyTurn(queue, key) => {
                self.key_turns.remove(&(*queue, key.to_string()));
                format!("key {key} of {queue}")
            }
            Change::PutReleasedLock(row) => {
                self.released_locks.insert(row.lock.clone(), reencoded(row));
                format!("released lock {}", row.lock)
            }
            Change::DeleteReleasedLock(name) => {
                assert!(self.released_locks.remove(&**name).is_some(), "{name} has no row");
                format!("released lock {name}")
            }
            Change::PutWorkflow(row) => {
                self.workflows.insert(TaskId::new(row.first_task), reencoded(row));
                format!("workflow of t{}", row.first_task)
            }
            Change::DeleteWorkflow(first) => {
                self.workflows.remove(first);
                format!("workflow of {first}")
            }
            Change::PutWait(row) => {
                let pair = (TaskId::new(row.task), TaskId::new(row.dependency));
                self.waits.insert(pair, reencoded(row));
                format!("wait of t{} for t{}", row.task, row.dependency)
            }
            Change::DeleteWait(id, dependency) => {
                self.waits.remove(&(*id, *dependency));
                format!("wait of {id} for {dependency}")
            }
            Change::PutSchedule(row) => {
                self.schedules.insert(row.schedule.clone(), reencoded(row.as_ref()));
                format!("schedule {}", row.schedule)
            }
            Change::DeleteSchedule(name) => {
                self.schedules.remove(&**name);
                format!("schedule {name}")
            }
            Change::PutApiKey(row) => {
                self.api_keys.insert(row.api_key.clone(), reencoded(row));
                format!("API key {}", row.api_key)
            }
            Change::DeleteApiKey(name) => {
                self.api_keys.remove(&**name);
                format!("API key {name}")
            }
            Change::PutAudit(row) => {
                self.audit.insert(row.number, reencoded(row));
                format!("audit {}", row.number)
            }
            Change::DeleteAudit(number) => {
                self.audit.remove(number);
                format!("audit {number}")
            }
            Change::PutFailure(row) => {
                self.failures.insert((row.queue, row.slot), reencoded(row));
                format!("failure {} of {}", row.slot, row.queue)
            }
            Change::DeleteFailure(queue, slot) => {
                self.failures.remove(&(*queue, *slot));
                format!("failure {slot} of {queue}")
            }
        }
    }

    /// Restores a state machine from the rows. Adds them in reverse, because their order must not
    /// matter.
    pub(super) fn restored(&self) -> Machine {
        let mut restoring = RestoreBuilder::default();
        self.workers.values().rev().for_each(|row| restoring.worker(row.clone()));
        self.waits.values().rev().for_each(|row| restoring.wait(*row));
        self.workflows.values().rev().for_each(|row| restoring.workflow(row.clone()));
        self.key_turns.values().rev().for_each(|row| restoring.key_turn(row.clone()));
        self.key_buckets.values().rev().for_each(|row| restoring.key_bucket(row.clone()));
        self.released_locks.values().rev().for_each(|row| restoring.released_lock(row.clone()));
        self.schedules.values().rev().for_each(|row| restoring.schedule(row.clone()));
        self.api_keys.values().rev().for_each(|row| restoring.api_key(row.clone()));
        self.audit.values().rev().for_each(|row| restoring.audit(row.clone()));
        self.failures.values().rev().for_each(|row| restoring.failure(row.clone()));
        self.limits.values().rev().for_each(|row| restoring.limit(row.clone()));
        self.cached_replies.values().rev().for_each(|row| restoring.idempotency(row.clone()));
        self.leftovers.values().rev().for_each(|row| restoring.leftover(*row));
        self.ended.values().rev().for_each(|row| restoring.ended(*row));
        self.tasks.values().rev().for_each(|row| restoring.task(row.clone()));
        self.queues.values().rev().for_each(|row| restoring.queue(row.clone()));
        self.leaders.iter().for_each(|row| restoring.leaders(row.clone()));
        self.logouts.iter().for_each(|row| restoring.logouts(row.clone()));
        self.counters.iter().for_each(|row| restoring.counters(*row));
        restoring.finish().unwrap_or_else(|error| panic!("the rows are invalid: {error}"))
    }

    /// Checks that each task has a payload, that only succeeded tasks have results, and that reports
    /// are deleted with their tasks.
    pub(super) fn check_separate_rows(&self) {
        let lengths = |(id, payload): (&TaskId, &Bytes)| (id.get(), payload.len() as u64);
        let expected: BTreeSet<_> = self
            .tasks
            .values()
            .map(|row| (row.payload_owner().unwrap_or(row.id), row.payload_bytes))
            .collect();
        assert!(
            self.payloads.iter().map(lengths).eq(expected),
            "the payloads do not match the tasks"
        );
        for id in self.results.keys() {
            let state = self.tasks.get(id).map(TaskRow::state);
            assert_eq!(
                state,
                Some(StateName::Succeeded),
                "{id} has a result but has not succeeded"
            );
        }
        let reported = self.tasks.iter().flat_map(|(id, row)| {
            let earlier = row.past_leases.as_ref().map_or(0, |it| it.earlier_reports);
            (0..(u32::from(row.has_report) + earlier).min(10)).map(|slot| (*id, slot))
        });
        assert!(self.reports.keys().copied().eq(reported), "the reports do not match the tasks");
        self.check_records();
    }
}

fn reencoded<Row: Message + Default + PartialEq>(row: &Row) -> Row {
    let decoded = Row::decode(row.encode_to_vec().as_slice()).expect("rows can be decoded");
    assert!(&decoded == row, "a decoded row differs from the original");
    decoded
}
