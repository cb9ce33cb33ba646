use std::borrow::Cow;

use ferry_types::LeaseId;
use ferry_types::limits::{
    DELAY_MAX, ERROR_BYTES_MAX, LEASE_MAX, PAYLOAD_BYTES_MAX, RECORDS_PER_REQUEST_MAX, SETTLE_MAX,
};
use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use serde_with::skip_serializing_none;

use super::item::Item;
use crate::problem::invalid_field::millis;
use crate::{InvalidField, NewRecord, Report, Wake, json};

/// An ack, nack, extend or release of a lease.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(try_from = "Item", into = "Item")]
pub struct Settlement {
    /// The id of the lease, as returned by the dequeue.
    pub lease: LeaseId,
    /// The kind of settlement and its options.
    pub action: Action,
}

/// The ways to settle a lease.
#[derive(Clone, Debug)]
pub enum Action {
    /// Completes the task.
    Ack(AckRequest),
    /// Reports a failed attempt.
    Nack(NackRequest),
    /// Moves the deadline of the lease.
    Extend(ExtendRequest),
    /// Returns the task to its place in the queue without counting the attempt.
    Release(ReleaseRequest),
}

/// The body of `POST /v1/leases/{lease}/ack`. It may be left out.
#[skip_serializing_none]
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct AckRequest {
    /// The result of the task: any JSON value of up to 1 MiB.
    #[serde(deserialize_with = "json::present")]
    pub result: Option<Box<RawValue>>,
    /// The last progress and log of the attempt.
    pub report: Option<Report>,
    /// Completes the task even if the lease has ended, and another worker may have it now. Fails if
    /// the task has moved or got another payload since.
    #[serde(deserialize_with = "json::or_default", skip_serializing_if = "std::ops::Not::not")]
    pub late: bool,
    /// The milliseconds for which the task has run, if it has waited in the worker before. Metrics and
    /// forecasts then use this time.
    #[schemars(range(min = 0, max = millis(DELAY_MAX)))]
    pub running_ms: Option<u64>,
}

/// The body of `POST /v1/leases/{lease}/nack`. It may be left out.
#[skip_serializing_none]
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct NackRequest {
    /// The error message. Only the first 4,096 bytes are kept. The first line should describe the
    /// error, because histories contain only this line.
    pub error: Option<String>,
    /// The backoff before the next attempt, in milliseconds. By default, calculated from the retry
    /// policy.
    #[schemars(range(min = 0, max = millis(DELAY_MAX)))]
    pub delay_ms: Option<u64>,
    /// Makes the task dead at once, without further attempts.
    #[serde(deserialize_with = "json::or_default")]
    pub dead: bool,
    /// Declines a task that this worker cannot run. The attempt does not count until workers have
    /// declined the task for this many milliseconds. Meanwhile, the default backoff grows from a
    /// second to a minute, and rate limits get their tokens back. The maximum means no limit, and
    /// without `error`, no failure is recorded. Excludes `dead`.
    #[schemars(range(min = 0, max = millis(DELAY_MAX)))]
    pub decline_ms: Option<u64>,
    /// Reports that the outcome is unknown. The attempt counts towards `max_lost_leases`, and has no
    /// backoff by default. Excludes `dead` and `decline_ms`.
    #[serde(deserialize_with = "json::or_default", skip_serializing_if = "std::ops::Not::not")]
    pub lost: bool,
    /// The least backoff, in milliseconds, as a `Retry-After` asks for it.
    #[schemars(range(min = 0, max = millis(DELAY_MAX)))]
    pub min_delay_ms: Option<u64>,
    /// The last progress and log of the attempt.
    pub report: Option<Report>,
}

/// The body of `POST /v1/leases/{lease}/extend`. It may be left out.
#[skip_serializing_none]
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct ExtendRequest {
    /// The new time until the lease expires, in milliseconds from now. By default, the previous
    /// duration of the lease.
    #[schemars(range(min = 1, max = millis(LEASE_MAX)))]
    pub lease_ms: Option<u64>,
    /// The progress and log of the attempt so far.
    pub report: Option<Report>,
    /// If the lease has ended, extends the task's current one, if its dequeue had `on_loss`. A task
    /// without a lease is `retrying` for this time. The report is then ignored.
    #[serde(deserialize_with = "json::or_default", skip_serializing_if = "std::ops::Not::not")]
    pub late: bool,
    /// Records to append to the task: all or none. Excludes `late`.
    #[serde(deserialize_with = "json::or_default", skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = RECORDS_PER_REQUEST_MAX))]
    pub records: Vec<NewRecord>,
    /// The milliseconds since the worker has started the task. For a lease with `time_limit_ms`, the
    /// first such extension moves `started_at` there, and the limit begins.
    #[schemars(range(min = 0, max = millis(DELAY_MAX)))]
    pub running_ms: Option<u64>,
}

/// The body of `POST /v1/leases/{lease}/release`. It may be left out.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct ReleaseRequest {
    /// The time until the task is ready again, in milliseconds. Until then, it is `scheduled`. It
    /// keeps its key, unless `wake` is set.
    #[serde(deserialize_with = "json::or_default")]
    #[schemars(range(min = 0, max = millis(DELAY_MAX)))]
    pub delay_ms: u64,
    /// Ends the lease as if it had expired, so it counts towards `max_lost_leases`. Excludes a delay.
    #[serde(deserialize_with = "json::or_default", skip_serializing_if = "std::ops::Not::not")]
    pub lost: bool,
    /// If the lease has ended, releases the task's current one, if its dequeue had `on_loss`. For a task
    /// without a lease, the delay replaces its backoff.
    #[serde(deserialize_with = "json::or_default", skip_serializing_if = "std::ops::Not::not")]
    pub late: bool,
    /// Makes this the wait of a durable step, which also ends when the task has reached a total. With
    /// a total, no delay means ten years. Excludes `lost` and `late`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub wake: Option<Wake>,
}

impl Settlement {
    /// Checks all fields and truncates a long error message.
    ///
    /// # Errors
    /// The first invalid field.
    pub fn check(self) -> Result<Self, InvalidField> {
        let action = match self.action {
            Action::Ack(ack) => Action::Ack(ack.check()?),
            Action::Nack(nack) => Action::Nack(nack.check()?),
            Action::Extend(extend) => Action::Extend(extend.check()?),
            Action::Release(release) => Action::Release(release.check()?),
        };
        Ok(Self { action, ..self })
    }

    /// Checks the items of the field `settle`.
    pub(crate) fn check_all(settle: Vec<Self>) -> Result<Vec<Self>, InvalidField> {
        InvalidField::check_length("settle", settle.len(), SETTLE_MAX, "items")?;
        let records = |item: &Self| {
            if let Action::Extend(extend) = &item.action { extend.records.len() } else { 0 }
        };
        InvalidField::check_length(
            "settle",
            settle.iter().map(records).sum(),
            RECORDS_PER_REQUEST_MAX,
            "records in total",
        )?;
        let check = |(index, item): (usize, Self)| {
            item.check().map_err(|invalid| invalid.within(format_args!("settle[{index}]")))
        };
        settle.into_iter().enumerate().map(check).collect()
    }
}

impl AckRequest {
    /// Checks the size of the result, and the report.
    ///
    /// # Errors
    /// If the result is larger than 1 MiB, or the progress larger than 1 KiB.
    pub fn check(mut self) -> Result<Self, InvalidField> {
        self.report = check_report(self.report)?;
        InvalidField::check_millis("running_ms", self.running_ms.unwrap_or(0), 0, DELAY_MAX)?;
        let bytes = self.result.as_ref().map_or(0, |result| result.get().len());
        InvalidField::check_length("result", bytes, PAYLOAD_BYTES_MAX, "bytes").map(|()| self)
    }
}

impl NackRequest {
    /// Checks the delay and the report, and truncates a long error message.
    ///
    /// # Errors
    /// If the delay is longer than ten years, or the progress larger than 1 KiB.
    pub fn check(mut self) -> Result<Self, InvalidField> {
        self.report = check_report(self.report)?;
        if let Some(delay) = self.delay_ms {
            InvalidField::check_millis("delay_ms", delay, 0, DELAY_MAX)?;
        }
        InvalidField::check_millis("min_delay_ms", self.min_delay_ms.unwrap_or(0), 0, DELAY_MAX)?;
        if self.lost && (self.dead || self.decline_ms.is_some()) {
            let detail = "cannot be set together with `dead` or `decline_ms`";
            return Err(InvalidField::new("lost", detail));
        }
        if let Some(limit) = self.decline_ms {
            InvalidField::check_millis("decline_ms", limit, 0, DELAY_MAX)?;
            if self.dead {
                return Err(InvalidField::new("decline_ms", "cannot be set together with `dead`"));
            }
        }
        if let Some(error) = &mut self.error {
            truncate(error, ERROR_BYTES_MAX);
        }
        Ok(self)
    }
}

impl ExtendRequest {
    /// Checks the duration, the report and the records.
    ///
    /// # Errors
    /// The first invalid field.
    pub fn check(mut self) -> Result<Self, InvalidField> {
        self.report = check_report(self.report)?;
        if let Some(lease) = self.lease_ms {
            InvalidField::check_millis("lease_ms", lease, 1, LEASE_MAX)?;
        }
        InvalidField::check_millis("running_ms", self.running_ms.unwrap_or(0), 0, DELAY_MAX)?;
        if self.late && !self.records.is_empty() {
            return Err(InvalidField::new("records", "cannot be set together with `late`"));
        }
        InvalidField::check_length(
            "records",
            self.records.len(),
            RECORDS_PER_REQUEST_MAX,
            "items",
        )?;
        for (index, record) in self.records.iter().enumerate() {
            record.check().map_err(|invalid| invalid.within(format_args!("records[{index}]")))?;
        }
        Ok(self)
    }
}

impl ReleaseRequest {
    /// Checks the delay.
    ///
    /// # Errors
    /// If the delay is longer than ten years.
    pub fn check(self) -> Result<Self, InvalidField> {
        if self.wake.is_some() && (self.lost || self.late) {
            return Err(InvalidField::new("wake", "cannot be set together with `lost` or `late`"));
        }
        self.wake.map_or(Ok(()), Wake::check)?;
        if self.lost && self.delay_ms > 0 {
            return Err(InvalidField::new("delay_ms", "cannot be set together with `lost`"));
        }
        InvalidField::check_millis("delay_ms", self.delay_ms, 0, DELAY_MAX).map(|()| self)
    }
}

/// Removes the characters after the first `bytes_max` bytes.
pub(super) fn truncate(text: &mut String, bytes_max: usize) {
    let fits = |end: &usize| text.is_char_boundary(*end);
    let end = (0..=bytes_max.min(text.len())).rev().find(fits);
    text.truncate(end.unwrap_or(0));
}

fn check_report(report: Option<Report>) -> Result<Option<Report>, InvalidField> {
    report.map(Report::check).transpose().map_err(|invalid| invalid.within("report"))
}

/// Describes one object per action, so that generated clients offer only the fields of that action.
impl JsonSchema for Settlement {
    fn schema_name() -> Cow<'static, str> {
        "Settlement".into()
    }

    fn json_schema(generator: &mut SchemaGenerator) -> Schema {
        let actions = [
            ("ack", "AckSettlement", "Completes the task.", AckRequest::json_schema(generator)),
            ("nack", "NackSettlement", "Reports a failure.", NackRequest::json_schema(generator)),
            (
                "extend",
                "ExtendSettlement",
                "Extends the lease.",
                ExtendRequest::json_schema(generator),
            ),
            (
                "release",
                "ReleaseSettlement",
                "Returns the task to its place without counting the attempt.",
                ReleaseRequest::json_schema(generator),
            ),
        ];
        let lease = generator.subschema_for::<LeaseId>();
        let references = actions.map(|(action, name, description, schema)| {
            let mut schema = schema.to_value();
            schema["description"] = description.into();
            schema["required"] = serde_json::json!(["lease", "action"]);
            schema["properties"]["lease"] = lease.clone().to_value();
            schema["properties"]["action"] =
                serde_json::json!({ "type": "string", "const": action });
            generator.definitions_mut().insert(name.to_owned(), schema);
            Schema::new_ref(format!("#/components/schemas/{name}"))
        });
        json_schema!({
            "description": "An ack, nack, extend or release of a lease.",
            "oneOf": references,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_error_is_cut_between_characters() {
        let lease = "l1.2".parse().expect("valid");
        let nack = NackRequest { error: Some("é".repeat(3_000)), ..Default::default() };
        let checked = Settlement { lease, action: Action::Nack(nack) }.check().expect("valid");
        let Action::Nack(nack) = checked.action else { panic!("a nack became another action") };
        assert_eq!(nack.error.expect("the error is kept").len(), ERROR_BYTES_MAX);
    }

    #[test]
    fn long_result_is_rejected() {
        let long = crate::raw_json(&"x".repeat(PAYLOAD_BYTES_MAX)).expect("has a JSON form");
        let error = AckRequest { result: Some(long), ..AckRequest::default() }
            .check()
            .expect_err("too long");
        assert_eq!(error.to_string(), "`result` must have at most 1048576 bytes, not 1048578");
    }
}
