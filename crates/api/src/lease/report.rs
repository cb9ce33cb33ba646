use ferry_types::Timestamp;
use ferry_types::limits::{
    CHUNK_BYTES_MAX, CHUNKS_PER_REPORT_MAX, DELAY_MAX, LOG_BYTES_MAX, LOG_LINES_MAX,
    OPEN_STEPS_MAX, PROGRESS_BYTES_MAX, RECORD_NAME_BYTES_MAX,
};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use serde_with::skip_serializing_none;

use super::settlement::truncate;
use crate::json::Rfc3339;
use crate::problem::invalid_field::millis;
use crate::{Envelope, InvalidField, json};

/// Longer errors of steps are truncated.
const STEP_ERROR_BYTES_MAX: usize = 512;
const PART_BYTES_MAX: usize = 32;

/// The progress, log and output of an attempt. Each report replaces the progress and the log of the task,
/// unless it has only `output` or `steps`.
#[skip_serializing_none]
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct Report {
    /// The progress: any JSON value of up to 1 KiB.
    pub progress: Option<Box<RawValue>>,
    /// The last lines of the log. Only the newest 100 lines and 8 KiB are kept.
    #[serde(skip_serializing_if = "Vec::is_empty", deserialize_with = "json::or_default")]
    pub log: Vec<String>,
    /// Chunks to append to the output: JSON values of up to 64 KiB each. Only a live lease appends.
    #[serde(skip_serializing_if = "Vec::is_empty", deserialize_with = "json::or_default")]
    #[schemars(length(max = CHUNKS_PER_REPORT_MAX))]
    #[schemars(extend("items" = {"description": "A chunk."}))]
    pub output: Vec<Box<RawValue>>,
    /// The number of chunks that this lease has emitted before these. The cluster skips those that it
    /// has, so a report can be repeated. If some are missing, readers see a gap. Needed with `output`.
    pub output_offset: Option<u32>,
    /// The origin of each chunk in `output`, for a function with durable steps.
    #[serde(skip_serializing_if = "Vec::is_empty", deserialize_with = "json::or_default")]
    #[schemars(length(max = CHUNKS_PER_REPORT_MAX))]
    pub output_origins: Vec<ChunkOrigin>,
    /// The runs of durable steps that are in progress or have failed. They replace those of earlier
    /// reports. Only the first 16 are kept.
    #[serde(skip_serializing_if = "Vec::is_empty", deserialize_with = "json::or_default")]
    pub steps: Vec<OpenStep>,
}

/// Makes nacks and extends comparable. The JSON of users is compared as text.
impl PartialEq for Report {
    fn eq(&self, other: &Self) -> bool {
        serde_json::to_string(self).ok() == serde_json::to_string(other).ok()
    }
}

impl Eq for Report {}

/// The place in a function at which a chunk was emitted. `{}` is the beginning of the function.
#[skip_serializing_none]
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
pub struct ChunkOrigin {
    /// Identifies the place. It is the same when the code there runs again.
    #[schemars(length(min = 1, max = PART_BYTES_MAX))]
    pub part: Option<String>,
    /// The name of the run that has emitted the chunk.
    #[schemars(length(min = 1, max = RECORD_NAME_BYTES_MAX))]
    pub step: Option<String>,
    /// The number of earlier runs with this name.
    #[serde(deserialize_with = "json::or_default", skip_serializing_if = "json::is_zero")]
    pub occurrence: u32,
    /// The number of its earlier tries that are recorded.
    #[serde(deserialize_with = "json::or_default", skip_serializing_if = "json::is_zero")]
    pub failed_tries: u32,
}

impl ChunkOrigin {
    fn check(&self) -> Result<(), InvalidField> {
        self.part.iter().try_for_each(|it| InvalidField::check_text("part", it, PART_BYTES_MAX))?;
        let mut step = self.step.iter();
        step.try_for_each(|it| InvalidField::check_text("step", it, RECORD_NAME_BYTES_MAX))
    }
}

/// A run of a durable step that has no record yet.
#[skip_serializing_none]
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct OpenStep {
    /// The name of the step.
    #[schemars(length(min = 1, max = RECORD_NAME_BYTES_MAX))]
    pub name: String,
    /// The number of earlier steps with this name.
    #[serde(default, deserialize_with = "json::or_default", skip_serializing_if = "json::is_zero")]
    pub occurrence: u32,
    /// The time for which it has run, in milliseconds.
    #[serde(default, deserialize_with = "json::or_default")]
    #[schemars(range(min = 0, max = millis(DELAY_MAX)))]
    pub running_ms: u64,
    /// Set if it has failed. Only the first 512 bytes are kept.
    pub error: Option<String>,
}

impl OpenStep {
    fn check(&mut self) -> Result<(), InvalidField> {
        self.error.iter_mut().for_each(|error| truncate(error, STEP_ERROR_BYTES_MAX));
        InvalidField::check_millis("running_ms", self.running_ms, 0, DELAY_MAX)?;
        InvalidField::check_text("name", &self.name, RECORD_NAME_BYTES_MAX)
    }
}

/// The last report of a task's worker.
#[skip_serializing_none]
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct ReportDocument {
    /// The number of the attempt that sent the report. It can be an earlier one than the current.
    pub attempt: u32,
    /// The time at which the cluster received the report.
    #[serde(with = "Rfc3339")]
    pub at: Timestamp,
    /// The progress: any JSON value.
    pub progress: Option<Box<RawValue>>,
    /// The last lines of the log.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub log: Vec<String>,
}

/// Keeps histories comparable. The progress is compared as text.
impl PartialEq for ReportDocument {
    fn eq(&self, other: &Self) -> bool {
        (self.attempt, self.at, &self.log) == (other.attempt, other.at, &other.log)
            && self.progress.as_deref().map(RawValue::get)
                == other.progress.as_deref().map(RawValue::get)
    }
}

impl Eq for ReportDocument {}

impl Report {
    /// Checks the sizes of the progress and the chunks, and removes the oldest lines of a long log.
    ///
    /// # Errors
    /// The first invalid field.
    pub fn check(mut self) -> Result<Self, InvalidField> {
        let bytes = self.progress.as_ref().map_or(0, |it| Envelope::opened_bytes(it.get()));
        InvalidField::check_length("progress", bytes, PROGRESS_BYTES_MAX, "bytes")?;
        InvalidField::check_length("output", self.output.len(), CHUNKS_PER_REPORT_MAX, "items")?;
        if let Some((index, chunk)) =
            self.output.iter().enumerate().max_by_key(|it| it.1.get().len())
        {
            let field = format!("output[{index}]");
            let bytes = Envelope::opened_bytes(chunk.get());
            InvalidField::check_length(&field, bytes, CHUNK_BYTES_MAX, "bytes")?;
            if self.output_offset.is_none() {
                let rule = "is required with `output`: the number of chunks that this lease has sent before";
                return Err(InvalidField::new("output_offset", rule));
            }
        }
        let origins = self.output_origins.len();
        InvalidField::check_length("output_origins", origins, self.output.len(), "items")?;
        for (index, origin) in self.output_origins.iter().enumerate() {
            origin.check().map_err(|it| it.within(format_args!("output_origins[{index}]")))?;
        }
        self.steps.truncate(OPEN_STEPS_MAX);
        for (index, step) in self.steps.iter_mut().enumerate() {
            step.check().map_err(|invalid| invalid.within(format_args!("steps[{index}]")))?;
        }
        self.truncate_log();
        Ok(self)
    }

    /// Removes the oldest lines until the log is within its limits. If the newest line alone is too
    /// long, its beginning is kept.
    pub fn truncate_log(&mut self) {
        if let Some(newest) = self.log.last_mut() {
            truncate(newest, LOG_BYTES_MAX);
        }
        let mut bytes = 0;
        let fits = |line: &&String| {
            bytes += line.len();
            bytes <= LOG_BYTES_MAX
        };
        let kept = self.log.iter().rev().take(LOG_LINES_MAX).take_while(fits).count();
        self.log.drain(..self.log.len() - kept);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn truncated(log: Vec<String>) -> Vec<String> {
        Report { log, ..Report::default() }.check().expect("logs of any length are valid").log
    }

    #[test]
    fn the_newest_lines_of_a_log_are_kept() {
        let lines = |numbers: std::ops::Range<usize>| numbers.map(|n| n.to_string()).collect();
        assert_eq!(truncated(lines(0..250)), lines(150..250));
        let line = "x".repeat(LOG_BYTES_MAX / 2);
        let log = vec!["oldest".to_owned(), line.clone(), line.clone()];
        assert_eq!(truncated(log), [line.clone(), line]);
        let newest = truncated(vec!["older".to_owned(), "é".repeat(LOG_BYTES_MAX)]);
        assert_eq!(newest, ["é".repeat(LOG_BYTES_MAX / 2)]);
    }

    #[test]
    fn long_progress_is_rejected() {
        let progress = crate::raw_json(&"x".repeat(PROGRESS_BYTES_MAX)).ok();
        let error = Report { progress, ..Report::default() }.check().expect_err("too long");
        assert_eq!(error.to_string(), "`progress` must have at most 1024 bytes, not 1026");
    }
}
