use bytes::Bytes;

use super::{NewOutput, Record, Wake};

/// Settles leases, independently of each other.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Settle {
    /// 1 to 1,000 settlements, executed in order.
    #[prost(message, repeated, tag = "1")]
    pub items: Vec<Settlement>,
}

/// An ack, nack, extension or release of one lease.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Settlement {
    /// Id of the task.
    #[prost(uint64, tag = "1")]
    pub task: u64,
    /// Fencing token of the lease.
    #[prost(uint64, tag = "2")]
    pub token: u64,
    /// Always set. A settlement without an action is rejected as if the lease were lost.
    #[prost(oneof = "Action", tags = "3, 4, 5, 6")]
    pub action: Option<Action>,
    /// Replaces the report of the task. Ignored if the lease is invalid.
    #[prost(message, optional, boxed, tag = "7")]
    pub report: Option<Box<Report>>,
}

impl Settlement {
    /// Returns the records that it appends.
    pub fn records(&self) -> &[Record] {
        if let Some(Action::Extend(extend)) = &self.action { &extend.records } else { &[] }
    }

    /// Removes the report, except for the number of its chunks.
    pub fn drop_report(&mut self) {
        let output = self.report.take().and_then(|report| report.output);
        self.report = output.map(|mut output| {
            output.drop_content();
            Box::new(Report { output: Some(output), ..Report::default() })
        });
    }

    pub(crate) const fn is_late_change(&self) -> bool {
        matches!(
            self.action,
            Some(
                Action::Extend(Extend { late: true, .. })
                    | Action::Release(Release { late: true, .. })
            )
        )
    }
}

/// Progress and log of an attempt, as its worker reports them.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Report {
    /// Progress as JSON text, or empty if there is none.
    #[prost(bytes = "bytes", tag = "1")]
    pub progress: Bytes,
    /// Last lines of the log.
    #[prost(string, repeated, tag = "2")]
    pub log: Vec<String>,
    /// Never stored with the report.
    #[prost(message, optional, boxed, tag = "3")]
    pub output: Option<Box<NewOutput>>,
}

impl Report {
    /// Returns true if it leaves the stored progress and log as they are.
    pub(crate) fn has_only_output(&self) -> bool {
        self.output.is_some() && self.progress.is_empty() && self.log.is_empty()
    }
}

/// The four ways to settle a lease.
#[derive(Clone, PartialEq, prost::Oneof)]
pub enum Action {
    /// Completes the task.
    #[prost(message, tag = "3")]
    Ack(Ack),
    /// Reports a failed attempt.
    #[prost(message, tag = "4")]
    Nack(Nack),
    /// Moves the deadline of the lease.
    #[prost(message, tag = "5")]
    Extend(Extend),
    /// Returns the task to its position in the queue without counting the attempt.
    #[prost(message, tag = "6")]
    Release(Release),
}

/// Reports that an attempt succeeded. The task is finished.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Ack {
    /// Result of the task as JSON text, or empty if there is none.
    #[prost(bytes = "bytes", tag = "1")]
    pub result: Bytes,
    /// True to complete the task even if the lease has ended. Never set in a transaction.
    #[prost(bool, tag = "2")]
    pub late: bool,
    /// Time for which the task has run after waiting in its worker. Only for the statistics.
    #[prost(uint64, optional, tag = "3")]
    pub running_ms: Option<u64>,
}

/// Reports a failed attempt.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Nack {
    /// Error message, shortened to 4,096 bytes and shown as the task's last error.
    #[prost(string, optional, tag = "1")]
    pub error: Option<String>,
    /// Backoff to use in place of the retry policy. 0 retries at once.
    #[prost(uint64, optional, tag = "2")]
    pub delay_ms: Option<u64>,
    /// True to mark the task as dead even if it has attempts left.
    #[prost(bool, tag = "3")]
    pub dead: bool,
    /// Time from the first of consecutive declines in which the attempt does not count. Never set
    /// in a transaction.
    #[prost(uint64, optional, tag = "4")]
    pub decline_ms: Option<u64>,
    /// True if the outcome of the attempt is unknown. It counts as a lost lease. Never set in a
    /// transaction.
    #[prost(bool, tag = "5")]
    pub lost: bool,
    /// Lower bound of the backoff. Never set in a transaction.
    #[prost(uint64, tag = "6")]
    pub min_delay_ms: u64,
}

/// Moves the deadline of a lease. The new duration starts at the time of the entry.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Extend {
    /// New duration. Defaults to the previous one.
    #[prost(uint64, optional, tag = "1")]
    pub lease_ms: Option<u64>,
    /// True to hold the task back even if the lease has ended.
    #[prost(bool, tag = "2")]
    pub late: bool,
    /// Records to append: all of them or none. Never set together with `late`.
    #[prost(message, repeated, tag = "3")]
    pub records: Vec<Record>,
    /// Time since the start of a task that was leased ahead. Only the first one counts.
    #[prost(uint64, optional, tag = "4")]
    pub running_ms: Option<u64>,
    /// Set by the leader if it has refused a request of this lease. If the attempt then fails, the
    /// task waits for room, and the attempt does not count.
    #[prost(message, optional, tag = "5")]
    pub refused: Option<RoomWait>,
}

/// Returns a task to its position in the queue. The attempt does not count.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct Release {
    /// Time until the task is ready again.
    #[prost(uint64, tag = "1")]
    pub delay_ms: u64,
    /// True to end the lease as if it had expired. The attempt then counts, and there is no delay.
    #[prost(bool, tag = "2")]
    pub lost: bool,
    /// True to return the task even if the lease has ended.
    #[prost(bool, tag = "3")]
    pub late: bool,
    /// Set if the task waits in a durable step. Never set together with `lost` or `late`.
    #[prost(message, optional, tag = "4")]
    pub wake: Option<Wake>,
    /// Makes the task wait for room. Without `wake`, it backs off like a failed one. Leaders set
    /// this only at format level 4.
    #[prost(message, optional, tag = "5")]
    pub room: Option<RoomWait>,
    /// True if the wait of `wake` is a backoff, in which the task keeps its key.
    #[prost(bool, tag = "6")]
    pub keeps_key: bool,
}

/// A task waits until its children or successors fit into the disks and the memory.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, prost::Message)]
pub struct RoomWait {
    /// See [`NewTask::generation`](super::NewTask::generation).
    #[prost(uint32, tag = "1")]
    pub generation: u32,
    /// The stage that has waited at format level 4.
    #[prost(message, optional, tag = "2")]
    pub stage: Option<super::Stage>,
    /// The memory that it has asked for in KiB, rounded so that there are few lines.
    #[prost(uint64, tag = "3")]
    pub kibibytes: u64,
}
