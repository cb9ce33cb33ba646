use bytes::Bytes;
use ferry_core::Change;
use ferry_core::row::ArchivedRow;
use ferry_types::{LogIndex, TaskId};
use prost::Message;

use super::db::Memtable;
use super::keyspace::{
    APPLIED_KEY, COUNTERS_KEY, LEADERS_KEY, LOGOUTS_KEY, MEMBERSHIP_KEY, api_key_key, archived_key,
    audit_key, bucket_key, ended_key, error_key, events_key, failure_key, history_key,
    idempotency_key, index_key, lane_key, leftover_key, limit_key, output_key, payload_key,
    queue_key, record_key, released_lock_key, report_slot_key, result_key, schedule_key,
    segment_key, task_key, wait_key, worker_key, workflow_key,
};
use crate::row::{LogIdRow, StoredMembershipRow};
use crate::{LogId, Membership};

/// Writes the changes of one or more log entries: the changed rows, the id of the last entry and, if
/// it changed, the membership.
pub(super) fn write<'a>(
    table: &mut Memtable,
    applied: LogId,
    membership: Option<&(Option<LogId>, Membership)>,
    changes: impl IntoIterator<Item = &'a Change>,
) {
    for change in changes {
        add(table, change);
    }
    if let Some(membership) = membership {
        table.put(&MEMBERSHIP_KEY, encoded(&StoredMembershipRow::from(membership)));
    }
    table.put(&APPLIED_KEY, encoded(&LogIdRow::from(applied)));
}

fn add(table: &mut Memtable, change: &Change) {
    match change {
        Change::PutCounters(counters) => table.put(&COUNTERS_KEY, encoded(counters)),
        Change::PutQueue(queue) => table.put(&queue_key(queue.id), encoded(queue)),
        Change::DeleteQueue(id) => table.delete(&queue_key(*id)),
        Change::PutTask(task) => table.put(&task_key(TaskId::new(task.id)), encoded(task)),
        Change::DeleteTask(id) => {
            table.delete(&task_key(*id));
            table.delete(&payload_key(*id));
            table.delete(&result_key(*id));
        }
        Change::DeleteTaskButPayload(id) => {
            table.delete(&task_key(*id));
            table.delete(&result_key(*id));
        }
        Change::PutPayload(id, payload) => table.put(&payload_key(*id), copied(payload)),
        Change::PutResult(id, result) => table.put(&result_key(*id), copied(result)),
        Change::PutReport(report) => {
            table.put(&report_slot_key(TaskId::new(report.task), report.slot), encoded(report));
        }
        Change::DeleteReport(id, slot) => table.delete(&report_slot_key(*id, *slot)),
        Change::PutArchived(row) => {
            table.delete(&task_key(TaskId::new(row.task.id)));
            table.put(&archived_key(row.task.id), encoded(row));
            let end = copied(&row.task.finished_at_ms.unwrap_or(0).to_be_bytes());
            index_keys(row).for_each(|key| table.put(&key, end.clone()));
        }
        Change::DeleteArchived(row) => {
            table.delete(&archived_key(row.task.id));
            index_keys(row).for_each(|key| table.delete(&key));
        }
        Change::PutSegment(row) => table.put(&segment_key(row.number), encoded(row)),
        Change::DeleteSegment(number) => table.delete(&segment_key(*number)),
        Change::PutOutput(id, slot, row) => table.put(&output_key(*id, *slot), encoded(row)),
        Change::DeleteOutput(id, slots) => {
            slots.clone().for_each(|slot| table.delete(&output_key(*id, slot)));
        }
        Change::PutError(key, text) => table.put(&error_key(*key), copied(text.as_bytes())),
        Change::DeleteError(key) => table.delete(&error_key(*key)),
        Change::PutHistory(id, slot, events) => table.put(&history_key(*id, *slot), copied(events)),
        Change::DeleteHistory(id, slot) => table.delete(&history_key(*id, *slot)),
        Change::PutRecords(rows) => {
            for row in rows {
                table.put(&record_key(TaskId::new(row.task), row.number), encoded(row));
            }
        }
        Change::DeleteRecords(id, numbers) => {
            numbers.numbers().for_each(|number| table.delete(&record_key(*id, number)))
        }
        Change::PutLeftover(row) => table.put(&leftover_key(row.key()), encoded(row)),
        Change::DeleteLeftover(key) => table.delete(&leftover_key(*key)),
        Change::PutIdempotency(kept) => table.put(&idempotency_key(kept.id), encoded(kept)),
        Change::DeleteIdempotency(id) => table.delete(&idempotency_key(*id)),
        Change::PutEnded(ended) => {
            table.put(&ended_key(TaskId::new(ended.task)), encoded(ended));
        }
        Change::DeleteEnded(id) => table.delete(&ended_key(*id)),
        Change::PutEvents(events) => {
            table.put(&events_key(LogIndex::new(events.index)), encoded(events));
        }
        Change::DeleteEvents(index) => table.delete(&events_key(*index)),
        Change::PutLogouts(row) => table.put(&LOGOUTS_KEY, encoded(row)),
        Change::PutLeaders(leaders) => table.put(&LEADERS_KEY, encoded(leaders)),
        Change::PutLimit(limit) => table.put(&limit_key(&limit.limit), encoded(limit)),
        Change::DeleteLimit(name) => table.delete(&limit_key(name)),
        Change::PutSchedule(schedule) => {
            table.put(&schedule_key(&schedule.schedule), encoded(schedule.as_ref()));
        }
        Change::DeleteSchedule(name) => table.delete(&schedule_key(name)),
        Change::PutKeyTurn(lane) => table.put(&lane_key(lane.queue, &lane.key), encoded(lane)),
        Change::DeleteKeyTurn(queue, key) => table.delete(&lane_key(*queue, key)),
        Change::PutKeyBucket(row) => table.put(&bucket_key(row.queue, &row.key), encoded(row)),
        Change::DeleteKeyBucket(queue, key) => table.delete(&bucket_key(*queue, key)),
        Change::PutReleasedLock(row) => table.put(&released_lock_key(&row.lock), encoded(row)),
        Change::DeleteReleasedLock(name) => table.delete(&released_lock_key(name)),
        Change::PutWorker(worker) => table.put(&worker_key(&worker.worker), encoded(worker)),
        Change::DeleteWorker(name) => table.delete(&worker_key(name)),
        Change::PutWorkflow(workflow) => {
            table.put(&workflow_key(TaskId::new(workflow.first_task)), encoded(workflow));
        }
        Change::DeleteWorkflow(first) => table.delete(&workflow_key(*first)),
        Change::PutWait(wait) => {
            let key = wait_key(TaskId::new(wait.task), TaskId::new(wait.dependency));
            table.put(&key, encoded(wait));
        }
        Change::DeleteWait(id, dependency) => table.delete(&wait_key(*id, *dependency)),
        Change::PutApiKey(api_key) => {
            table.put(&api_key_key(&api_key.api_key), encoded(api_key));
        }
        Change::DeleteApiKey(name) => table.delete(&api_key_key(name)),
        Change::PutAudit(audit) => table.put(&audit_key(audit.number), encoded(audit)),
        Change::DeleteAudit(number) => table.delete(&audit_key(*number)),
        Change::PutFailure(failure) => {
            table.put(&failure_key(failure.queue, failure.slot), encoded(failure));
        }
        Change::DeleteFailure(queue, slot) => table.delete(&failure_key(*queue, *slot)),
    }
}

fn index_keys(row: &ArchivedRow) -> impl Iterator<Item = [u8; 21]> {
    row.terms().map(|(segment, term)| index_key(segment, term, row.task.id))
}

fn encoded(message: &impl Message) -> Bytes {
    message.encode_to_vec().into()
}

/// Copies a part of a log entry, because the part would keep the whole entry in memory.
fn copied(part: &[u8]) -> Bytes {
    Bytes::copy_from_slice(part)
}
