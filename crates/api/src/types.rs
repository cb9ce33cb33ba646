//! Figures by task type.

use ferry_types::limits::LABEL_VALUE_BYTES_MAX;
use ferry_types::{NodeId, QueueName, Timestamp};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_with::skip_serializing_none;

use crate::json::Rfc3339;
use crate::{Period, Series};

/// The query of `GET /v1/types`.
#[skip_serializing_none]
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
pub struct TypesQuery {
    /// Only the types of this queue.
    pub queue: Option<QueueName>,
    /// The period that the figures cover.
    #[schemars(extend("default" = "1h"))]
    pub period: Option<Period>,
}

/// The query of `GET /v1/queues/{queue}/type-history`.
#[skip_serializing_none]
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
pub struct TypeHistoryQuery {
    /// The type. By default, the tasks without one.
    #[serde(rename = "type")]
    #[schemars(length(max = LABEL_VALUE_BYTES_MAX))]
    pub task_type: Option<String>,
    /// Selects the types that have no figures of their own.
    #[schemars(extend("default" = false))]
    pub other: Option<bool>,
    /// The period that the series cover.
    #[schemars(extend("default" = "1h"))]
    pub period: Option<Period>,
}

/// The figures of task types, as the node that answers has measured them.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct TypeList {
    /// The time that the node has measured, in milliseconds. It leaves out the time in which the node
    /// was down, and can exceed the period by a twelfth.
    pub measured_ms: u64,
    /// The types with attempts in this time: first those that have become slow or have begun to fail,
    /// and then the busiest.
    pub types: Vec<TypeFigures>,
}

/// The figures of one type in one queue.
#[skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct TypeFigures {
    /// The queue.
    pub queue: QueueName,
    /// The type; left out for tasks without one, and with `other`.
    #[serde(rename = "type")]
    pub task_type: Option<String>,
    /// True for the sum of the types that have no figures of their own, because there are too many.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub other: bool,
    /// Tasks that have succeeded.
    pub succeeded: u64,
    /// Attempts that have failed or lost their lease.
    pub failed: u64,
    /// Those of them after which the task was dead.
    pub dead: u64,
    /// Attempts that have succeeded or failed, per second.
    pub per_second: f64,
    /// The times for which tasks have waited for a worker after they were due. Retries and tasks with
    /// dependencies do not count.
    pub wait: Option<Quantiles>,
    /// The times from a lease to its success or failure. Leases that end in a durable wait do not count.
    pub run: Option<Quantiles>,
    /// Set if the median running time has at least doubled within the period, or within the last day.
    pub slower: Option<Trend>,
    /// Set if the share of failed attempts has at least doubled, and risen by ten points.
    pub failing: Option<Trend>,
}

/// Times in milliseconds. They are estimated from ten buckets for each power of ten.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct Quantiles {
    /// The median.
    pub p50_ms: u32,
    /// The 95th percentile.
    pub p95_ms: u32,
}

/// A figure at both ends of a period: milliseconds for `slower`, and percent for `failing`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct Trend {
    /// In the first quarter of the points that have attempts.
    pub earlier: u32,
    /// In the latest points.
    pub latest: u32,
}

/// The time series of a type. All have the same length, and the last point is not complete.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct TypeHistory {
    /// The node that measured the values.
    pub node: NodeId,
    /// The start of the first point.
    #[serde(with = "Rfc3339")]
    pub first_at: Timestamp,
    /// The time between two points, in milliseconds.
    pub step_ms: u64,
    /// The time that the node has measured for each point, in milliseconds; null if it was down.
    pub measured_ms: Series,
    /// Tasks that have succeeded.
    pub succeeded: Series,
    /// Attempts that have failed or lost their lease.
    pub failed: Series,
    /// The median waiting time; null if no task has started.
    pub wait_p50_ms: Series,
    /// The 95th percentile of the waiting times.
    pub wait_p95_ms: Series,
    /// The median running time; null if no attempt has ended.
    pub run_p50_ms: Series,
    /// The 95th percentile of the running times.
    pub run_p95_ms: Series,
    /// The deploys of the queue's workers in this period, oldest first.
    pub deploys: Vec<Deploy>,
}

/// The first worker of a queue with a version that the others did not have.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct Deploy {
    /// The time at which the node has noticed it.
    #[serde(with = "Rfc3339")]
    pub at: Timestamp,
    /// The label `version` of the worker, or else the digest of its declaration.
    pub version: String,
}

impl TypeFigures {
    /// Returns figures without any attempt.
    pub const fn new(queue: QueueName) -> Self {
        Self {
            queue,
            task_type: None,
            other: false,
            succeeded: 0,
            failed: 0,
            dead: 0,
            per_second: 0.0,
            wait: None,
            run: None,
            slower: None,
            failing: None,
        }
    }
}

impl Quantiles {
    /// Describes times by their median and their 95th percentile.
    pub const fn new([p50_ms, p95_ms]: [u32; 2]) -> Self {
        Self { p50_ms, p95_ms }
    }
}

impl Trend {
    /// Describes a change by both values.
    pub const fn new(earlier: u32, latest: u32) -> Self {
        Self { earlier, latest }
    }
}

impl TypeHistory {
    /// Returns a history without points.
    pub const fn new(node: NodeId, first_at: Timestamp, step_ms: u64) -> Self {
        Self {
            node,
            first_at,
            step_ms,
            measured_ms: Vec::new(),
            succeeded: Vec::new(),
            failed: Vec::new(),
            wait_p50_ms: Vec::new(),
            wait_p95_ms: Vec::new(),
            run_p50_ms: Vec::new(),
            run_p95_ms: Vec::new(),
            deploys: Vec::new(),
        }
    }
}
