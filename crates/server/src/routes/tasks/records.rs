//! Records, signals and children.

use axum::response::Response;
use ferry_api::{
    ChildrenRequest, EnqueuedTask, EnqueuedTasks, RecordList, SignalRequest, TaskBatch,
};
use ferry_core::command::{Enqueue, Record, Signal, StartChildren};
use ferry_core::rejection::{LeaseNotFound, TaskNotFound};
use ferry_core::{Machine, Rejection};
use ferry_types::{LeaseId, LogIndex, Permission, QueueName, TaskId};
use hyper::StatusCode;

use super::traceparent;
use crate::access::{self, Grants};
use crate::operations::{prepare_read, propose};
use crate::request::{ApiRequest, PathParam};
use crate::response::{ApiError, Exit};
use crate::state::Services;
use crate::translate;

/// `GET /v1/tasks/{task}/records`.
pub(in crate::routes) async fn of_task(
    PathParam(id): PathParam<TaskId>,
    services: Services,
    request: ApiRequest,
) -> Result<Response, Exit> {
    let missing = Rejection::TaskNotFound(TaskNotFound { task: id.get(), item: None });
    list(&services, &request, id, missing, |_, machine, grants| {
        Ok(grants.visible_task(machine, id)?.is_some())
    })
    .await
}

/// `GET /v1/leases/{lease}/records`.
pub(in crate::routes) async fn of_lease(
    PathParam(lease): PathParam<LeaseId>,
    services: Services,
    request: ApiRequest,
) -> Result<Response, Exit> {
    let missing = Rejection::LeaseNotFound(LeaseNotFound {
        task: lease.task.get(),
        token: lease.token.get(),
    });
    list(&services, &request, lease.task, missing, |index, machine, grants| {
        if let Some(queue) = machine.queue_of_task(lease.task)
            && !grants.sees(Permission::Consume, queue.as_str())?
        {
            return Ok(false);
        }
        machine.check_lease(lease).map(|()| true).map_err(|lost| ApiError::rejected(&lost, index))
    })
    .await
}

/// Responds with the records and the time of one state, so that a worker can rely on a timeout.
async fn list(
    services: &Services,
    request: &ApiRequest,
    id: TaskId,
    missing: Rejection,
    is_visible: impl FnOnce(LogIndex, &Machine, &Grants<'_>) -> Result<bool, ApiError>,
) -> Result<Response, Exit> {
    let freshness = prepare_read(services, request).await?;
    let is_for_worker = matches!(missing, Rejection::LeaseNotFound(_));
    let (index, count, scope, now, offset) =
        access::view(services, request, |index, machine, grants| {
            let count =
                is_visible(index, machine, grants)?.then(|| machine.records_of_task(id)).flatten();
            let count = count.ok_or_else(|| ApiError::rejected(&missing, index))?;
            let scope = machine.queue_of_task(id).filter(|_| is_for_worker).cloned();
            Ok((index, count, scope, machine.now(), machine.time_offset()))
        })?;
    let reader = services.replica.clone();
    // The state in memory can be slightly ahead of the disk.
    reader.applied(index, request.timeout).await?;
    let read = move || {
        // If the disk fails, the node stops anyway.
        let records = reader.records(id, count).map_err(|_| ApiError::shutting_down())?;
        let mut records = records.ok_or_else(|| ApiError::rejected(&missing, index))?;
        if let Some(scope) = &scope {
            access::filter_records(&mut records, scope.as_str());
        }
        let mut list = RecordList::default();
        list.records =
            records.into_iter().map(|it| translate::record_document(it, offset)).collect();
        list.now = offset.real(now);
        Ok::<_, ApiError>(freshness.json(index, &list))
    };
    Ok(tokio::task::spawn_blocking(read).await.map_err(|_| ApiError::shutting_down())??)
}

/// `POST /v1/tasks/{task}/signals`.
pub(in crate::routes) async fn signal_task(
    PathParam(id): PathParam<TaskId>,
    services: Services,
    request: ApiRequest,
) -> Result<Response, Exit> {
    signal(&services, &request, Signal { task: id.get(), ..Signal::default() }).await
}

/// `POST /v1/queues/{queue}/signals`.
pub(in crate::routes) async fn signal_by_key(
    PathParam(queue): PathParam<QueueName>,
    services: Services,
    request: ApiRequest,
) -> Result<Response, Exit> {
    signal(&services, &request, Signal { queue: queue.into(), ..Signal::default() }).await
}

/// `target` has the task or the queue of the path.
async fn signal(
    services: &Services,
    request: &ApiRequest,
    target: Signal,
) -> Result<Response, Exit> {
    let build = || {
        let signal: SignalRequest = request.json()?;
        signal.check()?;
        if signal.unique.is_some() == target.queue.is_empty() {
            return Err(ApiError::invalid(
                "unique",
                "must be set if the path names a queue, and only then",
            ));
        }
        let value = signal.value.map(translate::json_bytes).unwrap_or_default();
        Ok(Signal { unique: signal.unique, name: signal.name, value, ..target.clone() })
    };
    let (applied, accepted) = propose(services, request, build).await?;
    Ok(applied.json(StatusCode::OK, &translate::settled(&accepted)))
}

/// `POST /v1/leases/{lease}/children`.
pub(in crate::routes) async fn start_children(
    PathParam(lease): PathParam<LeaseId>,
    services: Services,
    request: ApiRequest,
) -> Result<Response, Exit> {
    let build = || {
        let children: ChildrenRequest = request.json()?;
        children.check()?;
        let ChildrenRequest { name, occurrence, value, queue, tasks, .. } = children;
        let (offset, traceparent) = (services.replica.time_offset(), traceparent(&request));
        let tasks = TaskBatch { tasks }.check(services.replica.real_now())?;
        let tasks = tasks
            .into_iter()
            .map(|it| translate::new_task(it, traceparent.clone(), offset))
            .collect();
        let (value, create_queue) = (
            value.map(translate::json_bytes).unwrap_or_default(),
            services.config.auto_create_queues,
        );
        Ok(StartChildren {
            task: lease.task.get(),
            token: lease.token.get(),
            record: Record { name, occurrence, value, ..Record::default() },
            enqueue: Enqueue { queue: queue.into(), tasks, create_queue, if_annotation: None },
        })
    };
    let (applied, enqueued) = propose(&services, &request, build).await?;
    let tasks = enqueued.ids().map(|(id, existed)| EnqueuedTask { id, existed }).collect();
    Ok(applied.json(StatusCode::CREATED, &EnqueuedTasks { tasks }))
}
