//! Problems: the bodies of error responses (RFC 9457), their codes, and errors in single fields.

mod class;
mod code;
pub(crate) mod invalid_field;

use ferry_types::{LogIndex, QueueName, TaskId, TaskRef};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_with::skip_serializing_none;

use crate::{StateCounts, TaskState};

pub use class::ProblemClass;
pub use code::*;
pub use invalid_field::InvalidField;

/// The reason why a request failed (RFC 9457), sent as `application/problem+json`. Fields that do
/// not apply are left out.
#[skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Problem {
    /// A URI that identifies the code.
    #[serde(rename = "type")]
    pub kind: String,
    /// A short summary that is the same for every problem with this code.
    pub title: String,
    /// The HTTP status of the response.
    #[schemars(range(min = 400, max = 599))]
    pub status: u16,
    /// A description of the problem and its remedy.
    pub detail: String,
    /// The kind of problem, for programs.
    pub code: Code,
    /// The field or parameter that caused the problem.
    pub field: Option<String>,
    /// The position of the first invalid character in the field, counted from 1.
    pub position: Option<u32>,
    /// The queue that the problem concerns.
    pub queue: Option<QueueName>,
    /// The task that the problem concerns.
    pub task: Option<TaskId>,
    /// The current state of the task.
    pub state: Option<TaskState>,
    /// The current attempt count of the task.
    pub attempt: Option<u32>,
    /// The number of tasks in each state, if the queue cannot be deleted because of them.
    pub counts: Option<StateCounts>,
    /// The index of the operation that failed in a transaction, counted from 0. The transaction
    /// changed nothing.
    pub operation: Option<u32>,
    /// The `ref`s of workflow tasks that form a cycle. Each task depends on the next, and the first
    /// is repeated at the end. If the cycle has more than 100 tasks, only the first 100 are listed.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(with = "Vec<TaskRef>")]
    pub path: Vec<String>,
    /// The limit that the request would exceed. With `disk_full` and `memory_full`, the minimum
    /// number of free bytes.
    pub limit: Option<u64>,
    /// The oldest log index for which events are still kept.
    pub oldest_index: Option<LogIndex>,
    /// The recommended time to wait before the next try, in milliseconds.
    pub retry_after_ms: Option<u64>,
}

impl Problem {
    /// The media type of responses that contain a problem.
    pub const CONTENT_TYPE: &str = "application/problem+json";

    /// Creates a problem. `detail` says what went wrong and what to do about it.
    pub fn new(code: Code, detail: impl Into<String>) -> Self {
        Self {
            kind: format!("urn:ferry:problem:{code}"),
            title: code.title().to_owned(),
            status: code.status().unwrap_or(500),
            detail: detail.into(),
            code,
            field: None,
            position: None,
            queue: None,
            task: None,
            state: None,
            attempt: None,
            counts: None,
            operation: None,
            path: Vec::new(),
            limit: None,
            oldest_index: None,
            retry_after_ms: None,
        }
    }
}

impl From<InvalidField> for Problem {
    fn from(invalid: InvalidField) -> Self {
        let detail = invalid.to_string();
        Self {
            field: Some(invalid.field),
            position: invalid.position,
            ..Self::new(Code::InvalidArgument, detail)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn invalid_field_becomes_a_problem_that_names_it() {
        let problem = Problem::from(InvalidField::new("max", "must be positive"));
        let json = serde_json::to_string(&problem).expect("has a JSON form");
        assert_eq!(
            json,
            r#"{"type":"urn:ferry:problem:invalid_argument","title":"invalid argument","status":400,"detail":"`max` must be positive","code":"invalid_argument","field":"max"}"#
        );
        assert_eq!(serde_json::from_str::<Problem>(&json).expect("valid"), problem);
    }
}
