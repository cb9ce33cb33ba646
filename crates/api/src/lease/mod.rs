//! Leases: getting them ([`DequeueRequest`]) and settling them, one at a time or in a list
//! ([`SettleRequest`]). Ack, nack, extend and release are the four ways to settle a lease.

mod children;
mod dequeue;
mod item;
mod records;
mod report;
mod retries;
mod settlement;
mod start_over;

use ferry_types::limits::SETTLE_MAX;
use ferry_types::{LeaseId, TaskId, Timestamp};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_with::skip_serializing_none;

use crate::json::{OptionalRfc3339, Rfc3339};
use crate::{Code, InvalidField, TaskState};

pub use children::*;
pub use dequeue::*;
pub use records::*;
pub use report::*;
pub use retries::*;
pub use settlement::*;
pub use start_over::*;

/// The body of `POST /v1/leases/settle`.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct SettleRequest {
    /// The settlements. Each succeeds or fails independently of the others.
    #[schemars(length(min = 1, max = SETTLE_MAX))]
    pub settle: Vec<Settlement>,
}

impl SettleRequest {
    /// Checks all settlements.
    ///
    /// # Errors
    /// The first invalid field, with the index of its settlement.
    pub fn check(self) -> Result<Vec<Settlement>, InvalidField> {
        InvalidField::check_items("settle", self.settle.len(), SETTLE_MAX)?;
        Settlement::check_all(self.settle)
    }
}

/// The results of a list of settlements.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SettleResponse {
    /// The result of each settlement, in the order of the request.
    pub settled: Vec<SettledItem>,
}

/// The result of one settlement in a list.
#[skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SettledItem {
    /// The id of the lease, from the request.
    pub lease: LeaseId,
    /// The HTTP status that the settlement would have had as a separate request.
    #[schemars(range(min = 200, max = 599))]
    pub status: u16,
    /// The kind of problem, if the settlement failed.
    pub code: Option<Code>,
    /// A description of the problem, if the settlement failed.
    pub detail: Option<String>,
    /// The id of the leased task, if known.
    pub task: Option<TaskId>,
    /// The current state of the task, if known.
    pub state: Option<TaskState>,
    /// The attempt count of the task, if known.
    pub attempt: Option<u32>,
    /// After an extend: the time at which the lease expires.
    #[serde(default, with = "OptionalRfc3339")]
    pub expires_at: Option<Timestamp>,
    /// After an extend: true if the task was cancelled or has passed its time limit. Its worker must stop.
    pub cancelled: Option<bool>,
}

/// A task after one of its leases was settled, or after an operation of a transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Settled {
    /// The id of the task that was changed or checked.
    pub task: TaskId,
    /// The state after the operation.
    pub state: TaskState,
    /// The attempt count after the operation.
    pub attempt: u32,
}

/// The task and its lease after an extend.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Extended {
    /// The id of the leased task.
    pub task: TaskId,
    /// The current state: `leased`, `cancelled` if the worker can stop, or `retrying` after a late extend.
    pub state: TaskState,
    /// The attempt count after the operation.
    pub attempt: u32,
    /// The time at which the lease expires.
    #[serde(with = "Rfc3339")]
    pub expires_at: Timestamp,
    /// True if the worker must stop, because the task was cancelled or has passed its time limit. The
    /// lease lasts until the worker releases it, or stops extending it.
    #[serde(default)]
    pub cancelled: bool,
    /// True if the time limit has passed.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub timed_out: bool,
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(items: &str) -> serde_json::Result<SettleRequest> {
        serde_json::from_str(&format!(r#"{{"settle": [{items}]}}"#))
    }

    #[test]
    fn settlement_survives_a_round_trip() {
        for json in [
            r#"{"lease":"l1.2","action":"ack"}"#,
            r#"{"lease":"l1.2","action":"ack","result":null}"#,
            r#"{"lease":"l1.2","action":"ack","result":[1,  2]}"#,
            r#"{"lease":"l1.2","action":"nack","error":"no route","delay_ms":0,"dead":true}"#,
            r#"{"lease":"l1.2","action":"extend","lease_ms":5}"#,
            r#"{"lease":"l1.2","action":"release"}"#,
            r#"{"lease":"l1.2","action":"release","delay_ms":5}"#,
        ] {
            let item: Settlement = serde_json::from_str(json).expect("valid");
            assert_eq!(serde_json::to_string(&item).expect("has a JSON form"), json);
        }
    }

    #[test]
    fn settlement_has_only_the_fields_of_its_action() {
        for (json, expected) in [
            (r#"{"lease":"l1.2","action":"ack","error":"x"}"#, "`error` is only allowed with the"),
            (r#"{"lease":"l1.2","action":"nack","result":1}"#, "`result` is only allowed with"),
            (r#"{"lease":"l1.2","action":"release","lease_ms":1}"#, "`lease_ms` is only allowed"),
            (
                r#"{"lease":"l1.2","action":"drop"}"#,
                "unknown variant `drop`, expected one of `ack`",
            ),
            (r#"{"lease":"l1.2"}"#, "missing field `action`"),
            (r#"{"lease":"7","action":"ack"}"#, "a lease id must be"),
            (r#"{"lease":"l1.2","action":"ack","when":1}"#, "unknown field `when`"),
        ] {
            let message = parse(json).expect_err("malformed").to_string();
            assert!(message.starts_with(expected), "{json}: {message}");
        }
    }

    #[test]
    fn list_has_1_to_1000_valid_settlements() {
        let error = |items: &str| {
            parse(items).expect("well-formed").check().expect_err("out of range").to_string()
        };
        assert_eq!(error(""), "`settle` must have 1 to 1000 items, not 0");
        let item = r#"{"lease":"l1.2","action":"release"}"#;
        let many = vec![item; 1_001].join(",");
        assert_eq!(error(&many), "`settle` must have 1 to 1000 items, not 1001");
        let bad = r#"{"lease":"l1.2","action":"extend","lease_ms":0}"#;
        assert_eq!(
            error(&format!("{item},{bad}")),
            "`settle[1].lease_ms` must be an integer from 1 to 43200000, not 0"
        );
        let bad = r#"{"lease":"l1.2","action":"nack","delay_ms":315360000001}"#;
        assert!(error(bad).starts_with("`settle[0].delay_ms` must be an integer from 0 to"));
    }
}
