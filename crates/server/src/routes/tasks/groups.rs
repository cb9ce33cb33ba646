//! Counts tasks by failure and by key, in steps, so that the state is never locked for long.

use axum::response::Response;
use ferry_api::{FailureList, KeyDocument, KeyList, routes};
use ferry_core::rejection::QueueNotFound;
use ferry_core::{KeyCounts, Rejection};
use ferry_types::limits::TASKS_GROUPED_DEFAULT;
use ferry_types::{Permission, QueueName};

use crate::access::{self, Grants};
use crate::operations::{matching_errors, prepare_read};
use crate::request::{ApiRequest, NAME_GRAMMAR, Page, PathParam};
use crate::response::{ApiError, Exit};
use crate::state::Services;
use crate::translate::{self, TaskSearch};

/// `GET /v1/failures`.
pub(in crate::routes) async fn failures(
    services: Services,
    request: ApiRequest,
) -> Result<Response, Exit> {
    let only: Option<QueueName> = request.query.parsed("queue", NAME_GRAMMAR)?;
    let (task_type, limit) = (request.query.get("type"), Page::parse(&request)?.limit);
    let is_included = |grants: &Grants<'_>, queue: &QueueName| {
        only.as_ref().is_none_or(|only| queue == only)
            && grants.allows(Permission::Read, queue.as_str())
    };
    let freshness = prepare_read(&services, &request).await?;
    only.iter().try_for_each(|queue| check_queue(&services, &request, queue))?;
    let mut counts = access::view(&services, &request, |_, machine, grants| {
        Ok(machine.failures_to_count(task_type, |queue| is_included(grants, queue)))
    })?;
    let mut effort = Effort::of(&request)?;
    while !counts.is_complete() && effort.is_left() {
        let counted = services.replica.view(|_, machine| machine.count_failures(&mut counts));
        effort.spend(counted).await;
    }
    let partly_counted = !counts.is_complete();
    let (index, views) = access::view(&services, &request, |index, machine, grants| {
        Ok((index, machine.failures(task_type, limit, |queue| is_included(grants, queue), counts)))
    })?;
    let document = |view| translate::failure_document(view, services.replica.time_offset());
    let failures = views.into_iter().map(document).collect();
    Ok(freshness.json(index, &FailureList { failures, partly_counted }))
}

/// `GET /v1/queues/{queue}/keys`.
pub(in crate::routes) async fn keys(
    PathParam(queue): PathParam<QueueName>,
    services: Services,
    request: ApiRequest,
) -> Result<Response, Exit> {
    let (now, offset) = (services.replica.now(), services.replica.time_offset());
    let mut filter = TaskSearch::parse(&request.query, now, offset)?.filter;
    if filter.state().is_archived() {
        return Err(ApiError::invalid(
            "state",
            "must be that of unfinished or dead tasks, because only they are counted by key",
        )
        .into());
    }
    filter.queue = Some(queue.as_str().into());
    let (mut counts, limit) = (KeyCounts::new(filter.clone()), Page::parse(&request)?.limit);
    let freshness = prepare_read(&services, &request).await?;
    check_queue(&services, &request, &queue)?;
    let mut effort = Effort::of(&request)?;
    while effort.is_left()
        && let (index, Some(mut tasks)) =
            services.replica.view(|index, machine| (index, machine.tasks_to_count(&mut counts)))
    {
        effort.spend(tasks.len()).await;
        let errors = tasks.iter().filter_map(|task| task.error).collect();
        let errors = matching_errors(&services, &request, index, errors, &filter).await?;
        tasks.retain(|task| task.error.is_none_or(|error| errors.contains(&error)));
        counts.add(tasks);
    }
    let mut list = KeyList::default();
    list.partly_counted = !counts.is_complete();
    let (index, views, sees_limits) =
        access::view(&services, &request, |index, machine, grants| {
            Ok((
                index,
                machine.keys(counts, limit),
                grants.check_route(routes::GET_LIMIT.access).is_ok(),
            ))
        })?;
    for view in views {
        let mut key = KeyDocument::default();
        (key.key, key.paused, key.counts) =
            (view.key, view.paused, translate::counts(&view.counts));
        key.oldest_task = view.oldest.map(|(id, _)| id);
        key.oldest_enqueued_at = view.oldest.map(|(_, at)| offset.real(at));
        key.limits = if sees_limits { view.limits } else { Vec::new() };
        list.keys.push(key);
    }
    Ok(freshness.json(index, &list))
}

fn check_queue(
    services: &Services,
    request: &ApiRequest,
    queue: &QueueName,
) -> Result<(), ApiError> {
    access::view(services, request, |index, machine, grants| {
        grants.check(Permission::Read, queue.as_str())?;
        let missing = || Rejection::QueueNotFound(QueueNotFound { queue: queue.as_str().into() });
        machine.has_queue(queue.as_str()).ok_or_else(|| ApiError::rejected(&missing(), index))
    })
}

/// The tasks that a request may still count, in the first half of its time.
struct Effort<'a> {
    request: &'a ApiRequest,
    tasks: u64,
}

impl<'a> Effort<'a> {
    fn of(request: &'a ApiRequest) -> Result<Self, ApiError> {
        let max = request.query.parsed("count_max", "a number of tasks")?;
        Ok(Self { request, tasks: max.unwrap_or(TASKS_GROUPED_DEFAULT) })
    }

    fn is_left(&self) -> bool {
        self.tasks > 0 && self.request.remaining() > self.request.timeout / 2
    }

    async fn spend(&mut self, tasks: usize) {
        self.tasks = self.tasks.saturating_sub(tasks as u64);
        tokio::task::yield_now().await;
    }
}
