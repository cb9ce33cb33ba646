use std::ops::Deref;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::Duration;

use ferry_api::{
    Extended, NackRequest, ReleaseRequest, Report, ReportDocument, StartOver, TaskDocument,
    TaskState, Wake,
};
use ferry_types::limits::{CHUNK_BYTES_MAX, DELAY_MAX};
use serde::Serialize;
use serde_json::value::RawValue;
use tokio::sync::{OnceCell, watch};

use super::live::Live;
use super::{Outcome, REPORT_TIMEOUT};
use crate::codec::Key;
use crate::{Client, Error, exact};

/// A task whose handler runs. The handler can report its progress and its log, which are sent when
/// the lease is extended and when the attempt ends.
#[derive(Clone, Debug)]
pub struct RunningTask {
    document: Arc<TaskDocument>,
    report: watch::Sender<Report>,
    end: Arc<End>,
}

#[derive(Debug, Default)]
struct End {
    release: Mutex<ReleaseRequest>,
    start_over: Mutex<Option<StartOver>>,
    decline_ms: OnceLock<u64>,
    /// The key that has sealed the payload.
    key: OnceLock<Arc<Key>>,
    earlier_report: OnceCell<Option<ReportDocument>>,
    is_cancelled: AtomicBool,
    must_stop: AtomicBool,
    has_running_step: AtomicBool,
    is_durable: AtomicBool,
    live: Live,
}

impl RunningTask {
    /// Creates a task for a test of a handler. A [`Worker`](super::Worker) creates its own.
    pub fn new(document: TaskDocument) -> Self {
        Self { document: Arc::new(document), report: watch::Sender::default(), end: Arc::default() }
    }

    /// Returns the task for the handler.
    pub(super) async fn opened(&self, client: &Client) -> Result<Self, Error> {
        let payload = self.payload.as_deref().unwrap_or(RawValue::NULL);
        let Some((payload, key)) = client.decode_payload(payload).await? else {
            return Ok(self.clone());
        };
        let _ = key.map(|key| self.end.key.set(key));
        let document = TaskDocument { payload: Some(payload), ..TaskDocument::clone(self) };
        Ok(Self { document: Arc::new(document), ..self.clone() })
    }

    /// Hides a digest or the key of a branch, if the payload was sealed.
    pub(crate) fn blind(&self, name: &str) -> String {
        self.end.key.get().map_or_else(|| name.into(), |key| key.blind(name))
    }

    /// Reports the progress: any value whose JSON form has up to 1 KiB.
    ///
    /// # Errors
    /// `Invalid` if the value has no JSON form or is too large.
    pub fn progress<T: Serialize + ?Sized>(&self, progress: &T) -> Result<(), Error> {
        let progress = exact::write(progress)
            .map_err(|error| Error::Invalid(format!("the progress has no JSON form: {error}")))?;
        let checked = Report { progress: Some(progress), ..Report::default() }.check();
        let progress = checked.map_err(|error| Error::Invalid(error.to_string()))?.progress;
        self.report.send_modify(|report| report.progress = progress);
        Ok(())
    }

    /// Adds a chunk to the output of the task: any value whose JSON has up to 64 KiB.
    /// [`Client::watch`] returns it.
    ///
    /// # Errors
    /// `Invalid` if the value has no JSON form or is too large.
    pub fn emit<T: Serialize + ?Sized>(&self, chunk: &T) -> Result<(), Error> {
        checked_chunk(chunk).map(|chunk| self.live().emit(chunk, Default::default()))
    }

    /// Passes on the output and the steps in the report of a process that has run the task.
    #[doc(hidden)]
    pub fn adopt_output(&self, report: Report) {
        self.live().adopt(report);
    }

    pub(crate) fn live(&self) -> &Live {
        &self.end.live
    }

    /// Adds a line to the log. Only the newest 100 lines and 8 KiB are kept.
    pub fn log(&self, line: impl Into<String>) {
        self.report.send_modify(|report| {
            report.log.push(line.into());
            report.truncate_log();
        });
    }

    /// Returns the outcome that runs the task again after a delay of at most ten years. The attempt
    /// does not count.
    #[must_use]
    pub fn snooze(&self, delay: Duration) -> Outcome {
        *self.release() =
            ReleaseRequest { delay_ms: bounded_millis(delay), ..ReleaseRequest::default() };
        Outcome::Released
    }

    /// Returns the outcome for work that was cut short, as by a stop. It counts as a lost lease.
    #[must_use]
    pub fn give_up(&self) -> Outcome {
        *self.release() = ReleaseRequest { lost: true, ..ReleaseRequest::default() };
        Outcome::Released
    }

    /// Returns the outcome for a failure task that this worker has no handler for, or `None` for other
    /// tasks. It waits for another worker, and uses no attempt.
    #[must_use]
    pub fn decline_failure_task(&self, advice: &str) -> Option<Outcome> {
        let reason = || format!("waits for a worker that handles failure tasks; {advice}");
        self.failed.as_ref().map(|_| self.decline(reason(), DELAY_MAX))
    }

    /// Returns the outcome for the wait of a durable step: the task runs again after the timeout, or
    /// once it has a total of `wake`. The attempt does not count.
    #[must_use]
    pub fn suspend(&self, timeout: Option<Duration>, wake: Wake) -> Outcome {
        // Rounds up, because a task that wakes early has to wait again.
        let rounded = timeout.map(|it| it.saturating_add(Duration::from_nanos(999_999)));
        let delay_ms = rounded.map_or(0, |it| bounded_millis(it).max(1));
        *self.release() =
            ReleaseRequest { delay_ms, wake: Some(wake), ..ReleaseRequest::default() };
        Outcome::Released
    }

    /// Returns the outcome that runs the task again with a new payload. If the cluster rejects that,
    /// the attempt fails.
    #[must_use]
    pub fn start_over(&self, request: StartOver) -> Outcome {
        *self.end.start_over.lock().unwrap_or_else(PoisonError::into_inner) = Some(request);
        Outcome::Released
    }

    /// Returns the outcome for a task that only a newer worker can run, such as one of an unknown
    /// type. Its attempts do not count until workers have declined it for `limit`.
    #[must_use]
    pub fn decline(&self, reason: impl Into<String>, limit: Duration) -> Outcome {
        let (error, decline_ms) = (Some(reason.into()), Some(bounded_millis(limit)));
        Outcome::Failed(NackRequest { error, decline_ms, ..NackRequest::default() })
    }

    /// Returns true if the handler is being dropped because its task was cancelled.
    pub fn was_cancelled(&self) -> bool {
        self.end.is_cancelled.load(Ordering::Relaxed)
    }

    /// Makes the worker decline the task for `limit`, if its API key does not let it start over.
    pub(crate) fn decline_if_forbidden(&self, limit: Duration) {
        let _ = self.end.decline_ms.set(bounded_millis(limit));
    }

    pub(super) fn decline_ms(&self) -> Option<u64> {
        self.end.decline_ms.get().copied().filter(|ms| *ms > 0)
    }

    pub(crate) fn take_start_over(&self) -> Option<StartOver> {
        self.end.start_over.lock().unwrap_or_else(PoisonError::into_inner).take()
    }

    pub(crate) fn set_has_running_step(&self, has_one: bool) {
        self.end.has_running_step.store(has_one, Ordering::Relaxed);
        self.end.is_durable.store(true, Ordering::Relaxed);
    }

    /// Steps wait for the cluster. So only the cluster, which allows for outages, applies their time limit.
    pub(crate) fn is_durable(&self) -> bool {
        self.end.is_durable.load(Ordering::Relaxed)
    }

    /// Returns true if a failure handler must see the end of a step that a cancellation interrupts.
    pub(crate) fn finishes_steps(&self) -> bool {
        self.on_cancel || self.parent.is_some()
    }

    /// Notes what the answer to an extension says. Returns true if the handler must be dropped now.
    pub(crate) fn note_extension(&self, extended: &Extended) -> bool {
        let is_cancelled = extended.state == TaskState::Cancelled;
        self.end.is_cancelled.fetch_or(is_cancelled, Ordering::Relaxed);
        self.end.must_stop.fetch_or(extended.cancelled, Ordering::Relaxed);
        let has_step = self.finishes_steps() && self.end.has_running_step.load(Ordering::Relaxed);
        extended.timed_out || extended.cancelled && !has_step
    }

    /// Returns true if the task was cancelled or has passed its time limit, but still has its lease.
    pub(crate) fn must_stop(&self) -> bool {
        self.end.must_stop.load(Ordering::Relaxed)
    }

    pub(super) fn release(&self) -> MutexGuard<'_, ReleaseRequest> {
        self.end.release.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the last report, or `None` if the handler has reported nothing.
    pub fn report(&self) -> Option<Report> {
        let report = self.report.borrow();
        (report.progress.is_some() || !report.log.is_empty()).then(|| report.clone())
    }

    /// Returns the report to send. It continues the one that the attempt had before a durable wait,
    /// if the worker may read that.
    pub(super) async fn whole_report(&self, client: &Client) -> Option<Report> {
        if self.records == 0 {
            return self.report();
        }
        self.report()?;
        let read = || async {
            client.task_result(self.id, Duration::ZERO).timeout(REPORT_TIMEOUT).await.ok()?.report
        };
        self.report_after(Box::pin(self.end.earlier_report.get_or_init(read)).await.as_ref())
    }

    /// Adds to an earlier report of the attempt. Leaves out the lines that this pass has repeated.
    pub(crate) fn report_after(&self, earlier: Option<&ReportDocument>) -> Option<Report> {
        let mut report = self.report()?;
        if let Some(earlier) = earlier.filter(|it| it.attempt == self.attempt) {
            for line in &earlier.log {
                if let Some(repeated) = report.log.iter().position(|it| it == line) {
                    report.log.remove(repeated);
                }
            }
            report.log.splice(..0, earlier.log.clone());
            report.progress = report.progress.or_else(|| earlier.progress.clone());
            report.truncate_log();
        }
        Some(report)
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

pub(crate) fn checked_chunk<T: Serialize + ?Sized>(chunk: &T) -> Result<Box<RawValue>, Error> {
    let invalid = |error: &dyn std::fmt::Display| {
        Error::Invalid(format!("the chunk cannot be stored: {error}"))
    };
    let chunk = exact::write(chunk).map_err(|error| invalid(&error))?;
    // The request adds up to six levels.
    let nested = format!("[[[[[[{chunk}]]]]]]");
    ferry_api::payload_check::check(nested.as_bytes()).map_err(|error| invalid(&error.message))?;
    match chunk.get().len() {
        ..=CHUNK_BYTES_MAX => Ok(chunk),
        bytes => Err(invalid(&format!("it has {bytes} bytes as JSON, and the limit is 64 KiB"))),
    }
}

pub(crate) fn bounded_millis(duration: Duration) -> u64 {
    u64::try_from(duration.min(DELAY_MAX).as_millis()).expect("the limit fits")
}

/// Both timestamps come from the cluster, so the local clock does not matter.
pub(super) fn lease_duration(task: &TaskDocument) -> Duration {
    let start = task.started_at.unwrap_or(task.enqueued_at);
    task.lease.as_ref().map_or(Duration::ZERO, |lease| lease.expires_at.saturating_since(start))
}

/// Returns the time limit of a task that was leased ahead. It begins with the worker's report.
pub(super) fn later_time_limit(task: &TaskDocument) -> Option<Duration> {
    task.lease.as_ref()?.time_limit_ms.map(Duration::from_millis)
}
