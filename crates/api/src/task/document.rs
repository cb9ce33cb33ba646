//! A task as the API returns it.

use std::collections::BTreeMap;
use std::mem::swap;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use ferry_types::{FailureId, LogIndex, QueueName, TaskId, TaskRef, Timestamp, WorkflowId};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use serde_with::skip_serializing_none;

use crate::json::maps::{Labels, Resources};
use crate::json::{self, OptionalRfc3339, Rfc3339};
use crate::{
    FailedTask, FiringDocument, LeaseDocument, NewTask, OnDependencyFailure, ReportDocument,
    RetryPolicy, TaskDefaults, TaskState, Unique, UniqueEnd, WaitsFor, Wake,
};

/// A task. Fields that are not set are left out.
#[skip_serializing_none]
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct TaskDocument {
    /// The id, as in `/v1/tasks/{task}`.
    pub id: TaskId,
    /// The idempotency key for other services. It is unique among clusters, and retries, restores
    /// and imports keep it. A task that starts over gets a new one. The response to an enqueue or
    /// a change may lack it.
    pub job_key: Option<String>,
    /// The name of its queue.
    pub queue: QueueName,
    /// The current state.
    pub state: TaskState,
    /// The priority, from 0 (lowest) to 9 (highest).
    #[schemars(range(max = 9))]
    pub priority: u8,
    /// The number of attempts since the task was enqueued or an operator last retried it. Released
    /// leases do not count.
    pub attempt: u32,
    /// The maximum number of failed attempts, unless the queue's applies.
    pub max_attempts: Option<u32>,
    /// The number of attempts whose lease expired or ended with the session of its worker; left out
    /// if it is 0. They do not count towards `max_attempts`.
    #[serde(default, skip_serializing_if = "json::is_zero")]
    pub lost_leases: u32,
    /// The maximum number of lost leases, unless the queue's applies.
    pub max_lost_leases: Option<u32>,
    /// The time of the enqueue, or at which the task last started over.
    #[serde(with = "Rfc3339")]
    pub enqueued_at: Timestamp,
    /// The time of the enqueue; left out unless the task has started over.
    #[serde(default, with = "OptionalRfc3339")]
    pub first_enqueued_at: Option<Timestamp>,
    /// The time from which the task may run, including its backoff; left out if it is
    /// `enqueued_at`.
    #[serde(default, with = "OptionalRfc3339")]
    pub run_at: Option<Timestamp>,
    /// The start of the latest attempt.
    #[serde(default, with = "OptionalRfc3339")]
    pub started_at: Option<Timestamp>,
    /// The start of the first attempt; left out until there is a later one.
    #[serde(default, with = "OptionalRfc3339")]
    pub first_started_at: Option<Timestamp>,
    /// The queue in which the task has died, if it is in the dead-letter queue of that one.
    pub moved_from: Option<QueueName>,
    /// The number of its attempts before it came to this dead-letter queue.
    pub earlier_attempts: Option<u32>,
    /// The time at which the task ended.
    #[serde(default, with = "OptionalRfc3339")]
    pub finished_at: Option<Timestamp>,
    /// The error of the last failed attempt: the message of a nack, or the reason why its lease
    /// ended.
    pub last_error: Option<String>,
    /// The result that the worker returned with its ack: any JSON value.
    #[serde(default, deserialize_with = "json::present")]
    pub result: Option<Box<RawValue>>,
    /// The last progress and log that a worker has reported.
    pub report: Option<ReportDocument>,
    /// The payload, if it is JSON.
    #[serde(default, deserialize_with = "json::present")]
    pub payload: Option<Box<RawValue>>,
    /// The payload in base64, if it is not JSON.
    #[schemars(extend("contentEncoding" = "base64"))]
    pub payload_base64: Option<String>,
    /// The type that the producer gave the task.
    #[serde(rename = "type")]
    pub task_type: Option<String>,
    /// The labels that the producer gave the task.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty", with = "Labels")]
    pub labels: BTreeMap<String, String>,
    /// The duration of a lease in milliseconds, unless the queue's applies.
    pub lease_ms: Option<u64>,
    /// The maximum duration of an attempt in milliseconds, unless the queue's applies.
    pub time_limit_ms: Option<u64>,
    /// The time to live, in milliseconds, counted from the end of the delay.
    pub ttl_ms: Option<u64>,
    /// The backoff after a nack, unless the queue's applies.
    pub retry: Option<RetryPolicy>,
    /// The W3C trace context of the enqueue.
    pub traceparent: Option<String>,
    /// The key that the task shares with other tasks of its queue.
    pub key: Option<String>,
    /// The locks that the task holds while it is leased.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub locks: Vec<String>,
    /// The key that prevents the task from being enqueued twice.
    pub unique: Option<Unique>,
    /// The event at which the task gives up its unique key earlier.
    pub unique_ends: Option<UniqueEnd>,
    /// The tasks that this one depends on, including finished ones.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub depends_on: Vec<TaskId>,
    /// The reaction to a dependency that does not succeed; left out if it is `cancel`.
    #[serde(default, skip_serializing_if = "OnDependencyFailure::is_default")]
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
    /// True if its failure task undoes its work, so that a retry must discard its records.
    #[serde(
        default,
        skip_serializing_if = "std::ops::Not::not",
        deserialize_with = "json::or_default"
    )]
    pub undo: bool,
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
    /// The options that the call has not set, each with its origin: `function` for the declaration in
    /// the queue's `types`, `producer` for the field `declared`, or `queue`. `handlers` stands for
    /// `on_failure`, `on_cancel` and `undo`. A dequeue leaves this out.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub inherited: BTreeMap<String, String>,
    /// The resources that the task uses while it is leased.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty", with = "Resources")]
    pub resources: BTreeMap<String, u64>,
    /// The labels that a worker must have to run the task.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty", with = "Labels")]
    pub selector: BTreeMap<String, String>,
    /// The id of the workflow, if the task belongs to one.
    pub workflow: Option<WorkflowId>,
    /// The name of the task within its workflow.
    #[serde(rename = "ref")]
    pub task_ref: Option<TaskRef>,
    /// The dead task for whose retry its workflow waits, once no other task of that can run.
    /// `last_error` is then the error of that task. Only `result` and `watch` return it.
    pub stalled_by: Option<TaskId>,
    /// The firing of a schedule that created the task.
    pub firing: Option<FiringDocument>,
    /// The task that has died, expired or been cancelled, if this is a failure task.
    pub failed: Option<FailedTask>,
    /// The number of its records; left out if it is 0.
    #[serde(default, skip_serializing_if = "json::is_zero")]
    pub records: u32,
    /// The number of children that it has started, including those that ran again; left out if it is 0.
    #[serde(default, skip_serializing_if = "json::is_zero")]
    pub children: u32,
    /// The number of those that have not ended; left out if it is 0. The children of a request with `summed` end
    /// together.
    #[serde(default, skip_serializing_if = "json::is_zero")]
    pub unfinished_children: u32,
    /// The number of the last chunk of its output; left out without one.
    pub last_chunk: Option<u64>,
    /// The task that has started this one as its child.
    pub parent: Option<TaskId>,
    /// Set while it waits in a durable step.
    pub wake: Option<Wake>,
    /// True if the task is leased, and dead if this attempt fails.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub last_attempt: bool,
    /// The current lease. A cancelled task keeps it until its worker has been notified or the lease
    /// has expired.
    pub lease: Option<LeaseDocument>,
    /// The log index of the latest change.
    pub index: LogIndex,
    /// True if the task existed already and owns the unique key of the request. Only the response
    /// to an enqueue has this field.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub existed: bool,
    /// The reason why the task is not leased. Only `GET /v1/tasks/{task}` returns it.
    pub waits_for: Option<WaitsFor>,
    /// The group of failures of its last error. Only `GET /v1/tasks/{task}` returns it.
    pub failure: Option<FailureId>,
}

impl TaskDocument {
    /// Returns the time of the enqueue, even if the task has started over.
    pub fn created_at(&self) -> Timestamp {
        self.first_enqueued_at.unwrap_or(self.enqueued_at)
    }

    /// Returns the [`job_key`](Self#structfield.job_key) of a task that was leased or read.
    pub fn job_key(&self) -> String {
        self.job_key.clone().unwrap_or_else(|| ferry_types::job_key(self.id, 0, self.enqueued_at))
    }

    /// Returns the job key up to its `@`. The keys of steps and of webhooks begin with it, and must
    /// be equal in the workers of all releases.
    pub fn short_job_key(&self) -> String {
        let mut key = self.job_key();
        key.truncate(key.find('@').unwrap_or(key.len()));
        key
    }

    /// Decodes the payload, or returns `None` if it is JSON or malformed.
    pub fn payload_bytes(&self) -> Option<Vec<u8>> {
        BASE64_STANDARD.decode(self.payload_base64.as_ref()?).ok()
    }

    /// Returns the request that enqueues a task with the same payload and options. It inherits those
    /// that this task does.
    pub fn into_new_task(mut self) -> NewTask {
        let mut declared = TaskDefaults::default();
        for (option, source) in &self.inherited {
            match option.as_str() {
                "max_attempts" => declared.max_attempts = self.max_attempts.take(),
                "max_lost_leases" => declared.max_lost_leases = self.max_lost_leases.take(),
                "retry" => declared.retry = self.retry.take(),
                "lease_ms" => declared.lease_ms = self.lease_ms.take(),
                "time_limit_ms" => declared.time_limit_ms = self.time_limit_ms.take(),
                "ttl_ms" => declared.ttl_ms = self.ttl_ms.take().filter(|_| source != "queue"),
                "handlers" => {
                    swap(&mut declared.on_failure, &mut self.on_failure);
                    swap(&mut declared.on_cancel, &mut self.on_cancel);
                    swap(&mut declared.undo, &mut self.undo);
                }
                _ => {}
            }
        }
        // Without `..Default::default()`, a new option does not compile until it is copied here.
        NewTask {
            payload: self.payload,
            payload_base64: self.payload_base64,
            priority: Some(self.priority),
            run_at: self.run_at,
            delay_ms: None,
            max_attempts: self.max_attempts,
            max_lost_leases: self.max_lost_leases,
            lease_ms: self.lease_ms,
            time_limit_ms: self.time_limit_ms,
            ttl_ms: self.ttl_ms,
            retry: self.retry,
            task_type: self.task_type,
            labels: self.labels,
            key: self.key,
            locks: self.locks,
            unique: self.unique,
            unique_ends: self.unique_ends,
            on_failure: self.on_failure,
            on_cancel: self.on_cancel,
            undo: self.undo,
            declared: (declared != TaskDefaults::default()).then(|| Box::new(declared)),
            without: self.without,
            keeps_queue: self.keeps_queue,
            depends_on: self.depends_on,
            on_dependency_failure: self.on_dependency_failure,
            resources: self.resources,
            selector: self.selector,
        }
    }
}
