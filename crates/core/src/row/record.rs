//! The records of tasks.

use ferry_types::limits::{
    NOTES_BYTES_MAX, NOTES_MAX, RECORD_BASE_BYTES, RECORDS_BYTES_MAX, RECORDS_MAX, SIGNALS_PART,
};

use super::TaskRow;
use crate::command::{Pipeline, Record, RecordKind, RoomWait, Stage, Wake};

/// A record of a task. Only on disk.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct RecordRow {
    /// Id of the task.
    #[prost(uint64, tag = "1")]
    pub task: u64,
    /// Counts from 0, also across new beginnings of the task, and wraps around.
    #[prost(uint32, tag = "2")]
    pub number: u32,
    /// The record.
    #[prost(message, required, tag = "3")]
    pub record: Record,
}

/// The counts of a task's records, its wait and its parent.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct Durable {
    /// Number of all records.
    #[prost(uint32, tag = "1")]
    pub records: u32,
    /// Their size.
    #[prost(uint32, tag = "2")]
    pub bytes: u32,
    /// Number of signals among them.
    #[prost(uint32, tag = "3")]
    pub signals: u32,
    /// Size of these.
    #[prost(uint32, tag = "4")]
    pub signal_bytes: u32,
    /// Number of children that have started.
    #[prost(uint32, tag = "5")]
    pub children: u32,
    /// Number of children that have ended.
    #[prost(uint32, tag = "6")]
    pub outcomes: u32,
    /// True if a release with `wake` has scheduled the task. Has no meaning in other states.
    #[prost(bool, tag = "7")]
    pub waits: bool,
    /// The totals of that release.
    #[prost(message, required, tag = "8")]
    pub wake: Wake,
    /// Id of the task that has started this one, or 0.
    #[prost(uint64, tag = "9")]
    pub parent: u64,
    /// Number among the children of the parent.
    #[prost(uint32, tag = "10")]
    pub child: u32,
    /// True from the start or revival of a child until it ends.
    #[prost(bool, tag = "11")]
    pub owes_outcome: bool,
    /// Set if its last wait was for room.
    #[prost(message, optional, tag = "12")]
    pub room: Option<RoomWait>,
    /// See [`NewTask::generation`](crate::command::NewTask::generation).
    #[prost(uint32, tag = "13")]
    pub generation: u32,
    /// The stage that has borrowed its memory.
    #[prost(message, optional, tag = "14")]
    pub debtor: Option<Stage>,
    /// The pipeline of that loan. Without a debtor, the task has one of its places.
    #[prost(message, optional, tag = "15")]
    pub pipeline: Option<Pipeline>,
    /// Number of notes among the records.
    #[prost(uint32, tag = "16")]
    pub notes: u32,
    /// Size of these.
    #[prost(uint32, tag = "17")]
    pub note_bytes: u32,
    /// True if the parent or another ancestor has `undo`.
    #[prost(bool, tag = "18")]
    pub ancestor_undoes: bool,
    /// The token of the lease that `room` was noted for, or 0.
    #[prost(uint64, tag = "19")]
    pub refused_token: u64,
    /// The nearest ancestor or the workflow whose failure task must wait for it, or 0.
    #[prost(uint64, tag = "20")]
    pub guardian: u64,
    /// True if it descends from a failure task.
    #[prost(bool, tag = "21")]
    pub is_within_handler: bool,
    /// Log index of its last recorded step or, if it has children, of a later attempt that was cut short.
    #[prost(uint64, tag = "22")]
    pub step_index: u64,
    /// Log index at which its parent got its outcome, or the maximum if that no longer took any.
    #[prost(uint64, tag = "23")]
    pub outcome_index: u64,
    /// The first of the tasks that count as one child together with this one, or 0.
    #[prost(uint64, tag = "24")]
    pub summed_with: u64,
    /// Number of summed tasks beyond the one child as which each request counts.
    #[prost(uint32, tag = "25")]
    pub further_children: u32,
    /// Number of those whose outcome it has got.
    #[prost(uint32, tag = "26")]
    pub further_outcomes: u32,
}

impl Durable {
    /// Returns the counts after one more record.
    #[must_use]
    pub fn with(mut self, record: &Record) -> Self {
        let (kind, bytes) = (record.kind(), record.bytes());
        self.records += 1;
        self.bytes += bytes;
        self.children += record.count;
        self.outcomes += u32::from(kind == RecordKind::Outcome);
        let further = if kind == RecordKind::Outcome {
            &mut self.further_outcomes
        } else {
            &mut self.further_children
        };
        *further = further.saturating_add(record.summed.saturating_sub(1));
        if kind == RecordKind::Signal {
            self.signals += 1;
            self.signal_bytes += bytes;
        }
        if record.is_note {
            self.notes += 1;
            self.note_bytes += bytes;
        }
        self
    }

    /// Returns the counts without children, and without the first records, which `dropped` counts.
    pub(crate) fn without(self, dropped: &Self) -> Option<Self> {
        Some(Self {
            records: self.records.checked_sub(dropped.records)?,
            bytes: self.bytes.checked_sub(dropped.bytes)?,
            signals: self.signals.checked_sub(dropped.signals)?,
            signal_bytes: self.signal_bytes.checked_sub(dropped.signal_bytes)?,
            notes: self.notes.checked_sub(dropped.notes)?,
            note_bytes: self.note_bytes.checked_sub(dropped.note_bytes)?,
            ..self.without_children()
        })
    }

    pub(crate) const fn without_children(self) -> Self {
        Self { children: 0, outcomes: 0, further_children: 0, further_outcomes: 0, ..self }
    }

    /// Returns the number of tasks that it has started, and of those whose outcome is missing.
    pub const fn child_tasks(&self) -> (u32, u32) {
        let all = self.children.saturating_add(self.further_children);
        (all, all.saturating_sub(self.outcomes).saturating_sub(self.further_outcomes))
    }

    pub const fn unfinished_children(&self) -> u32 {
        self.children.saturating_sub(self.outcomes)
    }

    /// Returns true if the records are within their limits, with room for each missing outcome.
    pub fn fits(&self) -> bool {
        let reserved = self.unfinished_children();
        self.records + reserved <= RECORDS_MAX + self.notes.min(NOTES_MAX)
            && self.bytes + reserved * RECORD_BASE_BYTES
                <= RECORDS_BYTES_MAX + self.note_bytes.min(NOTES_BYTES_MAX)
            && self.signals_fit()
    }

    pub(crate) const fn signals_fit(&self) -> bool {
        self.signals <= RECORDS_MAX / SIGNALS_PART
            && self.signal_bytes <= RECORDS_BYTES_MAX / SIGNALS_PART
    }

    /// Returns true if one of the totals is reached.
    pub fn has_reached(&self, wake: Wake) -> bool {
        (1..=self.signals).contains(&wake.signals) || (1..=self.outcomes).contains(&wake.outcomes)
    }
}

/// The time since a task last started over.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct Life {
    /// Replicated time of its beginning. It is later than that of the previous life.
    #[prost(uint64, tag = "1")]
    pub began_at_ms: u64,
    /// Children with lower ids belong to earlier lives.
    #[prost(uint64, tag = "2")]
    pub first_child: u64,
    /// Number of the first record.
    #[prost(uint32, tag = "3")]
    pub first_record: u32,
    /// Number of records that were left at its beginning. Only the signals among them count.
    #[prost(uint32, tag = "4")]
    pub inherited: u32,
    /// Number of the others, which arrived while the task was starting over.
    #[prost(uint32, tag = "5")]
    pub ignored: u32,
}

/// Consecutive records of a task.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct RecordSpan {
    /// Number of the first one.
    #[prost(uint32, tag = "1")]
    pub first: u32,
    /// Number of records.
    #[prost(uint32, tag = "2")]
    pub count: u32,
    /// Number of first records among which only the signals count.
    #[prost(uint32, tag = "3")]
    pub inherited: u32,
}

impl RecordSpan {
    pub(crate) fn new(durable: Option<&Durable>, life: Life) -> Self {
        let count = durable.map_or(0, |it| it.records);
        Self { first: life.first_record, count, inherited: life.inherited }
    }

    pub const fn number(self, position: u32) -> u32 {
        self.first.wrapping_add(position)
    }

    /// Returns the span without its first records.
    pub fn after(self, skipped: u32) -> Self {
        let [count, inherited] = [self.count, self.inherited].map(|it| it.saturating_sub(skipped));
        Self { first: self.number(skipped), count, inherited }
    }

    pub fn numbers(self) -> impl ExactSizeIterator<Item = u32> + Clone {
        (0..self.count).map(move |position| self.number(position))
    }

    /// Returns those of its records that count.
    pub fn select(self, records: Vec<Record>) -> Vec<Record> {
        let counts =
            |at, record: &Record| at >= self.inherited || record.kind() == RecordKind::Signal;
        (0..)
            .zip(records)
            .filter_map(|(at, record)| counts(at, &record).then_some(record))
            .collect()
    }
}

impl TaskRow {
    /// Returns the default unless the task has started over.
    pub fn life(&self) -> Life {
        self.past_leases.as_ref().and_then(|past| past.life).unwrap_or_default()
    }

    pub fn record_span(&self) -> RecordSpan {
        RecordSpan::new(self.durable.as_deref(), self.life())
    }
}

/// Work that the end of a task has left to later entries. Records wait for the failure tasks that read them.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct LeftoverRow {
    /// Id of the task, which may be removed.
    #[prost(uint64, tag = "1")]
    pub task: u64,
    /// Number of its records that are not deleted yet, or 0 if its children must be cancelled.
    #[prost(uint32, tag = "2")]
    pub records: u32,
    /// Number of the first of these records.
    #[prost(uint32, tag = "3")]
    pub first: u32,
    /// True if these are slots of its output instead.
    #[prost(bool, tag = "4")]
    pub is_output: bool,
    /// If not 0, only its dead children with lower ids are cancelled.
    #[prost(uint64, tag = "5")]
    pub dead_before: u64,
    /// If not 0, the row is no work: it makes the wards of the task those of this guardian too.
    #[prost(uint64, tag = "6")]
    pub guardian: u64,
    /// If set, the row is no work: it counts the outcomes of summed children, from this task on.
    #[prost(message, optional, tag = "7")]
    pub sums: Option<Sums>,
}

/// The outcomes so far of tasks that count as one child.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct Sums {
    /// Number of the tasks, whose ids are consecutive.
    #[prost(uint32, tag = "1")]
    pub tasks: u32,
    /// Number of those whose first ending was a success.
    #[prost(uint32, tag = "2")]
    pub succeeded: u32,
}

/// The kind of a leftover, and the id of its task.
pub type LeftoverKey = (u8, u64);

impl LeftoverRow {
    pub const CHILDREN: u8 = 0;
    pub const RECORDS: u8 = 1;
    pub const OUTPUT: u8 = 2;
    pub const DEAD_CHILDREN: u8 = 3;
    pub const WARDS: u8 = 4;
    pub const SUMS: u8 = 5;

    /// Returns its position among all such rows.
    pub const fn key(&self) -> LeftoverKey {
        let kind = match (self.records, self.is_output) {
            _ if self.sums.is_some() => Self::SUMS,
            _ if self.dead_before > 0 => Self::DEAD_CHILDREN,
            _ if self.guardian > 0 => Self::WARDS,
            (0, _) => Self::CHILDREN,
            (_, false) => Self::RECORDS,
            (_, true) => Self::OUTPUT,
        };
        (kind, self.task)
    }
}
