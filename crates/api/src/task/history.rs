use ferry_types::{LogIndex, NodeId, QueueName, TaskId, Timestamp, WorkerName};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_with::skip_serializing_none;
use strum::{Display, IntoStaticStr, VariantArray};

use crate::json::Rfc3339;
use crate::{ReportDocument, TaskState};

/// A change to a task, as listed in its history and in the event stream.
#[derive(
    Clone,
    Copy,
    Debug,
    PartialEq,
    Eq,
    PartialOrd,
    Ord,
    Hash,
    Serialize,
    Deserialize,
    JsonSchema,
    Display,
    IntoStaticStr,
    strum::VariantNames,
    VariantArray,
)]
#[serde(rename_all = "snake_case")]
#[strum(serialize_all = "snake_case")]
#[schemars(extend("x-fallback" = TaskChange::Changed))]
pub enum TaskChange {
    /// Added to its queue.
    Enqueued,
    /// Its delay or backoff ended.
    Due,
    /// Leased to a worker.
    Leased,
    /// Its lease was extended.
    Extended,
    /// Released by its worker, so the attempt does not count. Also recorded when the lease of a
    /// cancelled task ends.
    Released,
    /// Completed by its worker.
    Acked,
    /// Reported as failed by its worker.
    Nacked,
    /// Its lease expired, or ended at its time limit or with the session of its worker.
    LeaseExpired,
    /// Cancelled by a client, or because a task that it depends on failed.
    Cancelled,
    /// Its time to live (`ttl_ms`) ended, and it was not leased.
    Expired,
    /// Made ready again by an operator after it was dead.
    Retried,
    /// Made ready by an operator before its delay or backoff ended.
    RunNow,
    /// Made ready again together with other dead tasks of its queue.
    Redriven,
    /// The last of the tasks that it waited for has ended.
    Unblocked,
    /// Deleted by a purge, with its queue, at the end of its retention, or earlier if a disk is
    /// nearly full.
    Removed,
    /// One of the tasks that it waits for has ended, but others have not. Not recorded for tasks of
    /// workflows.
    DependencyEnded,
    /// Its payload, priority or time was changed, by a request or by an enqueue with its unique
    /// key.
    Changed,
}

impl TaskChange {
    /// All kinds of changes.
    pub const ALL: &[Self] = Self::VARIANTS;

    /// The change as it is written in JSON.
    pub const fn as_str(self) -> &'static str {
        <Self as strum::VariantNames>::VARIANTS[self as usize]
    }
}

/// The history of a task: its enqueue, then its latest changes. `extended` and `dependency_ended`
/// are not included.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct TaskHistory {
    /// The changes, oldest first.
    pub history: Vec<HistoryItem>,
    /// The last progress and log of each of the last 10 attempts that have reported any, oldest first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub reports: Vec<ReportDocument>,
}

/// A change in the history of a task.
#[skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct HistoryItem {
    /// The log index of the change.
    pub index: LogIndex,
    /// The time of the change, by the cluster's clock.
    #[serde(with = "Rfc3339")]
    pub at: Timestamp,
    /// The operation or deadline that changed the task.
    pub change: TaskChange,
    /// The state of the task after the change.
    pub state: TaskState,
    /// The attempt count after the change.
    pub attempt: u32,
    /// The leader at that time, if still known.
    pub node: Option<NodeId>,
    /// The worker that held or received the lease, if it gave a name.
    pub worker: Option<WorkerName>,
    /// The first line of the error, or the exception of a Python traceback, if the change ended an
    /// attempt that failed or whose lease ended.
    pub error: Option<String>,
}

/// The changes that one log entry made to tasks: the data of an event of `GET /v1/events`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct EventDocument {
    /// The log index of the entry, which is also the id of the event.
    pub index: LogIndex,
    /// The time of the entry, by the cluster's clock.
    #[serde(with = "Rfc3339")]
    pub at: Timestamp,
    /// The changes, in order.
    #[schemars(length(min = 1))]
    pub changes: Vec<EventChange>,
}

/// A change to a task in an event.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct EventChange {
    /// The id of the changed task.
    pub task: TaskId,
    /// The queue of the task.
    pub queue: QueueName,
    /// The operation or deadline that changed the task.
    pub change: TaskChange,
    /// The state of the task after the change; for a removed task, its last state.
    pub state: TaskState,
    /// The attempt count after the change.
    pub attempt: u32,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn changes_have_one_spelling() {
        for change in TaskChange::ALL {
            let json = serde_json::to_string(change).expect("a change has a JSON form");
            assert_eq!(json, format!("\"{change}\""));
        }
    }

    #[test]
    fn history_and_events_survive_a_round_trip() {
        let json = r#"{"history":[{"index":12,"at":"2026-01-02T03:04:05.678Z","change":"lease_expired","state":"ready","attempt":1,"node":2,"worker":"w","error":"lease expired"},{"index":13,"at":"2026-01-02T03:04:05.678Z","change":"leased","state":"leased","attempt":2}]}"#;
        let history: TaskHistory = serde_json::from_str(json).expect("valid");
        assert_eq!(serde_json::to_string(&history).expect("has a JSON form"), json);

        let json = r#"{"index":12,"at":"2026-01-02T03:04:05.678Z","changes":[{"task":"t7","queue":"q","change":"acked","state":"succeeded","attempt":1}]}"#;
        let event: EventDocument = serde_json::from_str(json).expect("valid");
        assert_eq!(serde_json::to_string(&event).expect("has a JSON form"), json);
    }
}
