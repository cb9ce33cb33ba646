use std::fmt;

/// An event in the event stream. Most events also appear in the task's history.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, prost::Enumeration)]
#[repr(i32)]
pub enum EventName {
    /// The protobuf default. No event has this name.
    Unknown = 0,
    /// Added to its queue.
    Enqueued = 1,
    /// Its delay or backoff ended.
    Due = 2,
    /// Leased to a worker.
    Leased = 3,
    /// Its lease was extended.
    Extended = 4,
    /// Released by its worker. For a cancelled task, its lease ended.
    Released = 5,
    /// Completed by its worker.
    Acked = 6,
    /// Its worker reported a failure.
    Nacked = 7,
    /// Its lease expired, or ended at its time limit or with its worker's session.
    LeaseExpired = 8,
    /// Cancelled by a client, or because a task that it depends on failed.
    Cancelled = 9,
    /// Its time to live ended.
    Expired = 10,
    /// Retried by a client after it was dead.
    Retried = 11,
    /// Made ready by a client before its delay or backoff ended.
    RunNow = 12,
    /// Retried by a redrive of its queue.
    Redriven = 13,
    /// The last task that it waited for has finished.
    Unblocked = 14,
    /// Removed by a purge, with its queue, at the end of its retention, or for lack of room.
    Removed = 15,
    /// A task that it waits for has finished, but others have not.
    DependencyEnded = 16,
    /// A client changed its payload, priority or earliest start.
    Changed = 17,
}

impl EventName {
    /// All events except `Unknown`.
    pub const ALL: [Self; 17] = [
        Self::Enqueued,
        Self::Due,
        Self::Leased,
        Self::Extended,
        Self::Released,
        Self::Acked,
        Self::Nacked,
        Self::LeaseExpired,
        Self::Cancelled,
        Self::Expired,
        Self::Retried,
        Self::RunNow,
        Self::Redriven,
        Self::Unblocked,
        Self::Removed,
        Self::DependencyEnded,
        Self::Changed,
    ];

    /// Returns the name used in the API and the documentation.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Unknown => "unknown",
            Self::Enqueued => "enqueued",
            Self::Due => "due",
            Self::Leased => "leased",
            Self::Extended => "extended",
            Self::Released => "released",
            Self::Acked => "acked",
            Self::Nacked => "nacked",
            Self::LeaseExpired => "lease_expired",
            Self::Cancelled => "cancelled",
            Self::Expired => "expired",
            Self::Retried => "retried",
            Self::RunNow => "run_now",
            Self::Redriven => "redriven",
            Self::Unblocked => "unblocked",
            Self::Removed => "removed",
            Self::DependencyEnded => "dependency_ended",
            Self::Changed => "changed",
        }
    }
}

impl fmt::Display for EventName {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(self.as_str())
    }
}
