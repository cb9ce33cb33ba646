use ferry_core::row::{ErrorKey, LeftoverKey};
use ferry_types::{LogIndex, TaskId};

/// Type of a row, which is the first byte of its key. The variants describe the rest of the key.
/// Tags are stored on disk: never change or reuse one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub(crate) enum Keyspace {
    /// Last applied entry, membership and corruption mark: [`APPLIED_KEY`], [`MEMBERSHIP_KEY`] and
    /// [`CORRUPT_KEY`].
    Meta = 0x01,
    /// A single row; the key is the tag.
    Counters = 0x02,
    /// Followed by the queue's number.
    Queue = 0x03,
    /// Followed by the task's number, so rows are in the order of enqueue.
    Task = 0x04,
    /// Followed by the task's number.
    Payload = 0x05,
    /// Followed by the task's number.
    Result = 0x06,
    /// Followed by the row's number, so rows are in the order of eviction.
    Idempotency = 0x07,
    /// Followed by the limit's name.
    Limit = 0x08,
    /// Followed by the log index.
    Events = 0x09,
    /// A single row; the key is the tag.
    Leaders = 0x0a,
    /// Followed by the queue's number and the key that the tasks share.
    Lane = 0x0b,
    /// Followed by the task's number.
    Ended = 0x0c,
    /// Followed by the worker's name.
    Worker = 0x0d,
    /// Followed by the schedule's name.
    Schedule = 0x0e,
    /// Followed by the number of the workflow's first task.
    Workflow = 0x0f,
    /// Followed by the numbers of the task and of the dependency.
    Wait = 0x10,
    /// Followed by the name of the API key.
    ApiKey = 0x11,
    /// Followed by the row's number.
    Audit = 0x12,
    /// Followed by the queue's number and the row's slot.
    Failure = 0x13,
    /// Followed by the task's number.
    Report = 0x14,
    /// Followed by the lock's name.
    ReleasedLock = 0x15,
    /// Followed by the queue's number and the key that the tasks share.
    KeyBucket = 0x16,
    /// Followed by the numbers of the task and of the record.
    Record = 0x17,
    /// Followed by 0 for children, 1 for records or 2 for output, and the task's number.
    Leftover = 0x18,
    /// Followed by the task's number and a slot.
    Error = 0x19,
    /// Followed by the task's number and a slot.
    History = 0x1a,
    /// Followed by the task's number and a slot.
    Output = 0x1b,
    /// Followed by the task's number and a slot other than 0, which is a `Report`.
    LaterReport = 0x1c,
    /// Followed by the segment's number.
    Segment = 0x1d,
    /// Followed by the task's number.
    Archived = 0x1e,
    /// Followed by the numbers of the segment, of the term and of the task. Has the end of the task.
    Index = 0x1f,
    /// A single row; the key is the tag.
    Logouts = 0x20,
}

impl Keyspace {
    /// All types in the order of their tags.
    pub(crate) const ALL: [Self; 32] = [
        Self::Meta,
        Self::Counters,
        Self::Queue,
        Self::Task,
        Self::Payload,
        Self::Result,
        Self::Idempotency,
        Self::Limit,
        Self::Events,
        Self::Leaders,
        Self::Lane,
        Self::Ended,
        Self::Worker,
        Self::Schedule,
        Self::Workflow,
        Self::Wait,
        Self::ApiKey,
        Self::Audit,
        Self::Failure,
        Self::Report,
        Self::ReleasedLock,
        Self::KeyBucket,
        Self::Record,
        Self::Leftover,
        Self::Error,
        Self::History,
        Self::Output,
        Self::LaterReport,
        Self::Segment,
        Self::Archived,
        Self::Index,
        Self::Logouts,
    ];

    /// The rows of tasks that are only on disk. Their keys begin with the task's number.
    pub(crate) const CONTENTS: [Self; 8] = [
        Self::Payload,
        Self::Result,
        Self::Report,
        Self::Record,
        Self::Error,
        Self::History,
        Self::Output,
        Self::LaterReport,
    ];

    /// Returns true if each key of this type consists of the tag and eight bytes.
    pub(crate) const fn is_numbered(self) -> bool {
        use Keyspace::{
            Archived, Audit, Ended, Events, Idempotency, Payload, Report, Result, Task, Workflow,
        };
        matches!(
            self,
            Task | Payload
                | Result
                | Idempotency
                | Events
                | Ended
                | Workflow
                | Audit
                | Report
                | Archived
        )
    }

    /// Returns the type of a row from its key; `None` if the tag is unknown.
    pub(crate) fn of(key: &[u8]) -> Option<Self> {
        let tag = *key.first()?;
        Self::ALL.into_iter().find(|keyspace| *keyspace as u8 == tag)
    }
}

/// Key of the last applied log entry.
pub(crate) const APPLIED_KEY: [u8; 2] = [Keyspace::Meta as u8, 0x01];

/// Key of the membership at the last applied entry.
pub(crate) const MEMBERSHIP_KEY: [u8; 2] = [Keyspace::Meta as u8, 0x02];

/// Key of the reason why this state must not be used.
pub(crate) const CORRUPT_KEY: [u8; 2] = [Keyspace::Meta as u8, 0x03];

pub(crate) const COUNTERS_KEY: [u8; 1] = [Keyspace::Counters as u8];

/// Replaces [`COUNTERS_KEY`] in the backups that nodes of 0.2.0 and 0.3.0 wrote for the command of
/// 0.1.0.
pub(crate) const HIDDEN_COUNTERS_KEY: [u8; 2] = [Keyspace::Meta as u8, 0xff];

/// In such a backup, precedes the keys of all types that release 0.1.0 does not know.
pub(crate) const HIDDEN_TYPE_PREFIX: [u8; 2] = [Keyspace::ReleasedLock as u8, 0xff];

/// Key of the recent leaders and their first entries.
pub(crate) const LEADERS_KEY: [u8; 1] = [Keyspace::Leaders as u8];

pub(crate) const LOGOUTS_KEY: [u8; 1] = [Keyspace::Logouts as u8];

/// Returns the key of a queue: tag, number (u32, big-endian).
pub(crate) fn queue_key(id: u32) -> [u8; 5] {
    let mut key = [Keyspace::Queue as u8; 5];
    key[1..].copy_from_slice(&id.to_be_bytes());
    key
}

/// Returns the key of a task: tag, number (u64, big-endian).
pub(crate) fn task_key(id: TaskId) -> [u8; 9] {
    numbered_key(Keyspace::Task, id.get())
}

/// Returns the key of a payload: tag, task number (u64, big-endian).
pub(crate) fn payload_key(id: TaskId) -> [u8; 9] {
    numbered_key(Keyspace::Payload, id.get())
}

/// Returns the key of a result: tag, task number (u64, big-endian).
pub(crate) fn result_key(id: TaskId) -> [u8; 9] {
    numbered_key(Keyspace::Result, id.get())
}

/// Returns the key of a report: tag, task number (u64, big-endian).
pub(crate) fn report_key(id: TaskId) -> [u8; 9] {
    numbered_key(Keyspace::Report, id.get())
}

/// Returns the key of a slot of a task's reports.
pub(crate) fn report_slot_key(id: TaskId, slot: u32) -> Vec<u8> {
    if slot == 0 { report_key(id).into() } else { part_key(Keyspace::LaterReport, id, slot).into() }
}

/// Returns the key of a segment of the archive: tag, number (u64, big-endian).
pub(crate) fn segment_key(number: u64) -> [u8; 9] {
    numbered_key(Keyspace::Segment, number)
}

/// Returns the key of an archived task: tag, number (u64, big-endian).
pub(crate) fn archived_key(id: u64) -> [u8; 9] {
    numbered_key(Keyspace::Archived, id)
}

/// Returns the key of a task in the index: tag, segment (u64), term (u32), task (u64), all big-endian.
pub(crate) fn index_key(segment: u64, term: u32, id: u64) -> [u8; 21] {
    let mut key = [0; 21];
    key[..13].copy_from_slice(&part_key(Keyspace::Index, TaskId::new(segment), term));
    key[13..].copy_from_slice(&id.to_be_bytes());
    key
}

/// Returns the key of a stored answer: tag, row number (u64, big-endian).
pub(crate) fn idempotency_key(id: u64) -> [u8; 9] {
    numbered_key(Keyspace::Idempotency, id)
}

/// Returns the key of a limit: tag, name.
pub(crate) fn limit_key(name: &str) -> Vec<u8> {
    [&[Keyspace::Limit as u8], name.as_bytes()].concat()
}

/// Returns the key of a worker: tag, name.
pub(crate) fn worker_key(name: &str) -> Vec<u8> {
    [&[Keyspace::Worker as u8], name.as_bytes()].concat()
}

/// Returns the key of a key group: tag, queue number (u32, big-endian), key.
pub(crate) fn lane_key(queue: u32, key: &str) -> Vec<u8> {
    [&[Keyspace::Lane as u8], queue.to_be_bytes().as_slice(), key.as_bytes()].concat()
}

/// Returns the key of a token bucket: tag, queue number (u32, big-endian), key.
pub(crate) fn bucket_key(queue: u32, key: &str) -> Vec<u8> {
    [&[Keyspace::KeyBucket as u8], queue.to_be_bytes().as_slice(), key.as_bytes()].concat()
}

/// Returns the key of a schedule: tag, name.
pub(crate) fn schedule_key(name: &str) -> Vec<u8> {
    [&[Keyspace::Schedule as u8], name.as_bytes()].concat()
}

/// Returns the key of a released lock: tag, name.
pub(crate) fn released_lock_key(name: &str) -> Vec<u8> {
    [&[Keyspace::ReleasedLock as u8], name.as_bytes()].concat()
}

/// Returns the key of a task's outcome: tag, task number (u64, big-endian).
pub(crate) fn ended_key(id: TaskId) -> [u8; 9] {
    numbered_key(Keyspace::Ended, id.get())
}

/// Returns the key of an entry's events: tag, log index (u64, big-endian).
pub(crate) fn events_key(index: LogIndex) -> [u8; 9] {
    numbered_key(Keyspace::Events, index.get())
}

/// Returns the key of a workflow: tag, number of its first task (u64, big-endian).
pub(crate) fn workflow_key(first: TaskId) -> [u8; 9] {
    numbered_key(Keyspace::Workflow, first.get())
}

/// Returns the key of a dependency: tag, number of the waiting task, number of the task that it
/// waits for (both u64, big-endian).
pub(crate) fn wait_key(id: TaskId, dependency: TaskId) -> [u8; 17] {
    let mut key = [Keyspace::Wait as u8; 17];
    key[1..9].copy_from_slice(&id.get().to_be_bytes());
    key[9..].copy_from_slice(&dependency.get().to_be_bytes());
    key
}

/// Returns the key of an API key: tag, name.
pub(crate) fn api_key_key(name: &str) -> Vec<u8> {
    [&[Keyspace::ApiKey as u8], name.as_bytes()].concat()
}

/// Returns the key of a row of the audit log: tag, row number (u64, big-endian).
pub(crate) fn audit_key(number: u64) -> [u8; 9] {
    numbered_key(Keyspace::Audit, number)
}

/// Returns the key of a row about failures: tag, queue number, slot (both u32, big-endian).
pub(crate) fn failure_key(queue: u32, slot: u32) -> [u8; 9] {
    numbered_key(Keyspace::Failure, u64::from(queue) << 32 | u64::from(slot))
}

/// Returns the key of a record: tag, task number (u64, big-endian), its number (u32, big-endian).
pub(crate) fn record_key(id: TaskId, number: u32) -> [u8; 13] {
    part_key(Keyspace::Record, id, number)
}

/// Returns the key of an error: tag, task number (u64, big-endian), slot (u32, big-endian).
pub(crate) fn error_key(key: ErrorKey) -> [u8; 13] {
    part_key(Keyspace::Error, TaskId::new(key.task), key.slot)
}

/// Returns the key of a part of a history: tag, task number (u64, big-endian), slot (u32, big-endian).
pub(crate) fn history_key(id: TaskId, slot: u32) -> [u8; 13] {
    part_key(Keyspace::History, id, slot)
}

/// Returns the key of a row of output: tag, task number (u64, big-endian), slot (u32, big-endian).
pub(crate) fn output_key(id: TaskId, slot: u32) -> [u8; 13] {
    part_key(Keyspace::Output, id, slot)
}

fn part_key(keyspace: Keyspace, id: TaskId, number: u32) -> [u8; 13] {
    let mut key = [keyspace as u8; 13];
    key[1..9].copy_from_slice(&id.get().to_be_bytes());
    key[9..].copy_from_slice(&number.to_be_bytes());
    key
}

/// Returns the key of work that a task has left: tag, kind (u8), task number (u64, big-endian).
pub(crate) fn leftover_key((kind, task): LeftoverKey) -> Vec<u8> {
    [[Keyspace::Leftover as u8, kind].as_slice(), &task.to_be_bytes()].concat()
}

fn numbered_key(keyspace: Keyspace, number: u64) -> [u8; 9] {
    let mut key = [keyspace as u8; 9];
    key[1..].copy_from_slice(&number.to_be_bytes());
    key
}
