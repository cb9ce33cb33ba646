//! Tasks: enqueue, read, find, cancel, retry and run now.

pub(super) mod change_many;
pub(super) mod delete;
pub(super) mod groups;
pub(super) mod import;
pub(super) mod records;
pub(super) mod result;
pub(super) mod watch;

use axum::response::Response;
use bytes::Bytes;
use ferry_api::headers::TRACEPARENT;
use ferry_api::{ChangeTaskRequest, RetryRequest, TaskDocument};
use ferry_core::TaskView;
use ferry_core::command::{Cancel, Retry, RetryFrom, RunNow};
use ferry_core::reply::TaskChanged;
use ferry_core::row::Reports;
use ferry_types::{LogIndex, QueueName, TaskId};
use hyper::StatusCode;

use super::writes::Write;
use crate::operations::{
    TypedCommand, existing_task_document, find_tasks, prepare_read, propose_with, task_document,
    view_task, with_errors,
};
use crate::request::{ApiRequest, Page, PathParam};
use crate::response::{ApiError, Exit};
use crate::state::{Services, read_disk};
use crate::translate::{self, TaskSearch};

/// `POST /v1/queues/{queue}/tasks`: returns 201 when a majority of the nodes has stored the tasks.
pub(super) async fn enqueue(
    PathParam(queue): PathParam<QueueName>,
    services: Services,
    request: ApiRequest,
) -> Result<Response, Exit> {
    Write::Enqueue(queue).serve(&services, &request).await
}

/// `GET /v1/tasks/{task}`.
pub(super) async fn get(
    PathParam(id): PathParam<TaskId>,
    services: Services,
    request: ApiRequest,
) -> Result<Response, Exit> {
    let freshness = prepare_read(&services, &request).await?;
    let now = services.replica.now();
    let (index, view, waits_for, failure) =
        view_task(&services, &request, id, |index, machine, grants| {
            let view = grants.visible_task(machine, id)?.and_then(|id| machine.task(id));
            Ok((
                index,
                view,
                translate::task_waits_for(machine, grants, id, now),
                machine.failure_of_task(id),
            ))
        })
        .await?;
    let document = existing_task_document(&services, &request, index, id, view).await?;
    let document = TaskDocument { waits_for, failure, ..document };
    Ok(freshness.json(index, &document))
}

/// `GET /v1/tasks`: lists tasks without leasing them. A page has fewer tasks than `limit` if their
/// payloads exceed the maximum size of a body.
pub(super) async fn list(services: Services, request: ApiRequest) -> Result<Response, Exit> {
    let page = Page::parse(&request)?;
    let search =
        TaskSearch::parse(&request.query, services.replica.now(), services.replica.time_offset())?;
    let after = page.after.as_deref().map(str::parse::<TaskId>).transpose();
    let after = after.map_err(|invalid| ApiError::invalid_name("page_token", &invalid))?;
    let freshness = prepare_read(&services, &request).await?;
    let (index, list) = find_tasks(&services, &request, &search, &page, after).await?;
    Ok(freshness.json(index, &list))
}

/// Returns the trace context of a request. A malformed header is ignored, as W3C Trace Context
/// requires.
pub(super) fn traceparent(request: &ApiRequest) -> Option<String> {
    checked_traceparent(request.headers.get(TRACEPARENT)?.to_str().ok()?)
}

pub(super) fn checked_traceparent(text: &str) -> Option<String> {
    let is_valid =
        (55..=128).contains(&text.len()) && text.bytes().all(|byte| byte.is_ascii_graphic());
    is_valid.then(|| text.to_owned())
}

/// `GET /v1/tasks/{task}/history`.
pub(super) async fn history(
    PathParam(id): PathParam<TaskId>,
    services: Services,
    request: ApiRequest,
) -> Result<Response, Exit> {
    let freshness = prepare_read(&services, &request).await?;
    let (index, until, reports) = view_task(&services, &request, id, |index, machine, grants| {
        if let Some(death) = grants.only_death(machine, id) {
            return Ok((index, Some(death.index.unwrap_or_default()), Reports::default()));
        }
        let task = grants.visible_task(machine, id)?.and_then(|id| machine.task(id));
        Ok((index, task.as_ref().map(|_| index), task.map(|it| it.reports).unwrap_or_default()))
    })
    .await?;
    let not_found = || ApiError::task_not_found(id).at(index);
    let until = until.ok_or_else(not_found)?;
    let (row, reports) = read_disk(&services, &request, index, move |disk| {
        let reports = reports.slots().filter_map(|slot| disk.report(id, Some(slot)).transpose());
        Ok((disk.task_with_history(id)?, reports.collect::<Result<Vec<_>, _>>()?))
    })
    .await?;
    let events = services.replica.view(|_, machine| machine.history(row?));
    let mut events = events.ok_or_else(not_found)?;
    events.retain(|event| event.index <= until);
    let offset = services.replica.time_offset();
    let mut document = translate::history_document(events, offset);
    document.reports =
        reports.into_iter().map(|it| translate::report_document(it, offset)).collect();
    Ok(freshness.json(index, &document))
}

/// `DELETE /v1/tasks/{task}`: cancels a task.
pub(super) async fn cancel(
    PathParam(id): PathParam<TaskId>,
    services: Services,
    request: ApiRequest,
) -> Result<Response, Exit> {
    act(&services, &request, Cancel { task: id.get() }).await
}

/// `POST /v1/tasks/{task}/retry`: makes a dead task ready again and resets its attempts.
pub(super) async fn retry(
    PathParam(id): PathParam<TaskId>,
    services: Services,
    request: ApiRequest,
) -> Result<Response, Exit> {
    let retry: RetryRequest = request.json_or_default()?;
    retry.check()?;
    let Some(step) = retry.from else {
        let command = Retry { task: id.get(), records: translate::old_records(retry.records) };
        return propose_change(&services, &request, || Ok((command, None))).await;
    };
    let command =
        RetryFrom { task: id.get(), step, occurrence: retry.occurrence, ..RetryFrom::default() };
    propose_change(&services, &request, || Ok((command.clone(), None))).await
}

/// `POST /v1/tasks/{task}/run-now`: ends the delay or backoff of a task.
pub(super) async fn run_now(
    PathParam(id): PathParam<TaskId>,
    services: Services,
    request: ApiRequest,
) -> Result<Response, Exit> {
    act(&services, &request, RunNow { task: id.get() }).await
}

/// Proposes a command for one task, which needs no fields.
async fn act(
    services: &Services,
    request: &ApiRequest,
    command: impl TypedCommand<Reply = Box<TaskChanged>> + Clone,
) -> Result<Response, Exit> {
    let build = || request.expect_no_fields().map(|()| (command.clone(), None));
    propose_change(services, request, build).await
}

/// `PATCH /v1/tasks/{task}`: changes the payload, priority or time of a task.
pub(super) async fn change(
    PathParam(id): PathParam<TaskId>,
    services: Services,
    request: ApiRequest,
) -> Result<Response, Exit> {
    let build = || {
        let change = request.json::<ChangeTaskRequest>()?.check(services.replica.real_now())?;
        let change = translate::task_change(id, change, services.replica.time_offset());
        let payload = change.payload.clone();
        Ok((change, payload))
    };
    propose_change(&services, &request, build).await
}

/// Proposes a command for one task, and responds with the changed task. `build` returns the command
/// and the new payload, if there is one.
async fn propose_change<C: TypedCommand<Reply = Box<TaskChanged>>>(
    services: &Services,
    request: &ApiRequest,
    build: impl Fn() -> Result<(C, Option<Bytes>), ApiError>,
) -> Result<Response, Exit> {
    let (applied, changed, payload) = propose_with(services, request, build).await?;
    let TaskChanged { queue, row } = *changed;
    let queue = queue.parse().map_err(|_| ApiError::outcome_unknown())?;
    let view = TaskView::new(queue, row);
    let document = changed_task(services, request, applied.index, view, payload).await?;
    Ok(applied.json(StatusCode::OK, &document))
}

/// Returns the task after a change. Reads its payload from disk if the request has not replaced it.
pub(super) async fn changed_task(
    services: &Services,
    request: &ApiRequest,
    index: LogIndex,
    view: TaskView,
    payload: Option<Bytes>,
) -> Result<TaskDocument, ApiError> {
    // The change was made, so no error may say that nothing was written.
    let view = with_errors(services, request, index, view).await;
    let view = view.map_err(|_| ApiError::outcome_unknown())?;
    if payload.is_some() {
        return Ok(translate::task_document(view, payload, None, services.replica.time_offset()));
    }
    let document = task_document(services, request, index, view).await;
    let mut document = document.map_err(|_| ApiError::outcome_unknown())?;
    // The reply may be a stored one, and its task may have moved to a queue of others since.
    let may_see = view_task(services, request, document.id, |_, machine, grants| {
        Ok(grants.sees_payload(machine, document.id))
    })
    .await;
    if !may_see.unwrap_or(false) {
        (document.payload, document.payload_base64, document.result, document.report) =
            Default::default();
    }
    Ok(document)
}
