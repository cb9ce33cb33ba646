use std::borrow::Cow;
use std::time::Duration;

use ferry_types::limits::{
    DEQUEUE_MAX, DEQUEUE_QUEUES_MAX, DEQUEUE_WAIT_MAX, LEASE_MAX, SETTLE_MAX,
};
use ferry_types::{QueueName, WorkerName};
use schemars::{JsonSchema, Schema, SchemaGenerator};
use serde::{Deserialize, Serialize};
use serde_with::skip_serializing_none;

use crate::problem::invalid_field::millis;
use crate::{InvalidField, SettledItem, Settlement, TaskDocument, json};

/// The body of `POST /v1/dequeue` and, without `queues`, of `POST /v1/queues/{queue}/dequeue`.
#[skip_serializing_none]
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
#[schemars(rename = "DequeueFromRequest", extend("required" = ["queues"]))]
pub struct DequeueRequest {
    /// The queues to lease tasks from, in this order. Queues that do not exist are skipped.
    #[serde(skip_serializing_if = "Vec::is_empty", deserialize_with = "json::or_default")]
    #[schemars(length(min = 1, max = DEQUEUE_QUEUES_MAX))]
    pub queues: Vec<QueueName>,
    /// The maximum number of tasks to lease.
    #[serde(deserialize_with = "json::or_dequeue_max")]
    #[schemars(range(min = 1, max = DEQUEUE_MAX))]
    pub max: u32,
    /// The maximum time to wait for a task if none is ready, in milliseconds. If enqueues create
    /// queues, the dequeue also waits for a queue that does not exist yet.
    #[serde(deserialize_with = "json::or_default")]
    #[schemars(range(min = 0, max = millis(DEQUEUE_WAIT_MAX)))]
    pub wait_ms: u64,
    /// The duration of the leases, in milliseconds. By default, the setting of the task or its
    /// queue.
    #[schemars(range(min = 1, max = millis(LEASE_MAX)))]
    pub lease_ms: Option<u64>,
    /// The name of the worker. Only a registered worker can lease tasks with `resources` or a
    /// `selector`.
    pub worker: Option<WorkerName>,
    /// Leases to settle before new tasks are leased.
    #[serde(skip_serializing_if = "Vec::is_empty", deserialize_with = "json::or_default")]
    #[schemars(length(max = SETTLE_MAX))]
    pub settle: Vec<Settlement>,
    /// Leases the following tasks of a key too, in order, although the key has one lease at a time.
    /// Its other tasks wait until all of these leases have ended.
    #[serde(deserialize_with = "json::or_default", skip_serializing_if = "std::ops::Not::not")]
    pub key_batch: bool,
    /// Rules for a task whose lease expires, or is released as lost.
    pub on_loss: Option<OnLoss>,
    /// Ends the wait when one of the queues is deleted, and never waits for the creation of one.
    #[serde(deserialize_with = "json::or_default", skip_serializing_if = "std::ops::Not::not")]
    pub ends_on_delete: bool,
    /// The tasks may wait in the worker. If a lease then has `time_limit_ms`, that limit begins only
    /// with the `running_ms` of an extension.
    #[serde(deserialize_with = "json::or_default", skip_serializing_if = "std::ops::Not::not")]
    pub ahead: bool,
    /// The number of the `max` tasks for which the worker has no free slot. They are leased only while all
    /// tasks may wait, which then count as `ahead`. Without any free slot, `wait_ms` is ignored.
    #[schemars(range(min = 0, max = DEQUEUE_MAX))]
    pub waiting: Option<u32>,
}

/// Rules for a task that loses its lease.
#[skip_serializing_none]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
pub struct OnLoss {
    /// From this attempt on, the task goes behind the others of its priority. A key with one lease at
    /// a time keeps its order. By default, the task keeps its place.
    pub yield_after: Option<u32>,
    /// If the attempt is its last, its time to live in the dead-letter queue counts from the move.
    #[serde(deserialize_with = "json::or_default", skip_serializing_if = "std::ops::Not::not")]
    pub restart_ttl: bool,
    /// The task is ready again, and not dead, if its dead-letter queue is missing or full.
    #[serde(deserialize_with = "json::or_default", skip_serializing_if = "std::ops::Not::not")]
    pub stay: bool,
}

/// The schema of a [`DequeueRequest`] whose queue is in the path.
pub(crate) struct DequeueFromOneQueue;

impl JsonSchema for DequeueFromOneQueue {
    fn schema_name() -> Cow<'static, str> {
        "DequeueRequest".into()
    }

    fn json_schema(generator: &mut SchemaGenerator) -> Schema {
        let mut schema = DequeueRequest::json_schema(generator);
        schema.remove("required");
        schema.insert("description".into(), "Options for a dequeue from one queue.".into());
        if let Some(properties) = schema.get_mut("properties").and_then(|all| all.as_object_mut()) {
            properties.remove("queues");
        }
        schema
    }
}

/// A [`DequeueRequest`] whose fields are valid.
#[derive(Clone, Debug)]
pub struct CheckedDequeue {
    /// The queues to lease tasks from, in this order.
    pub queues: Vec<QueueName>,
    /// The maximum number of tasks to lease.
    pub max: u32,
    /// The maximum time to wait for a task if none is ready.
    pub wait: Duration,
    /// The duration of the leases. By default, the setting of the task or its queue.
    pub lease_ms: Option<u64>,
    /// The name of the worker, if the request has one.
    pub worker: Option<WorkerName>,
    /// Leases to settle before new tasks are leased.
    pub settle: Vec<Settlement>,
    /// True to lease several tasks of a key.
    pub key_batch: bool,
    /// Rules for a task that loses its lease.
    pub on_loss: Option<OnLoss>,
    /// True to end the wait when a queue is deleted.
    pub ends_on_delete: bool,
    /// True if the tasks may wait in the worker.
    pub ahead: bool,
    /// The number of the `max` tasks for which the worker has no free slot.
    pub waiting: u32,
}

/// The leased tasks, and the results of the settlements in the request.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct DequeueResponse {
    /// The leased tasks, each with its payload and lease; empty if none was ready in time.
    pub tasks: Vec<TaskDocument>,
    /// The result of each settlement, in the order of the request; left out if there were none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub settled: Vec<SettledItem>,
}

impl DequeueRequest {
    /// Checks all fields. `queue` is the queue in the path, if the route has one.
    ///
    /// # Errors
    /// The first invalid field.
    pub fn check(self, queue: Option<QueueName>) -> Result<CheckedDequeue, InvalidField> {
        let queues = match queue {
            Some(queue) if self.queues.is_empty() => vec![queue],
            Some(_) => {
                let detail = "is only allowed in POST /v1/dequeue; here the path names the queue";
                return Err(InvalidField::new("queues", detail));
            }
            None => self.queues,
        };
        InvalidField::check_items("queues", queues.len(), DEQUEUE_QUEUES_MAX)?;
        InvalidField::check_range("max", self.max, 1..=DEQUEUE_MAX)?;
        let waiting = self.waiting.unwrap_or(0);
        InvalidField::check_range("waiting", waiting, 0..=DEQUEUE_MAX)?;
        InvalidField::check_millis("wait_ms", self.wait_ms, 0, DEQUEUE_WAIT_MAX)?;
        if let Some(lease) = self.lease_ms {
            InvalidField::check_millis("lease_ms", lease, 1, LEASE_MAX)?;
        }
        Ok(CheckedDequeue {
            queues,
            max: self.max,
            wait: Duration::from_millis(self.wait_ms),
            lease_ms: self.lease_ms,
            worker: self.worker,
            settle: Settlement::check_all(self.settle)?,
            key_batch: self.key_batch,
            on_loss: self.on_loss,
            ends_on_delete: self.ends_on_delete,
            ahead: self.ahead,
            waiting,
        })
    }
}

impl Default for DequeueRequest {
    fn default() -> Self {
        Self {
            queues: Vec::new(),
            max: 1,
            wait_ms: 0,
            lease_ms: None,
            worker: None,
            settle: Vec::new(),
            key_batch: false,
            ends_on_delete: false,
            on_loss: None,
            ahead: false,
            waiting: None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(json: &str, queue: Option<&str>) -> Result<CheckedDequeue, InvalidField> {
        let queue = queue.map(|name| name.parse().expect("valid"));
        serde_json::from_str::<DequeueRequest>(json).expect("well-formed").check(queue)
    }

    #[test]
    fn missing_fields_have_defaults() {
        let checked = check("{}", Some("mail")).expect("valid");
        assert_eq!((checked.max, checked.wait), (1, Duration::ZERO));
        assert_eq!(checked.queues, ["mail".parse().expect("valid")]);
        let json = r#"{"queues": ["a", "b"], "wait_ms": 60000, "max": 1000}"#;
        assert_eq!(check(json, None).expect("valid").queues.len(), 2);
    }

    #[test]
    fn value_out_of_range_is_rejected_with_its_limits() {
        for (json, expected) in [
            (r#"{"max": 0}"#, "`max` must be an integer from 1 to 1000, not 0"),
            (r#"{"wait_ms": 60001}"#, "`wait_ms` must be an integer from 0 to 60000, not 60001"),
            (r#"{"lease_ms": 0}"#, "`lease_ms` must be an integer from 1 to 43200000, not 0"),
            (
                r#"{"queues": ["a"]}"#,
                "`queues` is only allowed in POST /v1/dequeue; here the path names the queue",
            ),
            (
                r#"{"settle": [{"lease": "l1.1", "action": "extend", "lease_ms": 0}]}"#,
                "`settle[0].lease_ms` must be an integer from 1 to 43200000, not 0",
            ),
        ] {
            let error = check(json, Some("mail")).expect_err("out of range");
            assert_eq!(error.to_string(), expected);
        }
        let none = check("{}", None).expect_err("no queue");
        assert_eq!(none.to_string(), "`queues` must have 1 to 100 items, not 0");
        let many = format!(r#"{{"queues": [{}]}}"#, vec![r#""a""#; 101].join(","));
        let many = check(&many, None).expect_err("too many queues");
        assert_eq!(many.to_string(), "`queues` must have 1 to 100 items, not 101");
    }

    #[test]
    fn malformed_fields_are_rejected() {
        for (json, expected) in [
            (r#"{"queues": ["../etc"]}"#, "a queue name must be"),
            (r#"{"worker": "a b"}"#, "a worker name must be"),
            (r#"{"max": -1}"#, "invalid value: integer `-1`, expected u32"),
            (r#"{"wait": 1}"#, "unknown field `wait`, expected one of"),
        ] {
            let error = serde_json::from_str::<DequeueRequest>(json).expect_err("malformed");
            assert!(error.to_string().starts_with(expected), "{json}: {error}");
        }
    }
}
