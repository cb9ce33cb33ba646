use ferry_types::limits::{
    BURST_MAX, BURST_SECONDS_MAX, CONCURRENCY_MAX, KEY_BYTES_MAX, LABEL_VALUE_BYTES_MAX,
    RATE_PER_SECOND_MAX, RATE_PER_SECOND_MIN,
};
use ferry_types::values::Frequency;
use ferry_types::{LimitName, QueueName};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_with::skip_serializing_none;

use crate::task::{check_optional, check_type};
use crate::{InvalidField, json};

/// A named limit: the body of `PUT /v1/limits/{limit}`. It needs a `max_concurrency`, a `rate` or
/// both.
#[skip_serializing_none]
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
#[schemars(extend("required" = ["match"]))]
pub struct LimitSettings {
    /// The tasks that the limit applies to.
    #[serde(rename = "match", deserialize_with = "json::or_default")]
    pub scope: LimitMatch,
    /// The maximum number of matching tasks that are leased at a time, across all queues.
    #[schemars(range(min = 1, max = CONCURRENCY_MAX))]
    pub max_concurrency: Option<u64>,
    /// The maximum rate at which matching tasks are leased.
    pub rate: Option<Rate>,
    /// Has no effect, because every `rate` is exact. Never part of a response.
    #[serde(deserialize_with = "json::or_default", skip_serializing_if = "std::ops::Not::not")]
    pub exact_rate: bool,
}

/// The tasks that a limit applies to: those that match all given fields. At least one is required.
#[skip_serializing_none]
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct LimitMatch {
    /// Only tasks of this queue.
    pub queue: Option<QueueName>,
    /// Only tasks with this key. Without it, tasks of all keys count together.
    #[schemars(length(min = 1, max = KEY_BYTES_MAX))]
    pub key: Option<String>,
    /// Only tasks of this type.
    #[serde(rename = "type")]
    #[schemars(length(min = 1, max = LABEL_VALUE_BYTES_MAX))]
    pub task_type: Option<String>,
}

/// A rate limit: a token bucket from which each lease takes a token.
#[skip_serializing_none]
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Rate {
    /// The maximum number of leases per second. The result of a division, such as 1 / 3600 for one
    /// per hour, counts as that exact fraction.
    #[schemars(range(min = RATE_PER_SECOND_MIN, max = RATE_PER_SECOND_MAX))]
    pub per_second: f64,
    /// The maximum number of leases at once after an idle period. By default, `per_second` rounded
    /// down, but at least 1.
    #[serde(default)]
    #[schemars(range(min = 1, max = BURST_MAX))]
    pub burst: Option<u64>,
}

impl LimitSettings {
    /// Checks that all fields have allowed values.
    ///
    /// # Errors
    /// The first invalid field.
    pub fn check(&self) -> Result<(), InvalidField> {
        let LimitMatch { queue, key, task_type } = &self.scope;
        if queue.is_none() && key.is_none() && task_type.is_none() {
            return Err(InvalidField::new("match", "must have a `queue`, a `key` or a `type`"));
        }
        check_optional("key", key.as_deref(), KEY_BYTES_MAX)
            .and_then(|()| check_type(task_type.as_deref()))
            .map_err(|invalid| invalid.within("match"))?;
        if let Some(limit) = self.max_concurrency {
            InvalidField::check_range("max_concurrency", limit, 1..=CONCURRENCY_MAX)?;
        }
        let rate = self.rate.as_ref().map(Rate::frequency).transpose();
        rate.map_err(|invalid| invalid.within("rate"))?;
        if self.max_concurrency.is_none() && self.rate.is_none() {
            return Err(InvalidField::new("max_concurrency", "or `rate` is required"));
        }
        Ok(())
    }
}

impl Rate {
    /// Checks the rate, and returns `per_second` as a fraction.
    ///
    /// # Errors
    /// The first invalid field.
    pub fn frequency(&self) -> Result<Frequency, InvalidField> {
        let frequency = Frequency::from_per_second(self.per_second).ok_or_else(|| {
            let range = format!("from {RATE_PER_SECOND_MIN} to {RATE_PER_SECOND_MAX}");
            let detail = format!("must be a number {range}, not {}", self.per_second);
            InvalidField::new("per_second", detail)
        })?;
        if let Some(burst) = self.burst {
            let max = (frequency.per_second() * BURST_SECONDS_MAX as f64).round() as u64;
            InvalidField::check_range("burst", burst, 1..=max.min(BURST_MAX))?;
        }
        Ok(frequency)
    }
}

/// A named limit and its current use.
#[skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct LimitDocument {
    /// The name of the limit, as in `/v1/limits/{limit}`.
    pub limit: LimitName,
    /// The tasks that the limit applies to.
    #[serde(rename = "match")]
    pub scope: LimitMatch,
    /// The maximum number of matching tasks that are leased at a time, across all queues.
    pub max_concurrency: Option<u64>,
    /// The maximum rate at which matching tasks are leased.
    pub rate: Option<Rate>,
    /// True if the limit is the pause of a key.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub paused: bool,
    /// The number of matching tasks that are leased now.
    pub leased: u64,
}

/// A page of limits, sorted by name.
#[skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct LimitList {
    /// Up to `limit` limits with their current use.
    pub limits: Vec<LimitDocument>,
    /// The `page_token` of the next page; left out on the last page.
    pub next_page_token: Option<String>,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn invalid_limit_is_rejected() {
        let error = |json: &str| {
            let settings: LimitSettings = serde_json::from_str(json).expect("well-formed");
            settings.check().expect_err("invalid").to_string()
        };
        let empty = "`match` must have a `queue`, a `key` or a `type`";
        assert_eq!(error("{}"), empty);
        assert_eq!(error(r#"{"match": {}, "max_concurrency": 1}"#), empty);
        assert_eq!(error(r#"{"match": {"key": ""}}"#), "`match.key` must not be empty");
        assert_eq!(error(r#"{"match": {"type": ""}}"#), "`match.type` must not be empty");
        assert_eq!(error(r#"{"match": {"key": "a"}}"#), "`max_concurrency` or `rate` is required");
        assert_eq!(
            error(r#"{"match": {"key": "a"}, "max_concurrency": 0}"#),
            "`max_concurrency` must be an integer from 1 to 1000000000, not 0"
        );
        assert_eq!(
            error(r#"{"match": {"key": "a"}, "rate": {"per_second": 0}}"#),
            "`rate.per_second` must be a number from 0.00000001 to 1000000, not 0"
        );
        assert_eq!(
            error(r#"{"match": {"key": "a"}, "rate": {"per_second": 1e-7, "burst": 101}}"#),
            "`rate.burst` must be an integer from 1 to 100, not 101"
        );
    }
}
