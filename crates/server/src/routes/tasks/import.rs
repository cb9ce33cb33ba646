use axum::response::Response;
use ferry_api::{EnqueuedTask, ImportRequest, ImportResponse};
use ferry_core::command::{
    DeadLetter, DeadTask, FailedTask, Firing, Import, ImportedTask, TaskIdentity, WorkflowTask,
};
use hyper::StatusCode;

use crate::operations::propose;
use crate::request::{ApiRequest, check_payload};
use crate::response::{ApiError, Exit};
use crate::state::Services;
use crate::translate;

/// `POST /v1/tasks/import`: adds exported tasks in one log entry, or none.
pub(in crate::routes) async fn post(
    services: Services,
    request: ApiRequest,
) -> Result<Response, Exit> {
    let build = || {
        // Payloads lie deeper in this body than in an enqueue, so they are checked separately.
        let import: ImportRequest = request.json_with_bodies()?;
        import.check()?;
        let tasks = import.tasks.into_iter().enumerate();
        let tasks: Result<_, _> =
            tasks.map(|(index, task)| imported(&services, index, task)).collect();
        let create_queues = services.config.auto_create_queues;
        let workflow_options = import.workflow_options.and_then(translate::workflow_options);
        let (tasks, is_workflow) = (tasks?, import.workflow);
        Ok(Import { tasks, is_workflow, create_queues, workflow_options, copies: Vec::new() })
    };
    let (applied, enqueued) = propose(&services, &request, build).await?;
    let mut response = ImportResponse::default();
    response.tasks = enqueued.ids().map(|(id, existed)| EnqueuedTask { id, existed }).collect();
    response.replayed = applied.is_replayed;
    Ok(applied.json(StatusCode::OK, &response))
}

fn imported(
    services: &Services,
    index: usize,
    mut imported: ferry_api::ImportedTask,
) -> Result<ImportedTask, ApiError> {
    let field = format_args!("tasks[{index}].task");
    if let Some(payload) = &imported.task.payload {
        check_payload(payload).map_err(|invalid| invalid.within(field))?;
    }
    // Their number has been checked, and may be higher in a workflow.
    let depends_on = std::mem::take(&mut imported.task.depends_on);
    let checked = imported.task.check(services.replica.real_now());
    let mut checked = checked.map_err(|invalid| invalid.within(field))?;
    checked.request.depends_on = depends_on;
    let offset = services.replica.time_offset();
    let mut task = WorkflowTask {
        task_ref: imported.task_ref.map(Into::into).unwrap_or_default(),
        queue: imported.queue.into(),
        task: translate::new_task(checked, imported.traceparent, offset),
        after: imported.after,
    };
    task.task.options.job_key = imported.job_key;
    task.task.options.follows_moves = imported.follow_moves;
    task.task.options.firing = imported.firing.map(|firing| {
        let at_ms = offset.recorded(firing.at).as_millis();
        Box::new(Firing { schedule: firing.schedule.into(), at_ms })
    });
    let identity = |task: ferry_api::TaskIdentity| TaskIdentity {
        task: task.id.get(),
        enqueued_at_ms: task.enqueued_at.as_millis(),
    };
    Ok(ImportedTask {
        task,
        original: identity(imported.original),
        records: imported
            .records
            .into_iter()
            .map(|it| translate::imported_record(it, offset))
            .collect(),
        wake: imported.wake.map(translate::wake),
        failed: imported.failed.map(|failed| {
            Box::new(FailedTask {
                expired: failed.expired,
                cancelled: failed.cancelled,
                attempt: failed.attempt,
                error: failed.last_error,
                error_key: None,
                task_type: failed.task_type,
                ..FailedTask::default()
            })
        }),
        original_dependencies: imported.original_dependencies.into_iter().map(identity).collect(),
        dead_letter: imported.dead_letter.map(|letter| DeadLetter {
            from: letter.moved_from.into(),
            attempts: letter.earlier_attempts,
            last_error: letter.last_error,
        }),
        dead: imported
            .dead
            .map(|dead| DeadTask { attempt: dead.attempt, last_error: dead.last_error }),
    })
}
