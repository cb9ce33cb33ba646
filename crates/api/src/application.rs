//! Applications: the queues and schedules that a program declares.

use std::collections::BTreeMap;

use ferry_types::limits::{DELAY_MAX, QUEUES_MAX, SCHEDULES_MAX};
use ferry_types::{QueueName, ScheduleName};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use serde_with::skip_serializing_none;

use crate::problem::invalid_field::millis;
use crate::{Code, InvalidField, QueueSettings, ScheduleSettings, json};

const NAME_BYTES_MAX: usize = 80;

/// The body of `PUT /v1/applications/{application}`.
#[skip_serializing_none]
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
pub struct Declaration {
    /// Tells apart the applications with one default queue. If it is empty, the `types` of its queues
    /// do. With neither a name nor types, the declaration owns no setting, and resets none.
    #[schemars(length(max = NAME_BYTES_MAX))]
    pub name: Option<String>,
    /// The purpose of the request.
    #[serde(deserialize_with = "json::or_default")]
    pub mode: DeclareMode,
    /// Also overwrites the values of an operator or of another application, and does not wait for a
    /// rollback.
    #[serde(deserialize_with = "json::or_default")]
    pub force: bool,
    /// Deletes the schedules that only other versions of this application declare.
    #[serde(deserialize_with = "json::or_default")]
    pub prune: bool,
    /// The time without a worker of a newer version after which `start` and `rollback` apply an
    /// earlier one, in milliseconds. By default, a minute.
    #[schemars(range(min = 0, max = millis(DELAY_MAX)))]
    pub rollback_after_ms: Option<u64>,
    /// The `applied_at_ms` of the last answer, by which a repetition notices a restore.
    pub applied_at_ms: Option<u64>,
    /// The time for which the application's store keeps large values, in milliseconds. The request
    /// fails unless all its queues drop their ended tasks sooner.
    pub values_kept_ms: Option<u64>,
    /// The settings that the code names, by queue. Dead-letter queues and the queues of schedules
    /// are created too.
    #[serde(deserialize_with = "json::or_default")]
    #[schemars(with = "BTreeMap<String, QueueSettings>")]
    pub queues: BTreeMap<QueueName, Box<RawValue>>,
    /// The schedules, by name.
    #[serde(deserialize_with = "json::or_default")]
    #[schemars(with = "BTreeMap<String, ScheduleSettings>")]
    pub schedules: BTreeMap<ScheduleName, Box<RawValue>>,
}

impl Declaration {
    /// The default of `rollback_after_ms`.
    pub const ROLLBACK_AFTER_MS: u64 = 60_000;
    /// The label in which a worker shows the `version` of its declaration.
    pub const LABEL: &str = "ferry.declared";

    /// Checks the fields, apart from the settings themselves.
    ///
    /// # Errors
    /// The first field that is out of range.
    pub fn check(&self) -> Result<(), InvalidField> {
        let after_ms = self.rollback_after_ms.unwrap_or(0);
        InvalidField::check_millis("rollback_after_ms", after_ms, 0, DELAY_MAX)?;
        let name = self.name.as_ref().map_or(0, String::len);
        InvalidField::check_length("name", name, NAME_BYTES_MAX, "bytes")?;
        InvalidField::check_length("queues", self.queues.len(), QUEUES_MAX, "items")?;
        InvalidField::check_length("schedules", self.schedules.len(), SCHEDULES_MAX, "items")
    }
}

/// The purpose of a declaration.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(extend("x-fallback" = DeclareMode::Check))]
#[non_exhaustive]
pub enum DeclareMode {
    /// Makes this version current, even if it is an earlier one. Writes nothing if a permission is
    /// missing.
    #[default]
    Deploy,
    /// Writes nothing, and returns the changes that `deploy` would make.
    Preview,
    /// Writes nothing.
    Check,
    /// For a worker that starts. Applies what the API key may change, unless the version is an
    /// earlier one.
    Start,
    /// The repetition of `start` after `repeat_ms`. Writes only if the newer workers are gone, or as
    /// `watch` does.
    Rollback,
    /// The repetition of `start` after `watch_ms`. Writes only if the cluster has lost the declaration,
    /// with a queue or by a restore.
    Watch,
}

/// The result of a declaration.
#[skip_serializing_none]
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct Declared {
    /// A digest of the declaration. A worker registers it as its label `ferry.declared`. Left out if
    /// the application has never declared anything.
    pub version: Option<String>,
    /// True if this version is the one that was applied last.
    pub current: bool,
    /// The changes that the request has made.
    pub changed: Vec<DeclaredItem>,
    /// The values that stay as an operator has set them.
    pub kept: Vec<DeclaredItem>,
    /// The queues and schedules that are missing, differ, are paused, or are not declared.
    pub unapplied: Vec<DeclaredItem>,
    /// The time after which to send the declaration with the mode `rollback`, in milliseconds. Left
    /// out if there is no newer version.
    pub repeat_ms: Option<u64>,
    /// Otherwise, the time after which a worker sends it with the mode `watch`, or again with `check`.
    pub watch_ms: Option<u64>,
    /// The time at which this version became current; left out for another version.
    pub applied_at_ms: Option<u64>,
}

/// A finding about a queue or a schedule.
#[skip_serializing_none]
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct DeclaredItem {
    /// The queue that it concerns.
    pub queue: Option<QueueName>,
    /// The schedule that it concerns.
    pub schedule: Option<ScheduleName>,
    /// The setting, or its part, such as `rate.burst`.
    pub field: Option<String>,
    /// The error that has prevented a change. `schedule_not_found` means that an operator has
    /// deleted the schedule, and `already_exists` that another application declares another value.
    pub code: Option<Code>,
    /// A sentence for a log, without payloads.
    pub detail: String,
}

impl DeclaredItem {
    /// Returns a finding without a subject.
    pub fn new(detail: String) -> Self {
        Self { detail, ..Self::default() }
    }
}
