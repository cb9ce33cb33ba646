use bytes::Bytes;
use ferry_types::limits::{RECORD_BASE_BYTES, RECORD_SCOPE_PREFIX};
use ferry_types::record_names;

use crate::StateName;
use crate::command::Enqueue;
use crate::row::Durable;

/// The name and the value of a revival fit into [`RECORD_BASE_BYTES`].
const REVIVAL_TEXT_BYTES: u32 = 44;

/// An item of the append-only list of a task.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Record {
    /// Its meaning.
    #[prost(enumeration = "RecordKind", tag = "1")]
    pub kind: i32,
    /// Name of the step or signal.
    #[prost(string, tag = "2")]
    pub name: String,
    /// Number of earlier steps with this name.
    #[prost(uint32, tag = "3")]
    pub occurrence: u32,
    /// JSON text, or empty if there is none.
    #[prost(bytes = "bytes", tag = "4")]
    pub value: Bytes,
    /// Replicated time at which it was appended. Of all commands, only an import sets it.
    #[prost(uint64, tag = "5")]
    pub at_ms: u64,
    /// Time for which the step has run.
    #[prost(uint64, optional, tag = "6")]
    pub duration_ms: Option<u64>,
    /// Number of the child that has ended, or of the first one that has started.
    #[prost(uint32, tag = "7")]
    pub child: u32,
    /// Id of that child, or 0 after an import.
    #[prost(uint64, tag = "8")]
    pub task: u64,
    /// Number of children that have started.
    #[prost(uint32, tag = "9")]
    pub count: u32,
    /// State in which the child has ended, or `Unknown` if it was deleted.
    #[prost(enumeration = "StateName", tag = "10")]
    pub state: i32,
    /// One line of the last error of a dead child.
    #[prost(string, tag = "11")]
    pub error: String,
    /// True if the result or the error of the child did not fit.
    #[prost(bool, tag = "12")]
    pub omitted: bool,
    /// Digest of the arguments of the step, or empty.
    #[prost(string, tag = "13")]
    pub digest: String,
    /// True if it counts towards the limits for notes.
    #[prost(bool, tag = "14")]
    pub is_note: bool,
    /// If not 0, this number of tasks counts as one child, whose result is their sums.
    #[prost(uint32, tag = "15")]
    pub summed: u32,
}

/// The meanings of records.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, prost::Enumeration)]
#[repr(i32)]
pub enum RecordKind {
    /// A step has returned.
    Result = 0,
    /// A step has failed.
    Failure = 1,
    /// A sleep has begun.
    Sleep = 2,
    /// A wait for a signal has begun.
    Wait = 3,
    /// Such a wait has ended.
    Decision = 4,
    /// Failed children must start again.
    Restart = 5,
    /// Children have started.
    Children = 6,
    /// A child has ended.
    Outcome = 7,
    /// A signal has arrived.
    Signal = 8,
}

impl Record {
    /// Returns an upper bound for its size as JSON.
    pub fn bytes(&self) -> u32 {
        let escaped = |byte| match byte {
            b'"' | b'\\' => 2,
            ..b' ' => 6,
            _ => 1,
        };
        let texts = self.name.bytes().chain(self.error.bytes()).chain(self.digest.bytes());
        // The base has room for a digest.
        let texts = texts.map(escaped).sum::<usize>() - self.digest.len();
        let bytes = u32::try_from(texts + self.value.len()).expect("entries are small");
        let is_revival = self.is_note && self.kind() == RecordKind::Children;
        RECORD_BASE_BYTES + bytes.saturating_sub(if is_revival { REVIVAL_TEXT_BYTES } else { 0 })
    }

    /// Returns true if it shows that the function of its task has got further.
    pub(crate) fn is_progress(&self) -> bool {
        matches!(self.kind(), RecordKind::Result | RecordKind::Decision | RecordKind::Children)
            && self.is_step()
    }

    /// Returns true if a worker's record shows that the function has begun a step.
    pub(crate) fn is_step(&self) -> bool {
        let scoped = self.name.strip_prefix(RECORD_SCOPE_PREFIX).and_then(|it| it.split_once(' '));
        let name = scoped.map_or(self.name.as_str(), |(_, name)| name);
        self.kind() != RecordKind::Restart
            && (name == record_names::RETRY || !name.starts_with(record_names::PREFIX))
    }
}

/// The totals at which a waiting task becomes ready before its time.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct Wake {
    /// Number of signals, or 0 if they do not wake it.
    #[prost(uint32, tag = "1")]
    pub signals: u32,
    /// Number of outcomes, or 0 if they do not wake it.
    #[prost(uint32, tag = "2")]
    pub outcomes: u32,
}

/// Appends a signal to an unfinished or dead task.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Signal {
    /// Id of the task. Ignored if `unique` is set.
    #[prost(uint64, tag = "1")]
    pub task: u64,
    /// Queue in which `unique` is looked up.
    #[prost(string, tag = "2")]
    pub queue: String,
    /// Unique key of the task.
    #[prost(string, optional, tag = "3")]
    pub unique: Option<String>,
    /// Name of the signal.
    #[prost(string, tag = "4")]
    pub name: String,
    /// JSON text, or empty if there is none.
    #[prost(bytes = "bytes", tag = "5")]
    pub value: Bytes,
}

/// Enqueues children of a leased task and appends a record of them, or does neither.
#[derive(Clone, PartialEq, prost::Message)]
pub struct StartChildren {
    /// Id of the parent.
    #[prost(uint64, tag = "1")]
    pub task: u64,
    /// Fencing token of its lease.
    #[prost(uint64, tag = "2")]
    pub token: u64,
    /// Name, occurrence, value and `summed` of the record.
    #[prost(message, required, tag = "3")]
    pub record: Record,
    /// The children. Their dependencies are ignored, and a taken unique key rejects the command.
    #[prost(message, required, tag = "4")]
    pub enqueue: Enqueue,
}

/// Retries failed children of a leased task. Those before a rejected one stay retried.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct RetryChildren {
    /// Id of the parent.
    #[prost(uint64, tag = "1")]
    pub task: u64,
    /// Fencing token of its lease.
    #[prost(uint64, tag = "2")]
    pub token: u64,
    /// Up to 1,000 ids. Tasks that are not such children are skipped.
    #[prost(uint64, repeated, tag = "3")]
    pub children: Vec<u64>,
}

/// Retries a dead task, and appends a record that makes those from a step on void. The leader reads
/// the records to set `index`, `first` and `children`.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct RetryFrom {
    /// Id of the task.
    #[prost(uint64, tag = "1")]
    pub task: u64,
    /// Name of the step.
    #[prost(string, tag = "2")]
    pub step: String,
    /// Number of earlier steps with this name.
    #[prost(uint32, tag = "3")]
    pub occurrence: u32,
    /// Log index of the last change of the task. The command is rejected after a later one.
    #[prost(uint64, tag = "4")]
    pub index: u64,
    /// Position of the first void record in the list of the task.
    #[prost(uint32, tag = "5")]
    pub first: u32,
    /// The children in void records, which are cancelled.
    #[prost(uint64, repeated, tag = "6")]
    pub children: Vec<u64>,
    /// True for a dead letter that also returns to the queue in which it has died. Only plans have this.
    #[prost(bool, tag = "7")]
    pub returns: bool,
}

/// Releases a task with a new payload. The leader reads the records to set `read` and `signals`, and
/// records that arrive after that do not disturb the command.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct StartOver {
    /// Id of the task.
    #[prost(uint64, tag = "1")]
    pub task: u64,
    /// Fencing token of its lease.
    #[prost(uint64, tag = "2")]
    pub token: u64,
    /// JSON text.
    #[prost(bytes = "bytes", tag = "3")]
    pub payload: Bytes,
    /// Numbers of the signals to drop. The leader empties this list.
    #[prost(uint32, repeated, tag = "4")]
    pub taken: Vec<u32>,
    /// The counts of the records that were read. Not set if the lease had ended.
    #[prost(message, optional, tag = "5")]
    pub read: Option<Durable>,
    /// The signals that replace these records.
    #[prost(message, repeated, tag = "6")]
    pub signals: Vec<Record>,
}
