//! Sends one row, and sorts the cluster's answer.

use std::time::Duration;

use ferry_api::{Code, EnqueuedTask, Problem, TaskState, UniqueUntil};
use ferry_client::{Cause, Client, Error};
use ferry_types::{IdempotencyKey, TaskId};
use serde::Deserialize;
use serde_json::value::RawValue;

use crate::row::Write;

/// The codes that blame the row. With any other, it stays.
const INVALID: [Code; 9] = [
    Code::MalformedJson,
    Code::InvalidArgument,
    Code::UnknownField,
    Code::BodyTooLarge,
    Code::TaskNotFound,
    Code::WrongState,
    Code::DependencyCycle,
    Code::IdempotencyMismatch,
    Code::AlreadyExists,
];
/// The codes that probably apply to the next rows of the queue as well.
const OF_QUEUE: [Code; 4] =
    [Code::QueueFull, Code::QueueNotFound, Code::QuotaExceeded, Code::Forbidden];

pub(crate) enum Answer {
    Confirmed,
    /// Other tasks stand for all of its own.
    Duplicate,
    Invalid(String),
    Held {
        reason: String,
        by_queue: bool,
    },
    /// A row that it follows has not been accepted.
    Early,
}

#[derive(Clone, Copy)]
pub(crate) struct Sender<'a> {
    pub(crate) client: &'a Client,
    pub(crate) unique_ms: Option<u64>,
    /// False for a cluster that knows neither the age nor the order of rows.
    pub(crate) decides: bool,
}

/// An older cluster answers with the task itself.
#[derive(Deserialize)]
#[serde(untagged)]
enum Enqueued {
    One(EnqueuedTask),
    Many { tasks: Vec<EnqueuedTask> },
}

impl Sender<'_> {
    /// # Errors
    /// The outcome is unknown, or the cluster takes no rows at all.
    pub(crate) async fn send(
        self,
        write: &Write,
        after: Vec<&IdempotencyKey>,
    ) -> Result<Answer, Error> {
        let with_key =
            self.unique_ms.filter(|_| !self.decides).and_then(|ms| write.with_unique_key(ms));
        let body = with_key.as_ref().unwrap_or(&write.body);
        let request = || {
            let mut request = match &write.queue {
                Some(queue) => self.client.enqueue_json(queue, body),
                None => self.client.submit_workflow_json(body),
            };
            if self.decides {
                request =
                    request.stored(write.age(), &after, self.unique_ms.map(Duration::from_millis));
            }
            write
                .traceparent
                .iter()
                .fold(request, |it, parent| it.traceparent(parent))
                .key(write.idempotency_key.clone())
        };
        let mut result = request().await;
        // A proxy may have refused the request that the row has shared with others.
        if matches!(&result, Err(Error::Refused(problem)) if problem.code == Code::BodyTooLarge) {
            result = request().alone().await;
        }
        match result {
            Ok(response) => match read(&response)? {
                Enqueued::One(task) if task.existed && !write.replaces => {
                    Ok(self.conflict(write, task.id).await)
                }
                Enqueued::Many { tasks }
                    if tasks.iter().all(|it| it.existed) && !write.replaces =>
                {
                    Ok(Answer::Duplicate)
                }
                Enqueued::One(_) | Enqueued::Many { .. } => Ok(Answer::Confirmed),
            },
            Err(Error::Refused(problem)) => match problem.task {
                Some(owner) if problem.code == Code::AlreadyExists && write.is_single => {
                    Ok(self.conflict(write, owner).await)
                }
                Some(_) | None => refusal(write, problem),
            },
            Err(error) => Err(error),
        }
    }

    /// Only an older cluster leaves this to the relay. Nobody else would learn of a dead owner.
    async fn conflict(self, write: &Write, owner: TaskId) -> Answer {
        let task = self.client.task(owner).await.ok();
        let is_dead = task.is_some_and(|it| {
            it.state == TaskState::Dead
                && it.unique.is_none_or(|key| key.until == UniqueUntil::Done)
        });
        match (is_dead, write.replaces) {
            (true, _) => Answer::Invalid(format!(
                "the dead task {owner} has its unique key; retry or delete that task"
            )),
            (false, true) => {
                Answer::Held { reason: format!("task {owner} has its unique key"), by_queue: false }
            }
            (false, false) => Answer::Duplicate,
        }
    }
}

fn read(response: &RawValue) -> Result<Enqueued, Error> {
    let enqueued = serde_json::from_str(response.get()).ok();
    enqueued.filter(|it| !matches!(it, Enqueued::Many { tasks } if tasks.is_empty())).ok_or_else(
        || {
            let (url, message) = ("a proxy or another server".into(), "it names no task".into());
            Error::Unknown { key: None, cause: Cause::Malformed { url, message } }
        },
    )
}

fn refusal(write: &Write, problem: Box<Problem>) -> Result<Answer, Error> {
    match problem.status {
        _ if problem.code == Code::PreconditionFailed
            && problem.field.as_deref() == Some("after") =>
        {
            Ok(Answer::Early)
        }
        _ if problem.code == Code::UnknownField && write.has_known_fields() => {
            let reason = format!("it needs a newer cluster: {}", problem.detail);
            Ok(Answer::Held { reason, by_queue: false })
        }
        _ if INVALID.contains(&problem.code) => Ok(Answer::Invalid(problem.detail)),
        401 | 500.. => Err(Error::Refused(problem)),
        _ => {
            Ok(Answer::Held { by_queue: OF_QUEUE.contains(&problem.code), reason: problem.detail })
        }
    }
}
