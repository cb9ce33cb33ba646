//! Transactions: several operations that succeed together or change nothing.

use std::fmt;

use ferry_types::limits::{DELAY_MAX, OPERATIONS_MAX};
use ferry_types::{LeaseId, QueueName, TaskId, Timestamp};
use schemars::JsonSchema;
use serde::de::{Error, MapAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::value::RawValue;
use serde_with::skip_serializing_none;
use strum::IntoStaticStr;

use crate::json::task_fields::{self, OtherFields};
use crate::problem::invalid_field::millis;
use crate::{
    AckRequest, CheckedTask, EnqueuedTask, InvalidField, NackRequest, NewTask, Settled, TaskState,
    json,
};

/// Operations that are done in order, each seeing the effects of the earlier ones. Either all of
/// them are done or none.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct TransactionRequest {
    /// The operations, in the order in which they are done.
    #[schemars(length(min = 1, max = OPERATIONS_MAX))]
    pub operations: Vec<Operation>,
}

/// An operation of a transaction: an object whose only field names the operation.
#[derive(Clone, Debug, Serialize, JsonSchema, IntoStaticStr)]
#[serde(rename_all = "snake_case")]
#[strum(serialize_all = "snake_case")]
pub enum Operation {
    /// Adds a task to a queue.
    #[schemars(title = "Enqueue")]
    Enqueue(Box<EnqueueOperation>),
    /// Completes a task.
    #[schemars(title = "Ack")]
    Ack(AckOperation),
    /// Reports a failed attempt.
    #[schemars(title = "Nack")]
    Nack(NackOperation),
    /// Cancels a task, even if it is leased.
    #[schemars(title = "Cancel")]
    Cancel(CancelOperation),
    /// Fails the transaction unless a task is in the given state.
    #[schemars(title = "Require")]
    Require(RequireOperation),
}

/// A new task with its queue.
#[derive(Clone, Debug, Serialize, JsonSchema)]
#[schemars(deny_unknown_fields)]
pub struct EnqueueOperation {
    /// The queue to which the task is added.
    pub queue: QueueName,
    /// The fields of the new task.
    #[serde(flatten)]
    pub task: NewTask,
}

/// Completes a task, like `POST /v1/leases/{lease}/ack`.
#[skip_serializing_none]
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct AckOperation {
    /// The id of the lease, as returned by the dequeue.
    pub lease: LeaseId,
    /// The result of the task: any JSON value of up to 1 MiB.
    #[serde(default, deserialize_with = "json::present")]
    pub result: Option<Box<RawValue>>,
}

/// Reports a failed attempt, like `POST /v1/leases/{lease}/nack`.
#[skip_serializing_none]
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct NackOperation {
    /// The id of the lease, as returned by the dequeue.
    pub lease: LeaseId,
    /// The error message. Only the first 4,096 bytes are kept.
    #[serde(default)]
    pub error: Option<String>,
    /// The backoff before the next attempt, in milliseconds. By default, calculated from the retry
    /// policy.
    #[serde(default)]
    #[schemars(range(min = 0, max = millis(DELAY_MAX)))]
    pub delay_ms: Option<u64>,
    /// Makes the task dead at once, without further attempts.
    #[serde(default, deserialize_with = "json::or_default")]
    pub dead: bool,
}

/// Cancels a task, like `DELETE /v1/tasks/{task}`.
#[derive(Clone, Copy, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct CancelOperation {
    /// The id of the task to cancel.
    pub task: TaskId,
}

/// Fails the transaction unless a task is in the given state.
#[derive(Clone, Copy, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RequireOperation {
    /// The id of the task to check.
    pub task: TaskId,
    /// The state in which the task must be.
    pub state: TaskState,
}

/// A valid operation. [`Operation`] describes the variants.
#[derive(Clone, Debug)]
#[expect(missing_docs, reason = "`Operation` has the same variants")]
pub enum CheckedOperation {
    Enqueue(QueueName, Box<CheckedTask>),
    Ack(LeaseId, AckRequest),
    Nack(LeaseId, NackRequest),
    Cancel(TaskId),
    Require(TaskId, TaskState),
}

/// The response to `POST /v1/transactions`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct TransactionResponse {
    /// The result of each operation, in the order of the request.
    pub results: Vec<OperationResult>,
}

/// The task that an operation changed, checked or created.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(untagged)]
pub enum OperationResult {
    /// The task of an `ack`, `nack`, `cancel` or `require`.
    Task(Settled),
    /// The new task of an `enqueue`.
    Enqueued(EnqueuedTask),
}

impl TransactionRequest {
    /// Checks all operations. `run_at` may be at most ten years after `now`.
    ///
    /// # Errors
    /// The first invalid field, with the index of its operation.
    pub fn check(self, now: Timestamp) -> Result<Vec<CheckedOperation>, InvalidField> {
        InvalidField::check_items("operations", self.operations.len(), OPERATIONS_MAX)?;
        let check = |(index, operation): (usize, Operation)| {
            let name: &str = (&operation).into();
            operation
                .check(now)
                .map_err(|invalid| invalid.within(format_args!("operations[{index}].{name}")))
        };
        self.operations.into_iter().enumerate().map(check).collect()
    }
}

impl Operation {
    fn check(self, now: Timestamp) -> Result<CheckedOperation, InvalidField> {
        Ok(match self {
            Self::Enqueue(enqueue) => {
                let EnqueueOperation { queue, task } = *enqueue;
                CheckedOperation::Enqueue(queue, Box::new(task.check(now)?))
            }
            Self::Ack(AckOperation { lease, result }) => CheckedOperation::Ack(
                lease,
                AckRequest { result, ..AckRequest::default() }.check()?,
            ),
            Self::Nack(NackOperation { lease, error, delay_ms, dead }) => {
                let nack = NackRequest { error, delay_ms, dead, ..NackRequest::default() };
                CheckedOperation::Nack(lease, nack.check()?)
            }
            Self::Cancel(CancelOperation { task }) => CheckedOperation::Cancel(task),
            Self::Require(RequireOperation { task, state }) => {
                CheckedOperation::Require(task, state)
            }
        })
    }
}

impl<'de> Deserialize<'de> for Operation {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        from.deserialize_map(OperationVisitor)
    }
}

/// Reads an operation. With a derived enum, an object with no field or with two would be reported
/// as malformed JSON.
struct OperationVisitor;

#[derive(Clone, Copy, PartialEq, Eq, Deserialize, IntoStaticStr)]
#[serde(field_identifier, rename_all = "snake_case")]
#[strum(serialize_all = "snake_case")]
enum Kind {
    Enqueue,
    Ack,
    Nack,
    Cancel,
    Require,
}

impl<'de> Visitor<'de> for OperationVisitor {
    type Value = Operation;

    fn expecting(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str("an object with the field enqueue, ack, nack, cancel or require")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Operation, A::Error> {
        let not_one = || {
            A::Error::custom(
                "an operation must have exactly one field: enqueue, ack, nack, cancel or require",
            )
        };
        let kind: Kind = map.next_key()?.ok_or_else(not_one)?;
        let operation = match kind {
            Kind::Enqueue => Operation::Enqueue(map.next_value()?),
            Kind::Ack => Operation::Ack(map.next_value()?),
            Kind::Nack => Operation::Nack(map.next_value()?),
            Kind::Cancel => Operation::Cancel(map.next_value()?),
            Kind::Require => Operation::Require(map.next_value()?),
        };
        match map.next_key::<Kind>()? {
            None => Ok(operation),
            Some(again) if again == kind => Err(A::Error::duplicate_field(kind.into())),
            Some(_) => Err(not_one()),
        }
    }
}

impl<'de> Deserialize<'de> for EnqueueOperation {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        from.deserialize_map(EnqueueVisitor)
    }
}

struct EnqueueVisitor;

impl<'de> Visitor<'de> for EnqueueVisitor {
    type Value = EnqueueOperation;

    fn expecting(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str("a task with its `queue`")
    }

    fn visit_map<A: MapAccess<'de>>(self, map: A) -> Result<EnqueueOperation, A::Error> {
        let mut queue = QueueField(None);
        let task = task_fields::read(&mut queue, map)?;
        let queue = queue.0.ok_or_else(|| A::Error::missing_field("queue"))?;
        Ok(EnqueueOperation { queue, task })
    }
}

struct QueueField(Option<QueueName>);

impl<'de> OtherFields<'de> for QueueField {
    const NAMES: &'static [&'static str] = &["queue"];

    fn read<A: MapAccess<'de>>(&mut self, _: &str, map: &mut A) -> Result<(), A::Error> {
        task_fields::read_once("queue", &mut self.0, map)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(json: &str) -> serde_json::Result<TransactionRequest> {
        serde_json::from_str(json)
    }

    #[test]
    fn transaction_survives_a_round_trip() {
        let json = r#"{"operations":[{"enqueue":{"queue":"mail","payload":{"b":1,  "a":2},"priority":3}},{"ack":{"lease":"l1.2","result":[1]}},{"nack":{"lease":"l1.2","dead":true}},{"cancel":{"task":"t4"}},{"require":{"task":"t4","state":"ready"}}]}"#;
        let request = parse(json).expect("valid");
        assert_eq!(serde_json::to_string(&request).expect("has a JSON form"), json);
        let checked = request.check(Timestamp::from_millis(0)).expect("in range");
        assert_eq!(checked.len(), 5);
    }

    #[test]
    fn invalid_operation_is_rejected() {
        let error = |json: &str| match parse(json) {
            Err(error) => error.to_string(),
            Ok(request) => request
                .check(Timestamp::from_millis(0))
                .expect_err("the operation is invalid")
                .to_string(),
        };
        let starts = [
            ("", "`operations` must have 1 to 1000 items, not 0"),
            (r#"{"enqueue":{"payload":1}}"#, "missing field `queue`"),
            (r#"{"enqueue":{"queue":"q","payload":1,"colour":2}}"#, "unknown field `colour`"),
            (r#"{"enqueue":{"queue":"a","payload":1,"queue":"b"}}"#, "duplicate field `queue`"),
            (
                r#"{"enqueue":{"payload":1,"colour":2}}"#,
                "unknown field `colour`, expected one of `queue`, `payload`, ",
            ),
            (r#"{"dequeue":{}}"#, "unknown field `dequeue`, expected one of `enqueue`, "),
            (r#"{"cancel":{"task":"t1"},"cancel":{"task":"t2"}}"#, "duplicate field `cancel`"),
            ("{}", "an operation must have exactly one field"),
            (
                r#"{"cancel":{"task":"t1"},"ack":{"lease":"l1.1"}}"#,
                "an operation must have exactly one field",
            ),
            (r#""ack""#, "invalid type: string \"ack\", expected an object"),
            (r#"{"cancel":{"task":"t1","x":1}}"#, "unknown field `x`"),
            (
                r#"{"cancel":{"task":"t1"}},{"enqueue":{"queue":"q"}}"#,
                "`operations[1].enqueue.payload` or `payload_base64` is required",
            ),
        ];
        for (operations, start) in starts {
            let message = error(&format!(r#"{{"operations":[{operations}]}}"#));
            assert!(message.starts_with(start), "{message}");
        }
    }
}
