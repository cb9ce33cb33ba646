//! Waits for the end of a task.

use axum::response::Response;
use ferry_api::{Code, TaskDocument, TaskState};
use ferry_replica::Until;
use ferry_types::{LogIndex, TaskId};
use hyper::StatusCode;
use hyper::header::HeaderValue;
use tokio::time::{Instant, timeout_at};

use crate::operations::{
    existing_task_document, note_stall, prepare_local_read, until_stalled, view_task,
};
use crate::request::{ApiRequest, PathParam, negotiation};
use crate::response::{self, ApiError};
use crate::state::{NodeServices, Services};
use crate::{access, memory};

/// `GET /v1/tasks/{task}/result`: returns 200 if the task has finished, otherwise 202. With
/// `Prefer: wait=SECONDS`, waits up to that long for the task to finish or to stall.
///
/// Each node serves these requests itself, since each node applies the log entry that ends the
/// task.
pub(in crate::routes) async fn get(
    PathParam(id): PathParam<TaskId>,
    services: Services,
    request: ApiRequest,
) -> Result<Response, ApiError> {
    let wait = negotiation::preferred_wait(&request.headers)?;
    let _share =
        wait.map(|_| NodeServices::reserve(&services.long_requests, &request)).transpose()?;
    // Subscribed before the task is read, so that its end is not missed.
    let subscription = match wait {
        Some(_) => {
            Some(services.replica.wait_for_task(id, Until::End).ok_or_else(too_many_waiters)?)
        }
        None => None,
    };
    let deadline = request.received_at + request.timeout;
    let mut freshness = prepare_local_read(&services, &request, deadline).await?;
    let (mut index, mut task) = find_outcome(&services, &request, id).await?;
    if let (Some(mut subscription), Some(wait)) = (subscription, wait) {
        let until = request.received_at + wait;
        let waits = || Instant::now() < until && !services.stopping.is_cancelled();
        while !task.state.is_finished() && task.stalled_by.is_none() && waits() {
            let workflow = task.workflow.filter(|_| task.state == TaskState::Blocked);
            // The dequeue of this task may need the memory.
            drop(task);
            memory::release_response();
            tokio::select! {
                ended = timeout_at(until, subscription.woken()) => if ended.is_err() {
                    // The state of this node may have become stale while it waited.
                    let deadline = until + request.timeout;
                    freshness = prepare_local_read(&services, &request, deadline).await?;
                },
                () = until_stalled(&services.replica, workflow) => {}
                () = services.stopping.cancelled() => {}
                () = access::until_revoked(&services, &request) => {
                    return Err(ApiError::unauthorized());
                }
            }
            (index, task) = find_outcome(&services, &request, id).await?;
        }
    }
    let status = if task.state.is_finished() { StatusCode::OK } else { StatusCode::ACCEPTED };
    let mut response = freshness.add_header(response::json(status, index, &task));
    if let Some(wait) = wait {
        let applied = HeaderValue::from_str(&format!("wait={}", wait.as_secs()));
        let applied = applied.expect("digits are valid in a header");
        response.headers_mut().insert(response::PREFERENCE_APPLIED, applied);
    }
    Ok(response)
}

pub(super) fn too_many_waiters() -> ApiError {
    let detail = "too many requests are waiting for tasks on this node; try again later or use \
                  another node";
    ApiError::new(Code::TooManyWaiters, detail).retry_after_ms(1_000)
}

/// Returns a task, or a dead letter as it was when it died.
async fn find_outcome(
    services: &Services,
    request: &ApiRequest,
    id: TaskId,
) -> Result<(LogIndex, TaskDocument), ApiError> {
    let (index, view, has_payload, stalled_by) =
        view_task(services, request, id, |index, machine, grants| {
            if let Some(death) = grants.only_death(machine, id) {
                return Ok((index, Some(death.task), death.has_payload, None));
            }
            let outcome = |id| {
                let Some(mut death) = machine.death(id) else { return machine.task(id) };
                // The queue tells the caller where the task is now.
                death.task.queue = machine.queue_of_task(id)?.clone();
                Some(death.task)
            };
            let mut view = grants.visible_task(machine, id)?.and_then(outcome);
            let stalled_by = view.as_mut().and_then(|it| note_stall(machine, grants, it));
            Ok((index, view, true, stalled_by))
        })
        .await?;
    let mut document = existing_task_document(services, request, index, id, view).await?;
    if !has_payload {
        (document.payload, document.payload_base64) = (None, None);
    }
    Ok((index, TaskDocument { stalled_by, ..document }))
}
