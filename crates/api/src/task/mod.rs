//! Tasks: the producer's request ([`NewTask`]), the current state ([`TaskDocument`]) and the past
//! events ([`TaskHistory`]).

mod change;
mod document;
mod endings;
mod enqueue;
mod error_text;
mod failures;
mod fields;
mod filter;
mod history;
mod import;
mod options;
mod state;
mod waits_for;
mod watch;

use ferry_types::limits::{LABEL_VALUE_BYTES_MAX, TASKS_COUNTED_MAX};
use ferry_types::{LeaseId, LeaseToken, Timestamp, WorkerName};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_with::skip_serializing_none;

use crate::InvalidField;
use crate::json::{OptionalRfc3339, Rfc3339};

pub use change::*;
pub use document::*;
pub use endings::*;
pub use enqueue::*;
pub use error_text::*;
pub use failures::*;
pub use fields::*;
pub use filter::*;
pub use history::*;
pub use import::*;
pub use options::*;
pub use state::*;
pub use waits_for::*;
pub use watch::*;

/// A worker's exclusive right to run a task until a deadline.
#[skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct LeaseDocument {
    /// The id with which the lease is settled.
    pub id: LeaseId,
    /// The fencing token: every later lease has a larger one.
    pub token: LeaseToken,
    /// The name of the worker, if it gave one.
    pub worker: Option<WorkerName>,
    /// The number of this attempt, counted from 1.
    #[schemars(range(min = 1))]
    pub attempt: u32,
    /// The time at which the lease expires.
    #[serde(with = "Rfc3339")]
    pub expires_at: Timestamp,
    /// A time limit that has not begun, in milliseconds; only after a dequeue with
    /// `ahead` or `waiting`. Send `running_ms` with each extension after the start, first within this time.
    pub time_limit_ms: Option<u64>,
}

/// A page of tasks.
#[skip_serializing_none]
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct TaskList {
    /// The tasks with their payloads. There can be fewer than `limit` although more pages follow, if
    /// the payloads are large or the query searches payloads, errors or the archive.
    pub tasks: Vec<TaskDocument>,
    /// The `page_token` of the next page; left out on the last page.
    pub next_page_token: Option<String>,
    /// The number of payloads that this request has searched; left out without a search.
    pub payloads_searched: Option<usize>,
    /// True if the query searches payloads or errors, and cannot read those of a sealed queue.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub skips_sealed: bool,
    /// The number of matching tasks in each state; left out without `counts=true`.
    pub counts: Option<crate::StateCounts>,
    /// The states whose counts are lower bounds, because a request counts only up to 1,000 tasks of
    /// each state, and examines a bounded number of others.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub partly_counted: Vec<TaskState>,
    /// Set if a full disk has ended retentions early. Tasks that finished before this time may be missing.
    #[serde(default, with = "OptionalRfc3339")]
    pub complete_since: Option<Timestamp>,
}

const _: () = assert!(TASKS_COUNTED_MAX == 1_000, "update the description of `partly_counted`");

/// Checks the length of a task's type.
pub(crate) fn check_type(task_type: Option<&str>) -> Result<(), InvalidField> {
    check_optional("type", task_type, LABEL_VALUE_BYTES_MAX)
}

/// Checks the length of an optional string.
pub(crate) fn check_optional(
    field: &str,
    text: Option<&str>,
    bytes_max: usize,
) -> Result<(), InvalidField> {
    text.map_or(Ok(()), |text| InvalidField::check_text(field, text, bytes_max))
}

#[cfg(test)]
mod tests {
    use ferry_types::TaskId;

    use super::*;

    #[test]
    fn unset_fields_are_left_out() {
        let json = r#"{"id":"t7","queue":"mail","state":"ready","priority":4,"attempt":0,"enqueued_at":"2026-01-02T03:04:05.678Z","payload":null,"index":12}"#;
        let task: TaskDocument = serde_json::from_str(json).expect("valid");
        assert_eq!(task.payload.as_ref().map(|payload| payload.get()), Some("null"));
        assert_eq!(serde_json::to_string(&task).expect("has a JSON form"), json);
    }

    #[test]
    fn leased_task_survives_a_round_trip() {
        let json = r#"{"id":"t7","queue":"mail","state":"leased","priority":9,"attempt":2,"max_attempts":3,"enqueued_at":"2026-01-02T03:04:05.678Z","run_at":"2026-01-02T03:04:05.678Z","started_at":"2026-01-02T03:04:06.000Z","finished_at":"2026-01-02T03:04:07.000Z","last_error":"no route","result":[1,  2],"payload":{"b":1,"a":2},"payload_base64":"AA==","type":"send","labels":{"k":"v"},"lease_ms":5,"ttl_ms":6,"retry":{"initial_ms":1,"multiplier":2.0,"max_ms":3,"jitter":0.0},"traceparent":"00-1-2-01","lease":{"id":"l7.9","token":9,"worker":"w","attempt":2,"expires_at":"2026-01-02T03:05:00.000Z"},"index":12}"#;
        let task: TaskDocument = serde_json::from_str(json).expect("valid");
        assert_eq!(serde_json::to_string(&task).expect("has a JSON form"), json);
        assert_eq!(task.payload_bytes(), Some(vec![0]));
    }

    #[test]
    fn fields_of_newer_nodes_are_ignored() {
        let json = r#"{"tasks":[{"id":"t7","queue":"mail","state":"ready","priority":4,"attempt":0,"enqueued_at":"2026-01-02T03:04:05Z","payload":1,"index":12,"colour":"red"}],"x":1}"#;
        let list: TaskList = serde_json::from_str(json).expect("valid");
        assert_eq!(list.tasks[0].id, TaskId::new(7));
    }
}
