//! Sends one row, and decides what the answer means for it.

use ferry_api::{Code, OnConflict, Problem, TaskState};
use ferry_client::{Client, Error};

use crate::row::{Shape, Write};

/// The codes that blame the row. With any other, it stays.
const INVALID: [Code; 8] = [
    Code::MalformedJson,
    Code::InvalidArgument,
    Code::UnknownField,
    Code::BodyTooLarge,
    Code::TaskNotFound,
    Code::WrongState,
    Code::DependencyCycle,
    Code::IdempotencyMismatch,
];
/// The codes that probably apply to the next rows of the queue as well.
const OF_QUEUE: [Code; 4] =
    [Code::QueueFull, Code::QueueNotFound, Code::QuotaExceeded, Code::Forbidden];

pub(crate) enum Answer {
    /// The cluster has the task, or one with its unique key.
    Confirmed,
    Invalid(String),
    Held {
        reason: String,
        by_queue: bool,
    },
}

/// # Errors
/// The outcome is unknown, or the cluster takes no rows at all.
pub(crate) async fn send(
    client: &Client,
    write: &Write,
    unique_ms: Option<u64>,
) -> Result<Answer, Error> {
    let unique_body = unique_ms.and_then(|until| write.unique_body(until));
    let body = unique_body.as_ref().unwrap_or(&write.body);
    let request = || {
        let request = match &write.queue {
            Some(queue) => client.enqueue_json(queue, body),
            None => client.submit_workflow_json(body),
        };
        let request = request.key(write.idempotency_key.clone());
        match &write.traceparent {
            Some(parent) => request.traceparent(parent),
            None => request,
        }
    };
    let mut result = request().await;
    // A proxy may have refused the request that the row has shared with others.
    if matches!(&result, Err(Error::Refused(problem)) if problem.code == Code::BodyTooLarge) {
        result = request().alone().await;
    }
    let Err(Error::Refused(problem)) = result else { return result.map(|_| Answer::Confirmed) };
    match problem.status {
        _ if problem.code == Code::AlreadyExists => Ok(conflict(client, write, *problem).await),
        _ if INVALID.contains(&problem.code) => Ok(Answer::Invalid(problem.detail)),
        401 | 500.. => Err(Error::Refused(problem)),
        _ => {
            Ok(Answer::Held { by_queue: OF_QUEUE.contains(&problem.code), reason: problem.detail })
        }
    }
}

async fn conflict(client: &Client, write: &Write, problem: Problem) -> Answer {
    match (write.shape, problem.task) {
        (Shape::UniqueTask(OnConflict::Replace), Some(owner)) => match client.task(owner).await {
            Ok(task) if task.state == TaskState::Dead => Answer::Invalid(problem.detail),
            Ok(_) | Err(_) => {
                let reason = format!("task {owner} has its unique key, and cannot be replaced now");
                Answer::Held { reason, by_queue: false }
            }
        },
        (Shape::Task | Shape::UniqueTask(_), Some(_)) => Answer::Confirmed,
        // The other tasks of the row are no duplicates.
        (Shape::Other, _) | (_, None) => Answer::Invalid(problem.detail),
    }
}
