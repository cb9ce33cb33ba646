use std::fmt;

/// State of a task.
///
/// ```text
///   enqueue --> ready --dequeue-> leased --ack--> succeeded
///      |          ^                  |
///    delay       due              failure ------> dead (last attempt)
///      |          |                  |
///      +-> scheduled    retrying <---+   (an expired or released lease returns it to ready)
///
///   scheduled, blocked, ready, retrying --ttl-----> expired
///   these and leased ---------------------cancel--> cancelled
///   dead ---------------------------------retry---> ready
///   enqueue --dependencies--> blocked --all finished--> scheduled or ready
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, prost::Enumeration)]
#[repr(i32)]
pub enum StateName {
    /// The protobuf default. No task has this state.
    Unknown = 0,
    /// Waits for its earliest start.
    Scheduled = 1,
    /// Waits for a worker. A key, lock, limit or pause may block it.
    Ready = 2,
    /// Leased to a worker.
    Leased = 3,
    /// Backs off after a failure.
    Retrying = 4,
    /// Acked by its worker.
    Succeeded = 5,
    /// Out of attempts, or given up by its worker. Kept until it is retried or deleted, or its
    /// retention ends.
    Dead = 6,
    /// Cancelled by a client, or because a task that it depends on failed.
    Cancelled = 7,
    /// Its time to live ended before a worker finished it. Leased tasks do not expire.
    Expired = 8,
    /// Waits for other tasks to finish.
    Blocked = 9,
}

impl StateName {
    /// All states that a task can have.
    pub const ALL: [Self; 9] = [
        Self::Scheduled,
        Self::Blocked,
        Self::Ready,
        Self::Leased,
        Self::Retrying,
        Self::Succeeded,
        Self::Dead,
        Self::Cancelled,
        Self::Expired,
    ];

    /// Returns the name used in the API, the documentation and metrics.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Unknown => "unknown",
            Self::Scheduled => "scheduled",
            Self::Ready => "ready",
            Self::Leased => "leased",
            Self::Retrying => "retrying",
            Self::Succeeded => "succeeded",
            Self::Dead => "dead",
            Self::Cancelled => "cancelled",
            Self::Expired => "expired",
            Self::Blocked => "blocked",
        }
    }
}

impl StateName {
    /// Returns true if tasks in this state can move to the archive.
    pub const fn is_archived(self) -> bool {
        matches!(self, Self::Succeeded | Self::Cancelled | Self::Expired)
    }

    /// Returns true if the task neither waits nor runs. A dead task can still be retried.
    pub const fn is_finished(self) -> bool {
        match self {
            Self::Succeeded | Self::Dead | Self::Cancelled | Self::Expired => true,
            Self::Unknown
            | Self::Scheduled
            | Self::Blocked
            | Self::Ready
            | Self::Leased
            | Self::Retrying => false,
        }
    }
}

impl fmt::Display for StateName {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(self.as_str())
    }
}
