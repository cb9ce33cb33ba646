//! The parts of a task row that describe its earlier queues and leases, and their reports.

use ferry_types::limits::REPORTS_MAX;

use super::{Life, Output, SpilledError};
use crate::command::{OnLoss, Report, Unique};

/// The past of a task in other queues.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Moved {
    /// The queue in which it died, if this is its dead-letter queue.
    #[prost(string, optional, tag = "1")]
    pub from: Option<String>,
    /// Number of its attempts before it came to this dead-letter queue.
    #[prost(uint32, tag = "2")]
    pub attempts: u32,
    /// Leases with lower tokens were taken in other queues.
    #[prost(uint64, tag = "3")]
    pub first_token: u64,
    /// Set with `from`, unless the task has last changed below format level 4.
    #[prost(message, optional, tag = "4")]
    pub death: Option<StoredDeath>,
}

/// The end of a dead letter in its old queue.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct StoredDeath {
    /// Replicated time at which it died.
    #[prost(uint64, tag = "1")]
    pub at_ms: u64,
    /// Log index of that entry, or 0 if it is unknown.
    #[prost(uint64, tag = "2")]
    pub index: u64,
    /// Start of its last lease there, or 0 if that is unknown.
    #[prost(uint64, tag = "3")]
    pub started_at_ms: u64,
    /// True until its payload is changed.
    #[prost(bool, tag = "4")]
    pub has_payload: bool,
    /// True until it is leased again.
    #[prost(bool, tag = "5")]
    pub has_report: bool,
    /// Set once the last error of the task is a later one.
    #[prost(message, optional, boxed, tag = "6")]
    pub error: Option<Box<ReplacedError>>,
}

/// The error with which a dead letter has died. Without one, neither field is set.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct ReplacedError {
    /// A short error.
    #[prost(string, optional, tag = "1")]
    pub text: Option<String>,
    /// A long one.
    #[prost(message, optional, tag = "2")]
    pub spilled: Option<SpilledError>,
}

/// The leases of a task that have ended. A late ack can still complete it with one of them.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct PastLeases {
    /// Tokens of the latest leases that ended without an ack, oldest first.
    #[prost(uint64, repeated, tag = "1")]
    pub tokens: Vec<u64>,
    /// Leases with lower tokens had another payload.
    #[prost(uint64, tag = "2")]
    pub payload_token: u64,
    /// Token of the late ack that completed the task.
    #[prost(uint64, optional, tag = "3")]
    pub late_token: Option<u64>,
    /// Time of the first decline since the task last failed, was postponed or got new attempts.
    #[prost(uint64, optional, tag = "4")]
    pub declined_at_ms: Option<u64>,
    /// Token of the last lease that was declined.
    #[prost(uint64, optional, tag = "5")]
    pub declined_token: Option<u64>,
    /// The rules of the dequeue that leased the task last.
    #[prost(message, optional, tag = "6")]
    pub on_loss: Option<OnLoss>,
    /// Set if the task has yielded: an id that no task has, and that orders it in place of its own.
    #[prost(uint64, optional, tag = "7")]
    pub place: Option<u64>,
    /// Number of failed attempts before the last recorded step. The backoff ignores them.
    #[prost(uint32, tag = "8")]
    pub overcome_failures: u32,
    /// Set if the task has started over.
    #[prost(message, optional, tag = "9")]
    pub life: Option<Life>,
    /// The unique key that a child has given up at its death. Its revival takes it back.
    #[prost(message, optional, boxed, tag = "10")]
    pub unique: Option<Box<Unique>>,
    /// Set if a lease has reported output or open steps.
    #[prost(message, optional, tag = "11")]
    pub output: Option<Output>,
    /// Number of the attempts before that of the last report that have sent one too.
    #[prost(uint32, tag = "12")]
    pub earlier_reports: u32,
    /// True if the attempt of the last report has ended.
    #[prost(bool, tag = "13")]
    pub is_report_final: bool,
}

/// The last report of an attempt. Deleted with the task.
#[derive(Clone, PartialEq, prost::Message)]
pub struct ReportRow {
    /// Id of the task.
    #[prost(uint64, tag = "1")]
    pub task: u64,
    /// Number of the attempt that sent the report.
    #[prost(uint32, tag = "2")]
    pub attempt: u32,
    /// Replicated time of the report.
    #[prost(uint64, tag = "3")]
    pub at_ms: u64,
    /// Progress and log.
    #[prost(message, required, tag = "4")]
    pub report: Report,
    /// Its place in the ring of the task's reports.
    #[prost(uint32, tag = "5")]
    pub slot: u32,
}

/// The number of attempts that have sent a report.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Reports {
    count: u32,
    /// True if the attempt of the last report has ended.
    pub is_last_final: bool,
}

impl Reports {
    pub(crate) fn new(has_report: bool, past: Option<&PastLeases>) -> Self {
        let count = u32::from(has_report).saturating_add(past.map_or(0, |it| it.earlier_reports));
        Self { count, is_last_final: past.is_some_and(|it| it.is_report_final) }
    }

    /// Returns the slots of those that are kept, oldest first.
    pub fn slots(self) -> impl DoubleEndedIterator<Item = u32> {
        (self.count.saturating_sub(REPORTS_MAX)..self.count).map(|number| number % REPORTS_MAX)
    }

    pub fn last_slot(self) -> Option<u32> {
        self.slots().next_back()
    }
}
