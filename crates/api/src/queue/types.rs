//! The defaults of task types.

use std::collections::BTreeMap;

use ferry_types::limits::{ATTEMPTS_MAX, DELAY_MAX, LEASE_MAX, TYPE_NAMES_BYTES_MAX, TYPES_MAX};
use schemars::JsonSchema;
use serde::{Deserialize, Deserializer, Serialize};
use serde_with::skip_serializing_none;

use crate::problem::invalid_field::millis;
use crate::{InvalidField, RetryPolicy};

/// The options that a new task of a type gets, unless it has its own.
#[skip_serializing_none]
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
pub struct TaskDefaults {
    /// The maximum number of failed attempts; 0 means no limit.
    #[schemars(range(min = 0, max = ATTEMPTS_MAX))]
    pub max_attempts: Option<u32>,
    /// The maximum number of lost leases; 0 means no limit.
    #[schemars(range(min = 0, max = ATTEMPTS_MAX))]
    pub max_lost_leases: Option<u32>,
    /// The backoff after a failed attempt.
    pub retry: Option<RetryPolicy>,
    /// The duration of a lease, in milliseconds.
    #[schemars(range(min = 1, max = millis(LEASE_MAX)))]
    pub lease_ms: Option<u64>,
    /// The maximum duration of an attempt, in milliseconds.
    #[schemars(range(min = 1, max = millis(DELAY_MAX)))]
    pub time_limit_ms: Option<u64>,
    /// The time to live, in milliseconds.
    #[schemars(range(min = 1, max = millis(DELAY_MAX)))]
    pub ttl_ms: Option<u64>,
}

impl TaskDefaults {
    fn check(&self) -> Result<(), InvalidField> {
        for (field, count) in
            [("max_attempts", self.max_attempts), ("max_lost_leases", self.max_lost_leases)]
        {
            InvalidField::check_range(field, count.unwrap_or(0), 0..=ATTEMPTS_MAX)?;
        }
        for (field, time, max) in [
            ("lease_ms", self.lease_ms, LEASE_MAX),
            ("time_limit_ms", self.time_limit_ms, DELAY_MAX),
            ("ttl_ms", self.ttl_ms, DELAY_MAX),
        ] {
            InvalidField::check_millis(field, time.unwrap_or(1), 1, max)?;
        }
        let retry = self.retry.as_ref().map(|retry| retry.check()).transpose();
        retry.map(drop).map_err(|invalid| invalid.within("retry"))
    }
}

pub(super) type Types = BTreeMap<String, TaskDefaults>;

pub(super) fn check(types: &Types) -> Result<(), InvalidField> {
    InvalidField::check_length("types", types.len(), TYPES_MAX, "items")?;
    let bytes = types.keys().map(String::len).sum();
    InvalidField::check_length("types", bytes, TYPE_NAMES_BYTES_MAX, "bytes in its names")?;
    types.iter().try_for_each(|(name, defaults)| {
        defaults.check().map_err(|invalid| invalid.within(format_args!("types.{name}")))
    })
}

/// Leaves out the types without options.
pub(super) fn read<'de, D: Deserializer<'de>>(from: D) -> Result<Option<Types>, D::Error> {
    let has_options = |(name, defaults): (_, Option<_>)| {
        Some((name, defaults.filter(|it| *it != TaskDefaults::default())?))
    };
    let all = Option::<BTreeMap<String, Option<TaskDefaults>>>::deserialize(from)?;
    Ok(all.map(|all| all.into_iter().filter_map(has_options).collect()))
}
