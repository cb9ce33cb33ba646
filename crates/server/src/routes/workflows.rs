//! Workflows: submit, read and cancel.

pub(super) mod results;

use axum::response::Response;
use ferry_api::routes::Access;
use ferry_api::{
    CheckedWorkflowTask, NewWorkflow, SubmittedTask, SubmittedWorkflow, WorkflowDocument,
    WorkflowGraph, WorkflowList, WorkflowState, WorkflowStatus,
};
use ferry_core::command::{CancelWorkflow, SubmitWorkflow, TaskFilter, WorkflowTask};
use ferry_core::rejection::{Rejection, WorkflowNotFound};
use ferry_core::reply::WorkflowView;
use ferry_core::row::TimeOffset;
use ferry_core::{Direction, Machine};
use ferry_types::limits::PAGE_MAX;
use ferry_types::{LogIndex, Permission, TaskId, TaskRef, WorkflowId};
use hyper::StatusCode;

use super::tasks::traceparent;
use crate::access::Grants;
use crate::operations::{
    Applied, Scope, SearchStep, prepare_read, propose_with, run_in_steps, view_workflow,
};
use crate::request::{ApiRequest, Page, PathParam};
use crate::response::{ApiError, Exit};
use crate::state::Services;
use crate::translate;

/// `POST /v1/workflows`: enqueues all tasks in one log entry, or none.
pub(super) async fn submit(services: Services, request: ApiRequest) -> Result<Response, Exit> {
    let build = || {
        let (workflow, mut options) = request.json::<NewWorkflow>()?.into_parts();
        options.check()?;
        let checked = workflow.check(services.replica.real_now())?;
        options.keep_results |= checked.iter().any(|task| !task.after.is_empty());
        let options = translate::workflow_options(options);
        let refs: Vec<TaskRef> = checked.iter().map(|task| task.task_ref.clone()).collect();
        let traceparent = traceparent(&request);
        let task = |task| workflow_task(task, traceparent.clone(), services.replica.time_offset());
        let mut tasks: Vec<_> = checked.into_iter().map(task).collect();
        if let Some(stored) = request.stored()? {
            let tasks = tasks.iter_mut().map(|it| &mut it.task);
            stored.mark(tasks, false, services.replica.format_level());
        }
        let create_queues = services.config.auto_create_queues;
        Ok((SubmitWorkflow { tasks, create_queues, options }, refs))
    };
    let (applied, submitted, refs) = propose_with(&services, &request, build).await?;
    let task = |(number, task_ref)| SubmittedTask { task_ref, id: TaskId::new(number) };
    let id = WorkflowId::new(TaskId::new(submitted.first_task));
    let tasks = (submitted.first_task..).zip(refs).map(task).collect();
    Ok(applied.json(StatusCode::CREATED, &SubmittedWorkflow { id, tasks }))
}

fn workflow_task(
    task: CheckedWorkflowTask,
    traceparent: Option<String>,
    offset: TimeOffset,
) -> WorkflowTask {
    WorkflowTask {
        task_ref: task.task_ref.as_str().into(),
        queue: task.queue.as_str().into(),
        task: translate::new_task(task.task, traceparent, offset),
        after: task.after,
    }
}

/// `GET /v1/workflows`.
pub(super) async fn list(services: Services, request: ApiRequest) -> Result<Response, Exit> {
    let page = Page::parse(&request)?;
    let before = page.after.as_deref().map(str::parse::<WorkflowId>).transpose();
    let mut before = before.map_err(|invalid| ApiError::invalid_name("page_token", &invalid))?;
    let states = "running, succeeded, failed or cancelled";
    let state = request.query.get("state").map(|name| serde_json::from_value(name.into()));
    let state: Option<WorkflowState> =
        state.transpose().map_err(|_| ApiError::invalid("state", format!("must be {states}")))?;
    let stalled = request.query.parsed::<bool>("stalled", "true or false")?;
    let is_wanted = |workflow: &WorkflowStatus| {
        state.is_none_or(|state| workflow.state == state)
            && stalled.is_none_or(|stalled| workflow.stalled == stalled)
    };
    let freshness = prepare_read(&services, &request).await?;
    let mut workflows = Vec::new();
    let has_ended = state != Some(WorkflowState::Running) && stalled != Some(true);
    let scope = if has_ended { Scope::Workflows } else { Scope::Nothing };
    let (filter, direction, max) = (&TaskFilter::default(), Direction::Descending, PAGE_MAX);
    // Searches in steps, so that the state is never locked for long.
    let index = loop {
        let select = |machine: &Machine, _: &Grants<'_>| {
            let views = machine.workflows(before).take(max);
            let step: Vec<_> =
                views.map(|it| translate::workflow_status(&it, machine.time_offset())).collect();
            let last = step.last().filter(|_| step.len() == max).map(|it| it.id.first_task());
            Ok(Ok((step, last)))
        };
        let step =
            SearchStep { filter, direction, after: before.map(WorkflowId::first_task), max, scope };
        let (index, (step, last)) =
            step.run(&services, &request, select, |it| it.id.first_task()).await?;
        before = last.map(WorkflowId::new);
        workflows.extend(step.into_iter().filter(is_wanted));
        if before.is_none()
            || workflows.len() > page.limit
            || request.remaining() < request.timeout / 2
        {
            break index;
        }
        tokio::task::yield_now().await;
    };
    if workflows.len() > page.limit {
        workflows.truncate(page.limit);
        before = workflows.last().map(|last| last.id);
    }
    let next_page_token = before.map(|last| page.token(&last.to_string()));
    Ok(freshness.json(index, &WorkflowList { workflows, next_page_token }))
}

/// `GET /v1/workflows/{workflow}`: returns the progress and a page of the graph.
pub(super) async fn get(
    PathParam(id): PathParam<WorkflowId>,
    services: Services,
    request: ApiRequest,
) -> Result<Response, Exit> {
    let page = Page::parse(&request)?;
    let after = last_task(&page)?;
    let freshness = prepare_read(&services, &request).await?;
    let (index, view, mut tasks) =
        view_workflow(&services, &request, id, |index, machine, grants| {
            let view = find(index, machine, grants, Permission::Read, id)?;
            Ok((index, view, machine.workflow_tasks(id, after, page.limit + 1)))
        })
        .await?;
    let has_more = tasks.len() > page.limit;
    tasks.truncate(page.limit);
    let last = tasks.last().filter(|_| has_more).map(|last| last.task.id);
    let tasks = tasks.into_iter().filter_map(translate::graph_task).collect();
    let document = WorkflowDocument {
        status: translate::workflow_status(&view, services.replica.time_offset()),
        graph: WorkflowGraph { tasks },
        next_page_token: last.map(|last| page.token(&last.to_string())),
    };
    Ok(freshness.json(index, &document))
}

/// Returns the last task of the previous page.
fn last_task(page: &Page) -> Result<Option<TaskId>, ApiError> {
    let after = page.after.as_deref().map(str::parse).transpose();
    after.map_err(|invalid| ApiError::invalid_name("page_token", &invalid))
}

/// # Errors
/// The workflow does not exist, or the caller lacks the permission for one of its queues.
fn find(
    index: LogIndex,
    machine: &Machine,
    grants: &Grants<'_>,
    permission: Permission,
    id: WorkflowId,
) -> Result<WorkflowView, ApiError> {
    let missing = Rejection::WorkflowNotFound(WorkflowNotFound { workflow: id.first_task().get() });
    // Finding the queues visits all tasks of the workflow.
    if grants.check_route(Access::AllQueues(permission)).is_err() {
        for queue in machine.queues_of_workflow(id) {
            grants
                .sees(permission, queue.as_str())?
                .ok_or_else(|| ApiError::rejected(&missing, index))?;
        }
    }
    machine.workflow(id).ok_or_else(|| ApiError::rejected(&missing, index))
}

/// `DELETE /v1/workflows/{workflow}`: cancels the tasks that have not finished.
pub(super) async fn cancel(
    PathParam(id): PathParam<WorkflowId>,
    services: Services,
    request: ApiRequest,
) -> Result<Response, Exit> {
    let workflow = id.first_task().get();
    let build = |from, _| std::future::ready(Ok(CancelWorkflow { workflow, from }));
    let (applied, view) = match run_in_steps(&services, &request, build, |step| step.next).await {
        Ok((applied, last)) => (applied, last.workflow),
        // An archived workflow has nothing left to cancel.
        Err(Exit::Failed(error)) if error.status() == StatusCode::NOT_FOUND => {
            view_workflow(&services, &request, id, |index, machine, grants| {
                let view = find(index, machine, grants, Permission::Manage, id)?;
                Ok((Applied { index, is_replayed: false }, view))
            })
            .await
            .ok()
            .filter(|(_, view)| view.counts.unfinished() == 0)
            .ok_or(error)?
        }
        Err(exit) => return Err(exit),
    };
    let document = translate::workflow_status(&view, services.replica.time_offset());
    Ok(applied.json(StatusCode::OK, &document))
}
