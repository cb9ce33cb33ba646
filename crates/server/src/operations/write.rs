use std::pin::pin;
use std::task::Poll;

use axum::response::Response;
use ferry_core::command::NewTask;
use ferry_core::{Command, FORMAT_LEVELS, Proposal, Rejection};
use ferry_replica::{Answer, Replica};

use ferry_types::limits::IN_DOUBT_LABEL;
use ferry_types::{LogIndex, QueueName};
use hyper::StatusCode;
use serde::Serialize;

use super::idempotency::{self, ProposalStep};
use super::leader_router::{LeaderRouter, RequestKind};
use super::typed_command::TypedCommand;
use super::{admission, jobs, records};
use crate::access;
use crate::budget::Demand;
use crate::request::ApiRequest;
use crate::response::{self, ApiError, Exit};
use crate::state::Services;
use crate::workers::SettlementGuard;

/// The log entry in which a command was applied.
pub(crate) struct Applied {
    pub(crate) index: LogIndex,
    /// True if the reply was stored by an earlier attempt.
    pub(crate) is_replayed: bool,
}

impl Applied {
    pub(crate) fn json<T: Serialize>(&self, status: StatusCode, body: &T) -> Response {
        response::mark_replayed(response::json(status, self.index, body), self.is_replayed)
    }

    /// Responds with 201 if the command has created something, otherwise with 200.
    pub(crate) fn created_or_ok<T: Serialize>(&self, is_created: bool, body: &T) -> Response {
        self.json(if is_created { StatusCode::CREATED } else { StatusCode::OK }, body)
    }

    pub(crate) fn no_content(&self) -> Response {
        response::mark_replayed(response::no_content(self.index), self.is_replayed)
    }
}

/// Proposes the only command of a request and returns its reply, or forwards the request to the
/// leader. Rejections are returned as errors.
///
/// `build` runs again if the command has to be proposed again.
pub(crate) async fn propose<C: TypedCommand>(
    services: &Services,
    request: &ApiRequest,
    build: impl Fn() -> Result<C, ApiError>,
) -> Result<(Applied, C::Reply), Exit> {
    let (applied, reply, ()) = propose_with(services, request, || Ok((build()?, ()))).await?;
    Ok((applied, reply))
}

/// Finds the earlier attempt of a request whose subject has gone since, or returns the denial.
pub(crate) fn replay(
    services: &Services,
    request: &ApiRequest,
    denial: ApiError,
) -> Result<Applied, ApiError> {
    let key = idempotency::for_proposal(services, request, ProposalStep::First);
    let (index, _) = idempotency::replay_denied(services, key.as_ref(), denial)?;
    Ok(Applied { index, is_replayed: true })
}

/// Like [`propose`], but `build` also returns a value that the response needs.
pub(crate) async fn propose_with<C: TypedCommand, T>(
    services: &Services,
    request: &ApiRequest,
    build: impl Fn() -> Result<(C, T), ApiError>,
) -> Result<(Applied, C::Reply, T), Exit> {
    let mut router = LeaderRouter::new(services, request, RequestKind::Write);
    propose_step(services, request, &mut router, ProposalStep::First, build).await
}

/// Proposes one command of a request, or forwards the whole request to the leader.
pub(super) async fn propose_step<C: TypedCommand, T>(
    services: &Services,
    request: &ApiRequest,
    router: &mut LeaderRouter<'_>,
    step: ProposalStep,
    build: impl Fn() -> Result<(C, T), ApiError>,
) -> Result<(Applied, C::Reply, T), Exit> {
    let build = || build().map(|(command, context)| (command.into_command(), context));
    loop {
        if let Err(exit) = router.route().await {
            if let Some(status) = exit.forwarded_status() {
                let command = || build().ok().map(|(command, _)| command);
                Box::pin(explain_rejection(&services.replica, status, command)).await?;
            }
            return Err(exit);
        }
        let load = admission::check_load(services, router.remaining());
        let (mut command, context) = match load {
            Ok(()) => build()?,
            Err(_) if idempotency::has_stored_reply(services, request, step) => build()?,
            Err(overload) => {
                let built = (!admission::is_enqueue(request)).then(build).transpose()?;
                let other =
                    built.filter(|(command, _)| admission::demand(command) != Demand::Tasks);
                other.ok_or_else(|| router.final_error(overload))?
            }
        };
        let authorized = access::authorize(services, request, &mut command, router.remaining());
        if let Err(denial) = authorized.await {
            let key = idempotency::for_proposal(services, request, step);
            let stored = idempotency::replay_denied(services, key.as_ref(), denial);
            let (index, reply) = stored.map_err(|error| router.final_error(error))?;
            return Ok((Applied { index, is_replayed: true }, C::unpack(reply)?, context));
        }
        if records::are_needed_by(&command) {
            if let Err(error) = Box::pin(services.replica.linearize(router.remaining())).await {
                router.retry_read(error).await?;
                continue;
            }
            if let Err(error) = Box::pin(records::complete(services, request, &mut command)).await
                && !idempotency::has_stored_reply(services, request, step)
            {
                return Err(router.final_error(error).into());
            }
        }
        let leases = jobs::named_leases(services, request).map_err(|it| router.final_error(it))?;
        jobs::name_senders(services, &mut command, &leases);
        // A copy of a task in doubt is new work, whose failure must be handled.
        command.change_new_tasks(|task| _ = task.options.labels.remove(IN_DOUBT_LABEL.0));
        if let Err(refusal) = admission::reserve_space(services, &mut command, &leases) {
            match Box::pin(find_stored_reply(services, request, router, step)).await? {
                StoredReply::Found => {}
                StoredReply::Missing if jobs::waits_in_place(services, &command, &leases) => {
                    return Err(router.final_error(ApiError::no_room_yet()).into());
                }
                StoredReply::Missing => {
                    let noted = jobs::note_refusal(services, &command, &leases, router.remaining());
                    if Box::pin(noted).await.is_ok() {
                        return Err(router.final_error(refusal).into());
                    }
                    router.pause().await;
                    continue;
                }
                StoredReply::Unconfirmed => continue,
            }
        }
        let idempotency = idempotency::for_proposal(services, request, step);
        let announcements = Announcements::of(services, [&command]);
        // The steps of a sweep are one change.
        let audit = match step {
            ProposalStep::First => access::audit(services, request, &command),
            ProposalStep::Lease | ProposalStep::Sweep(..) => None,
        };
        let may_create =
            matches!(command, Command::PutQueue(_)) && request.method == hyper::Method::PUT;
        let proposal = Proposal { command: Some(command), idempotency, audit, lookup: None };
        let proposed = services.replica.propose(proposal, router.remaining());
        match announcements.follow(proposed).await {
            Ok(Answer { index, outcome, .. }) => {
                let applied = Applied { index, is_replayed: outcome.replayed };
                match outcome.result {
                    Ok(reply) => return Ok((applied, C::unpack(reply)?, context)),
                    // `build` reads the new settings.
                    Err(Rejection::SettingsChanged(changed)) if changed.annotation.is_none() => {}
                    Err(Rejection::QueueNotFound(_)) if may_create => {}
                    Err(rejection) => return Err(ApiError::rejected(&rejection, index).into()),
                }
            }
            Err(error) => router.retry_proposal(&error).await?,
        }
    }
}

/// Lets waiting dequeues and assignments share the log entry of proposed commands.
pub(super) struct Announcements<'a> {
    services: &'a Services,
    queues: Vec<QueueName>,
    settlements: Vec<SettlementGuard<'a>>,
}

impl<'a> Announcements<'a> {
    pub(super) fn of<'c>(
        services: &'a Services,
        commands: impl IntoIterator<Item = &'c Command>,
    ) -> Self {
        let (mut queues, mut settlements) = (Vec::new(), Vec::new());
        for command in commands {
            queues.extend(queue_with_new_task(command));
            settlements.extend(services.workers.announce_settlements(command));
        }
        Self { services, queues, settlements }
    }

    /// Awaits `proposed`, and announces the commands once it has proposed them. The dequeues and
    /// assignments that this triggers then come after them in the log.
    pub(super) async fn follow<T>(self, proposed: impl Future<Output = T>) -> T {
        let mut proposed = pin!(proposed);
        let first_poll = futures::poll!(&mut proposed);
        self.queues.iter().for_each(|queue| self.services.waiters.announce(queue));
        if !self.settlements.is_empty() {
            self.services.workers.wake_scheduler();
        }
        match first_poll {
            Poll::Ready(result) => result,
            Poll::Pending => proposed.await,
        }
    }
}

/// Replaces the error of an old leader, which does not know the route or field of a new feature,
/// with one that names the feature.
pub(crate) async fn explain_rejection(
    replica: &Replica,
    status: StatusCode,
    command: impl FnOnce() -> Option<Command>,
) -> Result<(), ApiError> {
    let is_unknown = matches!(status.as_u16(), 400 | 404 | 405);
    let is_upgrading = || replica.format_level() < *FORMAT_LEVELS.end();
    let command = (is_unknown && is_upgrading()).then(command).flatten();
    let Some(feature) = command.as_ref().and_then(Command::feature) else { return Ok(()) };
    Box::pin(replica.check_feature(feature)).await.map_err(|unavailable| (&unavailable).into())
}

/// The result of looking for the reply to an earlier attempt.
enum StoredReply {
    /// Returned to the client even if there is no space for new tasks (G5).
    Found,
    Missing,
    /// This node could not confirm that it is the leader.
    Unconfirmed,
}

async fn find_stored_reply(
    services: &Services,
    request: &ApiRequest,
    router: &mut LeaderRouter<'_>,
    step: ProposalStep,
) -> Result<StoredReply, ApiError> {
    if (request.key.may_have_reply() || router.may_have_written())
        && let Err(error) = services.replica.linearize(router.remaining()).await
    {
        router.retry_read(error).await?;
        return Ok(StoredReply::Unconfirmed);
    }
    Ok(match idempotency::has_stored_reply(services, request, step) {
        true => StoredReply::Found,
        false => StoredReply::Missing,
    })
}

/// Returns the queue if the command adds a ready task that any worker can lease.
///
/// Tasks with dependencies do not count. Most of them are blocked, and waiters are woken for the
/// others when the command is applied.
fn queue_with_new_task(command: &Command) -> Option<QueueName> {
    let Command::Enqueue(enqueue) = command else { return None };
    let is_ready = |task: &NewTask| {
        let is_for_any_worker = task.requirements.is_none();
        let is_due = task.run_at_ms.is_none() && task.delay_ms == 0;
        is_for_any_worker && is_due && task.options.depends_on.is_empty()
    };
    enqueue.tasks.iter().any(is_ready).then(|| enqueue.queue.parse().ok()).flatten()
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use ferry_core::command::{Enqueue, Requirements, TaskOptions};

    use super::*;

    #[test]
    fn only_tasks_that_any_worker_can_lease_at_once_are_announced() {
        let is_announced = |tasks: &[NewTask]| {
            let (queue, tasks) = ("mail".to_owned(), tasks.to_vec());
            let command =
                Command::Enqueue(Enqueue { queue, tasks, create_queue: true, if_annotation: None });
            queue_with_new_task(&command).is_some()
        };
        let ready = NewTask::default();
        let after_another = TaskOptions { depends_on: vec![1], ..TaskOptions::default() };
        let blocked = NewTask { options: after_another, ..NewTask::default() };
        let delayed = NewTask { delay_ms: 1, ..NewTask::default() };
        let scheduled = NewTask { run_at_ms: Some(1), ..NewTask::default() };
        let resources = [("gpu".to_owned(), 1)].into();
        let requirements = Requirements::new(resources, BTreeMap::new());
        let with_resources = NewTask { requirements, ..NewTask::default() };
        assert!(is_announced(std::slice::from_ref(&ready)));
        let others = [blocked, delayed, scheduled, with_resources];
        assert!(!is_announced(&others));
        assert!(is_announced(&[&others[..], &[ready]].concat()), "one ready task must be enough");
    }
}
