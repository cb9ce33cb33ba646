//! The archive: tasks that have succeeded, expired or been cancelled, and are only on disk.

use ferry_types::Timestamp;

use super::{TaskRow, WorkflowRow};
use crate::rejection::StateCounts;

/// A task in the archive. It never changes. Its payload and its other contents keep their keys.
#[derive(Clone, PartialEq, prost::Message)]
pub struct ArchivedRow {
    /// The task as it has left the memory.
    #[prost(message, required, tag = "1")]
    pub task: TaskRow,
    /// Number of its segment.
    #[prost(uint64, tag = "2")]
    pub segment: u64,
    /// Its workflow, if it was the last task of that in memory.
    #[prost(message, optional, boxed, tag = "3")]
    pub workflow: Option<Box<WorkflowRow>>,
}

/// Archived tasks of one queue whose retention has begun at a similar time. They are kept until that of
/// the last one ends, and share a part of the index.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct SegmentRow {
    /// The id of the task that was added first.
    #[prost(uint64, tag = "1")]
    pub number: u64,
    /// Number of the queue, which may be deleted.
    #[prost(uint32, tag = "2")]
    pub queue: u32,
    /// Beginning of the period in which the retentions have begun.
    #[prost(uint64, tag = "3")]
    pub period_ms: u64,
    /// The lowest id of a task.
    #[prost(uint64, tag = "4")]
    pub first_task: u64,
    /// The highest id of a task.
    #[prost(uint64, tag = "5")]
    pub last_task: u64,
    /// The earliest end of a task.
    #[prost(uint64, tag = "6")]
    pub first_ms: u64,
    /// The latest beginning of a retention.
    #[prost(uint64, tag = "7")]
    pub last_ms: u64,
    /// A time before which a task in doubt must not be removed, or 0.
    #[prost(uint64, tag = "8")]
    pub kept_until_ms: u64,
    /// Its tasks, without the deleted ones.
    #[prost(message, required, tag = "9")]
    pub counts: StateCounts,
    /// Log index of the last deletion of a task. Rows that were read before it may be gone.
    #[prost(uint64, tag = "10")]
    pub deletion_index: u64,
    /// True once its removal has begun.
    #[prost(bool, tag = "11")]
    pub has_ended: bool,
}

impl SegmentRow {
    /// Returns the time from which the retention of its queue counts.
    pub const fn retained_since(&self) -> Timestamp {
        Timestamp::from_millis(self.last_ms)
    }
}
