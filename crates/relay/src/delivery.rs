//! Sends one row, and decides what the answer means for it.

use std::time::Duration;

use ferry_api::{Code, Problem, TaskState, UniqueUntil};
use ferry_client::{Cause, Client, Error};
use ferry_types::TaskId;
use futures::stream::{self, StreamExt};
use serde::Deserialize;
use serde_json::value::RawValue;
use tokio::sync::Semaphore;
use tokio::time::{Instant, timeout_at};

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

/// Limits the reads of tasks, each of which needs a connection and returns a payload.
static READS: Semaphore = Semaphore::const_new(READS_MAX);
const READS_MAX: usize = 16;
/// Time for the reads of one row, which must not outlast its pass.
const READ_TIME: Duration = Duration::from_secs(5);

pub(crate) enum Answer {
    Confirmed,
    /// Another task has its unique key.
    Duplicate,
    Invalid(String),
    /// A batch was accepted, but the tasks with these indexes may never run.
    Incomplete {
        error: String,
        missing: Vec<usize>,
    },
    Held {
        reason: String,
        by_queue: bool,
    },
}

/// The response for a task, or for a batch or workflow.
#[derive(Deserialize)]
#[serde(untagged)]
enum Enqueued {
    One(Item),
    Many { tasks: Vec<Item> },
}

#[derive(Deserialize)]
struct Item {
    id: TaskId,
    #[serde(default)]
    existed: bool,
}

/// A task that has a unique key.
struct Owner {
    state: TaskState,
    /// True if it has the key for a fixed time, whatever its state.
    has_time: bool,
}

/// # Errors
/// The outcome is unknown, or the cluster takes no rows at all.
pub(crate) async fn send(
    client: &Client,
    write: &Write,
    unique_ms: Option<u64>,
) -> Result<Answer, Error> {
    let unique_body = write.unique_body(unique_ms);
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
    let mut gone = None;
    loop {
        let mut result = request().send_with_replayed().await;
        // A proxy may have refused the request that the row has shared with others.
        if matches!(&result, Err(Error::Refused(problem)) if problem.code == Code::BodyTooLarge) {
            result = request().alone().send_with_replayed().await;
        }
        match result {
            Ok((response, is_replayed)) => {
                return Ok(check_owners(client, &owners(write, &response)?, is_replayed).await);
            }
            Err(Error::Refused(problem)) if problem.code == Code::AlreadyExists => {
                if let Some(answer) = conflict(client, write, *problem, &mut gone).await {
                    return Ok(answer);
                }
            }
            Err(Error::Refused(problem)) => return refusal(write, problem),
            Err(error) => return Err(error),
        }
    }
}

fn refusal(write: &Write, problem: Box<Problem>) -> Result<Answer, Error> {
    match problem.status {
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

/// Returns the tasks that stand in for those of an accepted row, with the indexes of the latter.
fn owners(write: &Write, response: &RawValue) -> Result<Vec<(usize, TaskId)>, Error> {
    let tasks = match serde_json::from_str(response.get()) {
        Ok(Enqueued::One(task)) => vec![Item { existed: false, ..task }],
        Ok(Enqueued::Many { tasks }) if !tasks.is_empty() => tasks,
        Ok(Enqueued::Many { .. }) | Err(_) => {
            let cause = Cause::Malformed {
                url: "a proxy or another server".into(),
                message: "it names no task".into(),
            };
            return Err(Error::Unknown { key: None, cause });
        }
    };
    let items = tasks.iter().enumerate();
    let owners = items.filter(|(index, item)| item.existed && !write.replacements.contains(index));
    Ok(owners.map(|(index, item)| (index, item.id)).collect())
}

/// Fails an accepted row if a task that stands in for one of its own may be dead. Holding the row
/// would copy its other tasks once the cluster has forgotten the response.
async fn check_owners(client: &Client, owners: &[(usize, TaskId)], is_replayed: bool) -> Answer {
    let deadline = Instant::now() + READ_TIME;
    let read =
        |(index, owner)| async move { (index, owner, read_owner(client, owner, deadline).await) };
    let mut reads = stream::iter(owners.to_vec()).map(read).buffered(READS_MAX);
    let (mut findings, mut missing) = (Vec::new(), Vec::new());
    while let Some((index, owner, state)) = reads.next().await {
        findings.push(match state {
            Ok(Owner { state: TaskState::Dead, has_time: false }) => {
                format!("the dead task {owner} has one of their unique keys")
            }
            // Only a stored response is old enough for somebody to have purged the owner since.
            Err(Error::Refused(it)) if is_replayed && it.code == Code::TaskNotFound => {
                format!("task {owner} had one of their unique keys, is gone, and may have died")
            }
            Err(error) if !is_hidden(&error) => {
                findings.push(format!(
                    "task {owner} has one of their unique keys, and may be dead, as may later \
                     owners: {error}"
                ));
                missing.extend(owners.iter().map(|it| it.0).filter(|later| *later >= index));
                break;
            }
            Ok(_) | Err(_) => continue,
        });
        missing.push(index);
    }
    if missing.is_empty() {
        return Answer::Confirmed;
    }
    let error = format!(
        "some tasks of the batch were not added, and only those remain in the row; {}",
        findings.join("; ")
    );
    Answer::Incomplete { error, missing }
}

async fn read_owner(client: &Client, task: TaskId, deadline: Instant) -> Result<Owner, Error> {
    let read = async {
        let _permit = READS.acquire().await;
        let task = client.task(task).await?;
        let has_time = task.unique.is_some_and(|it| it.until != UniqueUntil::Done);
        Ok(Owner { state: task.state, has_time })
    };
    timeout_at(deadline, read).await.unwrap_or_else(|_elapsed| {
        Err(Error::Unanswered { cause: Cause::Timeout { url: "the cluster".into() } })
    })
}

/// Returns true if a task is gone, or the API key may not read it.
fn is_hidden(error: &Error) -> bool {
    matches!(error, Error::Refused(it) if matches!(it.code, Code::TaskNotFound | Code::Forbidden))
}

/// A dead task does not do the work of the row, and nobody else would learn of that.
fn blocked_by(owner: TaskId) -> Answer {
    Answer::Invalid(format!("the dead task {owner} has its unique key; retry or delete that task"))
}

/// Returns `None` if the row must be sent once more, and then notes the owner in `gone`.
async fn conflict(
    client: &Client,
    write: &Write,
    problem: Problem,
    gone: &mut Option<TaskId>,
) -> Option<Answer> {
    let (owner, replaces, has_time) = match (write.shape, problem.task) {
        // The other tasks of the row are no duplicates.
        (Shape::Other, _) | (_, None) => return Some(Answer::Invalid(problem.detail)),
        (Shape::Task, _) => return Some(Answer::Duplicate),
        (Shape::UniqueTask { replaces, has_time }, Some(owner)) => (owner, replaces, has_time),
    };
    let held =
        || Answer::Held { reason: format!("task {owner} has its unique key"), by_queue: false };
    Some(match read_owner(client, owner, Instant::now() + READ_TIME).await {
        Ok(it) if it.state == TaskState::Dead && (replaces || !it.has_time) => blocked_by(owner),
        Ok(_) if !replaces => Answer::Duplicate,
        Err(error) if !replaces && is_hidden(&error) => Answer::Duplicate,
        // The key outlasts its task, so waiting would only stall the rows behind.
        Ok(it) if has_time && it.has_time && it.state.is_finished() => Answer::Duplicate,
        // Only a second conflict shows that this key has outlasted its task.
        Err(Error::Refused(it)) if has_time && it.code == Code::TaskNotFound => {
            if gone.replace(owner)? == owner { Answer::Duplicate } else { held() }
        }
        Ok(_) | Err(_) => held(),
    })
}
