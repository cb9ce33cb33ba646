//! The results of the tasks of a workflow, for its client and for its workers.

use axum::response::Response;
use bytes::Bytes;
use ferry_api::{Code, WorkflowResults};
use ferry_core::rejection::LeaseNotFound;
use ferry_core::{OutcomeView, Rejection, StateName};
use ferry_types::limits::BODY_BYTES_MAX;
use ferry_types::{LeaseId, LogIndex, Permission, WorkflowId};

use super::{find, last_task};
use crate::access;
use crate::operations::{prepare_read, results_bytes_max, view_task, view_workflow};
use crate::request::{ApiRequest, Page, PathParam};
use crate::response::{ApiError, Exit};
use crate::state::{Services, read_disk};
use crate::translate;

/// `GET /v1/workflows/{workflow}/results`.
pub(in crate::routes) async fn of_workflow(
    PathParam(id): PathParam<WorkflowId>,
    services: Services,
    request: ApiRequest,
) -> Result<Response, Exit> {
    let (page, freshness) = (Page::parse(&request)?, prepare_read(&services, &request).await?);
    let after = last_task(&page)?;
    let (index, views) = view_workflow(&services, &request, id, |index, machine, grants| {
        find(index, machine, grants, Permission::Read, id)?;
        Ok((index, machine.workflow_outcomes(id, after, page.limit + 1)))
    })
    .await?;
    Ok(freshness.json(index, &results(&services, &request, index, &page, views).await?))
}

/// `GET /v1/leases/{lease}/results`: returns the results of the leased task's dependencies.
pub(in crate::routes) async fn of_lease(
    PathParam(lease): PathParam<LeaseId>,
    services: Services,
    request: ApiRequest,
) -> Result<Response, Exit> {
    let (page, freshness) = (Page::parse(&request)?, prepare_read(&services, &request).await?);
    let after = last_task(&page)?;
    let (index, views) = view_task(&services, &request, lease.task, |index, machine, grants| {
        let views = match machine.queue_of_task(lease.task) {
            Some(queue) if !grants.sees(Permission::Consume, queue.as_str())? => {
                Err(Rejection::LeaseNotFound(LeaseNotFound {
                    task: lease.task.get(),
                    token: lease.token.get(),
                }))
            }
            Some(_) | None => machine.dependency_outcomes(lease, after, page.limit + 1),
        };
        Ok((index, views.map_err(|rejection| ApiError::rejected(&rejection, index))?))
    })
    .await?;
    let document = results(&services, &request, index, &page, views).await?;
    // The list is complete, or the request fails.
    if let Some(id) =
        access::view(&services, &request, |_, it, _| Ok(it.dependency_without_outcome(lease.task)))?
    {
        let detail = format!("the result of {id} was deleted, or is not in this workflow");
        return Err(ApiError::new(Code::TaskNotFound, detail).into());
    }
    Ok(freshness.json(index, &document))
}

/// Returns a page of the outcomes that fits into a body, with their results from the disk.
async fn results(
    services: &Services,
    request: &ApiRequest,
    index: LogIndex,
    page: &Page,
    mut views: Vec<OutcomeView>,
) -> Result<WorkflowResults, ApiError> {
    let found = views.len();
    views.truncate(page.limit);
    request.reserve_response(results_bytes_max(views.len())).await?;
    let (outcomes, last) = read_disk(services, request, index, move |reader| {
        let (mut outcomes, mut read, mut bytes) = (Vec::new(), Vec::new(), 0);
        for mut view in views {
            reader.read_errors(view.error_key.zip(Some(&mut view.last_error)))?;
            let has_result = view.state == StateName::Succeeded;
            let result = if has_result { reader.result(view.id)? } else { None };
            bytes += result.as_ref().map_or(0, Bytes::len);
            bytes += view.last_error.as_ref().map_or(0, String::len);
            if bytes > BODY_BYTES_MAX && !read.is_empty() {
                break;
            }
            read.push(view.id);
            // A task that was deleted in the meantime must not look like one without a result.
            if result.is_some() || reader.has_task(view.id)? {
                outcomes.push((view, result));
            }
        }
        Ok((outcomes, read.last().copied().filter(|_| read.len() < found)))
    })
    .await?;
    let mut document = WorkflowResults::default();
    document.next_page_token = last.map(|last| page.token(&last.to_string()));
    document.results = outcomes.into_iter().map(translate::workflow_result).collect();
    Ok(document)
}
