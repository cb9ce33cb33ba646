use ferry_types::Timestamp;
use ferry_types::limits::{LOG_BYTES_MAX, LOG_LINES_MAX, PROGRESS_BYTES_MAX};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use serde_with::skip_serializing_none;

use super::settlement::truncate;
use crate::json::Rfc3339;
use crate::{InvalidField, json};

/// The progress and the log of an attempt. Each report replaces the previous one of the task.
#[skip_serializing_none]
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct Report {
    /// The progress: any JSON value of up to 1 KiB.
    pub progress: Option<Box<RawValue>>,
    /// The last lines of the log. Only the newest 100 lines and 8 KiB are kept.
    #[serde(skip_serializing_if = "Vec::is_empty", deserialize_with = "json::or_default")]
    pub log: Vec<String>,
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

impl Report {
    /// Checks the size of the progress, and removes the oldest lines of a long log.
    ///
    /// # Errors
    /// If the progress is larger than 1 KiB.
    pub fn check(mut self) -> Result<Self, InvalidField> {
        let bytes = self.progress.as_ref().map_or(0, |progress| progress.get().len());
        InvalidField::check_length("progress", bytes, PROGRESS_BYTES_MAX, "bytes")?;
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
        Report { progress: None, log }.check().expect("logs of any length are valid").log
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
        let error = Report { progress, log: Vec::new() }.check().expect_err("too long");
        assert_eq!(error.to_string(), "`progress` must have at most 1024 bytes, not 1026");
    }
}
