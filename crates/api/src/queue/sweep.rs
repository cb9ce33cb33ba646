use ferry_types::{QueueName, Timestamp};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_with::skip_serializing_none;
use strum::{IntoStaticStr, VariantArray};

use crate::json::{self, Rfc3339};
use crate::{Code, InvalidField, OldRecords, TaskFilter};

/// The body of `POST /v1/queues/{queue}/purge`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct PurgeRequest {
    /// The state of the tasks to delete.
    pub state: PurgedState,
}

/// The tasks that a purge deletes. Leased tasks are never deleted.
#[derive(
    Clone,
    Copy,
    Debug,
    PartialEq,
    Eq,
    Serialize,
    Deserialize,
    JsonSchema,
    IntoStaticStr,
    strum::VariantNames,
    VariantArray,
)]
#[serde(rename_all = "snake_case")]
#[strum(serialize_all = "snake_case")]
pub enum PurgedState {
    /// Tasks that wait for a worker.
    Ready,
    /// Tasks that have used all their attempts, or that a worker marked as dead.
    Dead,
    /// All tasks that are not leased, including finished ones.
    All,
}

impl PurgedState {
    /// All variants, including [`PurgedState::All`].
    pub const ALL: &[Self] = Self::VARIANTS;

    /// The state as it is written in JSON.
    pub const fn as_str(self) -> &'static str {
        <Self as strum::VariantNames>::VARIANTS[self as usize]
    }
}

/// The response to `POST /v1/queues/{queue}/purge`.
#[skip_serializing_none]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Purged {
    /// The number of deleted tasks.
    pub purged: u64,
    /// The matching tasks that were left alone; left out if there are none.
    pub skipped: Option<Skipped>,
}

/// The numbers of tasks that a bulk operation has left alone, by reason.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[non_exhaustive]
pub struct Skipped {
    /// Failure tasks and their children. A filter with `type` includes them.
    pub failure_tasks: u64,
    /// Dead tasks whose failure a handler or a parent has dealt with. See `records`.
    pub handled: u64,
    /// Tasks whose state does not allow the change, such as leased ones.
    pub wrong_state: u64,
    /// Tasks without a record of `from_step`. A plain retry runs that step.
    pub no_such_step: u64,
    /// Dead letters whose own queue is full.
    pub queue_full: u64,
    /// Tasks whose target the API key may not use.
    pub forbidden: u64,
    /// Tasks that cannot be copied, because their input came from a workflow.
    pub needs_workflow: u64,
}

impl Skipped {
    /// Returns the name and the number of each field.
    pub const fn reasons(&self) -> [(&'static str, u64); 7] {
        [
            ("failure_tasks", self.failure_tasks),
            ("handled", self.handled),
            ("wrong_state", self.wrong_state),
            ("no_such_step", self.no_such_step),
            ("queue_full", self.queue_full),
            ("forbidden", self.forbidden),
            ("needs_workflow", self.needs_workflow),
        ]
    }
}

/// The body of `POST /v1/queues/{queue}/redrive`. It may be left out.
#[skip_serializing_none]
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct RedriveRequest {
    /// The dead tasks to retry. By default, all. `queue` and `state` cannot be set.
    #[serde(deserialize_with = "json::or_default")]
    pub filter: TaskFilter,
    /// The maximum number of tasks to retry, oldest first. By default, all.
    #[schemars(range(min = 1))]
    pub max: Option<u64>,
    /// Counts the tasks that match, without retrying them.
    #[serde(deserialize_with = "json::or_default")]
    pub dry_run: bool,
    /// The fate of the records of tasks whose failure was handled. By default, such tasks are skipped.
    #[serde(default)]
    pub records: Option<OldRecords>,
}

/// The response to `POST /v1/queues/{queue}/redrive`.
#[skip_serializing_none]
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Redriven {
    /// The number of retried tasks; in a dry run, the number that would be retried.
    pub redriven: u64,
    /// `queue_full` if the queue became full before all tasks were retried; otherwise left out.
    pub stopped: Option<Code>,
    /// The matching tasks that were left alone; left out if there are none.
    pub skipped: Option<Skipped>,
}

/// The body of `POST /v1/queues/{queue}/move`.
#[skip_serializing_none]
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
pub struct MoveRequest {
    /// The queue to which the tasks move. By default, each returns to the queue in which it died,
    /// and other tasks stay.
    pub to: Option<QueueName>,
    /// The tasks to move. By default, all that are ready, retrying or dead. `queue` cannot be set.
    #[serde(deserialize_with = "json::or_default")]
    pub filter: TaskFilter,
    /// The maximum number of tasks to move, oldest first. By default, all.
    #[schemars(range(min = 1))]
    pub max: Option<u64>,
    /// The number of tasks that move in a second. The response counts only the first ones, and the move
    /// goes on, and waits while a target is full. It replaces any such move from this queue, and 0
    /// only ends that.
    pub per_second: Option<u32>,
    /// The fate of the records of tasks whose failure was handled. By default, such tasks are skipped.
    #[serde(default)]
    pub records: Option<OldRecords>,
}

impl MoveRequest {
    /// Checks that all fields have allowed values.
    ///
    /// # Errors
    /// The first invalid field.
    pub fn check(self) -> Result<Self, InvalidField> {
        if self.filter.queue.is_some() {
            return Err(InvalidField::new(
                "filter.queue",
                "cannot be set; the path names the queue",
            ));
        }
        if self.max == Some(0) {
            return Err(InvalidField::new("max", "must be at least 1, or null for all"));
        }
        self.filter.check_in_queue().map_err(|invalid| invalid.within("filter"))?;
        Ok(self)
    }
}

/// The response to `POST /v1/queues/{queue}/move`.
#[skip_serializing_none]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct Moved {
    /// The number of moved tasks.
    pub moved: u64,
    /// `queue_full` if tasks stayed because their target was full, or else `forbidden` if the API key
    /// may not use it; otherwise left out.
    pub stopped: Option<Code>,
    /// The matching tasks that were left alone; left out if there are none.
    pub skipped: Option<Skipped>,
}

/// The response to `GET /v1/queues/{queue}/move`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct MoveList {
    /// Up to ten moves with a rate, newest first.
    pub moves: Vec<MoveStatus>,
}

/// A move with a rate.
#[skip_serializing_none]
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct MoveStatus {
    /// The time of its request.
    #[serde(with = "Rfc3339")]
    pub started_at: Timestamp,
    /// Its target; left out if each task returns to the queue in which it died.
    pub to: Option<QueueName>,
    /// The number of tasks that move in a second.
    pub per_second: u32,
    /// The number of tasks that have moved so far.
    pub moved: u64,
    /// False once it has ended or was replaced.
    pub running: bool,
    /// `queue_not_found` if its target was deleted, `queue_full` while it waits for room, or `forbidden`
    /// if tasks stayed because of its API key; otherwise left out.
    pub stopped: Option<Code>,
    /// The matching tasks that were left alone; left out if there are none.
    pub skipped: Option<Skipped>,
}

impl RedriveRequest {
    /// Checks that all fields have allowed values.
    ///
    /// # Errors
    /// The first invalid field.
    pub fn check(self) -> Result<Self, InvalidField> {
        if self.max == Some(0) {
            return Err(InvalidField::new("max", "must be at least 1, or null for all"));
        }
        for (field, is_set) in
            [("queue", self.filter.queue.is_some()), ("state", self.filter.state.is_some())]
        {
            if is_set {
                let reason = "cannot be set, because this request retries dead tasks of one queue";
                return Err(InvalidField::new(field, reason).within("filter"));
            }
        }
        self.filter.check_in_queue().map_err(|invalid| invalid.within("filter"))?;
        Ok(self)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn purged_states_have_one_spelling() {
        for &state in PurgedState::ALL {
            let json = format!(r#"{{"state":"{}"}}"#, state.as_str());
            let request = PurgeRequest { state };
            assert_eq!(serde_json::from_str::<PurgeRequest>(&json).expect("valid"), request);
            assert_eq!(serde_json::to_string(&request).expect("has a JSON form"), json);
        }
        assert!(
            serde_json::from_str::<PurgeRequest>("{}").is_err(),
            "a purge without a state was accepted"
        );
    }

    fn parse(json: &str) -> serde_json::Result<RedriveRequest> {
        serde_json::from_str(json)
    }

    #[test]
    fn redrive_survives_a_round_trip() {
        assert_eq!(parse("{}").expect("valid"), RedriveRequest::default());
        let json = r#"{"filter":{"type":"t","key":"k","labels":{"k":"v"},"error":"e"},"max":1,"dry_run":true}"#;
        let request = parse(json).expect("valid").check().expect("in range");
        assert_eq!(serde_json::to_string(&request).expect("has a JSON form"), json);
    }

    #[test]
    fn invalid_redrive_is_rejected() {
        for (json, expected) in [
            (r#"{"max": 0}"#, "`max` must be at least 1, or null for all"),
            (
                r#"{"filter": {"state": "dead"}}"#,
                "`filter.state` cannot be set, because this request retries dead tasks of one queue",
            ),
            (r#"{"filter": {"type": ""}}"#, "`filter.type` must not be empty"),
            (r#"{"filter": {"key": ""}}"#, "`filter.key` must not be empty"),
            (r#"{"filter": {"error": ""}}"#, "`filter.error` must not be empty"),
            (r#"{"filter": {"labels": {"": ""}}}"#, "`filter.labels` must not have an empty key"),
        ] {
            let error = parse(json).expect("well-formed").check().expect_err("invalid");
            assert_eq!(error.to_string(), expected);
        }
        let message = parse(r#"{"filter": {"colour": 1}}"#).expect_err("unknown").to_string();
        assert!(message.starts_with("unknown field `colour`, expected one of"), "{message}");
    }
}
