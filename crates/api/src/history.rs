//! Time series of queues and of the cluster, for charts.

use std::str::FromStr;
use std::time::Duration;

use ferry_types::{NodeId, QueueName, Timestamp};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_with::skip_serializing_none;

use crate::json::Rfc3339;

/// The query of `GET /v1/history` and `GET /v1/queues/{queue}/history`.
#[skip_serializing_none]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct HistoryQuery {
    /// The time between two points. `10s` returns the last hour, `1m` the last day.
    #[schemars(extend("default" = "10s"))]
    pub step: Option<HistoryStep>,
    /// The period that the series cover. Replaces `step`.
    pub period: Option<Period>,
}

/// The period that time series and figures cover.
#[derive(
    Clone,
    Copy,
    Debug,
    Default,
    PartialEq,
    Eq,
    Serialize,
    Deserialize,
    JsonSchema,
    strum::EnumString,
)]
#[non_exhaustive]
pub enum Period {
    /// The last hour, in steps of ten seconds.
    #[default]
    #[serde(rename = "1h")]
    #[strum(serialize = "1h")]
    Hour,
    /// The last day, in steps of a minute.
    #[serde(rename = "1d")]
    #[strum(serialize = "1d")]
    Day,
    /// The last 30 days, in steps of an hour.
    #[serde(rename = "30d")]
    #[strum(serialize = "30d")]
    Month,
}

impl Period {
    /// Returns the time between two points.
    pub const fn step(self) -> Duration {
        match self {
            Self::Hour => HistoryStep::TenSeconds.duration(),
            Self::Day => HistoryStep::Minute.duration(),
            Self::Month => Duration::from_secs(3_600),
        }
    }

    /// Returns the number of points in each series.
    pub const fn points(self) -> usize {
        match self {
            Self::Hour => HistoryStep::TenSeconds.points(),
            Self::Day => HistoryStep::Minute.points(),
            Self::Month => 30 * 24,
        }
    }
}

impl From<HistoryStep> for Period {
    fn from(step: HistoryStep) -> Self {
        match step {
            HistoryStep::TenSeconds => Self::Hour,
            HistoryStep::Minute => Self::Day,
        }
    }
}

/// The time between two points of a time series.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum HistoryStep {
    /// Ten seconds, for the last hour.
    #[default]
    #[serde(rename = "10s")]
    TenSeconds,
    /// One minute, for the last day.
    #[serde(rename = "1m")]
    Minute,
}

impl HistoryStep {
    /// Returns the time between two points.
    pub const fn duration(self) -> Duration {
        match self {
            Self::TenSeconds => Duration::from_secs(10),
            Self::Minute => Duration::from_secs(60),
        }
    }

    /// Returns the number of points in each series.
    pub const fn points(self) -> usize {
        match self {
            Self::TenSeconds => 360,
            Self::Minute => 1_440,
        }
    }
}

impl FromStr for HistoryStep {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        match text {
            "10s" => Ok(Self::TenSeconds),
            "1m" => Ok(Self::Minute),
            _ => Err("must be 10s or 1m"),
        }
    }
}

/// The values of a time series, oldest first.
pub type Series = Vec<Option<u32>>;

/// Time series that the node that answers has measured. All series have the same
/// length. A value is null if the node was down or had no leader, or if the queue was too quiet to
/// be recorded.
#[skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct HistoryDocument {
    /// The node that measured the values.
    pub node: NodeId,
    /// The queue; left out if the values are sums over all queues.
    pub queue: Option<QueueName>,
    /// The time of the first point.
    #[serde(with = "Rfc3339")]
    pub first_at: Timestamp,
    /// The time between two points, in milliseconds.
    pub step_ms: u64,
    /// The numbers of events between the previous point and this one.
    pub events: EventSeries,
    /// The numbers of tasks by state.
    pub tasks: TaskSeries,
    /// The waiting times.
    pub waits: WaitSeries,
    /// The durations of the node's fsyncs; left out for a queue.
    pub fsyncs: Option<FsyncSeries>,
    /// The elections in this period that the node has seen, oldest first.
    pub elections: Vec<Election>,
}

/// Numbers of events between two points.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct EventSeries {
    /// Enqueued tasks.
    pub enqueued: Series,
    /// Leases.
    pub started: Series,
    /// Tasks that succeeded.
    pub completed: Series,
    /// Attempts that failed or whose lease expired.
    pub failed: Series,
    /// Tasks that ran out of attempts or were given up.
    pub dead: Series,
}

/// Numbers of tasks by state.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct TaskSeries {
    /// Tasks that wait for their earliest start.
    pub scheduled: Series,
    /// Tasks that wait for other tasks.
    pub blocked: Series,
    /// Tasks that wait for a worker.
    pub ready: Series,
    /// Tasks that are leased to workers.
    pub leased: Series,
    /// Tasks that back off after a failure.
    pub retrying: Series,
    /// Tasks that are out of attempts or were given up.
    pub dead: Series,
}

/// Waiting times in milliseconds.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct WaitSeries {
    /// The time since the oldest ready task was enqueued; 0 if no task is ready.
    pub oldest_ready_ms: Series,
    /// The mean time for which the tasks that started had waited for a worker; null if none
    /// started. Only first attempts of tasks without dependencies count.
    pub mean_ms: Series,
}

/// Durations of fsyncs of the log in microseconds; null if there were none.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct FsyncSeries {
    /// The median.
    pub p50_us: Series,
    /// The 99th percentile.
    pub p99_us: Series,
}

/// The end of a time without a leader, or a change of the leader.
#[skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Election {
    /// The time from which the node knew the new leader.
    #[serde(with = "Rfc3339")]
    pub at: Timestamp,
    /// The id of the new leader.
    pub leader: NodeId,
    /// The time since the last sign of the previous leader, in milliseconds; left out if the node
    /// did not notice its loss.
    #[serde(default)]
    pub without_leader_ms: Option<u64>,
}

/// The recent work of a node that can delay requests.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ActivityList {
    /// The id of the node that did the work.
    pub node: NodeId,
    /// The elections, and the last 1,000 other activities that took at least 5 ms, oldest first.
    pub activities: Vec<ActivityDocument>,
}

/// A period in which a node did one kind of work.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ActivityDocument {
    /// The kind of work.
    pub kind: ActivityName,
    /// The time since the work started, in milliseconds.
    pub age_ms: u64,
    /// The time that the work took or has taken so far, in milliseconds.
    pub duration_ms: u64,
}

/// A kind of work that can delay requests.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema, strum::Display)]
#[serde(rename_all = "snake_case")]
#[strum(serialize_all = "snake_case")]
#[schemars(extend("x-fallback" = ActivityName::Compaction))]
pub enum ActivityName {
    /// The node wrote to its log and waited for the disk.
    Fsync,
    /// The node wrote recent changes of its state to a file.
    Flush,
    /// The node merged files of its state.
    Compaction,
    /// The node took a snapshot.
    Snapshot,
    /// The node hashed its state to compare it with the other nodes.
    Digest,
    /// The node waited for a new leader.
    Election,
}
