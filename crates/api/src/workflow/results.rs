use ferry_types::{TaskId, TaskRef};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use serde_with::skip_serializing_none;

use crate::{TaskState, json};

/// A page of the outcomes of tasks in a workflow. It has fewer than `limit` items if their results
/// and errors exceed 4 MiB.
#[skip_serializing_none]
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct WorkflowResults {
    /// The outcomes, in the order of the submission. Deleted tasks are left out.
    pub results: Vec<WorkflowResult>,
    /// The `page_token` of the next page; left out on the last page.
    pub next_page_token: Option<String>,
}

/// The outcome of a task in a workflow.
#[skip_serializing_none]
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct WorkflowResult {
    /// The id of the task, as in `/v1/tasks/{task}`.
    pub id: TaskId,
    /// The name within the workflow.
    #[serde(rename = "ref")]
    pub task_ref: TaskRef,
    /// The current state of the task.
    pub state: TaskState,
    /// The result, if the task has succeeded and its ack had one.
    #[serde(default, deserialize_with = "json::present")]
    pub result: Option<Box<RawValue>>,
    /// The error of the last failed attempt, unless the task has succeeded.
    pub last_error: Option<String>,
}

impl WorkflowResult {
    /// Creates an outcome without a result or an error.
    pub const fn new(id: TaskId, task_ref: TaskRef, state: TaskState) -> Self {
        Self { id, task_ref, state, result: None, last_error: None }
    }
}
