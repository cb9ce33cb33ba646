//! Changing all tasks that match a filter.

use std::collections::BTreeMap;

use ferry_types::limits::{ATTEMPTS_MAX, DELAY_MAX};
use ferry_types::{QueueName, TaskId, Timestamp};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_with::skip_serializing_none;

use crate::json::{self, OptionalRfc3339};
use crate::problem::invalid_field::millis;
use crate::{
    ChangeTaskRequest, Code, InvalidField, OldRecords, RetryPolicy, RetryRequest, Skipped,
    TaskFilter,
};

/// The body of `POST /v1/tasks/change`.
#[skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ChangeTasksRequest {
    /// The change. Without a `state` in the filter, it selects the states to which it applies.
    pub action: TaskAction,
    /// The tasks to change. At least one field must be set.
    pub filter: TaskFilter,
    /// The maximum number of tasks to change, oldest first. By default, all.
    #[serde(default)]
    #[schemars(range(min = 1))]
    pub max: Option<u64>,
    /// Counts the tasks without changing them, as if all queues had room.
    #[serde(default, deserialize_with = "json::or_default")]
    pub dry_run: bool,
    /// For `retry` and `move`: the fate of the records of tasks whose failure was handled. By default,
    /// such tasks are skipped.
    #[serde(default)]
    pub records: Option<OldRecords>,
    /// For `retry`, and for `move` without `to`: the durable step from which each task runs again.
    #[serde(default)]
    pub from_step: Option<String>,
    /// The number of earlier steps with the name `from_step`. By default, 0.
    #[serde(default)]
    pub occurrence: Option<u32>,
    /// For `set`: the new values.
    #[serde(default)]
    pub set: Option<TaskChanges>,
    /// For `move`: the target. By default, each task returns to the queue in which it died.
    #[serde(default)]
    pub to: Option<QueueName>,
    /// Responds after at most 10,000 tasks, with a `next_page_token` if there may be more.
    #[serde(
        default,
        deserialize_with = "json::or_default",
        skip_serializing_if = "std::ops::Not::not"
    )]
    pub paged: bool,
    /// The `next_page_token` of the previous response. Each page needs its own idempotency key.
    #[serde(default)]
    pub page_token: Option<String>,
}

/// A change of all tasks that match a filter.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum TaskAction {
    /// Cancels unfinished tasks.
    Cancel,
    /// Retries dead tasks. They get all their attempts again.
    Retry,
    /// Makes scheduled and retrying tasks ready.
    RunNow,
    /// Deletes tasks that are not leased.
    Delete,
    /// Changes the options of waiting and dead tasks.
    Set,
    /// Enqueues a copy of each succeeded task, whose steps all run again. Needs `since`, `max_age_ms` or
    /// `max`, and the permissions `read` and `produce`. With a `state`, also for cancelled and expired tasks.
    Copy,
    /// Moves ready, retrying and dead tasks out of the queue of the filter.
    Move,
}

/// New options for tasks. Those that are left out do not change.
#[skip_serializing_none]
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct TaskChanges {
    /// The priority, from 0 (lowest) to 9 (highest).
    #[schemars(range(min = 0, max = 9))]
    pub priority: Option<u8>,
    /// The earliest time to run. Dead tasks are then skipped.
    #[serde(with = "OptionalRfc3339")]
    pub run_at: Option<Timestamp>,
    /// Like `run_at`, in milliseconds from now.
    #[schemars(range(min = 0, max = millis(DELAY_MAX)))]
    pub delay_ms: Option<u64>,
    /// The maximum number of failed attempts; 0 means no limit.
    #[schemars(range(min = 0, max = ATTEMPTS_MAX))]
    pub max_attempts: Option<u32>,
    /// The backoff after later failures.
    pub retry: Option<RetryPolicy>,
    /// The maximum duration of an attempt, in milliseconds.
    #[schemars(range(min = 1, max = millis(DELAY_MAX)))]
    pub time_limit_ms: Option<u64>,
}

/// A valid backoff has no NaN.
impl Eq for TaskChanges {}

impl From<TaskChanges> for ChangeTaskRequest {
    fn from(changes: TaskChanges) -> Self {
        let TaskChanges { priority, run_at, delay_ms, max_attempts, retry, time_limit_ms } =
            changes;
        Self { priority, run_at, delay_ms, max_attempts, retry, time_limit_ms, ..Self::default() }
    }
}

/// The response to `POST /v1/tasks/change`. Its numbers include those of earlier pages.
#[skip_serializing_none]
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ChangedTasks {
    /// The number of changed tasks; in a dry run, the number that would be changed.
    pub changed: u64,
    /// In a dry run, up to 10 of these tasks.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub examples: Vec<TaskId>,
    /// `queue_full` if a queue became full before all tasks were changed; otherwise left out.
    pub stopped: Option<Code>,
    /// The matching tasks that were left alone; left out if there are none.
    pub skipped: Option<Skipped>,
    /// Up to 10 of these tasks for each field of `skipped`.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub skipped_examples: BTreeMap<String, Vec<TaskId>>,
    /// With `paged`, the `page_token` with which the change goes on; left out at its end.
    pub next_page_token: Option<String>,
}

impl ChangeTasksRequest {
    /// Returns the request that changes all matching tasks.
    pub const fn new(action: TaskAction, filter: TaskFilter) -> Self {
        Self {
            action,
            filter,
            max: None,
            dry_run: false,
            records: None,
            from_step: None,
            occurrence: None,
            set: None,
            to: None,
            paged: false,
            page_token: None,
        }
    }

    /// Checks that all fields have allowed values, except those within `set`.
    ///
    /// # Errors
    /// The first invalid field.
    pub fn check(self) -> Result<Self, InvalidField> {
        let Self { action, filter, .. } = &self;
        let is_bounded =
            self.max.is_some() || filter.since.is_some() || filter.max_age_ms.is_some();
        let has_changes = self.set.is_some_and(|set| set != TaskChanges::default());
        let (is_retry, is_move) = (*action == TaskAction::Retry, *action == TaskAction::Move);
        let discards = self.records == Some(OldRecords::Discard);
        let mistakes = [
            (*filter == TaskFilter::default(), "filter", "must have at least one field"),
            (self.max == Some(0), "max", "must be at least 1, or null for all"),
            (
                self.records.is_some() && !is_retry && !is_move,
                "records",
                "needs the action `retry` or `move`",
            ),
            (
                self.from_step.is_some() && !is_retry && (!is_move || self.to.is_some()),
                "from_step",
                "needs the action `retry`, or `move` without `to`",
            ),
            (
                self.from_step.is_some() && discards,
                "from_step",
                "keeps the earlier records, so they cannot be discarded",
            ),
            (
                self.occurrence.is_some() && self.from_step.is_none(),
                "occurrence",
                "needs `from_step`",
            ),
            (self.set.is_some() && *action != TaskAction::Set, "set", "needs the action `set`"),
            (!has_changes && *action == TaskAction::Set, "set", "must have at least one field"),
            (self.to.is_some() && !is_move, "to", "needs the action `move`"),
            (self.to.is_some() && self.to == filter.queue, "to", "must be another queue"),
            (is_move && filter.queue.is_none(), "filter.queue", "is required for a move"),
            (
                *action == TaskAction::Copy && !is_bounded,
                "filter.since",
                "or `filter.max_age_ms` or `max` is required, because a copy repeats all effects",
            ),
        ];
        if let Some((_, field, reason)) = mistakes.into_iter().find(|it| it.0) {
            return Err(InvalidField::new(field, reason));
        }
        let mut retry = RetryRequest::default();
        retry.from.clone_from(&self.from_step);
        retry.check().map_err(|_| InvalidField::new("from_step", "must be the name of a step"))?;
        filter.check().map_err(|invalid| invalid.within("filter"))?;
        Ok(self)
    }
}
