//! Schedules: create or replace, pause, read, list and delete.

use axum::response::Response;
use ferry_api::{ScheduleDocument, ScheduleList, ScheduleSettings, StartedRun};
use ferry_core::command::{self, DeleteSchedule, PutSchedule, RunSchedule};
use ferry_core::rejection::{Rejection, ScheduleNotFound};
use ferry_core::reply::SchedulePut;
use ferry_core::row::Run;
use ferry_core::{Feature, Machine, ScheduleView};
use ferry_types::{Permission, ScheduleName, TaskId, Timestamp};

use crate::access::{self, Grants};
use crate::operations::{
    LeaderRouter, RequestKind, propose, propose_with, replay, respond, respond_with_page,
};
use crate::request::{ApiRequest, PathParam};
use crate::response::{ApiError, Exit};
use crate::schedules::{Occurrences, describe};
use crate::state::Services;
use crate::translate;

/// `PUT /v1/schedules/{schedule}`: creates or replaces a schedule.
pub(super) async fn put(
    PathParam(schedule): PathParam<ScheduleName>,
    services: Services,
    request: ApiRequest,
) -> Result<Response, Exit> {
    let is_upgraded = is_upgraded(&services).await;
    let build = || {
        let settings = checked(&services, request.json()?, is_upgraded)?;
        let stored = stored(&services, &request, &schedule)?;
        let put = put_command(&services, &schedule, settings, stored.as_ref())?;
        Ok((put.clone(), put))
    };
    let (applied, reply, put) = propose_with(&services, &request, build).await?;
    let view = view_after_put(put, &reply);
    let document = Selected { view, runs: None }.into_document(&services);
    Ok(applied.created_or_ok(reply.created, &document))
}

/// `POST /v1/schedules/{schedule}/pause` and `POST /v1/schedules/{schedule}/resume`.
pub(super) async fn set_paused<const PAUSED: bool>(
    PathParam(schedule): PathParam<ScheduleName>,
    services: Services,
    request: ApiRequest,
) -> Result<Response, Exit> {
    request.expect_no_fields()?;
    // A new leader may not have applied the latest settings yet.
    LeaderRouter::new(&services, &request, RequestKind::Write).route().await?;
    services.replica.linearize(request.remaining()).await.map_err(ApiError::from)?;
    let find = || {
        let missing =
            || ApiError::rejected(&not_found(&schedule), services.replica.applied_index());
        stored(&services, &request, &schedule)?.ok_or_else(missing)
    };
    let build = || {
        let stored = find()?;
        let settings = command::ScheduleSettings { paused: PAUSED, ..stored.clone() };
        put_command(&services, &schedule, settings, Some(&stored))
    };
    let applied = match find() {
        Ok(_) => propose(&services, &request, build).await?.0,
        Err(denial) => replay(&services, &request, denial)?,
    };
    Ok(applied.no_content())
}

/// `POST /v1/schedules/{schedule}/run-now`.
pub(super) async fn run_now(
    PathParam(schedule): PathParam<ScheduleName>,
    services: Services,
    request: ApiRequest,
) -> Result<Response, Exit> {
    request.expect_no_fields()?;
    let build = || Ok(RunSchedule { schedule: schedule.as_str().into() });
    let (applied, fired) = propose(&services, &request, build).await?;
    let task = fired.task.map(TaskId::new).ok_or_else(ApiError::outcome_unknown)?;
    Ok(applied.created_or_ok(true, &StartedRun::from(task)))
}

/// `GET /v1/schedules/{schedule}`.
pub(super) async fn get(
    PathParam(schedule): PathParam<ScheduleName>,
    services: Services,
    request: ApiRequest,
) -> Result<Response, Exit> {
    let has_details = request.query.flag("details", false)?;
    let select = |machine: &Machine, grants: &Grants<'_>| {
        let Some(view) = machine.schedule(schedule.as_str()) else { return Ok(None) };
        let is_visible = grants.sees(Permission::Read, &view.settings.queue)?;
        Ok(is_visible.then(|| Selected::new(machine, view, has_details)))
    };
    respond(&services, &request, select, |selected| {
        let document = selected.map(|selected| selected.into_document(&services));
        document.ok_or_else(|| not_found(&schedule))
    })
    .await
}

/// `DELETE /v1/schedules/{schedule}`.
pub(super) async fn delete(
    PathParam(schedule): PathParam<ScheduleName>,
    services: Services,
    request: ApiRequest,
) -> Result<Response, Exit> {
    let _turn = super::applications::note_deletion(&services, &request, &schedule).await?;
    let build = || Ok(DeleteSchedule { schedule: schedule.as_str().into() });
    let (applied, _) = propose(&services, &request, build).await?;
    Ok(applied.no_content())
}

/// `GET /v1/schedules`.
pub(super) async fn list(services: Services, request: ApiRequest) -> Result<Response, Exit> {
    let has_details = request.query.flag("details", false)?;
    let render = |selected: Vec<Selected>, next_page_token| {
        let schedules = selected.into_iter().map(|one| one.into_document(&services)).collect();
        ScheduleList { schedules, next_page_token }
    };
    let select = |machine: &Machine, grants: &Grants<'_>, after: Option<&str>, max| {
        let readable = machine
            .schedule_names(after)
            .filter(|(_, queue)| grants.allows(Permission::Read, queue));
        let views = readable.take(max).filter_map(|(name, _)| machine.schedule(name));
        views.map(|view| Selected::new(machine, view, has_details)).collect()
    };
    respond_with_page(&services, &request, select, |one| one.view.name.as_str(), render).await
}

/// A schedule, with its runs if the request asks for details. They are not a part of every response,
/// because clients write the other fields back to change a schedule.
struct Selected {
    view: ScheduleView,
    runs: Option<Vec<Run>>,
}

impl Selected {
    fn new(machine: &Machine, view: ScheduleView, has_details: bool) -> Self {
        Self { runs: has_details.then(|| machine.schedule_runs(view.name.as_str())), view }
    }

    fn into_document(self, services: &Services) -> ScheduleDocument {
        let offset = services.replica.time_offset();
        let ScheduleView { settings, next_at, .. } = &self.view;
        let next = next_at
            .filter(|_| self.runs.is_some() && !settings.paused)
            .zip(settings.recurrence.as_ref());
        let upcoming =
            next.map(|(next, recurrence)| Occurrences::upcoming(recurrence, next, offset));
        let mut document = translate::schedule_document(self.view, offset);
        document.upcoming = upcoming;
        if let Some(runs) = self.runs {
            let runs = runs.into_iter().map(|run| translate::schedule_run(run, offset));
            document.runs = Some(runs.collect());
            document.description = document.cron.as_deref().and_then(describe);
        }
        document
    }
}

fn not_found(schedule: &ScheduleName) -> Rejection {
    Rejection::ScheduleNotFound(ScheduleNotFound { schedule: schedule.as_str().into() })
}

fn stored(
    services: &Services,
    request: &ApiRequest,
    schedule: &ScheduleName,
) -> Result<Option<command::ScheduleSettings>, ApiError> {
    access::view(services, request, |_, machine, grants| {
        let settings = machine.schedule(schedule.as_str()).map(|view| view.settings);
        Ok(settings.filter(|settings| grants.knows(&settings.queue)))
    })
}

/// Returns false while the cluster has the format level of the last release.
pub(super) async fn is_upgraded(services: &Services) -> bool {
    services.replica.check_feature(Feature::Precedence).await.is_ok()
}

/// Returns the settings as the cluster stores them, also during an upgrade.
pub(super) fn checked(
    services: &Services,
    settings: ScheduleSettings,
    is_upgraded: bool,
) -> Result<command::ScheduleSettings, ApiError> {
    let creates_queue = services.config.auto_create_queues;
    let mut settings = translate::schedule_settings(settings.check()?, creates_queue);
    if !is_upgraded {
        settings.drop_new_defaults();
    }
    Ok(settings)
}

/// Builds the command, including the first firing after the current time.
pub(super) fn put_command(
    services: &Services,
    schedule: &ScheduleName,
    mut settings: command::ScheduleSettings,
    stored: Option<&command::ScheduleSettings>,
) -> Result<PutSchedule, ApiError> {
    let mut next_at = None;
    if let Some(recurrence) = settings.recurrence.take() {
        let (now, offset) = (services.replica.now(), services.replica.time_offset());
        let stored = stored.and_then(|stored| stored.recurrence.as_ref());
        let (first, recurrence) = Occurrences::first(recurrence, stored, now, offset)?;
        (next_at, settings.recurrence) = (Some(first), Some(recurrence));
    }
    let next_at_ms = next_at.map(Timestamp::as_millis);
    Ok(PutSchedule { schedule: schedule.as_str().into(), settings, next_at_ms })
}

/// Returns the schedule in its state after the command.
pub(super) fn view_after_put(put: PutSchedule, reply: &SchedulePut) -> ScheduleView {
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
