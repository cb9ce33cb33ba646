//! Watches a task.

use axum::response::Response;
use ferry_api::headers::LAST_EVENT_ID;
use ferry_replica::Until;
use ferry_types::TaskId;

use crate::operations::{Position, Watch, Watched, streams, view_task};
use crate::request::{ApiRequest, PathParam};
use crate::response::{self, ApiError, EVENT_STREAM};
use crate::state::{NodeServices, Services};

const ID_GRAMMAR: &str = "the id of an event of this task, or the number of a chunk";

/// `GET /v1/tasks/{task}/watch`: streams the changes of a task until its end. Each node serves the
/// stream itself.
pub(in crate::routes) async fn get(
    PathParam(id): PathParam<TaskId>,
    services: Services,
    request: ApiRequest,
) -> Result<Response, ApiError> {
    if let Some(ended) = streams::end_if_outdated(&services, &request) {
        return Ok(ended);
    }
    let share = NodeServices::reserve(&services.event_streams, &request)?;
    let memory = services.memory.open_stream(request.client.as_ref())?;
    let (field, after) = position(&request)?;
    let waiter = services.replica.wait_for_task(id, Until::Change);
    let waiter = waiter.ok_or_else(super::result::too_many_waiters)?;
    // The reader may have seen more on another node, and must not go back.
    services.replica.linearize(request.remaining()).await?;
    let (index, watched) = view_task(&services, &request, id, |index, machine, grants| {
        Ok((index, Watched::find(machine, grants, id)?))
    })
    .await?;
    let watched = watched.ok_or_else(|| ApiError::task_not_found(id).at(index))?;
    let last = watched.task.output.map_or(0, |output| output.chunks);
    if after.chunk > last {
        let detail = format!("must be {ID_GRAMMAR}; the last chunk is {last}, not {}", after.chunk);
        return Err(ApiError::invalid(field, detail));
    }
    let watch = Watch::new(services.clone(), &request, id, waiter, after);
    Ok(response::stream(EVENT_STREAM, index, (share, memory), streams::chunks(&services, watch)))
}

/// `Last-Event-ID` takes precedence: when a browser reconnects, it repeats the original URL.
fn position(request: &ApiRequest) -> Result<(&'static str, Position), ApiError> {
    let after = request.query.parsed("after", ID_GRAMMAR)?.unwrap_or_default();
    let Some(id) = request.headers.get(LAST_EVENT_ID).filter(|id| !id.is_empty()) else {
        return Ok(("after", after));
    };
    let position = id.to_str().ok().and_then(|id| id.parse().ok());
    let invalid = || ApiError::invalid(LAST_EVENT_ID, format!("must be {ID_GRAMMAR}"));
    Ok((LAST_EVENT_ID, position.ok_or_else(invalid)?))
}
