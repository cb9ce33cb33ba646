//! Requests that change many tasks in several proposals, each of which is bounded (I11).
//!
//! Each proposal has its own idempotency key, derived from the request's key and the position at
//! which the step begins. If the request is repeated, here or on a new leader, the steps that were
//! applied return their stored replies, and the sweep continues after them (G5).

use axum::response::Response;
use ferry_core::command::{ChangeTasks, ErrorMatches, Plan, PlannedTask, Sweep, TaskAction};
use ferry_core::reply::Swept;
use ferry_core::{Command, Machine};
use ferry_types::{LogIndex, Permission, TaskId};
use serde::Serialize;

use super::idempotency::{ProposalStep, has_stored_reply};
use super::leader_router::{LeaderRouter, RequestKind};
use super::read::prepare_read;
use super::typed_command::TypedCommand;
use super::write::{Applied, propose_step};
use super::{SearchStep, errors, plans};
use crate::access::{self, Grants};
use crate::request::ApiRequest;
use crate::response::{ApiError, Exit};
use crate::state::Services;

/// Number of tasks that a dry run names.
const EXAMPLES_MAX: usize = 10;

/// A change of all tasks that match a filter.
pub(crate) struct BulkChange {
    pub(crate) change: ChangeTasks,
    /// The name and the occurrence of the durable step from which the tasks run after a retry or a move back.
    pub(crate) from_step: Option<(String, u32)>,
    /// Number of steps after which the request ends, with the position of the next.
    pub(crate) steps_max: usize,
}

impl BulkChange {
    pub(crate) const fn whole(change: ChangeTasks) -> Self {
        Self { change, from_step: None, steps_max: usize::MAX }
    }

    pub(crate) async fn run(
        &self,
        services: &Services,
        request: &ApiRequest,
    ) -> Result<(Applied, Swept), Exit> {
        let change = &self.change;
        let needs_matches = change.filter.error_text().is_some();
        let build = |from: Option<Sweep>, is_needed: bool| async move {
            let mut step = ChangeTasks { from: from.or(change.from), ..change.clone() };
            if !is_needed && change.per_second.is_none() {
                // Should the step run after all, it visits no task, and is repeated.
                let until = Some(step.from.map_or(0, |from| from.after));
                step.error_matches =
                    needs_matches.then(|| ErrorMatches { until, ..ErrorMatches::default() });
                step.plan.iter_mut().for_each(|plan| plan.next = until);
                return Ok(step);
            }
            let is_planned = step.plan.is_some()
                || is_needed && services.replica.view(|_, machine| machine.needs_plan(&step));
            if needs_matches || is_planned {
                services.replica.linearize(request.remaining()).await?;
            }
            if needs_matches {
                errors::add_matches(services, request, &mut step).await?;
            }
            if is_planned {
                let (index, mut plan, copies) = self.plan(services, request, &mut step).await?;
                plans::add_copies(services, request, index, &mut plan, copies).await?;
                step.plan = Some(plan);
            }
            Ok(step)
        };
        let (mut sum, mut steps) = (Swept::default(), 0);
        let next = |step: &_| {
            add(&mut sum, Box::as_ref(step));
            steps += 1;
            sum.next.filter(|_| steps < self.steps_max)
        };
        let (applied, _) = run_in_steps(services, request, build, next).await?;
        Ok((applied, sum))
    }

    /// Counts the tasks that [`run`](Self::run) would change. `render` also gets the first of them.
    pub(crate) async fn count<T: Serialize>(
        &self,
        services: &Services,
        request: &ApiRequest,
        render: impl Fn(Swept, Vec<TaskId>) -> T,
    ) -> Result<Response, Exit> {
        let freshness = prepare_read(services, request).await?;
        let mut step = authorized(services, request, self.change.clone()).await?;
        let (mut examples, mut sum, mut steps) = (Vec::new(), Swept::default(), 0);
        loop {
            if step.filter.error_text().is_some() {
                errors::add_matches(services, request, &mut step).await?;
            }
            let (index, plan, _) = self.plan(services, request, &mut step).await?;
            let planned = ChangeTasks { plan: Some(plan), ..step.clone() };
            let plan = authorized(services, request, planned).await?.plan.unwrap_or_default();
            let (ids, swept) =
                services.replica.view(|_, machine| machine.preview_change(&step, &plan));
            examples.extend(ids.into_iter().take(EXAMPLES_MAX - examples.len()));
            add(&mut sum, &swept);
            steps += 1;
            if sum.next.is_none() || steps == self.steps_max {
                return Ok(freshness.json(index, &render(sum, examples)));
            }
            step.from = sum.next;
            // Yields to other requests between the steps.
            tokio::task::yield_now().await;
        }
    }

    /// Finds the tasks of a step, and fixes its position.
    async fn plan(
        &self,
        services: &Services,
        request: &ApiRequest,
        step: &mut ChangeTasks,
    ) -> Result<(LogIndex, Plan, Vec<plans::Copy>), ApiError> {
        let before = services.replica.view(|_, machine| machine.next_task().get());
        step.from.get_or_insert(Sweep { before, ..Sweep::default() });
        let select = |machine: &Machine, grants: &Grants<'_>| {
            grants.check_filter(Permission::Manage, &step.filter)?;
            let with_copy = |planned: PlannedTask| {
                let is_copied = step.action() == TaskAction::Copy && planned.skip.is_none();
                let copy = is_copied.then(|| machine.copy_of(TaskId::new(planned.task))).flatten();
                (planned, copy)
            };
            Ok(machine.plan_change(step).map(|Plan { tasks, next }| {
                (tasks.into_iter().map(with_copy).collect(), next.map(TaskId::new))
            }))
        };
        let search = SearchStep::of_change(step);
        let (index, (found, next)) =
            search.run(services, request, select, |it| TaskId::new(it.0.task)).await?;
        let (tasks, copies) = found.into_iter().unzip();
        let mut plan = Plan { tasks, next: next.map(TaskId::get) };
        if let Some(wanted) = &self.from_step {
            let returns = step.action() == TaskAction::Move;
            plans::add_retries(services, request, &mut plan, wanted.clone(), returns).await?;
        }
        Ok((index, plan, copies))
    }
}

/// Adds the reply to a step to those before it.
fn add(sum: &mut Swept, step: &Swept) {
    step.examples.iter().for_each(|skipped| skipped.add_to(&mut sum.examples));
    (sum.full, sum.denied) = (sum.full || step.full, sum.denied || step.denied);
    (sum.tasks, sum.next, sum.skipped) = (step.tasks, step.next, step.skipped);
}

/// Returns a command as the caller could propose it.
async fn authorized(
    services: &Services,
    request: &ApiRequest,
    change: ChangeTasks,
) -> Result<ChangeTasks, ApiError> {
    let mut command = change.into_command();
    access::authorize(services, request, &mut command, request.remaining()).await?;
    let Command::ChangeTasks(change) = command else {
        unreachable!("a check keeps the kind of a command")
    };
    Ok(*change)
}

/// Proposes the steps one after another, or forwards the request to the leader.
///
/// `build` returns the command of the step that begins at a position. Its flag is false if the
/// step will probably be forwarded, or return a stored reply.
/// `next_position` finds the position of the next step in a reply. Returns the reply to the last step.
pub(crate) async fn run_in_steps<
    C: TypedCommand + Clone,
    F: Future<Output = Result<C, ApiError>>,
>(
    services: &Services,
    request: &ApiRequest,
    build: impl Fn(Option<Sweep>, bool) -> F,
    mut next_position: impl FnMut(&C::Reply) -> Option<Sweep>,
) -> Result<(Applied, C::Reply), Exit> {
    request.key.get_or_generate(|| services.forwarder.generate_key());
    let mut router = LeaderRouter::new(services, request, RequestKind::Write);
    let (mut position, mut repeats, mut all_replayed) = (None, 0, true);
    loop {
        let step = position.map_or(ProposalStep::First, |from| ProposalStep::Sweep(from, repeats));
        let is_needed = router.is_leader() && !has_stored_reply(services, request, step);
        let built = build(position, is_needed).await.map_err(|error| router.final_error(error))?;
        let command = || Ok((built.clone(), ()));
        let (applied, reply, ()) =
            propose_step(services, request, &mut router, step, command).await?;
        all_replayed &= applied.is_replayed;
        let next = next_position(&reply);
        if next.is_none() {
            return Ok((Applied { is_replayed: all_replayed, ..applied }, reply));
        }
        // A step may use all its work on the dependants of one task.
        repeats = if next == position { repeats + 1 } else { 0 };
        position = next;
        router.mark_written();
    }
}
