//! Records, signals and children.

use axum::response::Response;
use ferry_api::{
    ChildrenRequest, Code, EnqueuedTask, EnqueuedTasks, RecordDocument, RecordList,
    RetryChildrenRequest, SignalRequest, StepDocument, TaskBatch,
};
use ferry_core::command::{Enqueue, Record, RetryChildren, Signal, StartChildren};
use ferry_core::rejection::LeaseNotFound;
use ferry_core::row::{Output, RecordSpan};
use ferry_core::{Machine, Rejection};
use ferry_replica::Replica;
use ferry_types::{LeaseId, LogIndex, Permission, QueueName, TaskId};
use hyper::StatusCode;

use super::traceparent;
use crate::access::{self, Grants};
use crate::operations::{Wait, prepare_read, propose, read_records, view_task};
use crate::request::{ApiRequest, PathParam};
use crate::response::{ApiError, Exit};
use crate::state::{Services, read_disk};
use crate::translate;

/// The records that a request asks for.
#[derive(PartialEq)]
struct Selection {
    task: TaskId,
    span: RecordSpan,
    /// The queue of the worker. Operators get all records.
    scope: Option<QueueName>,
}

/// `GET /v1/tasks/{task}/records`.
pub(in crate::routes) async fn of_task(
    PathParam(task): PathParam<TaskId>,
    services: Services,
    request: ApiRequest,
) -> Result<Response, Exit> {
    list(&services, &request, task, None, |index, machine, grants| {
        let span = grants.visible_task(machine, task)?.and_then(|id| machine.record_span(id));
        let span = span.ok_or_else(|| ApiError::task_not_found(task).at(index))?;
        Ok(Selection { task, span, scope: None })
    })
    .await
}

/// `GET /v1/leases/{lease}/records`.
pub(in crate::routes) async fn of_lease(
    PathParam(lease): PathParam<LeaseId>,
    services: Services,
    request: ApiRequest,
) -> Result<Response, Exit> {
    let of = request.query.get("of");
    if of.is_some_and(|of| of != "failed") {
        return Err(ApiError::invalid("of", "must be failed").into());
    }
    let wait = of.is_none().then(|| Wait::parse(lease, &request.query)).transpose()?;
    list(&services, &request, lease.task, wait, |index, machine, grants| {
        let scope = machine.queue_of_task(lease.task).cloned();
        if let Some(queue) = &scope
            && !grants.sees(Permission::Consume, queue.as_str())?
        {
            let missing = LeaseNotFound { task: lease.task.get(), token: lease.token.get() };
            return Err(ApiError::rejected(&Rejection::LeaseNotFound(missing), index));
        }
        machine.check_lease(lease).map_err(|lost| ApiError::rejected(&lost, index))?;
        let (task, span) = match of {
            Some(_) => {
                machine.records_of_failed(lease.task).ok_or_else(|| no_failed_records(index))?
            }
            None => (lease.task, machine.record_span(lease.task).unwrap_or_default()),
        };
        Ok(Selection { task, span, scope })
    })
    .await
}

/// Responds with the records and the time of one state, so that a worker can rely on a timeout.
async fn list(
    services: &Services,
    request: &ApiRequest,
    id: TaskId,
    wait: Option<Wait>,
    select: impl Fn(LogIndex, &Machine, &Grants<'_>) -> Result<Selection, ApiError>,
) -> Result<Response, Exit> {
    let after = request.query.parsed("after", "the `next` of an earlier response")?.unwrap_or(0);
    let freshness = prepare_read(services, request).await?;
    let mut list = RecordList::default();
    if let Some(wait) = wait {
        view_task(services, request, id, &select).await?;
        list.may_stay = wait.stay(&services.replica).await;
    }
    let mut missing = None;
    loop {
        let (index, selection, now, offset) =
            view_task(services, request, id, |index, machine, grants| {
                Ok((index, select(index, machine, grants)?, machine.now(), machine.time_offset()))
            })
            .await?;
        if missing.as_ref() == Some(&selection) {
            return Err(no_failed_records(index).into());
        }
        let Selection { task, span, .. } = selection;
        if after > span.count {
            return Err(
                ApiError::invalid("after", format!("must be at most {}", span.count)).into()
            );
        }
        let Some(records) = read_records(services, request, index, task, span, after).await? else {
            // The task was removed or has started over meanwhile.
            missing = Some(selection);
            continue;
        };
        let all = records.into_iter().map(|it| translate::record_document(it, offset)).collect();
        list.records = match selection.scope {
            Some(queue) => {
                list.next = Some(span.count);
                let valid = match request.query.get("of") {
                    Some(_) => RecordDocument::with_void_results(all),
                    None => RecordDocument::without_void(all),
                };
                access::filter_records(valid, queue.as_str()).into_iter().map(|it| it.1).collect()
            }
            None => {
                list.open_steps = open_steps(services, request, task, &all).await?;
                all
            }
        };
        list.now = offset.real(now);
        return Ok(freshness.json(index, &list));
    }
}

async fn open_steps(
    services: &Services,
    request: &ApiRequest,
    id: TaskId,
    records: &[RecordDocument],
) -> Result<Vec<StepDocument>, ApiError> {
    let (index, task) =
        view_task(services, request, id, |index, machine, _| Ok((index, machine.task(id)))).await?;
    let Some(task) = task.filter(|it| it.output.is_some_and(|it| it.step_reports > 0)) else {
        return Ok(Vec::new());
    };
    let read = move |disk: &Replica| disk.output(id, &[Output::STEPS_SLOT]);
    let row = read_disk(services, request, index, read).await?.pop().unwrap_or_default();
    let valid: Vec<_> =
        RecordDocument::without_void(records.to_vec()).into_iter().map(|it| it.1).collect();
    Ok(translate::open_steps(row, &task, &valid, services.replica.time_offset()))
}

fn no_failed_records(index: LogIndex) -> ApiError {
    let detail = "this task is no failure task, or an import or a salvage has left out the records of its failed task";
    ApiError::new(Code::TaskNotFound, detail).at(index)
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
        request.query.flag("audit", false)?;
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
        let ChildrenRequest { name, occurrence, value, queue, tasks, summed, .. } = children;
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
            record: Record { name, occurrence, value, summed: summed.into(), ..Record::default() },
            enqueue: Enqueue { queue: queue.into(), tasks, create_queue, if_annotation: None },
        })
    };
    let (applied, enqueued) = propose(&services, &request, build).await?;
    let tasks = enqueued.ids().map(|(id, existed)| EnqueuedTask { id, existed }).collect();
    Ok(applied.json(StatusCode::CREATED, &EnqueuedTasks { tasks }))
}

/// `POST /v1/leases/{lease}/retry-children`.
pub(in crate::routes) async fn retry_children(
    PathParam(lease): PathParam<LeaseId>,
    services: Services,
    request: ApiRequest,
) -> Result<Response, Exit> {
    let build = || {
        let retry: RetryChildrenRequest = request.json()?;
        retry.check()?;
        let children = retry.tasks.into_iter().map(TaskId::get).collect();
        Ok(RetryChildren { task: lease.task.get(), token: lease.token.get(), children })
    };
    let (applied, accepted) = propose(&services, &request, build).await?;
    Ok(applied.json(StatusCode::OK, &translate::settled(&accepted)))
}
