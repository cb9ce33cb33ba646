//! Deletes one task, as a change of many tasks whose range contains only this one.

use axum::response::Response;
use ferry_core::Machine;
use ferry_core::command::{ChangeTasks, Sweep, TaskAction, TaskFilter};
use ferry_core::rejection::{Rejection, WrongState};
use ferry_types::{Permission, TaskId};

use crate::access::{self, Grants};
use crate::operations::{propose, view_task};
use crate::request::{ApiRequest, PathParam};
use crate::response::{ApiError, Exit};
use crate::state::Services;

/// `POST /v1/tasks/{task}/delete`.
pub(in crate::routes) async fn post(
    PathParam(id): PathParam<TaskId>,
    services: Services,
    request: ApiRequest,
) -> Result<Response, Exit> {
    request.expect_no_fields()?;
    let find = |_, machine: &Machine, grants: &Grants<'_>| {
        let Some(task) = machine.task(id) else { return Ok(None) };
        Ok(grants.sees(Permission::Manage, task.queue.as_str())?.then_some(task))
    };
    let archived = view_task(&services, &request, id, find).await.ok().flatten();
    let archived = archived.filter(|task| task.state.is_archived());
    let build = || {
        // Without a queue, the check of the command finds the reason, or the stored reply.
        let found = access::view(&services, &request, find).ok().flatten().or(archived.clone());
        // With its type, the filter also selects a failure task.
        let task_type = found.as_ref().and_then(|task| task.options.task_type.clone());
        let queue = found.map(|task| task.queue.as_str().into());
        let (after, before) = (id.get().saturating_sub(1), id.get().saturating_add(1));
        Ok(ChangeTasks {
            filter: TaskFilter { queue, task_type, ..TaskFilter::default() },
            action: TaskAction::Delete.into(),
            max: Some(1),
            from: Some(Sweep { after, before, ..Sweep::default() }),
            ..ChangeTasks::default()
        })
    };
    let (applied, swept) = propose(&services, &request, build).await?;
    if swept.tasks == 1 {
        return Ok(applied.no_content());
    }
    let task = view_task(&services, &request, id, find).await?;
    let task = task.ok_or_else(|| ApiError::task_not_found(id).at(applied.index))?;
    let rejection = Rejection::WrongState(WrongState {
        task: id.get(),
        state: task.state.into(),
        ..WrongState::default()
    });
    Err(ApiError::rejected(&rejection, applied.index).into())
}
