//! Queues: their settings and statistics, bulk operations on their tasks, forecasts, and named
//! limits.

mod assign;
mod forecast;
mod keys;
mod limit;
mod sweep;
mod types;

use std::collections::BTreeMap;

use ferry_types::limits::{
    ANNOTATIONS_BYTES_MAX, ANNOTATIONS_MAX, ATTEMPTS_MAX, CONCURRENCY_MAX, DECLARED_BYTES_MAX,
    DELAY_MAX, LEASE_MAX,
};
use ferry_types::{QueueName, Timestamp};
use schemars::JsonSchema;
use serde::{Deserialize, Deserializer, Serialize};
use serde_with::skip_serializing_none;

use crate::json::OptionalRfc3339;
use crate::problem::invalid_field::millis;
use crate::{InvalidField, RetryPolicy, WaitsFor, json};

pub use assign::*;
pub use forecast::*;
pub use keys::*;
pub use limit::*;
pub use sweep::*;
pub use types::TaskDefaults;

/// The settings of a queue. `PUT /v1/queues/{queue}` resets settings that are left out to their
/// defaults, `PATCH /v1/queues/{queue}` keeps them.
#[skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct QueueSettings {
    /// The duration of a lease, in milliseconds.
    #[serde(deserialize_with = "json::or_queue_lease")]
    #[schemars(range(min = 1, max = millis(LEASE_MAX)))]
    pub lease_ms: u64,
    /// The maximum number of failed attempts. After the last one, the task is dead; 0 means no
    /// limit.
    #[serde(deserialize_with = "json::or_queue_attempts")]
    #[schemars(range(min = 0, max = ATTEMPTS_MAX))]
    pub max_attempts: u32,
    /// The maximum number of lost leases: those that expire or end with the session of their
    /// worker. After the last one, the task is dead; 0 means no limit. A lost lease is not a failed
    /// attempt.
    #[serde(deserialize_with = "json::or_queue_lost_leases")]
    #[schemars(range(min = 0, max = ATTEMPTS_MAX))]
    pub max_lost_leases: u32,
    /// The maximum duration of an attempt, in milliseconds. After that, the attempt has failed,
    /// even if its worker extends the lease. By default, there is no limit.
    #[schemars(range(min = 1, max = millis(DELAY_MAX)))]
    pub time_limit_ms: Option<u64>,
    /// The backoff of tasks after a failed attempt.
    #[serde(deserialize_with = "json::or_default")]
    pub retry: RetryPolicy,
    /// The maximum number of unfinished tasks. By default, there is no limit.
    #[schemars(range(min = 1))]
    pub max_tasks: Option<u64>,
    /// The maximum total size of the unfinished tasks, in bytes: payloads, labels, locks and
    /// selectors. By default, there is no limit.
    #[schemars(range(min = 1))]
    pub max_bytes: Option<u64>,
    /// The time to live of tasks, in milliseconds, counted from the end of their delay. After that,
    /// a task expires unless it has started. By default, there is no limit. A change also reaches
    /// the waiting tasks that have none of their own.
    #[schemars(range(min = 1, max = millis(DELAY_MAX)))]
    pub ttl_ms: Option<u64>,
    /// The time for which succeeded, cancelled and expired tasks are kept, in milliseconds. Only a
    /// full disk ends it earlier. With 0,
    /// tasks are deleted at once: a repeated ack or a request for the result returns 404.
    #[serde(deserialize_with = "json::or_result_retention")]
    #[schemars(range(min = 0, max = millis(DELAY_MAX)))]
    pub result_retention_ms: u64,
    /// The time for which dead tasks are kept, in milliseconds. By default, they are kept forever.
    #[schemars(range(min = 0, max = millis(DELAY_MAX)))]
    pub dead_retention_ms: Option<u64>,
    /// The maximum number of tasks that are leased at a time. By default, there is no limit.
    #[schemars(range(min = 1, max = CONCURRENCY_MAX))]
    pub max_concurrency: Option<u64>,
    /// The maximum rate at which tasks are leased. By default, there is no limit.
    pub rate: Option<Rate>,
    /// Has no effect, because every `rate` is exact. Never part of a response.
    #[serde(deserialize_with = "json::or_default", skip_serializing_if = "std::ops::Not::not")]
    pub exact_rate: bool,
    /// The maximum number of tasks with the same key that can be leased at a time. The default is
    /// 1, so that they run in order. For fair queues, the default is no limit.
    #[schemars(range(min = 1, max = CONCURRENCY_MAX))]
    pub key_concurrency: Option<u64>,
    /// The maximum rate at which the tasks of each key are leased. By default, there is no limit.
    pub key_rate: Option<Rate>,
    /// Makes keys take turns, regardless of the priority and age of their tasks. Tasks without a
    /// key share one turn.
    #[serde(deserialize_with = "json::or_default")]
    pub fair: bool,
    /// Refuses payloads and signals that are not sealed, and workers without the header
    /// `Ferry-Sealing`. It stays when an application stops declaring it.
    #[serde(deserialize_with = "json::or_default", skip_serializing_if = "std::ops::Not::not")]
    pub sealed: bool,
    /// The rule by which tasks are assigned to registered workers.
    #[serde(deserialize_with = "json::or_default")]
    pub assign: AssignPolicy,
    /// The queue to which tasks move when they die. They are ready there, with all their attempts.
    /// A task stays dead if that queue is missing or full, or if other tasks depend on it.
    pub dead_letter_queue: Option<QueueName>,
    /// Up to 100 texts that have no effect, such as the owner of the queue. `null` removes one.
    #[serde(deserialize_with = "annotations", skip_serializing_if = "BTreeMap::is_empty")]
    pub annotations: BTreeMap<String, String>,
    /// A text of up to 64 KiB that records what applications have declared. It stays
    /// unless a request replaces it, and only a read with `declared=true` returns it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub declared: Option<String>,
    /// The options of up to 2,000 task types, by name. A change also reaches the tasks that exist.
    /// They stay unless a request replaces them. In a `PATCH`, `null` removes one, or all.
    #[serde(deserialize_with = "types::read")]
    pub types: Option<BTreeMap<String, TaskDefaults>>,
    /// The settings of a newer node that this version does not know. A client sends them back.
    #[serde(flatten, skip_deserializing)]
    #[schemars(skip)]
    pub unknown: BTreeMap<String, serde_json::Value>,
}

impl QueueSettings {
    /// Checks that all settings have allowed values.
    ///
    /// # Errors
    /// The first invalid field.
    pub fn check(&self) -> Result<(), InvalidField> {
        InvalidField::check_millis("lease_ms", self.lease_ms, 1, LEASE_MAX)?;
        InvalidField::check_range("max_attempts", self.max_attempts, 0..=ATTEMPTS_MAX)?;
        InvalidField::check_range("max_lost_leases", self.max_lost_leases, 0..=ATTEMPTS_MAX)?;
        self.retry.check().map_err(|invalid| invalid.within("retry"))?;
        for (field, limit) in [("max_tasks", self.max_tasks), ("max_bytes", self.max_bytes)] {
            if limit == Some(0) {
                return Err(InvalidField::new(field, "must be at least 1, or null for no limit"));
            }
        }
        for (field, limit) in
            [("max_concurrency", self.max_concurrency), ("key_concurrency", self.key_concurrency)]
        {
            if let Some(limit) = limit {
                InvalidField::check_range(field, limit, 1..=CONCURRENCY_MAX)?;
            }
        }
        for (field, rate) in [("rate", self.rate), ("key_rate", self.key_rate)] {
            rate.as_ref()
                .map(Rate::frequency)
                .transpose()
                .map_err(|invalid| invalid.within(field))?;
        }
        self.assign.check()?;
        self.types.as_ref().map_or(Ok(()), types::check)?;
        let bytes = self.annotations.iter().map(|(name, value)| name.len() + value.len()).sum();
        InvalidField::check_length(
            "annotations",
            self.annotations.len(),
            ANNOTATIONS_MAX,
            "items",
        )?;
        InvalidField::check_length("annotations", bytes, ANNOTATIONS_BYTES_MAX, "bytes")?;
        let bytes = self.declared.as_ref().map_or(0, String::len);
        InvalidField::check_length("declared", bytes, DECLARED_BYTES_MAX, "bytes")?;
        if self.annotations.contains_key("") {
            return Err(InvalidField::new("annotations", "cannot have an empty name"));
        }
        for (field, limit) in [("ttl_ms", self.ttl_ms), ("time_limit_ms", self.time_limit_ms)] {
            if let Some(limit) = limit {
                InvalidField::check_millis(field, limit, 1, DELAY_MAX)?;
            }
        }
        let result = ("result_retention_ms", Some(self.result_retention_ms));
        for (field, retention) in [result, ("dead_retention_ms", self.dead_retention_ms)] {
            if let Some(retention) = retention {
                InvalidField::check_millis(field, retention, 0, DELAY_MAX)?;
            }
        }
        Ok(())
    }
}

const _: () = assert!(ANNOTATIONS_MAX == 100, "update the description of `annotations`");

fn annotations<'de, D: Deserializer<'de>>(from: D) -> Result<BTreeMap<String, String>, D::Error> {
    let all = Option::<BTreeMap<String, Option<String>>>::deserialize(from)?;
    Ok(all.into_iter().flatten().filter_map(|(name, value)| Some((name, value?))).collect())
}

impl Default for QueueSettings {
    fn default() -> Self {
        Self {
            lease_ms: 30_000,
            max_attempts: 25,
            max_lost_leases: 25,
            time_limit_ms: None,
            retry: RetryPolicy::default(),
            max_tasks: None,
            max_bytes: None,
            ttl_ms: None,
            result_retention_ms: 3_600_000,
            dead_retention_ms: None,
            max_concurrency: None,
            rate: None,
            exact_rate: false,
            key_concurrency: None,
            key_rate: None,
            fair: false,
            sealed: false,
            assign: AssignPolicy::Pull,
            dead_letter_queue: None,
            annotations: BTreeMap::new(),
            declared: None,
            types: None,
            unknown: BTreeMap::new(),
        }
    }
}

/// A queue with its settings and statistics.
#[skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct QueueDocument {
    /// The name of the queue, as in `/v1/queues/{queue}`.
    pub queue: QueueName,
    /// All settings, including defaults.
    pub settings: QueueSettings,
    /// True while the queue is paused, so that none of its tasks are leased.
    #[serde(default)]
    pub paused: bool,
    /// The keys for which it is paused. Left out without the permission `read`, and in responses that
    /// change the queue.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub paused_keys: Vec<String>,
    /// The number of tasks in each state.
    pub counts: StateCounts,
    /// Set if a full disk has ended retentions early. Tasks that finished before this time may be missing.
    /// Left out in responses that change the queue.
    #[serde(default, with = "OptionalRfc3339")]
    pub complete_since: Option<Timestamp>,
    /// The size of all unfinished tasks in bytes, as `max_bytes` counts it.
    pub bytes: u64,
    /// The time since the oldest ready task was enqueued, in milliseconds; left out if no task is
    /// ready.
    pub oldest_ready_age_ms: Option<u64>,
    /// The reason why no ready task is leased. Left out if tasks can be leased or none is ready, and
    /// in responses that change the queue.
    pub waits_for: Option<WaitsFor>,
    /// The current throughput. Left out in responses that change an existing queue, because a
    /// repeated write returns the first response.
    pub rates: Option<QueueRates>,
}

/// The number of tasks in each state.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct StateCounts {
    /// Waiting for their `run_at` or `delay_ms`.
    pub scheduled: u64,
    /// Waiting for the tasks that they depend on.
    pub blocked: u64,
    /// Waiting for a worker.
    pub ready: u64,
    /// Leased to a worker.
    pub leased: u64,
    /// Waiting for their next attempt after a failure.
    pub retrying: u64,
    /// Completed by a worker, and still kept.
    pub succeeded: u64,
    /// Out of attempts, or given up by their worker.
    pub dead: u64,
    /// Cancelled by a client, or because a task that they depend on failed.
    pub cancelled: u64,
    /// Not leased when their time to live (`ttl_ms`) ended.
    pub expired: u64,
}

impl StateCounts {
    /// Returns the number of tasks that have not ended.
    pub const fn unfinished(&self) -> u64 {
        self.scheduled + self.blocked + self.ready + self.leased + self.retrying
    }
}

/// The throughput of a queue over the last minute, as measured by the node that answers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct QueueRates {
    /// Enqueued tasks per second.
    pub enqueue_per_second: f64,
    /// Completed tasks per second.
    pub ack_per_second: f64,
}

/// A page of queues, sorted by name.
#[skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct QueueList {
    /// Up to `limit` queues with their settings and statistics.
    pub queues: Vec<QueueDocument>,
    /// The `page_token` of the next page; left out on the last page.
    pub next_page_token: Option<String>,
}

#[cfg(test)]
mod tests {
    use super::*;

    fn settings(json: &str) -> serde_json::Result<QueueSettings> {
        serde_json::from_str(json)
    }

    #[test]
    fn missing_and_null_settings_have_defaults() {
        assert_eq!(settings("{}").expect("valid"), QueueSettings::default());
        let json = r#"{"max_tasks": null, "dead_retention_ms": null, "retry": {"jitter": 0}}"#;
        let retry = RetryPolicy { jitter: 0.0, ..RetryPolicy::default() };
        assert_eq!(settings(json).expect("valid"), QueueSettings { retry, ..Default::default() });
    }

    #[test]
    fn unknown_setting_is_rejected_by_name() {
        for json in [r#"{"lease": 1}"#, r#"{"retry": {"lease": 1}}"#] {
            let message = settings(json).expect_err("unknown field").to_string();
            assert!(message.starts_with("unknown field `lease`, expected"), "{message}");
        }
    }

    #[test]
    fn setting_out_of_range_is_rejected_with_its_limits() {
        let cases = [
            (r#"{"lease_ms": 0}"#, "`lease_ms` must be an integer from 1 to 43200000, not 0"),
            (r#"{"max_attempts": 1000001}"#, "`max_attempts` must be an integer from 0 to 1000000"),
            (r#"{"max_lost_leases": 1000001}"#, "`max_lost_leases` must be an integer from 0 to"),
            (
                r#"{"time_limit_ms": 0}"#,
                "`time_limit_ms` must be an integer from 1 to 315360000000",
            ),
            (r#"{"ttl_ms": 0}"#, "`ttl_ms` must be an integer from 1 to 315360000000, not 0"),
            (r#"{"max_tasks": 0}"#, "`max_tasks` must be at least 1, or null for no limit"),
            (r#"{"max_bytes": 0}"#, "`max_bytes` must be at least 1, or null for no limit"),
            (r#"{"retry": {"jitter": 2}}"#, "`retry.jitter` must be a number from 0 to 1, not 2"),
            (
                r#"{"result_retention_ms": 315360000001}"#,
                "`result_retention_ms` must be an integer from 0 to 315360000000",
            ),
        ];
        for (json, expected) in cases {
            let error = settings(json).expect("well-formed").check().expect_err("out of range");
            assert!(error.to_string().starts_with(expected), "{error}");
        }
    }

    #[test]
    fn queue_survives_a_round_trip() {
        let document = QueueDocument {
            queue: "mail".parse().expect("valid"),
            settings: QueueSettings::default(),
            paused: false,
            paused_keys: Vec::new(),
            counts: StateCounts { ready: 2, ..Default::default() },
            bytes: 10,
            oldest_ready_age_ms: Some(7),
            waits_for: None,
            rates: Some(QueueRates { enqueue_per_second: 0.5, ack_per_second: 0.0 }),
            complete_since: None,
        };
        let json = serde_json::to_string(&document).expect("a document has a JSON form");
        assert_eq!(
            json,
            r#"{"queue":"mail","settings":{"lease_ms":30000,"max_attempts":25,"max_lost_leases":25,"retry":{"initial_ms":1000,"multiplier":2.0,"max_ms":3600000,"jitter":0.1},"result_retention_ms":3600000,"fair":false,"assign":"pull"},"paused":false,"counts":{"scheduled":0,"blocked":0,"ready":2,"leased":0,"retrying":0,"succeeded":0,"dead":0,"cancelled":0,"expired":0},"bytes":10,"oldest_ready_age_ms":7,"rates":{"enqueue_per_second":0.5,"ack_per_second":0.0}}"#
        );
        assert_eq!(serde_json::from_str::<QueueDocument>(&json).expect("valid"), document);
    }
}
