//! Requests that change many tasks in several proposals, each of which is bounded (I11).
//!
//! Each proposal has its own idempotency key, derived from the request's key and the position at
//! which the step begins. If the request is repeated, here or on a new leader, the steps that were
//! applied return their stored replies, and the sweep continues after them (G5).

use axum::response::Response;
use ferry_core::command::{ChangeTasks, Sweep};
use ferry_core::reply::Swept;
use ferry_core::{Command, Reply};
use ferry_types::{LogIndex, Permission, TaskId};

use super::idempotency::ProposalStep;
use super::leader_router::{LeaderRouter, RequestKind};
use super::read::{ReadTarget, prepare_read};
use super::write::{Applied, WriteOutcome, propose};
use crate::access;
use crate::request::ApiRequest;
use crate::response::{self, ApiError};
use crate::state::Services;

/// Number of tasks that a dry run names.
const EXAMPLES_MAX: usize = 10;

/// Changes all tasks that match a filter.
pub(crate) async fn change_tasks(
    services: &Services,
    request: &ApiRequest,
    change: &ChangeTasks,
    render: impl Fn(LogIndex, &Swept) -> Response,
) -> Result<Response, ApiError> {
    let build = |from| Command::ChangeTasks(Box::new(ChangeTasks { from, ..change.clone() }));
    let read = |reply| {
        let Reply::TasksChanged(swept) = reply else { return None };
        Some((swept, swept.next))
    };
    run_in_steps(services, request, build, read, render).await
}

/// Counts the tasks that [`change_tasks`] would change. `render` also gets the first of them.
pub(crate) async fn count_tasks(
    services: &Services,
    request: &ApiRequest,
    mut change: ChangeTasks,
    render: impl Fn(LogIndex, u64, Vec<TaskId>) -> Response,
) -> Result<Response, ApiError> {
    let freshness = match prepare_read(services, request).await? {
        ReadTarget::Forwarded(response) => return Ok(response),
        ReadTarget::Local(freshness) => freshness,
    };
    let mut examples = Vec::new();
    loop {
        let (index, found) = access::view(services, request, |index, machine, grants| {
            grants.check_filter(Permission::Manage, &change.filter)?;
            Ok((index, machine.preview_change(&change)))
        })?;
        let (ids, swept) = found.map_err(|rejection| ApiError::rejected(&rejection, index))?;
        examples.extend(ids.into_iter().take(EXAMPLES_MAX - examples.len()));
        if swept.next.is_none() {
            return Ok(freshness.add_header(render(index, swept.tasks, examples)));
        }
        change.from = swept.next;
        // Yields to other requests between the steps.
        tokio::task::yield_now().await;
    }
}

/// Proposes the steps one after another, or forwards the request to the leader.
///
/// `build` returns the command of the step that begins at a position. `read` returns the result of
/// a step, and the position of the next one. `render` builds the response from the last result.
pub(crate) async fn run_in_steps<T>(
    services: &Services,
    request: &ApiRequest,
    build: impl Fn(Option<Sweep>) -> Command,
    read: impl Fn(Reply) -> Option<(T, Option<Sweep>)>,
    render: impl Fn(LogIndex, &T) -> Response,
) -> Result<Response, ApiError> {
    request.key.get_or_generate(|| services.forwarder.generate_key());
    let mut router = LeaderRouter::new(services, request, RequestKind::Write);
    let (mut position, mut repeats, mut all_replayed) = (None, 0, true);
    loop {
        let step = position.map_or(ProposalStep::First, |from| ProposalStep::Sweep(from, repeats));
        let command = || Ok((build(position), ()));
        let outcome = propose(services, request, &mut router, step, command).await?;
        let Applied { index, reply, is_replayed, .. } = match outcome {
            WriteOutcome::Forwarded(response) => return Ok(response),
            WriteOutcome::Applied(applied) => applied,
        };
        let Some((result, next)) = read(reply) else { return Err(ApiError::outcome_unknown()) };
        all_replayed &= is_replayed;
        if next.is_none() {
            return Ok(response::mark_replayed(render(index, &result), all_replayed));
        }
        // A step may use all its work on the dependants of one task.
        repeats = if next == position { repeats + 1 } else { 0 };
        position = next;
        router.mark_written();
    }
}
