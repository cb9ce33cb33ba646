pub(super) mod record;

use bytes::Bytes;

/// Cancels a task. Its worker is notified when it next extends or settles the lease.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct Cancel {
    /// Id of an unfinished task.
    #[prost(uint64, tag = "1")]
    pub task: u64,
}

/// Retries a dead task. It keeps its position, and its attempts are reset.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct Retry {
    /// Id of a dead task.
    #[prost(uint64, tag = "1")]
    pub task: u64,
    /// The fate of its records.
    #[prost(enumeration = "OldRecords", tag = "2")]
    pub records: i32,
}

/// The fate of the records of a dead task that runs again.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, prost::Enumeration)]
#[repr(i32)]
pub enum OldRecords {
    /// They stay, unless a failure task may have reversed them. The task then stays dead.
    Unset = 0,
    /// They stay.
    Keep = 1,
    /// The task runs from its start, with a new job key.
    Discard = 2,
}

/// Makes a scheduled or retrying task ready now, at its position in the queue.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct RunNow {
    /// Id of a scheduled or retrying task. The command has no effect on a ready task.
    #[prost(uint64, tag = "1")]
    pub task: u64,
}

/// Changes a task that no worker has started. Fields that are not set do not change.
#[derive(Clone, PartialEq, prost::Message)]
pub struct ChangeTask {
    /// Id of the task.
    #[prost(uint64, tag = "1")]
    pub task: u64,
    /// New payload.
    #[prost(bytes = "bytes", optional, tag = "2")]
    pub payload: Option<Bytes>,
    /// True if the new payload is binary, false if it is JSON.
    #[prost(bool, tag = "3")]
    pub payload_is_bytes: bool,
    /// New priority, from 0 to 9.
    #[prost(uint32, optional, tag = "4")]
    pub priority: Option<u32>,
    /// New earliest start. Takes precedence over `delay_ms`.
    #[prost(uint64, optional, tag = "5")]
    pub run_at_ms: Option<u64>,
    /// New delay, counted from the time of the entry.
    #[prost(uint64, optional, tag = "6")]
    pub delay_ms: Option<u64>,
    /// New number of failed attempts before the task is dead.
    #[prost(uint32, optional, tag = "7")]
    pub max_attempts: Option<u32>,
    /// New backoff.
    #[prost(message, optional, tag = "8")]
    pub retry: Option<super::RetryPolicy>,
    /// New maximum duration of an attempt.
    #[prost(uint64, optional, tag = "9")]
    pub time_limit_ms: Option<u64>,
}

impl ChangeTask {
    pub(crate) const fn has_options(&self) -> bool {
        self.max_attempts.is_some() || self.retry.is_some() || self.time_limit_ms.is_some()
    }

    /// Returns false if it changes the payload or the time.
    pub(crate) const fn suits_dead_tasks(&self) -> bool {
        self.payload.is_none() && self.run_at_ms.is_none() && self.delay_ms.is_none()
    }
}
