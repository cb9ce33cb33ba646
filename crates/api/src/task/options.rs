use std::time::Duration;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use ferry_types::Timestamp;
use ferry_types::limits::{DELAY_MAX, PAYLOAD_BYTES_MAX, UNIQUE_KEY_BYTES_MAX};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use serde_with::skip_serializing_none;

use crate::problem::invalid_field::millis;
use crate::{InvalidField, json};

/// The payload of a task, decoded from `payload` or `payload_base64`.
#[derive(Clone, Debug)]
pub enum Payload {
    /// JSON text, exactly as it was sent.
    Json(Box<RawValue>),
    /// Binary data.
    Bytes(Vec<u8>),
}

impl Payload {
    pub(super) fn parse(
        json: Option<Box<RawValue>>,
        base64: Option<String>,
    ) -> Result<Self, InvalidField> {
        match (json, base64) {
            (None, None) => Err(InvalidField::new("payload", "or `payload_base64` is required")),
            (Some(_), Some(_)) => {
                Err(InvalidField::new("payload", "cannot be combined with `payload_base64`"))
            }
            (Some(json), None) => {
                InvalidField::check_length(
                    "payload",
                    json.get().len(),
                    PAYLOAD_BYTES_MAX,
                    "bytes",
                )?;
                Ok(Self::Json(json))
            }
            (None, Some(text)) => {
                let bytes = BASE64_STANDARD.decode(text).map_err(|error| {
                    InvalidField::new(
                        "payload_base64",
                        format!("must be base64 with padding: {error}"),
                    )
                })?;
                InvalidField::check_length(
                    "payload_base64",
                    bytes.len(),
                    PAYLOAD_BYTES_MAX,
                    "bytes",
                )?;
                Ok(Self::Bytes(bytes))
            }
        }
    }
}

/// The earliest time to run a task.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Due {
    /// At this time.
    At(Timestamp),
    /// After this delay, counted from the enqueue.
    After(Duration),
}

impl Due {
    pub(super) fn parse(
        run_at: Option<Timestamp>,
        delay_ms: Option<u64>,
        now: Timestamp,
    ) -> Result<Self, InvalidField> {
        match (run_at, delay_ms) {
            (Some(_), Some(1..)) => {
                Err(InvalidField::new("run_at", "cannot be combined with `delay_ms`"))
            }
            (Some(at), _) if at.saturating_since(now) > DELAY_MAX => {
                let latest = now + DELAY_MAX;
                let detail = format!("must be at most ten years ahead ({latest}), not {at}");
                Err(InvalidField::new("run_at", detail))
            }
            (Some(at), _) => Ok(Self::At(at)),
            (None, delay) => {
                let delay = delay.unwrap_or(0);
                InvalidField::check_millis("delay_ms", delay, 0, DELAY_MAX)?;
                Ok(Self::After(Duration::from_millis(delay)))
            }
        }
    }
}

/// The backoff after a nack: `initial_ms * multiplier^(attempt - 1)`, at most `max_ms`, then
/// increased or decreased by a random share of up to `jitter`.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct RetryPolicy {
    /// The backoff after the first attempt, in milliseconds. At most `max_ms`.
    #[serde(deserialize_with = "json::or_initial_backoff")]
    #[schemars(range(min = 0, max = millis(DELAY_MAX)))]
    pub initial_ms: u64,
    /// The factor by which the backoff grows with each attempt. Rounded to thousandths.
    #[serde(deserialize_with = "json::or_multiplier")]
    #[schemars(range(min = 1, max = 100))]
    pub multiplier: f64,
    /// The longest backoff before jitter, in milliseconds.
    #[serde(deserialize_with = "json::or_longest_backoff")]
    #[schemars(range(min = 0, max = millis(DELAY_MAX)))]
    pub max_ms: u64,
    /// The largest random change of the backoff, as a fraction of it. Rounded to thousandths.
    #[serde(deserialize_with = "json::or_jitter")]
    #[schemars(range(min = 0, max = 1))]
    pub jitter: f64,
}

/// A [`RetryPolicy`] that is valid and has no floating-point numbers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CheckedRetry {
    /// The backoff after the first attempt, in milliseconds.
    pub initial_ms: u64,
    /// The factor by which the backoff grows with each attempt, in thousandths.
    pub multiplier_milli: u32,
    /// The longest backoff before jitter, in milliseconds.
    pub max_ms: u64,
    /// The largest random change of the backoff, in thousandths of it.
    pub jitter_milli: u32,
}

impl RetryPolicy {
    /// Checks the policy and rounds `multiplier` and `jitter` to thousandths.
    ///
    /// # Errors
    /// The first invalid field.
    pub fn check(&self) -> Result<CheckedRetry, InvalidField> {
        InvalidField::check_millis("initial_ms", self.initial_ms, 0, DELAY_MAX)?;
        InvalidField::check_millis("max_ms", self.max_ms, 0, DELAY_MAX)?;
        InvalidField::check_number("multiplier", self.multiplier, 1.0..=100.0)?;
        InvalidField::check_number("jitter", self.jitter, 0.0..=1.0)?;
        if self.initial_ms > self.max_ms {
            let detail =
                format!("must be at most `max_ms` ({}), not {}", self.max_ms, self.initial_ms);
            return Err(InvalidField::new("initial_ms", detail));
        }
        // The checks above guarantee that both results fit into a `u32`.
        Ok(CheckedRetry {
            initial_ms: self.initial_ms,
            multiplier_milli: (self.multiplier * 1_000.0).round() as u32,
            max_ms: self.max_ms,
            jitter_milli: (self.jitter * 1_000.0).round() as u32,
        })
    }
}

impl Default for RetryPolicy {
    fn default() -> Self {
        Self { initial_ms: 1_000, multiplier: 2.0, max_ms: 3_600_000, jitter: 0.1 }
    }
}

impl From<CheckedRetry> for RetryPolicy {
    fn from(retry: CheckedRetry) -> Self {
        Self {
            initial_ms: retry.initial_ms,
            multiplier: f64::from(retry.multiplier_milli) / 1_000.0,
            max_ms: retry.max_ms,
            jitter: f64::from(retry.jitter_milli) / 1_000.0,
        }
    }
}

/// A key that only one task of a queue can own at a time. By default, other tasks with the same key
/// are rejected meanwhile.
#[skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Unique {
    /// The key. Tasks in different queues can own the same key.
    #[schemars(length(min = 1, max = UNIQUE_KEY_BYTES_MAX))]
    pub key: String,
    /// The end of the ownership. `done`: the task owns the key until it has succeeded, expired or
    /// been cancelled; a dead task still owns it. An integer: the task owns the key for this time
    /// after its enqueue, in milliseconds.
    #[serde(default, deserialize_with = "json::or_default")]
    pub until: UniqueUntil,
    /// The reaction of an enqueue if another task owns the key.
    #[serde(
        default,
        skip_serializing_if = "OnConflict::is_default",
        deserialize_with = "json::or_default"
    )]
    #[schemars(extend("default" = OnConflict::default()))]
    pub on_conflict: OnConflict,
    /// With `replace`: the maximum time by which the task can be postponed, in milliseconds,
    /// counted from its first enqueue.
    #[serde(default)]
    #[schemars(range(min = 1, max = millis(DELAY_MAX)))]
    pub max_delay_ms: Option<u64>,
}

/// The reaction of an enqueue if another task of the queue owns its unique key. With `return` and
/// `replace`, the request also needs the permission `read`, because the response contains the
/// existing task.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(extend("x-fallback" = OnConflict::Reject))]
pub enum OnConflict {
    /// The request is rejected with `already_exists`.
    #[default]
    Reject,
    /// The response contains the existing task, whatever its state. Nothing is stored.
    Return,
    /// The payload, priority and time of the existing task are replaced. Its other fields stay. If
    /// the task is leased or dead, or has another type, the request is rejected with
    /// `already_exists`.
    Replace,
}

impl OnConflict {
    #[expect(clippy::trivially_copy_pass_by_ref, reason = "serde passes a reference")]
    pub(crate) const fn is_default(&self) -> bool {
        matches!(self, Self::Reject)
    }
}

/// The time until which a task owns its unique key.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(try_from = "Until", into = "Until")]
#[schemars(!try_from, !into, untagged, inline)]
#[schemars(extend("x-fallback" = UniqueUntil::Done))]
pub enum UniqueUntil {
    /// Until the task has succeeded, expired or been cancelled.
    #[default]
    #[schemars(with = "Done")]
    Done,
    /// For this time after the enqueue, in milliseconds.
    Millis(#[schemars(range(min = 1, max = millis(DELAY_MAX)))] u64),
}

/// The only string that [`UniqueUntil`] accepts.
#[derive(JsonSchema)]
#[schemars(rename_all = "snake_case", inline)]
enum Done {
    #[expect(dead_code, reason = "only its schema is used")]
    Done,
}

/// The JSON form of [`UniqueUntil`].
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(untagged, expecting = "`unique.until` must be \"done\" or a number of milliseconds")]
enum Until {
    Millis(u64),
    Word(String),
}

impl Unique {
    /// Checks the length of the key and the ranges of numbers.
    ///
    /// # Errors
    /// The first invalid field.
    pub fn check(&self) -> Result<(), InvalidField> {
        InvalidField::check_text("key", &self.key, UNIQUE_KEY_BYTES_MAX)?;
        if let UniqueUntil::Millis(millis) = self.until {
            InvalidField::check_millis("until", millis, 1, DELAY_MAX)?;
        }
        if let Some(max_delay) = self.max_delay_ms {
            InvalidField::check_millis("max_delay_ms", max_delay, 1, DELAY_MAX)?;
            if self.on_conflict != OnConflict::Replace {
                let detail = "needs the field `on_conflict` with the value \"replace\"";
                return Err(InvalidField::new("max_delay_ms", detail));
            }
        }
        Ok(())
    }
}

impl TryFrom<Until> for UniqueUntil {
    type Error = InvalidField;

    fn try_from(until: Until) -> Result<Self, InvalidField> {
        match until {
            Until::Millis(millis) => Ok(Self::Millis(millis)),
            Until::Word(word) if word == "done" => Ok(Self::Done),
            Until::Word(word) => {
                let detail = format!("must be \"done\" or a number of milliseconds, not {word:?}");
                Err(InvalidField::new("unique.until", detail))
            }
        }
    }
}

impl From<UniqueUntil> for Until {
    fn from(until: UniqueUntil) -> Self {
        match until {
            UniqueUntil::Done => Self::Word("done".into()),
            UniqueUntil::Millis(millis) => Self::Millis(millis),
        }
    }
}

/// The reaction of a task to a dependency that is dead, cancelled or expired, or was deleted before
/// it succeeded.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(extend("x-fallback" = OnDependencyFailure::Cancel))]
pub enum OnDependencyFailure {
    /// The task is cancelled.
    #[default]
    Cancel,
    /// The task runs as if the dependency had succeeded.
    Run,
}

impl OnDependencyFailure {
    #[expect(clippy::trivially_copy_pass_by_ref, reason = "serde passes a reference")]
    pub(crate) const fn is_default(&self) -> bool {
        matches!(self, Self::Cancel)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shares_survive_rounding_to_thousandths() {
        let policy = RetryPolicy { multiplier: 1.5, jitter: 0.333, ..RetryPolicy::default() };
        let checked = policy.check().expect("in range");
        assert_eq!((checked.multiplier_milli, checked.jitter_milli), (1_500, 333));
        assert_eq!(RetryPolicy::from(checked), policy);
    }

    #[test]
    fn retry_policy_out_of_range_is_rejected() {
        let error = |policy: RetryPolicy| policy.check().expect_err("out of range").to_string();
        let standard = RetryPolicy::default();
        assert_eq!(
            error(RetryPolicy { multiplier: 0.5, ..standard }),
            "`multiplier` must be a number from 1 to 100, not 0.5"
        );
        assert_eq!(
            error(RetryPolicy { jitter: 1.01, ..standard }),
            "`jitter` must be a number from 0 to 1, not 1.01"
        );
        assert_eq!(
            error(RetryPolicy { max_ms: 315_360_000_001, ..standard }),
            "`max_ms` must be an integer from 0 to 315360000000, not 315360000001"
        );
        assert_eq!(
            error(RetryPolicy { initial_ms: 2, max_ms: 1, ..standard }),
            "`initial_ms` must be at most `max_ms` (1), not 2"
        );
    }

    fn check(json: &str) -> Result<Unique, String> {
        let unique: Unique = serde_json::from_str(json).map_err(|error| error.to_string())?;
        unique.check().map_err(|invalid| invalid.to_string())?;
        Ok(unique)
    }

    #[test]
    fn unique_key_lasts_until_done_or_for_a_time() {
        let until = |json| check(json).map(|unique| unique.until);
        assert_eq!(until(r#"{"key":"u"}"#), Ok(UniqueUntil::Done));
        assert_eq!(until(r#"{"key":"u","until":"done"}"#), Ok(UniqueUntil::Done));
        assert_eq!(until(r#"{"key":"u","until":5}"#), Ok(UniqueUntil::Millis(5)));
        let json = r#"{"key":"u","until":5}"#;
        assert_eq!(
            serde_json::to_string(&check(json).expect("valid")).expect("has a JSON form"),
            json
        );
    }

    #[test]
    fn invalid_unique_key_is_rejected() {
        let starts = [
            (r#"{"key":""}"#, "`key` must not be empty"),
            (r#"{"key":"u","until":0}"#, "`until` must be an integer from 1 to 315360000000"),
            (r#"{"key":"u","until":"never"}"#, "`unique.until` must be \"done\""),
            (r#"{"key":"u","until":-1}"#, "`unique.until` must be \"done\""),
            (r#"{"key":"u","max_delay_ms":5}"#, "`max_delay_ms` needs the field `on_conflict`"),
            (r#"{"until":5}"#, "missing field `key`"),
            (r#"{"key":"u","for":5}"#, "unknown field `for`"),
        ];
        for (json, start) in starts {
            let message = check(json).expect_err("the key is invalid");
            assert!(message.starts_with(start), "{message}");
        }
    }
}
