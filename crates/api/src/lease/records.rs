//! The records of a task, with the signals and children that add to them.

use std::collections::BTreeSet;

use ferry_types::limits::{
    DELAY_MAX, NOTES_MAX, PAYLOAD_BYTES_MAX, RECORD_DIGEST_BYTES_MAX, RECORD_NAME_BYTES_MAX,
    RECORD_SCOPE_PREFIX, RECORDS_MAX, UNIQUE_KEY_BYTES_MAX,
};
use ferry_types::{TaskId, Timestamp};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use serde_with::skip_serializing_none;

use crate::json::{self, Rfc3339};
use crate::problem::invalid_field::millis;
use crate::task::check_optional;
use crate::{InvalidField, TaskState};

/// The meaning of a record. Workers append the kinds up to `restart`.
#[derive(
    Clone,
    Copy,
    Debug,
    Default,
    PartialEq,
    Eq,
    PartialOrd,
    Ord,
    Hash,
    Serialize,
    Deserialize,
    JsonSchema,
)]
#[serde(rename_all = "snake_case")]
#[schemars(extend("x-fallback" = RecordKind::Other))]
#[non_exhaustive]
pub enum RecordKind {
    /// A step has returned this value.
    #[default]
    Result,
    /// A step has failed, and the task went on.
    Failure,
    /// A sleep has begun.
    Sleep,
    /// A wait for a signal has begun.
    Wait,
    /// Such a wait has ended.
    Decision,
    /// The failed children of a step must start again.
    Restart,
    /// Children have started.
    Children,
    /// A child has ended.
    Outcome,
    /// A signal has arrived.
    Signal,
    /// A kind that only a later version knows.
    Other,
}

/// A record that a worker appends to its task.
#[skip_serializing_none]
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct NewRecord {
    /// Its meaning.
    #[serde(default, deserialize_with = "json::or_default")]
    pub kind: RecordKind,
    /// The name of the step.
    #[schemars(length(min = 1, max = RECORD_NAME_BYTES_MAX))]
    pub name: String,
    /// The number of earlier steps with this name.
    #[serde(default, deserialize_with = "json::or_default", skip_serializing_if = "json::is_zero")]
    pub occurrence: u32,
    /// Any JSON value of up to 1 MiB.
    #[serde(default, deserialize_with = "json::present")]
    pub value: Option<Box<RawValue>>,
    /// The time for which the step has run, in milliseconds.
    #[schemars(range(min = 0, max = millis(DELAY_MAX)))]
    pub duration_ms: Option<u64>,
    /// A digest of the step's arguments.
    #[schemars(length(min = 1, max = RECORD_DIGEST_BYTES_MAX))]
    pub digest: Option<String>,
}

/// A record of a task.
#[skip_serializing_none]
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct RecordDocument {
    /// Its meaning.
    pub kind: RecordKind,
    /// The name of the step or signal. An outcome has none.
    #[serde(
        default,
        deserialize_with = "json::or_default",
        skip_serializing_if = "String::is_empty"
    )]
    pub name: String,
    /// The number of earlier steps with this name; left out if it is 0.
    #[serde(default, deserialize_with = "json::or_default", skip_serializing_if = "json::is_zero")]
    pub occurrence: u32,
    /// The time at which it was appended.
    #[serde(with = "Rfc3339")]
    pub at: Timestamp,
    /// Any JSON value. In an outcome, the result of the child.
    #[serde(default, deserialize_with = "json::present")]
    pub value: Option<Box<RawValue>>,
    /// The time for which the step has run, in milliseconds.
    pub duration_ms: Option<u64>,
    /// A digest of the step's arguments.
    #[schemars(length(min = 1, max = RECORD_DIGEST_BYTES_MAX))]
    pub digest: Option<String>,
    /// The number of the child that has ended, or of the first one that has started, from 0.
    pub child: Option<u32>,
    /// The id of that child. An import leaves it out, because ids differ between clusters.
    pub task: Option<TaskId>,
    /// The number of children that have started. Their numbers and ids are consecutive.
    pub count: Option<u32>,
    /// The number of tasks that count as this one child, if they were started with `summed`.
    pub summed: Option<u32>,
    /// The state in which the child has ended; left out if it was deleted.
    pub state: Option<TaskState>,
    /// One line of the error of a dead child.
    pub error: Option<String>,
    /// True if the result or the error of the child did not fit into the records.
    #[serde(
        default,
        deserialize_with = "json::or_default",
        skip_serializing_if = "std::ops::Not::not"
    )]
    pub omitted: bool,
}

/// The records of a task.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct RecordList {
    /// The records, oldest first.
    pub records: Vec<RecordDocument>,
    /// The runs that a worker has reported, and that have no record: they are running, have failed or
    /// were interrupted. Only `GET /v1/tasks/{task}/records` returns them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub open_steps: Vec<crate::StepDocument>,
    /// The time of the cluster's last change. Later records are not older than this.
    #[serde(with = "Rfc3339")]
    pub now: Timestamp,
    /// The `after` for the next read with this lease.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next: Option<u32>,
    /// True if the task may keep its lease for its next wait. Its worker then passes the wait to a
    /// read, in place of a release.
    #[serde(
        default,
        deserialize_with = "json::or_default",
        skip_serializing_if = "std::ops::Not::not"
    )]
    pub may_stay: bool,
}

/// The query of `GET /v1/leases/{lease}/records`.
#[skip_serializing_none]
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct RecordsQuery {
    /// With `failed`, a failure task gets the records that its failed or cancelled task had then.
    #[schemars(regex(pattern = "^failed$"))]
    pub of: Option<String>,
    /// Leaves out the records of an earlier read with this lease, whose `next` it is.
    pub after: Option<u32>,
    /// Waits for this time. Any wait ends without `may_stay` after 100 ms, or as soon as the task must be
    /// released.
    pub delay_ms: Option<u64>,
    /// Waits until the task has this many signals in total.
    #[schemars(range(min = 1))]
    pub signals: Option<u32>,
    /// Waits until the task has this many outcomes in total.
    #[schemars(range(min = 1))]
    pub outcomes: Option<u32>,
}

impl RecordsQuery {
    /// Selects the records of the task that a failure task reports.
    pub fn of_failed() -> Self {
        Self { of: Some("failed".into()), ..Self::default() }
    }
}

/// The totals at which a waiting task becomes ready before its time. A sleep has neither.
#[skip_serializing_none]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
pub struct Wake {
    /// The number of signals, including those that the task has already.
    #[schemars(range(min = 1, max = RECORDS_MAX))]
    pub signals: Option<u32>,
    /// The number of outcomes, including those that the task has already.
    #[schemars(range(min = 1, max = RECORDS_MAX))]
    pub outcomes: Option<u32>,
    /// True if a step waits for its next try. The task then keeps its key.
    #[serde(deserialize_with = "json::or_default", skip_serializing_if = "std::ops::Not::not")]
    pub retry: bool,
}

/// The body of `POST /v1/tasks/{task}/signals`.
#[skip_serializing_none]
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct SignalRequest {
    /// The name of the signal.
    #[schemars(length(min = 1, max = RECORD_NAME_BYTES_MAX))]
    pub name: String,
    /// Any JSON value.
    #[serde(default, deserialize_with = "json::present")]
    pub value: Option<Box<RawValue>>,
    /// The unique key of the task. Only the route of a queue takes it, and needs it.
    #[schemars(length(min = 1, max = UNIQUE_KEY_BYTES_MAX))]
    pub unique: Option<String>,
}

impl NewRecord {
    /// Checks all fields.
    ///
    /// # Errors
    /// The first invalid field.
    pub fn check(&self) -> Result<(), InvalidField> {
        if self.kind > RecordKind::Restart {
            return Err(InvalidField::new(
                "kind",
                "must be result, failure, sleep, wait, decision or restart",
            ));
        }
        InvalidField::check_millis("duration_ms", self.duration_ms.unwrap_or(0), 0, DELAY_MAX)?;
        check_optional("digest", self.digest.as_deref(), RECORD_DIGEST_BYTES_MAX)?;
        check_content(&self.name, self.value.as_deref())
    }
}

/// Keeps extends comparable. The value is compared as text.
impl PartialEq for NewRecord {
    fn eq(&self, other: &Self) -> bool {
        let Self { kind, name, occurrence, value, duration_ms, digest } = self;
        (*kind, name, *occurrence, *duration_ms, digest)
            == (other.kind, &other.name, other.occurrence, other.duration_ms, &other.digest)
            && value.as_deref().map(RawValue::get) == other.value.as_deref().map(RawValue::get)
    }
}

impl Eq for NewRecord {}

impl RecordDocument {
    /// Splits a stored name into the queues in which its record does not count, and the step's name.
    #[doc(hidden)]
    pub fn split_name(stored: &str) -> (Vec<&str>, &str) {
        let split = || {
            let (queues, name) = stored.strip_prefix(RECORD_SCOPE_PREFIX)?.split_once(' ')?;
            let is_valid = !name.is_empty()
                && queues.len() <= 2 * RECORD_NAME_BYTES_MAX
                && !queues.contains(char::is_control);
            is_valid.then(|| (queues.split(',').collect(), name))
        };
        split().unwrap_or((Vec::new(), stored))
    }

    /// Checks the exported records of a task. Returns the numbers of its unfinished children.
    ///
    /// # Errors
    /// The first invalid field, with the index of its record.
    pub fn check_all(records: &[Self]) -> Result<BTreeSet<u32>, InvalidField> {
        InvalidField::check_length(
            "records",
            records.len(),
            (RECORDS_MAX + NOTES_MAX) as usize,
            "items",
        )?;
        let (mut started, mut unfinished) = (0, BTreeSet::new());
        for (index, record) in records.iter().enumerate() {
            let checked = record.check(&mut started, &mut unfinished);
            checked.map_err(|invalid| invalid.within(format_args!("records[{index}]")))?;
        }
        Ok(unfinished)
    }

    fn check(&self, started: &mut u32, unfinished: &mut BTreeSet<u32>) -> Result<(), InvalidField> {
        if let Some(Err(error)) =
            self.value.as_ref().map(|it| json::payload_check::check(it.get().as_bytes()))
        {
            return Err(InvalidField::new("value", format!("is invalid: {}", error.message)));
        }
        check_optional("digest", self.digest.as_deref(), RECORD_DIGEST_BYTES_MAX)?;
        match (self.kind, self.child, self.count) {
            (RecordKind::Other, ..) => return Err(InvalidField::new("kind", "is unknown")),
            (RecordKind::Outcome, Some(child), None) if unfinished.remove(&child) => return Ok(()),
            (RecordKind::Children, Some(child), Some(count)) if child == *started => {
                InvalidField::check_range("count", count, 1..=RECORDS_MAX - child)?;
                *started += count;
                unfinished.extend(child..*started);
            }
            (kind, None, None) if !matches!(kind, RecordKind::Children | RecordKind::Outcome) => {}
            _ => {
                return Err(InvalidField::new(
                    "child",
                    "does not match the kind or the earlier records",
                ));
            }
        }
        check_content(Self::split_name(&self.name).1, self.value.as_deref())
    }
}

impl Wake {
    /// Describes a wait by its totals.
    pub const fn new(signals: Option<u32>, outcomes: Option<u32>) -> Self {
        Self { signals, outcomes, retry: false }
    }

    pub(crate) fn check(self) -> Result<(), InvalidField> {
        InvalidField::check_range("wake.signals", self.signals.unwrap_or(1), 1..=RECORDS_MAX)?;
        InvalidField::check_range("wake.outcomes", self.outcomes.unwrap_or(1), 1..=RECORDS_MAX)
    }
}

impl SignalRequest {
    /// Describes a signal by its name and value.
    pub fn new(name: impl Into<String>, value: Option<Box<RawValue>>) -> Self {
        Self { name: name.into(), value, unique: None }
    }

    /// Checks all fields.
    ///
    /// # Errors
    /// The first invalid field.
    pub fn check(&self) -> Result<(), InvalidField> {
        check_optional("unique", self.unique.as_deref(), UNIQUE_KEY_BYTES_MAX)?;
        check_content(&self.name, self.value.as_deref())
    }
}

pub(super) fn check_content(name: &str, value: Option<&RawValue>) -> Result<(), InvalidField> {
    InvalidField::check_text("name", name, RECORD_NAME_BYTES_MAX)?;
    if name.contains(char::is_control) {
        return Err(InvalidField::new("name", "must not contain control characters"));
    }
    InvalidField::check_length(
        "value",
        value.map_or(0, |it| it.get().len()),
        PAYLOAD_BYTES_MAX,
        "bytes",
    )
}
