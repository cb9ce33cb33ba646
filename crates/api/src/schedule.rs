//! Schedules: tasks that are enqueued again and again, by a cron expression or at an interval.

use std::time::Duration;

use ferry_types::limits::{
    CRON_BYTES_MAX, DELAY_MAX, SCHEDULE_EVERY_MIN, SCHEDULE_JITTER_MAX, SCHEDULE_PAYLOAD_BYTES_MAX,
    SCHEDULE_RUNS_MAX,
};
use ferry_types::{QueueName, ScheduleName, TaskId, Timestamp};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_with::skip_serializing_none;

use crate::json::{self, OptionalRfc3339, Rfc3339};
use crate::problem::invalid_field::millis;
use crate::{CheckedTask, Due, InvalidField, NewTask, Payload, TaskState};

const DEFAULT_TIMEZONE: &str = "UTC";

/// A schedule: the body of `PUT /v1/schedules/{schedule}`. It needs either `cron` or `every_ms`.
#[skip_serializing_none]
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
#[schemars(extend("required" = ["queue", "task"]))]
pub struct ScheduleSettings {
    /// A cron expression: minute, hour, day of month, month and day of week, optionally with
    /// seconds first. If day of month or day of week begins with `*`, as `*/2` does, both have to
    /// match; otherwise one is enough. `5/15` is stored as `5-59/15`, and `@hourly`, `@daily`,
    /// `@midnight`, `@weekly`, `@monthly`, `@yearly` and `@annually` as five fields.
    #[schemars(length(max = CRON_BYTES_MAX))]
    pub cron: Option<String>,
    /// The IANA time zone of `cron`, for example `Europe/Berlin`.
    #[schemars(extend("default" = DEFAULT_TIMEZONE))]
    pub timezone: Option<String>,
    /// The interval between firings, in milliseconds. The first firing is one interval from now.
    #[schemars(range(min = millis(SCHEDULE_EVERY_MIN), max = millis(DELAY_MAX)))]
    pub every_ms: Option<u64>,
    /// The queue to which tasks are added.
    pub queue: Option<QueueName>,
    /// The task to enqueue, with up to 64 KiB of payload and without `run_at`, `delay_ms` and
    /// `depends_on`.
    pub task: Option<NewTask>,
    /// The rule for a firing while the schedule's latest task is unfinished.
    #[serde(deserialize_with = "json::or_default")]
    pub overlap: Overlap,
    /// The rule for missed firings. By default, `outages`.
    #[serde(deserialize_with = "json::or_default", skip_serializing_if = "CatchUp::is_default")]
    pub catch_up: CatchUp,
    /// The maximum random delay of each task, in milliseconds.
    #[serde(deserialize_with = "json::or_default")]
    #[schemars(range(min = 0, max = millis(SCHEDULE_JITTER_MAX)))]
    pub jitter_ms: u64,
    /// True while the schedule is paused. Firings during a pause count as missed.
    #[serde(deserialize_with = "json::or_default")]
    pub paused: bool,
}

/// The rule for a firing while the schedule's latest task is unfinished.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(extend("x-fallback" = Overlap::Allow))]
pub enum Overlap {
    /// Enqueue another task.
    #[default]
    Allow,
    /// Skip the firing.
    Skip,
}

/// The rule for missed firings: those during a pause, and those more than 30 seconds late.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(extend("x-fallback" = CatchUp::None))]
pub enum CatchUp {
    /// Enqueue one task for the latest firing that an outage has missed, and skip those of a pause.
    #[default]
    Outages,
    /// Skip all of them.
    None,
    /// Enqueue one task for the latest of them.
    Latest,
    /// Enqueue a task for each of them.
    All,
}

impl CatchUp {
    fn is_default(&self) -> bool {
        *self == Self::Outages
    }
}

/// A [`ScheduleSettings`] whose fields are valid. The cron expression and the time zone are not
/// parsed yet.
#[derive(Clone, Debug)]
pub struct CheckedSchedule {
    /// The times at which the schedule fires.
    pub recurrence: Recurrence,
    /// The queue to which tasks are added.
    pub queue: QueueName,
    /// The task that each firing enqueues.
    pub task: CheckedTask,
    /// The rule for a firing while the schedule's latest task is unfinished.
    pub overlap: Overlap,
    /// The rule for missed firings.
    pub catch_up: CatchUp,
    /// The maximum random delay of each task.
    pub jitter_ms: u64,
    /// True while the schedule is paused. Firings during a pause count as missed.
    pub paused: bool,
}

/// The times at which a schedule fires.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Recurrence {
    /// A cron expression and the name of its time zone.
    Cron(String, String),
    /// An interval in milliseconds.
    EveryMs(u64),
}

impl ScheduleSettings {
    /// Checks all fields except the syntax of `cron` and `timezone`.
    ///
    /// # Errors
    /// The first invalid field.
    pub fn check(self) -> Result<CheckedSchedule, InvalidField> {
        let recurrence = recurrence(self.cron, self.timezone, self.every_ms)?;
        let queue = self.queue.ok_or_else(|| InvalidField::new("queue", "is required"))?;
        let task = self.task.ok_or_else(|| InvalidField::new("task", "is required"))?;
        let task = check_task(task).map_err(|invalid| invalid.within("task"))?;
        InvalidField::check_millis("jitter_ms", self.jitter_ms, 0, SCHEDULE_JITTER_MAX)?;
        Ok(CheckedSchedule {
            recurrence,
            queue,
            task,
            overlap: self.overlap,
            catch_up: self.catch_up,
            jitter_ms: self.jitter_ms,
            paused: self.paused,
        })
    }
}

fn recurrence(
    cron: Option<String>,
    timezone: Option<String>,
    every_ms: Option<u64>,
) -> Result<Recurrence, InvalidField> {
    match (cron, every_ms) {
        (None, None) => Err(InvalidField::new("cron", "or `every_ms` is required")),
        (Some(_), Some(_)) => Err(InvalidField::new("cron", "cannot be combined with `every_ms`")),
        (Some(cron), None) => {
            InvalidField::check_length("cron", cron.len(), CRON_BYTES_MAX, "bytes")?;
            Ok(Recurrence::Cron(cron, timezone.unwrap_or_else(|| DEFAULT_TIMEZONE.to_owned())))
        }
        (None, Some(_)) if timezone.is_some_and(|zone| zone != DEFAULT_TIMEZONE) => {
            Err(InvalidField::new("timezone", "cannot be combined with `every_ms`"))
        }
        (None, Some(every)) => {
            let min = millis(SCHEDULE_EVERY_MIN);
            InvalidField::check_millis("every_ms", every, min, DELAY_MAX)?;
            Ok(Recurrence::EveryMs(every))
        }
    }
}

/// Checks the task and rejects fields that a schedule does not support.
fn check_task(task: NewTask) -> Result<CheckedTask, InvalidField> {
    let not_allowed = |field| Err(InvalidField::new(field, "is not allowed in a schedule"));
    if task.run_at.is_some() {
        return not_allowed("run_at");
    }
    if !task.depends_on.is_empty() {
        return not_allowed("depends_on");
    }
    let task = task.check(Timestamp::default())?;
    if task.due != Due::After(Duration::ZERO) {
        return not_allowed("delay_ms");
    }
    let (field, bytes) = match &task.payload {
        Payload::Json(json) => ("payload", json.get().len()),
        Payload::Bytes(bytes) => ("payload_base64", bytes.len()),
    };
    let max = SCHEDULE_PAYLOAD_BYTES_MAX;
    InvalidField::check_length(field, bytes, max, "bytes in a schedule")?;
    Ok(task)
}

/// A schedule and its latest firings.
#[skip_serializing_none]
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct ScheduleDocument {
    /// The name of the schedule, as in `/v1/schedules/{schedule}`.
    pub schedule: ScheduleName,
    /// The cron expression, unless the schedule has an interval.
    pub cron: Option<String>,
    /// The IANA time zone of `cron`.
    pub timezone: Option<String>,
    /// The interval between firings, in milliseconds.
    pub every_ms: Option<u64>,
    /// The queue to which tasks are added.
    pub queue: QueueName,
    /// The task that each firing enqueues.
    pub task: NewTask,
    /// The rule for a firing while the schedule's latest task is unfinished.
    #[serde(default)]
    pub overlap: Overlap,
    /// The rule for missed firings.
    #[serde(default)]
    pub catch_up: CatchUp,
    /// The maximum random delay of each task, in milliseconds.
    #[serde(default)]
    pub jitter_ms: u64,
    /// True while the schedule is paused. Firings during a pause count as missed.
    #[serde(default)]
    pub paused: bool,
    /// The time of the next firing, without the random delay; left out while the schedule is
    /// paused.
    #[serde(default, with = "OptionalRfc3339")]
    pub next_at: Option<Timestamp>,
    /// The time of the latest firing that enqueued a task.
    #[serde(default, with = "OptionalRfc3339")]
    pub last_at: Option<Timestamp>,
    /// The task that was enqueued at `last_at`. It may no longer be kept.
    pub last_task: Option<TaskId>,
    /// The latest firing that was skipped.
    pub last_skip: Option<SkippedFiring>,
    /// `cron` in English words. Only requests with `details=true` return it.
    pub description: Option<String>,
    /// Up to 10 firings that enqueued a task, latest first. Only requests with `details=true` return
    /// them.
    pub runs: Option<Vec<ScheduleRun>>,
    /// The next five firings, in RFC 3339 with the offset of `timezone`. Only requests with `details=true`
    /// return them.
    pub upcoming: Option<Vec<String>>,
}

impl ScheduleDocument {
    /// Returns the settings with which the schedule can be created again.
    pub fn into_settings(self) -> ScheduleSettings {
        ScheduleSettings {
            cron: self.cron,
            timezone: self.timezone,
            every_ms: self.every_ms,
            queue: Some(self.queue),
            task: Some(self.task),
            overlap: self.overlap,
            catch_up: self.catch_up,
            jitter_ms: self.jitter_ms,
            paused: self.paused,
        }
    }
}

const _: () = assert!(SCHEDULE_RUNS_MAX == 10, "update the description of `runs`");

/// A firing that enqueued a task.
#[skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct ScheduleRun {
    /// The scheduled time.
    #[serde(with = "Rfc3339")]
    pub at: Timestamp,
    /// The task. It may have been removed since.
    pub task: TaskId,
    /// The state of the task, which outlasts its retention; left out if it was deleted before it
    /// ended.
    pub state: Option<TaskState>,
}

impl ScheduleRun {
    /// Creates a run.
    pub const fn new(at: Timestamp, task: TaskId, state: Option<TaskState>) -> Self {
        Self { at, task, state }
    }
}

/// The response to `POST /v1/schedules/{schedule}/run-now`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct StartedRun {
    /// The task.
    pub id: TaskId,
}

impl From<TaskId> for StartedRun {
    fn from(id: TaskId) -> Self {
        Self { id }
    }
}

/// A firing that enqueued no task.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SkippedFiring {
    /// The scheduled time.
    #[serde(with = "Rfc3339")]
    pub at: Timestamp,
    /// The reason why no task was enqueued.
    #[schemars(extend("enum" = ["missed", "overlap", "queue_full", "queue_not_found", "already_exists"]))]
    pub reason: String,
}

/// The firing of a schedule that created a task.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct FiringDocument {
    /// The name of the schedule. It may have been deleted or replaced since.
    pub schedule: ScheduleName,
    /// The scheduled time, without the random delay.
    #[serde(with = "Rfc3339")]
    pub at: Timestamp,
}

/// A page of schedules, sorted by name.
#[skip_serializing_none]
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct ScheduleList {
    /// Up to `limit` schedules with their latest firings.
    pub schedules: Vec<ScheduleDocument>,
    /// The `page_token` of the next page; left out on the last page.
    pub next_page_token: Option<String>,
}

#[cfg(test)]
mod tests {
    use super::*;

    fn checked(json: &str) -> Result<CheckedSchedule, String> {
        let settings: ScheduleSettings = serde_json::from_str(json).expect("well-formed");
        settings.check().map_err(|invalid| invalid.to_string())
    }

    #[test]
    fn missing_fields_have_defaults() {
        let checked = checked(r#"{"cron": "0 9 * * *", "queue": "mail", "task": {"payload": 1}}"#);
        let checked = checked.expect("in range");
        assert_eq!(checked.recurrence, Recurrence::Cron("0 9 * * *".into(), "UTC".into()));
        assert_eq!((checked.overlap, checked.catch_up), (Overlap::Allow, CatchUp::Outages));
        assert_eq!((checked.jitter_ms, checked.paused), (0, false));
    }

    #[test]
    fn invalid_schedule_is_rejected() {
        let error =
            |fields: &str| checked(&format!("{{{fields}}}")).expect_err("the schedule is invalid");
        for (fields, expected) in [
            ("", "`cron` or `every_ms` is required"),
            (r#""cron": "", "every_ms": 1000"#, "`cron` cannot be combined with `every_ms`"),
            (r#""every_ms": 999"#, "`every_ms` must be an integer from 1000 to 315360000000"),
            (
                r#""every_ms": 1000, "timezone": "Europe/Berlin""#,
                "`timezone` cannot be combined with `every_ms`",
            ),
            (r#""every_ms": 1000"#, "`queue` is required"),
            (r#""every_ms": 1000, "queue": "q""#, "`task` is required"),
        ] {
            assert!(error(fields).starts_with(expected), "{fields}: {}", error(fields));
        }
    }

    #[test]
    fn invalid_task_of_a_schedule_is_rejected() {
        let long = format!(r#""payload": "{}""#, "x".repeat(65_535));
        for (task, expected) in [
            (r#""payload": 1, "priority": 10"#, "`task.priority` must be an integer from 0 to 9"),
            (
                r#""payload": 1, "run_at": "2026-01-02T03:04:05Z""#,
                "`task.run_at` is not allowed in a schedule",
            ),
            (r#""payload": 1, "delay_ms": 1"#, "`task.delay_ms` is not allowed in a schedule"),
            (
                r#""payload": 1, "depends_on": ["t1"]"#,
                "`task.depends_on` is not allowed in a schedule",
            ),
            (&long, "`task.payload` must have at most 65536 bytes in a schedule, not 65537"),
        ] {
            let json = format!(r#"{{"every_ms": 1000, "queue": "q", "task": {{{task}}}}}"#);
            let error = checked(&json).expect_err("the schedule is invalid");
            assert!(error.starts_with(expected), "{error}");
        }
    }
}
