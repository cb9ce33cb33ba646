//! The records of tasks.

use ferry_types::limits::{RECORD_BASE_BYTES, RECORDS_BYTES_MAX, RECORDS_MAX, SIGNALS_PART};

use crate::command::{Pipeline, Record, RecordKind, RoomWait, Stage, Wake};

/// A record of a task. Only on disk.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct RecordRow {
    /// Id of the task.
    #[prost(uint64, tag = "1")]
    pub task: u64,
    /// Position in its list, from 0.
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
    /// True until the task first ends, if it has a parent.
    #[prost(bool, tag = "11")]
    pub owes_outcome: bool,
    /// Set if its last wait was for room.
    #[prost(message, optional, tag = "12")]
    pub room: Option<RoomWait>,
    /// Set if a transaction has added it while memory was borrowed. It counts as that many ancestors.
    #[prost(uint32, tag = "13")]
    pub generation: u32,
    /// The stage that has borrowed its memory.
    #[prost(message, optional, tag = "14")]
    pub debtor: Option<Stage>,
    /// The pipeline of that loan. Without a debtor, the task has one of its places.
    #[prost(message, optional, tag = "15")]
    pub pipeline: Option<Pipeline>,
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
        if kind == RecordKind::Signal {
            self.signals += 1;
            self.signal_bytes += bytes;
        }
        self
    }

    pub const fn unfinished_children(&self) -> u32 {
        self.children.saturating_sub(self.outcomes)
    }

    /// Returns true if the records are within their limits, with room for each missing outcome.
    pub const fn fits(&self) -> bool {
        let reserved = self.unfinished_children();
        self.records + reserved <= RECORDS_MAX
            && self.bytes + reserved * RECORD_BASE_BYTES <= RECORDS_BYTES_MAX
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

/// Work that the end of a task has left to later entries.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct LeftoverRow {
    /// Id of the task, which may be removed.
    #[prost(uint64, tag = "1")]
    pub task: u64,
    /// Number of its records that are not deleted yet, or 0 if its children must be cancelled.
    #[prost(uint32, tag = "2")]
    pub records: u32,
}

impl LeftoverRow {
    /// Returns its position among all such rows. Cancellations come before deletions.
    pub const fn key(&self) -> (bool, u64) {
        (self.records > 0, self.task)
    }
}
