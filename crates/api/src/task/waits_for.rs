use ferry_types::{TaskId, Timestamp};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_with::skip_serializing_none;

use crate::json::OptionalRfc3339;

/// The first rule that keeps a task from being leased.
#[skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct WaitsFor {
    /// The rule.
    pub reason: WaitReason,
    /// The reason as a sentence.
    pub message: String,
    /// The task that has to end or run first.
    pub task: Option<TaskId>,
    /// The name of the lock, the limit or the key.
    pub name: Option<String>,
    /// The time at which the task can be leased.
    #[serde(default, with = "OptionalRfc3339")]
    pub until: Option<Timestamp>,
}

/// A rule that keeps a task from being leased.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(extend("x-fallback" = WaitReason::Order))]
pub enum WaitReason {
    /// Its delay or backoff has not ended.
    Time,
    /// It depends on tasks that have not ended.
    Dependencies,
    /// The queue is paused.
    Paused,
    /// The queue has reached its `max_concurrency`.
    Concurrency,
    /// The queue has reached its `rate`, or the key in `name` its `key_rate`.
    Rate,
    /// A limit of `/v1/limits` is reached.
    Limit,
    /// A task with the same key is not done.
    Key,
    /// Another task holds a lock.
    Lock,
    /// Other tasks come first.
    Order,
    /// No worker takes tasks from the queue, or none has the required labels and resources.
    Worker,
}
