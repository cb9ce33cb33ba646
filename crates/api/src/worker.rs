//! Workers: their capacity, sessions and leases.

use std::collections::{BTreeMap, BTreeSet};

use ferry_types::limits::{
    PROCESS_BYTES_MAX, SESSION_DEFAULT, SESSION_MAX, SESSION_MIN, WORKER_QUEUES_MAX,
    WORKER_SLOTS_MAX,
};
use ferry_types::{LeaseId, QueueName, TaskId, Timestamp, WorkerName};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_with::skip_serializing_none;

use crate::json::OptionalRfc3339;
use crate::json::maps::{Labels, Resources};
use crate::problem::invalid_field::millis;
use crate::{InvalidField, json};

/// The registration of a worker: the body of `PUT /v1/workers/{worker}`. It may be left out.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct WorkerSettings {
    /// The queues from which tasks are assigned to the worker, without duplicates. The worker can
    /// dequeue from any queue.
    #[serde(deserialize_with = "json::or_default")]
    #[schemars(length(max = WORKER_QUEUES_MAX))]
    pub queues: Vec<QueueName>,
    /// The maximum number of tasks that the worker runs at a time.
    #[serde(deserialize_with = "json::or_worker_slots")]
    #[schemars(range(min = 1, max = WORKER_SLOTS_MAX))]
    pub slots: u32,
    /// The resources that the worker has for its tasks.
    #[serde(skip_serializing_if = "BTreeMap::is_empty", with = "Resources")]
    pub resources: BTreeMap<String, u64>,
    /// The labels by which tasks select their worker.
    #[serde(skip_serializing_if = "BTreeMap::is_empty", with = "Labels")]
    pub labels: BTreeMap<String, String>,
    /// The time without a heartbeat after which the session ends, in milliseconds.
    #[serde(deserialize_with = "json::or_session")]
    #[schemars(range(min = millis(SESSION_MIN), max = millis(SESSION_MAX)))]
    pub session_ms: u64,
    /// A random text of up to 64 bytes that all workers of one process share. The process then gets
    /// no suspect beside another task that has lost a lease.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub process: Option<String>,
}

impl WorkerSettings {
    /// Checks that all fields have allowed values.
    ///
    /// # Errors
    /// The first invalid field.
    pub fn check(&self) -> Result<(), InvalidField> {
        InvalidField::check_length("queues", self.queues.len(), WORKER_QUEUES_MAX, "items")?;
        let mut seen = BTreeSet::new();
        if let Some(index) = self.queues.iter().position(|queue| !seen.insert(queue)) {
            let detail = format!("repeats {}; name each queue once", self.queues[index]);
            return Err(InvalidField::new(format!("queues[{index}]"), detail));
        }
        InvalidField::check_range("slots", self.slots, 1..=WORKER_SLOTS_MAX)?;
        let bytes = self.process.as_ref().map_or(0, String::len);
        InvalidField::check_length("process", bytes, PROCESS_BYTES_MAX, "bytes")?;
        Resources::check(&self.resources)?;
        Labels::check("labels", &self.labels)?;
        InvalidField::check_millis("session_ms", self.session_ms, millis(SESSION_MIN), SESSION_MAX)
    }
}

impl Default for WorkerSettings {
    fn default() -> Self {
        Self {
            queues: Vec::new(),
            slots: 1,
            resources: BTreeMap::new(),
            labels: BTreeMap::new(),
            session_ms: millis(SESSION_DEFAULT),
            process: None,
        }
    }
}

/// A worker with its session and load. If it is not registered, only `worker`, `queues`, `draining`,
/// `load`, `oldest_lease_at` and `leases` have a meaning.
#[skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct WorkerDocument {
    /// The name of the worker, as in `/v1/workers/{worker}`.
    pub worker: WorkerName,
    /// False if the worker dequeues tasks without being registered.
    #[serde(default)]
    pub registered: bool,
    /// The number of the session. Later sessions have larger numbers, across all workers.
    pub session: u64,
    /// The queues from which tasks are assigned to the worker; if it is not registered, those of its
    /// latest long poll.
    pub queues: Vec<QueueName>,
    /// The maximum number of tasks that the worker runs at a time.
    pub slots: u32,
    /// The resources that the worker has for its tasks.
    #[serde(default, with = "Resources")]
    pub resources: BTreeMap<String, u64>,
    /// The labels by which tasks select their worker.
    #[serde(default, with = "Labels")]
    pub labels: BTreeMap<String, String>,
    /// The time without a heartbeat after which the session ends, in milliseconds.
    pub session_ms: u64,
    /// True if the worker gets no new tasks until it resumes or registers again.
    pub draining: bool,
    /// The slots and resources in use.
    pub load: WorkerLoad,
    /// The start of its oldest lease; left out if it has none.
    #[serde(default, with = "OptionalRfc3339")]
    pub oldest_lease_at: Option<Timestamp>,
    /// The current leases. Only `GET /v1/workers/{worker}` returns them.
    pub leases: Option<Vec<WorkerLease>>,
}

/// The slots and resources that a worker's leases use.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct WorkerLoad {
    /// The number of leases. Each uses one slot, or waits for one.
    pub slots: u64,
    /// The sum of the resources that the leased tasks use, by name.
    #[serde(default, with = "Resources")]
    pub resources: BTreeMap<String, u64>,
}

/// A task that a worker has leased.
#[skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct WorkerLease {
    /// The id with which the lease is settled.
    pub lease: LeaseId,
    /// The id of the leased task.
    pub task: TaskId,
    /// The queue of the task.
    pub queue: QueueName,
    /// The type that the producer gave the task.
    #[serde(rename = "type")]
    pub task_type: Option<String>,
    /// The start of the lease.
    #[serde(default, with = "OptionalRfc3339")]
    pub started_at: Option<Timestamp>,
}

/// A page of workers, sorted by name.
#[skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct WorkerList {
    /// Up to `limit` workers, without their leases.
    pub workers: Vec<WorkerDocument>,
    /// The `page_token` of the next page; left out on the last page.
    pub next_page_token: Option<String>,
}

/// The session of a worker after a heartbeat.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Heartbeat {
    /// The worker that sent the heartbeat.
    pub worker: WorkerName,
    /// The number of the session. It changes when the worker registers again after its session has
    /// ended.
    pub session: u64,
    /// The time without another heartbeat after which the session ends, in milliseconds.
    pub session_ms: u64,
    /// True if the worker gets no new tasks until it registers again.
    pub draining: bool,
}

#[cfg(test)]
mod tests {
    use super::*;

    fn settings(json: &str) -> WorkerSettings {
        serde_json::from_str(json).expect("well-formed")
    }

    #[test]
    fn missing_settings_have_valid_defaults() {
        assert_eq!(settings("{}"), WorkerSettings::default());
        assert_eq!(settings("{}").check(), Ok(()));
    }

    #[test]
    fn invalid_settings_are_rejected() {
        let many: Vec<String> = (0..17).map(|name| format!("\"r{name}\":1")).collect();
        let many = format!(r#"{{"resources":{{{}}}}}"#, many.join(","));
        for (json, expected) in [
            (r#"{"queues":["a","b","a"]}"#, "`queues[2]` repeats a; name each queue once"),
            (r#"{"slots":1001}"#, "`slots` must be an integer from 1 to 1000, not 1001"),
            (r#"{"session_ms":999}"#, "`session_ms` must be an integer from 1000 to 600000, not"),
            (r#"{"resources":{"":1}}"#, "`resources` must not have an empty key"),
            (
                r#"{"resources":{"cpu":1000000000000001}}"#,
                "`resources.cpu` must be an integer from 0 to 1000000000000000, not",
            ),
            (&many, "`resources` must have at most 16 resources, not 17"),
            (r#"{"labels":{"":"x"}}"#, "`labels` must not have an empty key"),
        ] {
            let error = settings(json).check().expect_err("out of range").to_string();
            assert!(error.starts_with(expected), "{error}");
        }
        for json in [
            r#"{"resources":{"cpu":-1}}"#,
            r#"{"resources":{"cpu":1.5}}"#,
            r#"{"resources":{"cpu":1,"cpu":2}}"#,
            r#"{"labels":{"a":"b","a":"c"}}"#,
            r#"{"queues":["../etc"]}"#,
            r#"{"slot":1}"#,
        ] {
            assert!(serde_json::from_str::<WorkerSettings>(json).is_err(), "{json}");
        }
    }
}
