//! Reactions to the start and the failure of a task.

use ferry_types::TaskId;
use ferry_types::limits::{FAILURE_PAYLOAD_BYTES_MAX, LABEL_VALUE_BYTES_MAX};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use serde_with::skip_serializing_none;

use super::check_type;
use crate::json::payload_check::check_json;
use crate::{InvalidField, json};

/// Leaves levels of nesting for the documents around the payload.
const DEPTH_MAX: usize = 56;

/// An event at which a task gives up its unique key for good, if `unique.until` has not ended it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(extend("x-fallback" = UniqueEnd::Death))]
#[non_exhaustive]
pub enum UniqueEnd {
    /// Its first lease, so that one more task can wait while it runs.
    Start,
    /// Its death, so that a dead task blocks no new one.
    Death,
}

/// The task whose death, expiry or cancellation a failure task reports.
#[skip_serializing_none]
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct FailedTask {
    /// Its id. An import leaves it out, because ids differ between clusters.
    pub id: Option<TaskId>,
    /// Its type.
    #[serde(rename = "type")]
    #[schemars(length(min = 1, max = LABEL_VALUE_BYTES_MAX))]
    pub task_type: Option<String>,
    /// True if its time to live has ended.
    #[serde(default, deserialize_with = "json::or_default")]
    pub expired: bool,
    /// True if it was cancelled; left out otherwise.
    #[serde(
        default,
        skip_serializing_if = "std::ops::Not::not",
        deserialize_with = "json::or_default"
    )]
    pub cancelled: bool,
    /// The number of its attempts.
    pub attempt: u32,
    /// The error of its last failed attempt.
    pub last_error: Option<String>,
}

/// The failure task of a workflow. It is enqueued when a task dies or expires while no other is dead
/// or has expired, in the queue of that task.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct FailureTask {
    /// The type of the task.
    #[serde(rename = "type")]
    #[schemars(length(min = 1, max = LABEL_VALUE_BYTES_MAX))]
    pub task_type: String,
    /// Its payload: a string with up to 4 KiB of JSON.
    #[schemars(length(min = 1, max = FAILURE_PAYLOAD_BYTES_MAX))]
    pub payload_json: String,
}

impl FailureTask {
    /// Describes a task by its type and the text of its payload.
    pub const fn new(task_type: String, payload_json: String) -> Self {
        Self { task_type, payload_json }
    }

    /// Checks the fields.
    ///
    /// # Errors
    /// The first invalid field.
    pub fn check(&self) -> Result<(), InvalidField> {
        check_type(Some(&self.task_type))?;
        InvalidField::check_length(
            "payload_json",
            self.payload_json.len(),
            FAILURE_PAYLOAD_BYTES_MAX,
            "bytes",
        )?;
        let parsed = serde_json::from_str::<&RawValue>(&self.payload_json)
            .map_err(|error| error.to_string());
        parsed.and_then(|json| check_json(json.get(), DEPTH_MAX)).map_err(|error| {
            InvalidField::new("payload_json", format!("must contain JSON: {error}"))
        })
    }
}
