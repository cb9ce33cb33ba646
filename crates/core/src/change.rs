use std::ops::Range;

use bytes::Bytes;
use ferry_types::{LogIndex, TaskId};

use crate::row::{
    ApiKeyRow, ArchivedRow, AuditRow, CountersRow, EndedRow, ErrorKey, EventRow, FailureRow,
    IdempotencyRow, KeyBucketRow, KeyTurnRow, LeadersRow, LeftoverKey, LeftoverRow, LimitRow,
    LogoutsRow, OutputRow, QueueRow, RecordRow, RecordSpan, ReleasedLockRow, ReportRow,
    ScheduleRow, SegmentRow, TaskRow, WaitRow, WorkerRow, WorkflowRow,
};

/// A row to write or delete on disk. The changes of an entry contain each row at most once, in its
/// final state.
#[derive(Clone, Debug, PartialEq)]
pub enum Change {
    /// Replaces the counters. There is one such row.
    PutCounters(CountersRow),
    /// Writes a queue, or marks it as deleted.
    PutQueue(QueueRow),
    /// Deletes a queue by number, after its last task.
    DeleteQueue(u32),
    /// Writes a task without its payload, result and report.
    PutTask(TaskRow),
    /// Deletes a task with its payload and result.
    DeleteTask(TaskId),
    /// Deletes a task with its result. Its payload stays for a failure task, until a `DeleteTask`.
    DeleteTaskButPayload(TaskId),
    /// Writes the payload of a new task.
    PutPayload(TaskId, Bytes),
    /// Writes the result of a task.
    PutResult(TaskId, Bytes),
    /// Writes the last report of an attempt.
    PutReport(ReportRow),
    /// Deletes a slot of a removed task's reports.
    DeleteReport(TaskId, u32),
    /// Writes a long error.
    PutError(ErrorKey, String),
    /// Deletes an error with the last task that refers to it.
    DeleteError(ErrorKey),
    /// Writes an encoded `HistoryRow` to a slot of a task.
    PutHistory(TaskId, u32, Vec<u8>),
    /// Deletes a slot of a removed task's history.
    DeleteHistory(TaskId, u32),
    /// Writes a cached reply.
    PutIdempotency(IdempotencyRow),
    /// Deletes a cached reply by row number.
    DeleteIdempotency(u64),
    /// Records that a task finished while others wait for it.
    PutEnded(EndedRow),
    /// Deletes the record of a finished task by task id, after all waiting tasks were updated.
    DeleteEnded(TaskId),
    /// Writes the events of an entry.
    PutEvents(EventRow),
    /// Deletes the events of an entry by log index.
    DeleteEvents(LogIndex),
    /// Replaces the list of recent leaders. There is one such row.
    PutLeaders(LeadersRow),
    /// Replaces the list of ended sessions.
    PutLogouts(LogoutsRow),
    /// Writes a named limit with its token bucket.
    PutLimit(LimitRow),
    /// Deletes a named limit by name.
    DeleteLimit(Box<str>),
    /// Writes the turn of a key in a fair queue.
    PutKeyTurn(KeyTurnRow),
    /// Deletes the turn of a key by queue number and key.
    DeleteKeyTurn(u32, Box<str>),
    /// Writes the token bucket of a key.
    PutKeyBucket(KeyBucketRow),
    /// Deletes the token bucket of a key by queue number and key.
    DeleteKeyBucket(u32, Box<str>),
    /// Writes a lock that a later entry must offer to its waiting tasks.
    PutReleasedLock(ReleasedLockRow),
    /// Deletes the row of a released lock by name.
    DeleteReleasedLock(Box<str>),
    /// Writes the registration of a worker.
    PutWorker(WorkerRow),
    /// Deletes the registration of a worker by name.
    DeleteWorker(Box<str>),
    /// Writes a workflow without its tasks.
    PutWorkflow(WorkflowRow),
    /// Deletes a workflow by the id of its first task.
    DeleteWorkflow(TaskId),
    /// Writes a dependency that a workflow task waits for.
    PutWait(WaitRow),
    /// Deletes a dependency by the ids of the waiting task and the task that it waits for.
    DeleteWait(TaskId, TaskId),
    /// Writes a schedule with its next firing.
    PutSchedule(Box<ScheduleRow>),
    /// Deletes a schedule by name.
    DeleteSchedule(Box<str>),
    /// Writes an API key.
    PutApiKey(ApiKeyRow),
    /// Deletes an API key by name.
    DeleteApiKey(Box<str>),
    /// Adds a row to the audit log.
    PutAudit(AuditRow),
    /// Deletes a row of the audit log by number.
    DeleteAudit(u64),
    /// Writes the number of similar failures.
    PutFailure(FailureRow),
    /// Deletes a row about failures by queue number and slot.
    DeleteFailure(u32, u32),
    /// Writes the new records of all tasks.
    PutRecords(Vec<RecordRow>),
    /// Deletes records of a task that was removed or has started over.
    DeleteRecords(TaskId, RecordSpan),
    /// Writes the work that the end of a task has left.
    PutLeftover(LeftoverRow),
    /// Deletes such a row by its [key](LeftoverRow::key).
    DeleteLeftover(LeftoverKey),
    /// Writes a slot of a task's output.
    PutOutput(TaskId, u32, OutputRow),
    /// Deletes slots of a task's output, which may be empty.
    DeleteOutput(TaskId, Range<u32>),
    /// Moves a task to the archive, and adds it to the index.
    PutArchived(ArchivedRow),
    /// Deletes an archived task with its part of the index. Its contents have changes of their own.
    DeleteArchived(ArchivedRow),
    /// Writes a segment of the archive.
    PutSegment(SegmentRow),
    /// Deletes a segment by number, after its last task.
    DeleteSegment(u64),
}

impl Change {
    /// Returns the id of a written or deleted task, with its row if it was written.
    #[expect(clippy::wildcard_enum_match_arm, reason = "no other row is a task")]
    pub fn task(&self) -> Option<(TaskId, Option<&TaskRow>)> {
        match self {
            Self::PutTask(row) | Self::PutArchived(ArchivedRow { task: row, .. }) => {
                Some((TaskId::new(row.id), Some(row)))
            }
            Self::DeleteTask(id) | Self::DeleteTaskButPayload(id) => Some((*id, None)),
            _ => None,
        }
    }
}
