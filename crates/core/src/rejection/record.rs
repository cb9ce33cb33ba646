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
