//! The request with which a task starts children.

use ferry_types::QueueName;
use ferry_types::limits::{RECORD_NAME_BYTES_MAX, TASKS_PER_REQUEST_MAX};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use serde_with::skip_serializing_none;

use super::records::check_content;
use crate::{InvalidField, NewTask, OnConflict, json};

/// The body of `POST /v1/leases/{lease}/children`.
#[skip_serializing_none]
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct ChildrenRequest {
    /// The name of the step.
    #[schemars(length(min = 1, max = RECORD_NAME_BYTES_MAX))]
    pub name: String,
    /// The number of earlier steps with this name.
    #[serde(default, deserialize_with = "json::or_default", skip_serializing_if = "json::is_zero")]
    pub occurrence: u32,
    /// The value of the record: any JSON value of up to 1 MiB.
    #[serde(default, deserialize_with = "json::present")]
    pub value: Option<Box<RawValue>>,
    /// The queue of the children.
    pub queue: QueueName,
    /// The children. They can have no dependencies, and their unique keys only `reject`.
    #[schemars(length(min = 1, max = TASKS_PER_REQUEST_MAX))]
    pub tasks: Vec<NewTask>,
    /// True to count all of them as one child, which succeeds when each has ended once. Its result is
    /// `{"succeeded": N, "failed": N}`. A task can so have millions of children.
    #[serde(
        default,
        deserialize_with = "json::or_default",
        skip_serializing_if = "std::ops::Not::not"
    )]
    pub summed: bool,
}

impl ChildrenRequest {
    /// Describes the children of the first step with this name.
    pub fn new(name: impl Into<String>, queue: QueueName, tasks: Vec<NewTask>) -> Self {
        Self { name: name.into(), occurrence: 0, value: None, queue, tasks, summed: false }
    }

    /// Checks everything that does not apply to any batch of tasks.
    ///
    /// # Errors
    /// The first invalid field.
    pub fn check(&self) -> Result<(), InvalidField> {
        for (index, task) in self.tasks.iter().enumerate() {
            let invalid =
                |field, rule| Err(InvalidField::new(format!("tasks[{index}].{field}"), rule));
            if !task.depends_on.is_empty() {
                return invalid("depends_on", "cannot be set for a child");
            }
            if task.unique.as_ref().is_some_and(|it| it.on_conflict != OnConflict::Reject) {
                return invalid("unique.on_conflict", "must be `reject` for a child");
            }
        }
        check_content(&self.name, self.value.as_deref())
    }
}
