//! Fields of a task: as a producer sets and changes them.

use std::collections::BTreeMap;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use ferry_types::limits::{
    ATTEMPTS_MAX, DELAY_MAX, DEPENDENCIES_MAX, FAILURE_SUFFIX, KEY_BYTES_MAX,
    LABEL_VALUE_BYTES_MAX, LEASE_MAX, LOCKS_MAX,
};
use ferry_types::{Priority, TaskId, Timestamp};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use serde_with::skip_serializing_none;

use crate::json::maps::{Labels, Resources};
use crate::json::{self, OptionalRfc3339};
use crate::problem::invalid_field::millis;
use crate::task::{check_optional, check_type};
use crate::{
    CheckedRetry, Due, InvalidField, OnDependencyFailure, Payload, RetryPolicy, TaskDefaults,
    Unique, UniqueEnd,
};

/// A task to enqueue. Only the payload is required: either `payload` or `payload_base64`.
#[skip_serializing_none]
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct NewTask {
    /// The payload: any JSON value of up to 1 MiB.
    #[serde(deserialize_with = "json::present")]
    pub payload: Option<Box<RawValue>>,
    /// A binary payload of up to 1 MiB, in base64 with padding.
    #[schemars(extend("contentEncoding" = "base64"))]
    pub payload_base64: Option<String>,
    /// The priority, from 0 (lowest) to 9 (highest).
    #[schemars(range(min = 0, max = 9), extend("default" = Priority::default().get()))]
    pub priority: Option<u8>,
    /// The earliest time to run the task, at most ten years ahead. Cannot be combined with
    /// `delay_ms`.
    #[serde(with = "OptionalRfc3339")]
    pub run_at: Option<Timestamp>,
    /// The time to wait before the task may run, in milliseconds.
    #[schemars(range(min = 0, max = millis(DELAY_MAX)), extend("default" = 0))]
    pub delay_ms: Option<u64>,
    /// The maximum number of failed attempts. After the last one, the task is dead; 0 means no
    /// limit. Defaults to the queue's setting.
    #[schemars(range(min = 0, max = ATTEMPTS_MAX))]
    pub max_attempts: Option<u32>,
    /// The maximum number of lost leases: those that expire or end with the session of their
    /// worker. After the last one, the task is dead; 0 means no limit. Defaults to the queue's
    /// setting.
    #[schemars(range(min = 0, max = ATTEMPTS_MAX))]
    pub max_lost_leases: Option<u32>,
    /// The duration of a lease, in milliseconds. Defaults to the queue's setting.
    #[schemars(range(min = 1, max = millis(LEASE_MAX)))]
    pub lease_ms: Option<u64>,
    /// The maximum duration of an attempt, in milliseconds. After that, the attempt has failed,
    /// even if its worker extends the lease. Defaults to the queue's setting.
    #[schemars(range(min = 1, max = millis(DELAY_MAX)))]
    pub time_limit_ms: Option<u64>,
    /// The time to live, in milliseconds, counted from the end of the delay. After that, the task
    /// expires unless it has started. Defaults to the queue's setting.
    #[schemars(range(min = 1, max = millis(DELAY_MAX)))]
    pub ttl_ms: Option<u64>,
    /// The backoff after a nack. Defaults to the queue's setting.
    pub retry: Option<RetryPolicy>,
    /// A name for this kind of task, for filters and limits.
    #[serde(rename = "type")]
    #[schemars(length(min = 1, max = LABEL_VALUE_BYTES_MAX))]
    pub task_type: Option<String>,
    /// Names and values of your choice. A redrive can select dead tasks by them.
    #[serde(skip_serializing_if = "BTreeMap::is_empty", with = "Labels")]
    pub labels: BTreeMap<String, String>,
    /// A name that tasks of a queue can share. By default, tasks with the same key run one at a
    /// time and in order. In a fair queue, keys take turns instead.
    #[schemars(length(min = 1, max = KEY_BYTES_MAX))]
    pub key: Option<String>,
    /// Names of locks that the task holds while it is leased. Only one task can hold a lock at a
    /// time, across all queues. Use few combinations of queue, type and requirements for one lock:
    /// beyond 1,000 of them, dequeues become slower.
    #[serde(skip_serializing_if = "Vec::is_empty", deserialize_with = "json::or_default")]
    #[schemars(length(max = LOCKS_MAX), inner(length(min = 1, max = KEY_BYTES_MAX)))]
    pub locks: Vec<String>,
    /// A key that prevents the task from being enqueued twice.
    pub unique: Option<Unique>,
    /// The event at which the task gives up its unique key earlier.
    pub unique_ends: Option<UniqueEnd>,
    /// The tasks that this one waits for.
    #[serde(skip_serializing_if = "Vec::is_empty", deserialize_with = "json::or_default")]
    #[schemars(length(max = DEPENDENCIES_MAX))]
    pub depends_on: Vec<TaskId>,
    /// The reaction to a dependency that does not succeed.
    #[serde(
        skip_serializing_if = "OnDependencyFailure::is_default",
        deserialize_with = "json::or_default"
    )]
    #[schemars(extend("default" = OnDependencyFailure::default()))]
    pub on_dependency_failure: OnDependencyFailure,
    /// Enqueues a failure task in the same queue when this task dies or expires. It has the same
    /// payload and labels, the type with `:failed` appended, and the field `failed`.
    #[serde(
        default,
        skip_serializing_if = "std::ops::Not::not",
        deserialize_with = "json::or_default"
    )]
    pub on_failure: bool,
    /// Enqueues a failure task when this task is cancelled, or when its lease ends after that. Until
    /// then, its worker can extend the lease and append records.
    #[serde(
        default,
        skip_serializing_if = "std::ops::Not::not",
        deserialize_with = "json::or_default"
    )]
    pub on_cancel: bool,
    /// Sets `on_failure` and `on_cancel` for a failure task that undoes the work of this task. A
    /// dead task then cannot be moved, its retry must discard its records, and its children are
    /// cancelled.
    #[serde(
        default,
        skip_serializing_if = "std::ops::Not::not",
        deserialize_with = "json::or_default"
    )]
    pub undo: bool,
    /// The options that the producer's code declares for the type. They apply while the queue does
    /// not declare the type, unless the task has its own.
    pub declared: Option<Box<TaskDefaults>>,
    /// The options of its type that do not apply to this task: `max_attempts`, `max_lost_leases`,
    /// `retry`, `lease_ms`, `time_limit_ms`, `ttl_ms` or `handlers`. Those of the queue apply instead.
    #[serde(default, skip_serializing_if = "Vec::is_empty", deserialize_with = "json::or_default")]
    pub without: Vec<String>,
    /// Keeps the task in its queue, even if its type has moved to another.
    #[serde(
        default,
        skip_serializing_if = "std::ops::Not::not",
        deserialize_with = "json::or_default"
    )]
    pub keeps_queue: bool,
    /// The resources that the task uses while it is leased. Only registered workers with enough
    /// free resources get the task. Use few different combinations of `resources` and `selector`:
    /// to find a task for a worker, Ferry checks at most 1,000 of them.
    #[serde(skip_serializing_if = "BTreeMap::is_empty", with = "Resources")]
    pub resources: BTreeMap<String, u64>,
    /// The labels that a worker must have to run the task.
    #[serde(skip_serializing_if = "BTreeMap::is_empty", with = "Labels")]
    pub selector: BTreeMap<String, String>,
}

/// A valid new task.
#[derive(Clone, Debug)]
pub struct CheckedTask {
    /// The decoded payload.
    pub payload: Payload,
    /// The earliest time to run the task, from `run_at` and `delay_ms`.
    pub due: Due,
    /// The priority, or the default.
    pub priority: Priority,
    /// The retry policy in whole numbers.
    pub retry: Option<CheckedRetry>,
    /// The other fields of the request.
    pub request: NewTask,
}

impl NewTask {
    /// Creates a task with a JSON payload and defaults.
    pub fn json(payload: Box<RawValue>) -> Self {
        Self { payload: Some(payload), ..Self::default() }
    }

    /// Creates a task with a binary payload and defaults.
    pub fn bytes(payload: &[u8]) -> Self {
        Self { payload_base64: Some(BASE64_STANDARD.encode(payload)), ..Self::default() }
    }

    /// Checks all fields. `run_at` may be at most ten years after `now`.
    ///
    /// # Errors
    /// The first invalid field.
    pub fn check(mut self, now: Timestamp) -> Result<CheckedTask, InvalidField> {
        let due = Due::parse(self.run_at.take(), self.delay_ms.take(), now)?;
        let priority = self.priority.take().map_or(Ok(Priority::default()), parse_priority)?;
        let lost = ("max_lost_leases", self.max_lost_leases);
        for (field, attempts) in [("max_attempts", self.max_attempts), lost] {
            if let Some(attempts) = attempts {
                InvalidField::check_range(field, attempts, 0..=ATTEMPTS_MAX)?;
            }
        }
        if let Some(lease) = self.lease_ms {
            InvalidField::check_millis("lease_ms", lease, 1, LEASE_MAX)?;
        }
        for (field, limit) in [("ttl_ms", self.ttl_ms), ("time_limit_ms", self.time_limit_ms)] {
            if let Some(limit) = limit {
                InvalidField::check_millis(field, limit, 1, DELAY_MAX)?;
            }
        }
        let retry = self.retry.take().map(|retry| retry.check()).transpose();
        let retry = retry.map_err(|invalid| invalid.within("retry"))?;
        check_type(self.task_type.as_deref())?;
        Labels::check("labels", &self.labels)?;
        Labels::check("selector", &self.selector)?;
        Resources::check(&self.resources)?;
        check_optional("key", self.key.as_deref(), KEY_BYTES_MAX)?;
        InvalidField::check_length("locks", self.locks.len(), LOCKS_MAX, "items")?;
        for (index, lock) in self.locks.iter().enumerate() {
            InvalidField::check_text(&format!("locks[{index}]"), lock, KEY_BYTES_MAX)?;
        }
        let unique = self.unique.as_ref().map_or(Ok(()), Unique::check);
        unique.map_err(|invalid| invalid.within("unique"))?;
        if self.unique_ends.is_some() && self.unique.is_none() {
            return Err(InvalidField::new("unique_ends", "needs `unique`"));
        }
        if self.on_failure || self.on_cancel || self.undo {
            check_optional(
                "type",
                self.task_type.as_deref(),
                LABEL_VALUE_BYTES_MAX - FAILURE_SUFFIX.len(),
            )?;
        }
        if let Some(declared) = &self.declared {
            declared.check(self.task_type.as_deref()).map_err(|it| it.within("declared"))?;
            if declared.queue.is_some() {
                return Err(InvalidField::new(
                    "declared.queue",
                    "is only for the types of a queue",
                ));
            }
        }
        if !self.without.iter().all(|it| TaskDefaults::NAMES.contains(&it.as_str())) {
            let detail = format!("can only have {}", TaskDefaults::NAMES.join(", "));
            return Err(InvalidField::new("without", detail));
        }
        let dependencies = self.depends_on.len();
        InvalidField::check_length("depends_on", dependencies, DEPENDENCIES_MAX, "items")?;
        let payload = Payload::parse(self.payload.take(), self.payload_base64.take())?;
        Ok(CheckedTask { payload, due, priority, retry, request: self })
    }
}

fn parse_priority(number: u8) -> Result<Priority, InvalidField> {
    Priority::new(number).ok_or_else(|| {
        let detail = format!("must be an integer from 0 to 9, not {number}");
        InvalidField::new("priority", detail)
    })
}

/// The body of `PATCH /v1/tasks/{task}`. Fields that are left out do not change.
#[skip_serializing_none]
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct ChangeTaskRequest {
    /// The new payload: any JSON value of up to 1 MiB.
    #[serde(deserialize_with = "json::present")]
    pub payload: Option<Box<RawValue>>,
    /// The new payload in base64 with padding, if it is binary.
    #[schemars(extend("contentEncoding" = "base64"))]
    pub payload_base64: Option<String>,
    /// The new priority, from 0 (lowest) to 9 (highest).
    #[schemars(range(min = 0, max = 9))]
    pub priority: Option<u8>,
    /// The new earliest time to run the task, at most ten years ahead. Cannot be combined with
    /// `delay_ms`.
    #[serde(with = "OptionalRfc3339")]
    pub run_at: Option<Timestamp>,
    /// The new time to wait before the task may run, in milliseconds from now.
    #[schemars(range(min = 0, max = millis(DELAY_MAX)))]
    pub delay_ms: Option<u64>,
    /// The new maximum number of failed attempts; 0 means no limit.
    #[schemars(range(min = 0, max = ATTEMPTS_MAX))]
    pub max_attempts: Option<u32>,
    /// The new backoff after later failures.
    pub retry: Option<RetryPolicy>,
    /// The new maximum duration of an attempt, in milliseconds.
    #[schemars(range(min = 1, max = millis(DELAY_MAX)))]
    pub time_limit_ms: Option<u64>,
}

/// A valid change of a task.
#[derive(Clone, Debug)]
pub struct CheckedTaskChange {
    /// The decoded payload.
    pub payload: Option<Payload>,
    /// The new priority.
    pub priority: Option<Priority>,
    /// The new earliest time to run the task.
    pub due: Option<Due>,
    /// The new maximum number of failed attempts.
    pub max_attempts: Option<u32>,
    /// The new backoff.
    pub retry: Option<CheckedRetry>,
    /// The new maximum duration of an attempt.
    pub time_limit_ms: Option<u64>,
}

impl ChangeTaskRequest {
    /// Checks all fields. `run_at` may be at most ten years after `now`.
    ///
    /// # Errors
    /// The first invalid field.
    pub fn check(self, now: Timestamp) -> Result<CheckedTaskChange, InvalidField> {
        let Self {
            payload,
            payload_base64,
            priority,
            run_at,
            delay_ms,
            max_attempts,
            retry,
            time_limit_ms,
        } = self;
        InvalidField::check_range("max_attempts", max_attempts.unwrap_or(0), 0..=ATTEMPTS_MAX)?;
        InvalidField::check_millis("time_limit_ms", time_limit_ms.unwrap_or(1), 1, DELAY_MAX)?;
        let retry = retry.map(|retry| retry.check()).transpose();
        let has_due = run_at.is_some() || delay_ms.is_some();
        let has_payload = payload.is_some() || payload_base64.is_some();
        Ok(CheckedTaskChange {
            max_attempts,
            retry: retry.map_err(|invalid| invalid.within("retry"))?,
            time_limit_ms,
            due: has_due.then(|| Due::parse(run_at, delay_ms, now)).transpose()?,
            priority: priority.map(parse_priority).transpose()?,
            payload: has_payload.then(|| Payload::parse(payload, payload_base64)).transpose()?,
        })
    }
}

#[cfg(test)]
#[path = "fields_tests.rs"]
mod tests;
