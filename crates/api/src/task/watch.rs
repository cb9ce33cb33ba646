//! The events of a task that is watched.

use ferry_types::{LeaseToken, Timestamp};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use serde_with::skip_serializing_none;

use crate::json::{self, Rfc3339};
use crate::{ChunkOrigin, RecordDocument, RecordKind, TaskDocument};

/// The query of `GET /v1/tasks/{task}/watch`.
#[skip_serializing_none]
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
pub struct WatchQuery {
    /// Continues after the event with this id, or after the chunk with this number. By default, the
    /// stream begins with the first step and the first chunk.
    #[schemars(regex(pattern = r"^[0-9]{1,18}(\.[0-9]{1,9})?$"))]
    pub after: Option<String>,
}

/// An event of `GET /v1/tasks/{task}/watch`. It has one of `task`, `step`, `chunk`, `gap` and `removed`.
/// Skip events without any of them.
#[skip_serializing_none]
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct WatchEvent {
    /// The task at the start of the stream, and after changes of its state, report or children. Changes
    /// in quick succession can share an event. Only the first one of a stream has the payload.
    pub task: Option<Box<TaskDocument>>,
    /// A durable step has begun or ended.
    pub step: Option<StepDocument>,
    /// The next chunk of its output.
    pub chunk: Option<Chunk>,
    /// The next chunks are lost.
    pub gap: Option<Gap>,
    /// True if the task was removed before its end could be sent.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub removed: bool,
    /// True in the last event: the task has finished, or has `stalled_by`. If a stream ends without it, continue on any node.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub end: bool,
}

/// A chunk of a task's output.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct Chunk {
    /// Counts from 1, across all attempts.
    pub number: u64,
    /// The number of the attempt that has emitted it.
    pub attempt: u32,
    /// The token of that lease. Unlike `attempt`, it changes whenever a worker starts the task.
    pub token: LeaseToken,
    /// The name of the durable step `run` that has emitted it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub step: Option<String>,
    /// The number of earlier runs with that name; left out if it is 0.
    #[serde(default, skip_serializing_if = "json::is_zero")]
    pub occurrence: u32,
    /// Identifies that run, or the code between two steps. It is empty before the first step.
    #[serde(default)]
    pub part: String,
    /// Changes when that part runs again. Its earlier chunks are then outdated.
    #[serde(default)]
    pub try_id: String,
    /// Any JSON value.
    pub value: Box<RawValue>,
}

/// Chunks that were dropped, because of a limit or a full disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct Gap {
    /// The number of the first one.
    pub first: u64,
    /// The number of the last one.
    pub last: u64,
}

/// The state of a durable step.
#[skip_serializing_none]
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct StepDocument {
    /// The name of the step.
    pub name: String,
    /// The number of earlier steps with this name; left out if it is 0.
    #[serde(default, skip_serializing_if = "json::is_zero")]
    pub occurrence: u32,
    /// Its state.
    pub state: StepState,
    /// The time at which the cluster has learned this.
    #[serde(with = "Rfc3339")]
    pub at: Timestamp,
    /// The time for which it had run then, in milliseconds.
    pub duration_ms: Option<u64>,
    /// The error of a step that has failed.
    pub error: Option<String>,
    /// For a step without a record: the number of attempts since the task has last recorded one.
    pub tries: Option<u32>,
}

/// The states of a durable step.
#[derive(
    Clone,
    Copy,
    Debug,
    Default,
    PartialEq,
    Eq,
    Serialize,
    Deserialize,
    JsonSchema,
    strum::IntoStaticStr,
)]
#[serde(rename_all = "snake_case")]
#[strum(serialize_all = "snake_case")]
#[schemars(extend("x-fallback" = StepState::Waiting))]
#[non_exhaustive]
pub enum StepState {
    /// Its function is running. Workers report this after about half a second.
    #[default]
    Running,
    /// A sleep, a wait for a signal, or a call of children has begun.
    Waiting,
    /// A run has returned, or a wait for a signal has ended.
    Succeeded,
    /// A run, or one of its tries, has failed.
    Failed,
    /// It was running when its lease ended.
    Interrupted,
}

impl Chunk {
    /// Describes a chunk by its fields.
    pub const fn new(number: u64, attempt: u32, token: LeaseToken, value: Box<RawValue>) -> Self {
        let part = String::new();
        let try_id = String::new();
        Self { number, attempt, token, step: None, occurrence: 0, part, try_id, value }
    }

    /// Adds its step, its part and its try.
    #[must_use]
    pub fn with_origin(self, origin: ChunkOrigin) -> Self {
        let ChunkOrigin { part, step, occurrence, failed_tries } = origin;
        let try_id = format!("{}.{failed_tries}", self.token.get());
        Self { step, occurrence, part: part.unwrap_or_default(), try_id, ..self }
    }
}

impl Gap {
    /// Describes the chunks between two numbers, including both.
    pub const fn new(first: u64, last: u64) -> Self {
        Self { first, last }
    }
}

impl StepDocument {
    /// Returns the news in a record, unless it belongs to no step.
    pub fn of_record(record: &RecordDocument) -> Option<Self> {
        let (name, occurrence) = record.step()?;
        let error = record.error_of_step();
        let state = match record.kind {
            RecordKind::Result | RecordKind::Decision => StepState::Succeeded,
            RecordKind::Failure => StepState::Failed,
            RecordKind::Sleep if error.is_some() => StepState::Failed,
            RecordKind::Sleep | RecordKind::Wait | RecordKind::Children => StepState::Waiting,
            RecordKind::Restart | RecordKind::Outcome | RecordKind::Signal | RecordKind::Other => {
                return None;
            }
        };
        let (at, duration_ms) = (record.at, record.duration_ms);
        Some(Self { name, occurrence, state, at, duration_ms, error, tries: None })
    }
}

impl RecordDocument {
    /// Returns the error of a failed run, or of a failed try.
    pub fn error_of_step(&self) -> Option<String> {
        if !matches!(self.kind, RecordKind::Failure | RecordKind::Sleep) {
            return None;
        }
        let (kind, message): (String, String) = (self.field("type")?, self.field("message")?);
        Some(format!("{kind}: {message}"))
    }
}
