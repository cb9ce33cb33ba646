//! The errors of functions and of jobs.

use std::error::Error as StdError;
use std::fmt::Display;
use std::time::Duration;

use ferry_api::{InvalidField, TaskDocument, Wake};

use super::RunFailed;
use crate::Error;

/// Any error. A function can return everything that converts to it, such as `anyhow::Error`.
pub type BoxError = Box<dyn StdError + Send + Sync>;

/// An error that decides how its job goes on. It also counts as the source of another error.
// The decision is a source itself, because a wrapper such as anyhow's hides only the outer type.
#[derive(Clone, Debug, thiserror::Error)]
#[error("{text}")]
pub struct TaskError {
    pub(super) text: String,
    #[source]
    pub(super) decision: Decision,
    /// The number of the step's failure that has caused it, in its pass.
    pub(super) failure: Option<usize>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum Decision {
    #[error("the attempt has failed")]
    Retry,
    #[error("retry in {0:?}")]
    RetryAfter(Duration),
    #[error("run again in {0:?}")]
    Snooze(Duration),
    #[error("the job is not retried")]
    Dead,
    #[error("the job waits for a newer worker")]
    Decline,
    #[error("the job waits for a key or for its store")]
    Unavailable,
    /// A step has failed, and a plain retry cannot help. Its pass decides the rest.
    #[error("the job is not retried")]
    Final { failure: usize },
    /// No function or hook sees this.
    #[error("the job waits in a step")]
    Wait(Option<Duration>, Wake),
    #[error("the job starts over")]
    StartOver,
}

impl Decision {
    pub(super) const fn failure(self) -> Option<usize> {
        if let Self::Final { failure } = self { Some(failure) } else { None }
    }
}

impl TaskError {
    /// Fails the attempt, as any other error does.
    pub fn new(error: impl Into<BoxError>) -> Self {
        Self::of(&*error.into())
    }

    pub(super) fn of(error: &(dyn StdError + 'static)) -> Self {
        let (mut texts, mut decision) = (Vec::new(), Decision::Retry);
        let mut failure = None;
        for cause in std::iter::successors(Some(error), |it| (*it).source()).take(20) {
            failure = failure
                .or_else(|| cause.downcast_ref::<RunFailed>()?.failure())
                .or_else(|| cause.downcast_ref::<Self>()?.failure);
            let of_job = || cause.downcast_ref().and_then(JobError::client_error);
            match cause.downcast_ref::<Error>().or_else(of_job) {
                Some(error) if error.is_unavailable() => decision = Decision::Unavailable,
                Some(error) if error.is_damaged() => decision = Decision::Dead,
                _ => {}
            }
            match cause.downcast_ref() {
                Some(found) => decision = *found,
                None => texts.push(cause.to_string()),
            }
        }
        texts.dedup();
        Self { text: texts.join(": "), decision, failure: decision.failure().or(failure) }
    }

    pub(super) const fn decided(text: String, decision: Decision) -> Self {
        Self { text, decision, failure: None }
    }

    /// Starts another pass at once. The attempt does not count.
    pub(super) const fn release() -> Self {
        Self::decided(String::new(), Decision::Wait(Some(Duration::ZERO), Wake::new(None, None)))
    }

    pub(super) const fn is_fatal(&self) -> bool {
        matches!(self.decision, Decision::Dead | Decision::Final { .. })
    }

    /// Makes the job dead at once.
    pub fn non_retryable(error: impl Into<BoxError>) -> Self {
        Self { decision: Decision::Dead, ..Self::new(error) }
    }

    /// Fails the attempt, and sets the wait before the next.
    pub fn retry_after(delay: Duration, error: impl Into<BoxError>) -> Self {
        Self { decision: Decision::RetryAfter(delay), ..Self::new(error) }
    }

    /// Runs the job again later. The attempt does not count.
    pub fn snooze(delay: Duration) -> Self {
        Self::decided("snoozed".into(), Decision::Snooze(delay))
    }

    pub(super) fn decline(reason: impl Display) -> Self {
        Self::decided(reason.to_string(), Decision::Decline)
    }
}

/// The reason why a job has no result.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum JobError {
    /// This job is dead, was cancelled or has expired. It can be a step that holds up the workflow.
    #[error("job {} is {}{}", .0.id, .0.state, reason(.0))]
    Failed(Box<TaskDocument>),
    /// A request has failed, or the result does not fit its type.
    #[error(transparent)]
    Client(#[from] Error),
}

impl JobError {
    const fn client_error(&self) -> Option<&Error> {
        if let Self::Client(error) = self { Some(error) } else { None }
    }
}

fn reason(task: &TaskDocument) -> String {
    let line = task.last_error.as_deref().and_then(|error| error.lines().next());
    line.map(|line| format!(": {line}")).unwrap_or_default()
}

/// A bulk enqueue has failed.
#[derive(Debug, thiserror::Error)]
#[error("the first {count} jobs were enqueued, then: {error}")]
#[non_exhaustive]
pub struct PartlyEnqueued {
    /// The number of jobs that were certainly enqueued.
    pub count: usize,
    /// The failure of the next request.
    pub error: Error,
}

pub(super) fn invalid(subject: &str, reason: impl Display) -> Error {
    Error::Invalid(format!("{subject}: {reason}"))
}

/// Names a field of the API by the method that sets it.
pub(super) fn invalid_option(subject: &str, field: &InvalidField) -> Error {
    invalid(
        subject,
        field.to_string().replace("_ms`", "` in milliseconds").replace(".per_second", ""),
    )
}
