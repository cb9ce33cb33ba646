//! The errors and histories that tasks have spilled: moved from memory to rows of their own.

use ferry_types::limits::HISTORY_MAX;

/// The place of an error on disk.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, prost::Message)]
pub struct ErrorKey {
    /// Id of the task that has spilled it.
    #[prost(uint64, tag = "1")]
    pub task: u64,
    /// 0 or 1 for its own errors, and 2 for the one that a failure task reports.
    #[prost(uint32, tag = "2")]
    pub slot: u32,
}

/// The part of a spilled error that stays in the row of its task.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct SpilledError {
    /// As in `ErrorKey`.
    #[prost(uint32, tag = "1")]
    pub slot: u32,
    /// Id of its group of failures.
    #[prost(fixed64, tag = "2")]
    pub failure: u64,
    /// Log index at which it was spilled, which distinguishes it from a later error in its slot.
    #[prost(uint64, tag = "3")]
    pub index: u64,
    /// True if it also belongs to the group of the error with which this dead letter has died.
    #[prost(bool, tag = "4")]
    pub repeats_death: bool,
}

impl SpilledError {
    pub const fn key(self, task: u64) -> ErrorKey {
        ErrorKey { task, slot: self.slot }
    }
}

/// The rows of a history form a ring of this many slots. Each has at least one event.
pub(crate) const HISTORY_SLOTS: u32 = HISTORY_MAX as u32;

/// Returns the slots of a task with this value of `spilled_histories`, oldest first.
pub fn history_slots(spilled: u32) -> impl ExactSizeIterator<Item = u32> {
    (spilled.saturating_sub(HISTORY_SLOTS)..spilled).map(|number| number % HISTORY_SLOTS)
}
