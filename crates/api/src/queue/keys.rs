use ferry_types::limits::{KEY_BYTES_MAX, PAGE_DEFAULT, PAGE_MAX, TASKS_GROUPED_DEFAULT};
use ferry_types::{LimitName, TaskId, Timestamp};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_with::skip_serializing_none;

use crate::json::OptionalRfc3339;
use crate::task::check_optional;
use crate::{InvalidField, StateCounts};

/// The body of `POST /v1/queues/{queue}/keys/pause`, and of `resume`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct KeyRequest {
    /// The key of the tasks, such as a customer.
    #[schemars(length(min = 1, max = KEY_BYTES_MAX))]
    pub key: String,
}

impl KeyRequest {
    /// Checks that the key is one that a task can have.
    ///
    /// # Errors
    /// It is empty or too long.
    pub fn check(&self) -> Result<(), InvalidField> {
        check_optional("key", Some(&self.key), KEY_BYTES_MAX)
    }
}

/// The query of `GET /v1/queues/{queue}/keys`, besides the filters of tasks.
#[skip_serializing_none]
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct KeysQuery {
    /// The maximum number of keys.
    #[schemars(range(min = 1, max = PAGE_MAX), extend("default" = PAGE_DEFAULT))]
    pub limit: Option<usize>,
    /// The number of tasks after which the count ends. It also ends after half of the time of the request.
    #[schemars(extend("default" = TASKS_GROUPED_DEFAULT))]
    pub count_max: Option<u64>,
}

/// The keys of a queue: the paused ones, and then those with the most tasks.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct KeyList {
    /// Up to `limit` keys.
    pub keys: Vec<KeyDocument>,
    /// True if the keys may have more tasks, because there are too many tasks or keys to count.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub partly_counted: bool,
}

/// The tasks of a queue that share a key.
#[skip_serializing_none]
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct KeyDocument {
    /// The key.
    pub key: String,
    /// True while none of its tasks are leased.
    pub paused: bool,
    /// The numbers of its unfinished and dead tasks. The other states are not counted.
    pub counts: StateCounts,
    /// The oldest of these tasks.
    pub oldest_task: Option<TaskId>,
    /// The time at which that task was enqueued.
    #[serde(default, with = "OptionalRfc3339")]
    pub oldest_enqueued_at: Option<Timestamp>,
    /// The limits that name the key. Only administrators see them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub limits: Vec<LimitName>,
}
