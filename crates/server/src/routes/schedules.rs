//! Schedules: create or replace, read, list and delete.

use axum::response::Response;
use ferry_api::{ScheduleList, ScheduleSettings};
use ferry_core::command::{DeleteSchedule, PutSchedule};
use ferry_core::rejection::{Rejection, ScheduleNotFound};
use ferry_core::reply::SchedulePut;
use ferry_core::{Machine, ScheduleView};
use ferry_types::{Permission, ScheduleName, TaskId, Timestamp};

use crate::access::{self, Grants};
use crate::operations::{propose, propose_with, respond, respond_with_page};
use crate::request::{ApiRequest, PathParam};
use crate::response::{ApiError, Exit};
use crate::schedules::Occurrences;
use crate::state::Services;
use crate::translate;

/// `PUT /v1/schedules/{schedule}`: creates or replaces a schedule.
pub(super) async fn put(
    PathParam(schedule): PathParam<ScheduleName>,
    services: Services,
    request: ApiRequest,
) -> Result<Response, Exit> {
    let build = || put_schedule(&services, &request, &schedule).map(|put| (put.clone(), put));
    let (applied, reply, put) = propose_with(&services, &request, build).await?;
    let view = view_after_put(put, &reply);
    let document = translate::schedule_document(view, services.replica.time_offset());
    Ok(applied.created_or_ok(reply.created, &document))
}

/// `GET /v1/schedules/{schedule}`.
pub(super) async fn get(
    PathParam(schedule): PathParam<ScheduleName>,
    services: Services,
    request: ApiRequest,
) -> Result<Response, Exit> {
    let select = |machine: &Machine, grants: &Grants<'_>| {
        let Some(view) = machine.schedule(schedule.as_str()) else { return Ok(None) };
        Ok(grants.sees(Permission::Read, &view.settings.queue)?.then_some(view))
    };
    let not_found = || ScheduleNotFound { schedule: schedule.as_str().into() };
    respond(&services, &request, select, |view| {
        let document =
            view.map(|view| translate::schedule_document(view, services.replica.time_offset()));
        document.ok_or_else(|| Rejection::ScheduleNotFound(not_found()))
    })
    .await
}

/// `DELETE /v1/schedules/{schedule}`.
pub(super) async fn delete(
    PathParam(schedule): PathParam<ScheduleName>,
    services: Services,
    request: ApiRequest,
) -> Result<Response, Exit> {
    let build = || Ok(DeleteSchedule { schedule: schedule.as_str().into() });
    let (applied, _) = propose(&services, &request, build).await?;
    Ok(applied.no_content())
}

/// `GET /v1/schedules`.
pub(super) async fn list(services: Services, request: ApiRequest) -> Result<Response, Exit> {
    let render = |views: Vec<ScheduleView>, next_page_token| {
        let document = |view| translate::schedule_document(view, services.replica.time_offset());
        let schedules = views.into_iter().map(document).collect();
        ScheduleList { schedules, next_page_token }
    };
    let select = |machine: &Machine, grants: &Grants<'_>, after: Option<&str>, max| {
        let readable = machine
            .schedule_names(after)
            .filter(|(_, queue)| grants.allows(Permission::Read, queue));
        readable.take(max).filter_map(|(name, _)| machine.schedule(name)).collect()
    };
    respond_with_page(&services, &request, select, |view| view.name.as_str(), render).await
}

/// Builds the command, including the first firing after the current time.
fn put_schedule(
    services: &Services,
    request: &ApiRequest,
    schedule: &ScheduleName,
) -> Result<PutSchedule, ApiError> {
    let settings: ScheduleSettings = request.json()?;
    let create_queue = services.config.auto_create_queues;
    let mut settings = translate::schedule_settings(settings.check()?, create_queue);
    let mut next_at = None;
    if let Some(recurrence) = settings.recurrence.take() {
        let (now, offset) = (services.replica.now(), services.replica.time_offset());
        let stored = access::view(services, request, |_, machine, grants| {
            let view = machine.schedule(schedule.as_str());
            let view = view.filter(|view| grants.knows(&view.settings.queue));
            Ok(view.and_then(|view| view.settings.recurrence))
        })?;
        let (first, recurrence) = Occurrences::first(recurrence, stored.as_ref(), now, offset)?;
        (next_at, settings.recurrence) = (Some(first), Some(recurrence));
    }
    let next_at_ms = next_at.map(Timestamp::as_millis);
    Ok(PutSchedule { schedule: schedule.as_str().into(), settings, next_at_ms })
}

/// Returns the schedule in its state after the command.
fn view_after_put(put: PutSchedule, reply: &SchedulePut) -> ScheduleView {
    ScheduleView {
        name: ScheduleName::from_stored(put.schedule),
        settings: put.settings,
        generation: 0,
        next_at: reply.next_at_ms.map(Timestamp::from_millis),
        resumed_at: Timestamp::default(),
        last_at: reply.last_at_ms.map(Timestamp::from_millis),
        last_task: reply.last_task.map(TaskId::new),
        last_skip: reply.last_skip,
    }
}
