use ferry_types::limits::{
    FAILURES_MAX, LABEL_VALUE_BYTES_MAX, PAGE_DEFAULT, PAGE_MAX, TASKS_GROUPED_DEFAULT,
};
use ferry_types::{FailureId, QueueName, TaskId, Timestamp};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_with::skip_serializing_none;

use crate::json::Rfc3339;

/// The query parameters of `GET /v1/failures`.
#[skip_serializing_none]
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct FailuresQuery {
    /// Only failures in this queue.
    pub queue: Option<QueueName>,
    /// Only failures of tasks with this type.
    #[serde(rename = "type")]
    #[schemars(length(min = 1, max = LABEL_VALUE_BYTES_MAX))]
    pub task_type: Option<String>,
    /// The maximum number of items.
    #[schemars(range(min = 1, max = PAGE_MAX), extend("default" = PAGE_DEFAULT))]
    pub limit: Option<usize>,
    /// The number of tasks after which the count of `dead` and `retrying` ends. It also ends after half of
    /// the time of the request.
    #[schemars(extend("default" = TASKS_GROUPED_DEFAULT))]
    pub count_max: Option<u64>,
}

/// The failures in all queues. Those with the most dead and retrying tasks come first, and then the latest.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct FailureList {
    /// Failures with the same queue, type and similar errors are one item. Each queue has up to 50
    /// such items, and counts all further errors in an item with `other` for each type.
    pub failures: Vec<FailureDocument>,
    /// True if more tasks are dead or retrying than were counted.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub partly_counted: bool,
}

const _: () = assert!(FAILURES_MAX == 50, "update the description of `FailureList::failures`");

/// Failed attempts with similar errors.
#[skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct FailureDocument {
    /// The id of this group, by which a filter selects its tasks.
    pub failure: Option<FailureId>,
    /// The queue of the tasks.
    pub queue: QueueName,
    /// The type of the tasks, if they have one.
    #[serde(rename = "type")]
    pub task_type: Option<String>,
    /// The first line of the errors, with `#` instead of numbers and ids. Status codes, as in
    /// `HTTP 404` or `exit code 2`, are kept. Empty if the workers reported no error.
    pub error: String,
    /// True for the errors that have no item of their own. `error` is then `other errors`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub other: bool,
    /// The first line of the latest error, if it differs from `error`.
    pub last_error: Option<String>,
    /// The number of failed attempts, including lost leases.
    pub count: u64,
    /// The number of tasks that are dead now, including dead letters.
    pub dead: Option<u64>,
    /// The number of tasks that wait for their next attempt now.
    pub retrying: Option<u64>,
    /// The time of the first failure.
    #[serde(with = "Rfc3339")]
    pub first_at: Timestamp,
    /// The time of the latest failure.
    #[serde(with = "Rfc3339")]
    pub last_at: Timestamp,
    /// The task that failed last. It may have been deleted since.
    pub last_task: TaskId,
}
