//! The failures of steps. Their sources decide how a job goes on, so they work inside any wrapper.

use std::any::Any;
use std::error::Error as StdError;
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use ferry_api::TaskState;
use ferry_types::TaskId;
use serde::de::DeserializeOwned;

use super::decode;
use super::history::{Record, has_failed};
use crate::tasks::errors::Decision;
use crate::tasks::{BoxError, TaskError};

/// Ties an error to its failure in the pass.
#[derive(Debug)]
pub(super) struct Mark {
    decision: Decision,
    message: String,
    outcomes: Vec<Record>,
    is_final: AtomicBool,
}

impl Mark {
    pub(super) const fn new(failure: usize, message: String, outcomes: Vec<Record>) -> Self {
        Self {
            decision: Decision::Final { failure },
            message,
            outcomes,
            is_final: AtomicBool::new(false),
        }
    }

    pub(super) fn make_final(&self) {
        self.is_final.store(true, Ordering::Relaxed);
    }
}

/// The function of a [`run`](crate::tasks::Context::run) has failed. Its error is the source of this
/// one until the failure is final.
#[derive(Debug)]
#[non_exhaustive]
pub struct RunFailed {
    /// The name of the step.
    pub name: String,
    /// The error with its causes. Unlike the source, it is the same in each pass.
    pub message: String,
    cause: Option<BoxError>,
    mark: Arc<Mark>,
}

impl RunFailed {
    pub(super) fn new(name: String, cause: Option<BoxError>, mark: Arc<Mark>) -> Self {
        Self { name, message: mark.message.clone(), cause, mark }
    }

    /// Replaces a `BoxError` of this type with its cause, and returns the end of the attempt.
    pub(in crate::tasks) fn reveal_cause(error: &mut dyn Any) -> Option<TaskError> {
        let error = error.downcast_mut::<BoxError>()?;
        let failed = error.downcast_mut::<Self>()?;
        let ending = TaskError::of(
            failed.open_cause().map_or(failed as &(dyn StdError + 'static), |it| &**it),
        );
        let ending = TaskError { failure: failed.failure(), ..ending };
        *error = failed.cause.take()?;
        Some(ending)
    }

    pub(in crate::tasks) fn failure(&self) -> Option<usize> {
        self.mark.decision.failure()
    }

    fn open_cause(&self) -> Option<&BoxError> {
        self.cause.as_ref().filter(|_| !self.mark.is_final.load(Ordering::Relaxed))
    }
}

impl fmt::Display for RunFailed {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.open_cause() {
            Some(_) => write!(out, "the step {:?} has failed", self.name),
            None => write!(out, "the step {:?} has failed: {}", self.name, self.message),
        }
    }
}

impl StdError for RunFailed {
    fn source(&self) -> Option<&(dyn StdError + 'static)> {
        match self.open_cause() {
            Some(cause) => Some(&**cause),
            None => Some(&self.mark.decision),
        }
    }
}

/// A child of a [`call`](crate::tasks::Context::call) has not succeeded.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct ChildFailed {
    /// The name of the step.
    pub name: String,
    /// The place of the child in its group, from 0.
    pub position: usize,
    /// Its id, unless the parent was imported.
    pub id: Option<TaskId>,
    /// The state in which it has ended, or `None` if it was deleted.
    pub state: Option<TaskState>,
    /// One line of its error.
    pub error: Option<String>,
    mark: Arc<Mark>,
}

impl ChildFailed {
    pub(super) fn new(name: String, mark: Arc<Mark>) -> Self {
        let position =
            mark.outcomes.iter().position(|it| has_failed(it)).expect("a child has failed");
        let failed = &mark.outcomes[position];
        Self {
            name,
            position,
            id: failed.task,
            state: failed.state,
            error: failed.error.as_ref().map(|it| it.lines().take(1).collect()),
            mark,
        }
    }

    /// Returns the results of the group, with `None` for each child that has not succeeded.
    ///
    /// # Errors
    /// A result does not fit its type, or did not fit into the records.
    pub fn results<O: DeserializeOwned>(&self) -> serde_json::Result<Vec<Option<O>>> {
        let results = self.mark.outcomes.iter().map(|it| match (has_failed(it), it.omitted) {
            (true, _) => Ok(None),
            (false, true) => Err(serde::de::Error::custom("a result did not fit into the records")),
            (false, false) => decode(it.value.as_deref()).map(Some),
        });
        results.collect()
    }
}

impl fmt::Display for ChildFailed {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let state = self.state.map_or("deleted".into(), |state| state.to_string());
        write!(out, "child {} of the step {:?} is {state}", self.position, self.name)?;
        self.error.iter().try_for_each(|error| write!(out, ": {error}"))
    }
}

impl StdError for ChildFailed {
    fn source(&self) -> Option<&(dyn StdError + 'static)> {
        Some(&self.mark.decision)
    }
}
