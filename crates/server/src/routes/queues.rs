//! Queues: settings, pause and resume, purge and redrive, forecasts, history.

use axum::response::Response;
use ferry_api::{
    Code, ForecastQuery, KeyRequest, MoveRequest, Moved, PurgeRequest, Purged, PurgedState,
    QueueDocument, QueueList, QueueSettings, RedriveRequest, Redriven, WaitsFor,
};
use ferry_core::command::{
    self, ChangeTasks, DelayChange, DeleteQueue, PauseQueue, PutQueue, TaskAction, TaskFilter,
};
use ferry_core::rejection::{QueueNotFound, Rejection};
use ferry_core::reply::Swept;
use ferry_core::{Machine, QueueView, StateName};
use ferry_types::limits::DELAY_MAX;
use ferry_types::{Permission, QueueName, Timestamp};
use hyper::StatusCode;

use crate::access::{self, Grants};
use crate::operations::{BulkChange, propose, respond, respond_with_page};
use crate::request::{ApiRequest, PathParam};
use crate::response::{ApiError, Exit};
use crate::state::Services;
use crate::translate;

/// `PUT /v1/queues/{queue}`: creates a queue or replaces its settings.
pub(super) async fn put(
    PathParam(queue): PathParam<QueueName>,
    services: Services,
    request: ApiRequest,
) -> Result<Response, Exit> {
    put_settings(&services, &request, &queue, || Ok((request.json()?, None))).await
}

/// `PATCH /v1/queues/{queue}`: changes some settings of a queue.
pub(super) async fn change(
    PathParam(queue): PathParam<QueueName>,
    services: Services,
    request: ApiRequest,
) -> Result<Response, Exit> {
    let merge = || {
        let current = access::view(&services, &request, |_, machine, grants| {
            grants.check(Permission::Manage, queue.as_str())?;
            Ok(machine.queue(queue.as_str()).map(|view| view.settings))
        })?;
        // This node may not have applied the creation of the queue yet. If the queue does not exist
        // or has other settings, the state machine rejects the command.
        let current = current.unwrap_or_else(command::QueueSettings::standard);
        let mut settings = request.merge_into(&translate::settings_document(current.clone()))?;
        // Only `null` can have removed them.
        settings.types = settings.types.or(current.types.as_ref().map(|_| Default::default()));
        Ok((settings, Some(current)))
    };
    put_settings(&services, &request, &queue, merge).await
}

/// Sets the settings that `read` returns, if the queue still has the expected ones.
async fn put_settings(
    services: &Services,
    request: &ApiRequest,
    queue: &QueueName,
    read: impl Fn() -> Result<(QueueSettings, Option<command::QueueSettings>), ApiError>,
) -> Result<Response, Exit> {
    let build = || {
        let (settings, expected) = read()?;
        let if_absent = request.query.flag("if_absent", false)?;
        let put = put_command(queue, &settings)?;
        if !request.query.flag("force", false)? && !if_absent {
            refuse_to_delete(services, request, &put)?;
        }
        Ok(PutQueue {
            expected,
            if_absent,
            if_annotation: request.query.if_annotation()?,
            retroactive_ttl: request.query.flag("retroactive_ttl", false)?,
            delay: delay_change(request)?,
            ..put
        })
    };
    let (applied, put) = propose(services, request, build).await?;
    let status = put.status.ok_or_else(ApiError::outcome_unknown)?;
    let document = translate::queue_document_after_write(queue.clone(), &status, put.created);
    Ok(applied.created_or_ok(put.created, &document))
}

fn refuse_to_delete(
    services: &Services,
    request: &ApiRequest,
    put: &PutQueue,
) -> Result<(), ApiError> {
    let count: usize = access::view(services, request, |_, machine, grants| {
        let may_know = grants.allows(Permission::Manage, &put.queue);
        Ok(if may_know {
            machine.tasks_outlasting(&put.queue, &put.settings).iter().sum()
        } else {
            0
        })
    })?;
    let advice =
        "if you need them no longer, repeat it with force=true, or `ferry queues set --force`";
    let detail =
        format!("the shorter retention would delete {count} of the tasks at once; {advice}");
    if count == 0 { Ok(()) } else { Err(ApiError::new(Code::PreconditionFailed, detail)) }
}

fn delay_change(request: &ApiRequest) -> Result<Option<DelayChange>, ApiError> {
    let read = |name| match request.query.parsed::<u64>(name, "a number of milliseconds")? {
        Some(ms) if u128::from(ms) > DELAY_MAX.as_millis() => {
            Err(ApiError::invalid(name, "must be at most ten years"))
        }
        ms => Ok(ms),
    };
    match (read("old_delay_ms")?, read("new_delay_ms")?) {
        (None, Some(_)) => Err(ApiError::invalid("new_delay_ms", "needs old_delay_ms")),
        (old, new) => Ok(old.map(|old_ms| DelayChange { old_ms, new_ms: new.unwrap_or(0) })),
    }
}

pub(super) fn put_command(
    queue: &QueueName,
    settings: &QueueSettings,
) -> Result<PutQueue, ApiError> {
    let settings = translate::queue_settings(settings)?;
    if settings.dead_letter_queue.as_deref() == Some(queue.as_str()) {
        return Err(ApiError::invalid("dead_letter_queue", "must be another queue"));
    }
    Ok(PutQueue { queue: queue.as_str().into(), settings, ..PutQueue::default() })
}

/// `GET /v1/queues/{queue}`.
pub(super) async fn get(
    PathParam(queue): PathParam<QueueName>,
    services: Services,
    request: ApiRequest,
) -> Result<Response, Exit> {
    let has_record = request.query.flag("declared", false)?;
    let now = services.replica.now();
    let select = |machine: &Machine, grants: &Grants<'_>| {
        if !grants.knows(queue.as_str()) {
            grants.check(Permission::Read, queue.as_str())?;
        }
        Ok(view(machine, grants, queue.as_str(), now))
    };
    respond(&services, &request, select, |view| {
        let (mut view, waits_for, keys) = view.ok_or_else(|| queue_not_found(&queue))?;
        let declared = has_record.then(|| view.settings.declared.take().unwrap_or_default());
        let mut document = document((view, waits_for, keys), now);
        document.settings.declared = declared;
        Ok(document)
    })
    .await
}

/// `POST /v1/queues/{queue}/pause`: stops leasing the tasks of a queue.
pub(super) async fn pause(
    PathParam(queue): PathParam<QueueName>,
    services: Services,
    request: ApiRequest,
) -> Result<Response, Exit> {
    set_paused(&services, &request, &queue, true).await
}

/// `POST /v1/queues/{queue}/resume`: starts leasing the tasks of a queue again.
pub(super) async fn resume(
    PathParam(queue): PathParam<QueueName>,
    services: Services,
    request: ApiRequest,
) -> Result<Response, Exit> {
    set_paused(&services, &request, &queue, false).await
}

async fn set_paused(
    services: &Services,
    request: &ApiRequest,
    queue: &QueueName,
    paused: bool,
) -> Result<Response, Exit> {
    request.expect_no_fields()?;
    let build = || Ok(PauseQueue { queue: queue.as_str().into(), paused, key: None });
    let (applied, reply) = propose(services, request, build).await?;
    let status = reply.status.ok_or_else(ApiError::outcome_unknown)?;
    let document = translate::queue_document_after_write(queue.clone(), &status, false);
    Ok(applied.json(StatusCode::OK, &document))
}

/// `POST /v1/queues/{queue}/keys/pause` and `resume`.
pub(super) async fn set_key_paused<const PAUSED: bool>(
    PathParam(queue): PathParam<QueueName>,
    services: Services,
    request: ApiRequest,
) -> Result<Response, Exit> {
    let build = || {
        let body: KeyRequest = request.json()?;
        body.check()?;
        Ok(PauseQueue { queue: queue.as_str().into(), paused: PAUSED, key: Some(body.key) })
    };
    Ok(propose(&services, &request, build).await?.0.no_content())
}

/// `DELETE /v1/queues/{queue}`.
pub(super) async fn delete(
    PathParam(queue): PathParam<QueueName>,
    services: Services,
    request: ApiRequest,
) -> Result<Response, Exit> {
    let force = request.query.flag("force", false)?;
    let build = || {
        let moved = access::view(&services, &request, |_, machine, grants| {
            let settings = machine.queue_settings(queue.as_str());
            let types = settings.filter(|_| grants.allows(Permission::Manage, queue.as_str()));
            Ok(types.and_then(|it| it.types.as_ref()?.moved.keys().next().cloned()))
        })?;
        let Some(name) = moved.filter(|_| !force) else {
            return Ok(DeleteQueue { queue: queue.as_str().into(), force });
        };
        let advice = "force the deletion once no producer sends them here";
        let detail = format!("the queue passes on the tasks of {name}, which has moved; {advice}");
        Err(ApiError::new(Code::PreconditionFailed, detail))
    };
    let (applied, _) = propose(&services, &request, build).await?;
    Ok(applied.no_content())
}

/// `GET /v1/queues`.
pub(super) async fn list(services: Services, request: ApiRequest) -> Result<Response, Exit> {
    let now = services.replica.now();
    let select = |machine: &Machine, grants: &Grants<'_>, after: Option<&str>, max| {
        let names = machine.queue_names(after).map(QueueName::as_str);
        let readable = names.filter(|queue| grants.allows(Permission::Read, queue));
        readable.take(max).filter_map(|queue| view(machine, grants, queue, now)).collect()
    };
    let render = |views: Vec<ExplainedQueue>, next_page_token| {
        let queues = views.into_iter().map(|view| document(view, now)).collect();
        QueueList { queues, next_page_token }
    };
    respond_with_page(&services, &request, select, |(view, ..)| view.name.as_str(), render).await
}

/// A queue, the reason why its tasks wait, and its paused keys.
type ExplainedQueue = (QueueView, Option<WaitsFor>, Vec<String>);

fn view(
    machine: &Machine,
    grants: &Grants<'_>,
    queue: &str,
    now: Timestamp,
) -> Option<ExplainedQueue> {
    let keys = grants.allows(Permission::Read, queue).then(|| machine.paused_keys(queue));
    let waits_for = translate::queue_waits_for(machine, grants, queue, now);
    Some((machine.queue(queue)?, waits_for, keys.unwrap_or_default()))
}

fn document((view, waits_for, paused_keys): ExplainedQueue, now: Timestamp) -> QueueDocument {
    QueueDocument { waits_for, paused_keys, ..translate::queue_document(view, now) }
}

/// `POST /v1/queues/{queue}/purge`: deletes tasks that are not leased.
pub(super) async fn purge(
    PathParam(queue): PathParam<QueueName>,
    services: Services,
    request: ApiRequest,
) -> Result<Response, Exit> {
    let PurgeRequest { state } = request.json()?;
    let state = match state {
        PurgedState::Ready => Some(StateName::Ready.into()),
        PurgedState::Dead => Some(StateName::Dead.into()),
        PurgedState::All => None,
    };
    let queue = Some(queue.as_str().into());
    let filter = TaskFilter { queue, state, ..TaskFilter::default() };
    let (action, force) = (TaskAction::Delete.into(), request.query.flag("force", false)?);
    let free_unique_keys = request.query.flag("free_unique_keys", false)?;
    let purge = ChangeTasks { filter, action, force, free_unique_keys, ..ChangeTasks::default() };
    let (applied, swept) = BulkChange::whole(purge).run(&services, &request).await?;
    Ok(applied.json(
        StatusCode::OK,
        &Purged { purged: swept.tasks, skipped: translate::skipped(swept.skipped) },
    ))
}

/// `POST /v1/queues/{queue}/redrive`: retries dead tasks.
pub(super) async fn redrive(
    PathParam(queue): PathParam<QueueName>,
    services: Services,
    request: ApiRequest,
) -> Result<Response, Exit> {
    let redrive: RedriveRequest = request.json_or_default()?;
    let RedriveRequest { filter, max, dry_run, records } = redrive.check()?;
    let filter =
        translate::task_filter(filter, services.replica.now(), services.replica.time_offset());
    let filter = TaskFilter { queue: Some(queue.as_str().into()), ..filter };
    let (action, records) = (TaskAction::Retry.into(), translate::old_records(records));
    let redrive = ChangeTasks { filter, action, max, records, ..ChangeTasks::default() };
    let render = |swept: Swept, _| Redriven {
        redriven: swept.tasks,
        stopped: swept.full.then_some(Code::QueueFull),
        skipped: translate::skipped(swept.skipped),
    };
    if dry_run {
        return BulkChange::whole(redrive).count(&services, &request, render).await;
    }
    let (applied, swept) = BulkChange::whole(redrive).run(&services, &request).await?;
    Ok(applied.json(StatusCode::OK, &render(swept, vec![])))
}

/// `POST /v1/queues/{queue}/move`: moves tasks to another queue.
pub(super) async fn move_tasks(
    PathParam(queue): PathParam<QueueName>,
    services: Services,
    request: ApiRequest,
) -> Result<Response, Exit> {
    let MoveRequest { to, filter, max, per_second, records, .. } =
        request.json_or_default::<MoveRequest>()?.check()?;
    if to.as_ref() == Some(&queue) {
        return Err(ApiError::invalid("to", "must be another queue").into());
    }
    let filter =
        translate::task_filter(filter, services.replica.now(), services.replica.time_offset());
    let change = ChangeTasks {
        filter: TaskFilter { queue: Some(queue.as_str().into()), ..filter },
        action: TaskAction::Move.into(),
        max,
        per_second,
        records: translate::old_records(records),
        to: to.map(|queue| queue.as_str().into()),
        ..ChangeTasks::default()
    };
    let (applied, swept) = BulkChange::whole(change.clone()).run(&services, &request).await?;
    if swept.denied && swept.tasks == 0 && per_second.is_none() {
        let name = request.caller.name();
        let needed = match &change.to {
            Some(to) => format!("consume or manage for queue {to}, which tasks with records need"),
            None => "produce for the queues in which the tasks died".into(),
        };
        let detail = format!("the API key {name} lacks the permission {needed}");
        return Err(ApiError::new(Code::Forbidden, detail).into());
    }
    let mut moved = Moved::default();
    moved.skipped = translate::skipped(swept.skipped);
    (moved.moved, moved.stopped) = (
        swept.tasks,
        swept.full.then_some(Code::QueueFull).or(swept.denied.then_some(Code::Forbidden)),
    );
    Ok(applied.json(StatusCode::OK, &moved))
}

/// `GET /v1/queues/{queue}/move`.
pub(super) async fn moves(
    PathParam(queue): PathParam<QueueName>,
    services: Services,
    request: ApiRequest,
) -> Result<Response, Exit> {
    let select = |machine: &Machine, grants: &Grants<'_>| {
        grants.check(Permission::Manage, queue.as_str())?;
        let list = translate::move_list(machine.paced_moves(queue.as_str()), machine.time_offset());
        Ok(machine.has_queue(queue.as_str()).then_some(list))
    };
    respond(&services, &request, select, |list| list.ok_or_else(|| queue_not_found(&queue))).await
}

/// `GET /v1/queues/{queue}/forecast`: expected waiting times, and the number of workers needed.
pub(super) async fn forecast(
    PathParam(queue): PathParam<QueueName>,
    services: Services,
    request: ApiRequest,
) -> Result<Response, Exit> {
    let query = ForecastQuery {
        slo_ms: request.query.parsed("slo_ms", "a positive number of milliseconds")?,
        workers: request.query.parsed("workers", "a positive number")?,
    };
    query.check()?;
    let now = services.replica.now();
    let select = |machine: &Machine, grants: &Grants<'_>| {
        grants.check(Permission::Read, queue.as_str())?;
        let name = queue.as_str();
        Ok((machine.queue(name).zip(machine.traffic(name, now)), machine.limits_of_queue(name)))
    };
    respond(&services, &request, select, |(view, limits)| {
        let (view, traffic) = view.ok_or_else(|| queue_not_found(&queue))?;
        let mut forecast = translate::forecast_document(view, &traffic, now, query);
        forecast.ignores.extend(limits.into_iter().map(Into::into));
        Ok(forecast)
    })
    .await
}

fn queue_not_found(queue: &QueueName) -> Rejection {
    Rejection::QueueNotFound(QueueNotFound { queue: queue.as_str().into() })
}
