use std::ops::Deref;
use std::sync::Arc;

use ferry_api::{Report, TaskDocument};
use serde::Serialize;
use tokio::sync::watch;

use crate::Error;

/// A task whose handler runs. The handler can report its progress and its log, which are sent when
/// the lease is extended and when the attempt ends.
#[derive(Clone, Debug)]
pub struct RunningTask {
    document: Arc<TaskDocument>,
    report: watch::Sender<Report>,
}

impl RunningTask {
    /// Creates a task for a test of a handler. A [`Worker`](super::Worker) creates its own.
    pub fn new(document: TaskDocument) -> Self {
        Self { document: Arc::new(document), report: watch::Sender::default() }
    }

    /// Reports the progress: any value whose JSON form has up to 1 KiB.
    ///
    /// # Errors
    /// `Invalid` if the value has no JSON form or is too large.
    pub fn progress<T: Serialize + ?Sized>(&self, progress: &T) -> Result<(), Error> {
        let progress = ferry_api::raw_json(progress)
            .map_err(|error| Error::Invalid(format!("the progress has no JSON form: {error}")))?;
        let checked = Report { progress: Some(progress), log: Vec::new() }.check();
        let progress = checked.map_err(|error| Error::Invalid(error.to_string()))?.progress;
        self.report.send_modify(|report| report.progress = progress);
        Ok(())
    }

    /// Adds a line to the log. Only the newest 100 lines and 8 KiB are kept.
    pub fn log(&self, line: impl Into<String>) {
        self.report.send_modify(|report| {
            report.log.push(line.into());
            report.truncate_log();
        });
    }

    /// Returns the last report, or `None` if the handler has reported nothing.
    pub fn report(&self) -> Option<Report> {
        let report = self.report.borrow();
        (report.progress.is_some() || !report.log.is_empty()).then(|| report.clone())
    }

    /// Returns a receiver that notices all reports, including those before this call.
    pub(super) fn subscribe(&self) -> watch::Receiver<Report> {
        let mut reports = self.report.subscribe();
        if self.report().is_some() {
            reports.mark_changed();
        }
        reports
    }
}

impl Deref for RunningTask {
    type Target = TaskDocument;

    fn deref(&self) -> &TaskDocument {
        &self.document
    }
}
