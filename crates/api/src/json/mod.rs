//! JSON rules that all requests share.
//!
//! - `null` for an optional field means "not set". `Option` fields need no extra code for this;
//!   other types use [`or_default`] and similar functions.
//! - A payload and a result can be any JSON value, so `null` is kept as a value ([`present`]).
//! - Times are RFC 3339 ([`Rfc3339`]), labels and resources are objects without duplicate keys
//!   ([`maps`]).

pub(crate) mod maps;
pub mod payload_check;
pub(crate) mod response;
pub(crate) mod task_fields;

use ferry_types::Timestamp;
use ferry_types::values::parse_time;
use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::de::Error;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_json::value::RawValue;

use crate::{DequeueRequest, QueueSettings, RetryPolicy, WorkerSettings};

/// Converts `value` to JSON text.
///
/// # Errors
/// If the value has no JSON form, for example a map whose keys are not strings.
pub fn raw_json<T: Serialize + ?Sized>(value: &T) -> serde_json::Result<Box<RawValue>> {
    serde_json::value::to_raw_value(value)
}

/// Reads `null` as a JSON value. By default, serde would return `None`.
pub(crate) fn present<'de, D: Deserializer<'de>>(
    from: D,
) -> Result<Option<Box<RawValue>>, D::Error> {
    Box::<RawValue>::deserialize(from).map(Some)
}

/// Reads a field, or returns the default of its type if the value is `null`.
pub(crate) fn or_default<'de, T, D>(from: D) -> Result<T, D::Error>
where
    T: Deserialize<'de> + Default,
    D: Deserializer<'de>,
{
    Ok(Option::deserialize(from)?.unwrap_or_default())
}

#[expect(clippy::trivially_copy_pass_by_ref, reason = "serde passes a reference")]
pub(crate) fn is_zero(number: &u32) -> bool {
    *number == 0
}

/// Defines functions that read a field. If the value is `null`, they return the value that the
/// field has in the default of its struct.
macro_rules! or_default_of {
    ($($name:ident: $type:ty = $whole:ident.$field:ident;)*) => {$(
        pub(crate) fn $name<'de, D: Deserializer<'de>>(from: D) -> Result<$type, D::Error> {
            let given = Option::deserialize(from)?;
            Ok(given.unwrap_or_else(|| $whole::default().$field))
        }
    )*};
}

or_default_of! {
    or_queue_lease: u64 = QueueSettings.lease_ms;
    or_queue_attempts: u32 = QueueSettings.max_attempts;
    or_queue_lost_leases: u32 = QueueSettings.max_lost_leases;
    or_result_retention: u64 = QueueSettings.result_retention_ms;
    or_initial_backoff: u64 = RetryPolicy.initial_ms;
    or_multiplier: f64 = RetryPolicy.multiplier;
    or_longest_backoff: u64 = RetryPolicy.max_ms;
    or_jitter: f64 = RetryPolicy.jitter;
    or_worker_slots: u32 = WorkerSettings.slots;
    or_session: u64 = WorkerSettings.session_ms;
    or_dequeue_max: u32 = DequeueRequest.max;
}

/// Serde functions for a time in RFC 3339 (`#[serde(with)]`). They write UTC with milliseconds and
/// read all forms of [`parse_time`].
pub(crate) struct Rfc3339;

impl Rfc3339 {
    pub(crate) fn serialize<S: Serializer>(at: &Timestamp, to: S) -> Result<S::Ok, S::Error> {
        to.collect_str(at)
    }

    pub(crate) fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<Timestamp, D::Error> {
        let text = std::borrow::Cow::<str>::deserialize(from)?;
        parse_time(&text).map_err(|reason| D::Error::custom(format!("a time {reason}")))
    }
}

impl JsonSchema for Rfc3339 {
    fn inline_schema() -> bool {
        true
    }

    fn schema_name() -> std::borrow::Cow<'static, str> {
        "Time".into()
    }

    fn json_schema(_: &mut SchemaGenerator) -> Schema {
        json_schema!({ "type": "string", "format": "date-time" })
    }
}

/// Serde functions for an optional time in RFC 3339 (`#[serde(with)]`).
#[derive(JsonSchema)]
#[schemars(transparent, inline)]
pub(crate) struct OptionalRfc3339(
    #[expect(dead_code, reason = "names the type of the schema")] Option<Rfc3339>,
);

impl OptionalRfc3339 {
    pub(crate) fn serialize<S: Serializer>(
        at: &Option<Timestamp>,
        to: S,
    ) -> Result<S::Ok, S::Error> {
        match at {
            Some(at) => Rfc3339::serialize(at, to),
            None => to.serialize_none(),
        }
    }

    pub(crate) fn deserialize<'de, D: Deserializer<'de>>(
        from: D,
    ) -> Result<Option<Timestamp>, D::Error> {
        #[derive(Deserialize)]
        struct Time(#[serde(with = "Rfc3339")] Timestamp);

        Ok(Option::deserialize(from)?.map(|Time(at)| at))
    }
}
