//! Finding tasks.

use std::collections::BTreeMap;

use ferry_types::limits::{
    DELAY_MAX, ERROR_BYTES_MAX, KEY_BYTES_MAX, LABEL_VALUE_BYTES_MAX, PAGE_DEFAULT, PAGE_MAX,
    UNIQUE_KEY_BYTES_MAX,
};
use ferry_types::values::format_labels;
use ferry_types::{FailureId, QueueName, TaskId, Timestamp, WorkerName};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_with::skip_serializing_none;

use super::{TaskState, check_optional, check_type};
use crate::InvalidField;
use crate::json::OptionalRfc3339;
use crate::json::maps::Labels;
use crate::problem::invalid_field::millis;

/// A filter for tasks. A task must match all given fields.
#[skip_serializing_none]
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct TaskFilter {
    /// Only tasks of this queue.
    pub queue: Option<QueueName>,
    /// Only tasks in this state.
    pub state: Option<TaskState>,
    /// Only tasks that this worker has leased.
    pub worker: Option<WorkerName>,
    /// Only tasks of this type.
    #[serde(rename = "type")]
    #[schemars(length(min = 1, max = LABEL_VALUE_BYTES_MAX))]
    pub task_type: Option<String>,
    /// Only tasks with this key.
    #[schemars(length(min = 1, max = KEY_BYTES_MAX))]
    pub key: Option<String>,
    /// Only the task that owns this unique key. Needs `queue`.
    #[schemars(length(min = 1, max = UNIQUE_KEY_BYTES_MAX))]
    pub unique: Option<String>,
    /// Only the children of this task.
    pub parent: Option<TaskId>,
    /// Only tasks that wait for this in a durable step.
    pub waits_for: Option<Awaited>,
    /// Only tasks with all of these labels.
    #[serde(skip_serializing_if = "BTreeMap::is_empty", with = "Labels")]
    pub labels: BTreeMap<String, String>,
    /// Only tasks whose last error contains this text.
    #[schemars(length(min = 1, max = ERROR_BYTES_MAX))]
    pub error: Option<String>,
    /// Only tasks whose last error belongs to this group of `GET /v1/failures`.
    pub failure: Option<FailureId>,
    /// Only tasks that have been in their state for at least this time, in milliseconds.
    #[schemars(range(max = millis(DELAY_MAX)))]
    pub min_age_ms: Option<u64>,
    /// Only tasks that have been in their state for at most this time, in milliseconds.
    #[schemars(range(max = millis(DELAY_MAX)))]
    pub max_age_ms: Option<u64>,
    /// Only tasks that entered their state at this time or later.
    #[serde(with = "OptionalRfc3339")]
    pub since: Option<Timestamp>,
    /// Only tasks that entered their state before this time.
    #[serde(with = "OptionalRfc3339")]
    pub until: Option<Timestamp>,
}

/// The query of `GET /v1/tasks`. A task must match all filters.
#[skip_serializing_none]
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct TasksQuery {
    /// Only tasks of this queue.
    pub queue: Option<QueueName>,
    /// Only tasks in this state.
    pub state: Option<TaskState>,
    /// Only tasks that this worker has leased.
    pub worker: Option<WorkerName>,
    /// Only tasks of this type.
    #[serde(rename = "type")]
    pub task_type: Option<String>,
    /// Only tasks with this key.
    pub key: Option<String>,
    /// Only the tasks that own this unique key in their queues.
    #[schemars(length(min = 1, max = UNIQUE_KEY_BYTES_MAX))]
    pub unique: Option<String>,
    /// Only the children of this task.
    pub parent: Option<TaskId>,
    /// Only tasks that wait for this in a durable step.
    pub waits_for: Option<Awaited>,
    /// Only tasks with all of these labels: `name=value`, separated by commas. Two commas stand for
    /// a comma within a label.
    pub labels: Option<String>,
    /// Only tasks whose last error contains this text.
    pub error: Option<String>,
    /// Only tasks whose last error belongs to this group of `GET /v1/failures`.
    pub failure: Option<FailureId>,
    /// Only tasks that have been in their state for at least this time, in milliseconds.
    pub min_age_ms: Option<u64>,
    /// Only tasks that have been in their state for at most this time, in milliseconds.
    pub max_age_ms: Option<u64>,
    /// Only tasks that entered their state at this time or later.
    #[serde(with = "OptionalRfc3339")]
    pub since: Option<Timestamp>,
    /// Only tasks that entered their state before this time.
    #[serde(with = "OptionalRfc3339")]
    pub until: Option<Timestamp>,
    /// Only the unfinished and dead tasks that descend from this one.
    pub ancestor: Option<TaskId>,
    /// Only tasks whose payload contains this text. A request searches up to 10,000 payloads, and
    /// the next page continues.
    pub payload: Option<String>,
    /// Also counts the tasks in each state that match the filters other than `state`, `ancestor` and `payload`.
    #[schemars(extend("default" = false))]
    pub counts: Option<bool>,
    /// The order of the tasks, by their enqueue.
    #[schemars(extend("default" = "oldest"))]
    pub order: Option<TaskOrder>,
    /// The maximum number of tasks on the page.
    #[schemars(range(min = 1, max = PAGE_MAX), extend("default" = PAGE_DEFAULT))]
    pub limit: Option<usize>,
    /// The `next_page_token` of the previous page.
    pub page_token: Option<String>,
}

/// The events for which a durable step can wait.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema, strum::EnumString,
)]
#[serde(rename_all = "snake_case")]
#[strum(serialize_all = "snake_case")]
#[non_exhaustive]
pub enum Awaited {
    /// A signal.
    Signal,
    /// The outcomes of children.
    Children,
    /// Only a time.
    Sleep,
}

/// The order in which tasks are listed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum TaskOrder {
    /// The task that was enqueued first comes first.
    #[default]
    Oldest,
    /// The task that was enqueued last comes first.
    Newest,
}

impl TaskFilter {
    /// Checks that all fields have allowed values.
    ///
    /// # Errors
    /// The first invalid field.
    pub fn check(&self) -> Result<(), InvalidField> {
        if self.unique.is_some() && self.queue.is_none() {
            return Err(InvalidField::new("unique", "needs `queue`"));
        }
        self.check_in_queue()
    }

    /// Like [`check`](Self::check), for a list or a request whose path names the queue.
    ///
    /// # Errors
    /// The first invalid field.
    #[doc(hidden)]
    pub fn check_in_queue(&self) -> Result<(), InvalidField> {
        check_type(self.task_type.as_deref())?;
        check_optional("key", self.key.as_deref(), KEY_BYTES_MAX)?;
        check_optional("unique", self.unique.as_deref(), UNIQUE_KEY_BYTES_MAX)?;

        Labels::check("labels", &self.labels)?;
        check_optional("error", self.error.as_deref(), ERROR_BYTES_MAX)?;
        for (field, age) in [("min_age_ms", self.min_age_ms), ("max_age_ms", self.max_age_ms)] {
            if let Some(age) = age {
                InvalidField::check_millis(field, age, 0, DELAY_MAX)?;
            }
        }
        if self.since.zip(self.until).is_some_and(|(since, until)| until <= since) {
            return Err(InvalidField::new("until", "must be later than `since`"));
        }
        Ok(())
    }
}

impl From<TaskFilter> for TasksQuery {
    fn from(filter: TaskFilter) -> Self {
        let labels = (!filter.labels.is_empty()).then(|| format_labels(&filter.labels));
        let TaskFilter {
            queue,
            state,
            worker,
            task_type,
            key,
            unique,
            parent,
            waits_for,
            error,
            failure,
            min_age_ms,
            max_age_ms,
            since,
            until,
            ..
        } = filter;
        Self {
            queue,
            state,
            worker,
            task_type,
            key,
            unique,
            parent,
            waits_for,
            labels,
            error,
            failure,
            min_age_ms,
            max_age_ms,
            since,
            until,
            ..Self::default()
        }
    }
}
