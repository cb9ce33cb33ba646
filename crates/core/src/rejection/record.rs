//! Rejections of records and signals.

/// The records of a task would exceed their limits.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct RecordsFull {
    /// Id of the task.
    #[prost(uint64, tag = "1")]
    pub task: u64,
    /// True if its signals would exceed their part.
    #[prost(bool, tag = "2")]
    pub signals: bool,
}

/// No task of the queue owns the unique key.
#[derive(Clone, PartialEq, prost::Message)]
pub struct KeyNotOwned {
    /// The unique key.
    #[prost(string, tag = "1")]
    pub unique: String,
}

/// A dead letter is leased, or a dead task has run since its records were read.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct TaskBusy {
    /// Id of the task.
    #[prost(uint64, tag = "1")]
    pub task: u64,
}

/// A reason why a task cannot run again, with another payload, or beside another run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, prost::Enumeration)]
#[repr(i32)]
pub enum Obstacle {
    /// There is none.
    None = 0,
    /// Its failure task may have reversed its recorded steps.
    Handled = 1,
    /// The failure task of its workflow or of an ancestor may have reversed the work around it.
    HandledAbove = 2,
    /// Its parent has gone on from its failure.
    GivenUp = 3,
    /// Its failure task has not succeeded yet.
    PendingHandler = 4,
    /// Its recorded steps or its parent rely on its payload.
    Started = 5,
    /// It is the last run of a schedule that skips overlaps.
    Overlap = 6,
}
