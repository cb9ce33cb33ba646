//! Handles dequeues: settles leases, then leases tasks, or waits until one is ready.
//!
//! 1. A dequeue writes to the log only if it settles leases, fetches ahead, or is likely to get a task.
//! 2. Without settlements, an empty response requires confirmed leadership (G7).
//! 3. Settlements are applied once. Their outcomes are part of the final response, even if a later
//!    proposal leases the tasks.
//! 4. After settlements were applied, no error says that nothing was written (G12).
//! 5. Queues that do not exist are left out of the proposal, because the state machine rejects them.

mod missing_queues;
mod queue_check;
mod responses;
mod wait;

use std::ops::ControlFlow::{self, Break, Continue};

use axum::response::Response;
use ferry_api::{CheckedDequeue, Code, SettledItem};
use ferry_core::{Proposal, Reply};
use ferry_replica::{Answer, ProposeError};
use ferry_types::{QueueName, WorkerName};
use tokio::time::Instant;

use self::Outcome::{FindLeader, Respond};
use self::queue_check::{
    QueueCheck, are_paused_or_missing, check_queues, registered_worker, wake_next_waiters,
};
use self::wait::WaitEvent;
use super::admission;
use super::idempotency::{self, ProposalStep};
use super::leader_router::{LeaderRouter, RequestKind};
use super::lease_holders::LeaseHolders;
use crate::access;
use crate::request::ApiRequest;
use crate::response::{ApiError, Exit};
use crate::state::Services;
use crate::translate;
use crate::waiters::{TooManyWaiters, WaiterHandle};

pub(crate) struct DequeueOperation<'a> {
    services: &'a Services,
    request: &'a ApiRequest,
    dequeue: CheckedDequeue,
    router: LeaderRouter<'a>,
    wait_until: Instant,
    /// Outcomes of the settlements. `None` until they have been applied.
    settled: Option<Vec<SettledItem>>,
    /// True if this node's state contains all replies to earlier attempts. This is certain on the
    /// first attempt, and after leadership was confirmed.
    is_confirmed: bool,
    /// True if a part of the response comes from an earlier attempt.
    is_replayed: bool,
    /// True if its settlements have gone ahead, because there was no memory for its tasks.
    has_only_settled: bool,
}

/// The next step of a dequeue on the leader. See [`DequeueOperation::advance`] for the transitions.
enum Phase {
    /// Check the queues for tasks. If `was_woken` and there is none for this dequeue, wake the next
    /// waiter.
    Check { was_woken: bool },
    /// Wait for a task. `rate_limited` contains the times at which rate limits allow the next one.
    Wait { rate_limited: Vec<(QueueName, Instant)> },
    /// Confirm leadership before responding that there is no task or no such queue.
    ConfirmLeadership,
    /// Propose the dequeue, which leases the tasks.
    Lease,
}

/// The end of an attempt to run the dequeue on this node.
enum Outcome {
    Respond(Response),
    /// Another node may lead, so the leader has to be determined again.
    FindLeader,
}

/// The result of a phase: the next phase, or the end of the attempt.
type Step = ControlFlow<Outcome, Phase>;

impl<'a> DequeueOperation<'a> {
    pub(crate) fn new(
        services: &'a Services,
        request: &'a ApiRequest,
        dequeue: CheckedDequeue,
    ) -> Self {
        // The node that forwarded the request may have waited for a part of the time.
        let remaining = request.forwarded.as_ref().and_then(|forwarded| forwarded.wait);
        let wait = remaining.map_or(dequeue.wait, |remaining| remaining.min(dequeue.wait));
        let wait_until = request.received_at + wait;
        let router = LeaderRouter::new(services, request, RequestKind::Write);
        Self {
            services,
            request,
            dequeue,
            router: router.waiting_until(wait_until),
            wait_until,
            settled: None,
            is_confirmed: !request.key.may_have_reply(),
            is_replayed: false,
            has_only_settled: false,
        }
    }

    /// Runs the dequeue. If it cannot lease tasks after its settlements were applied, responds with
    /// their outcomes.
    pub(crate) async fn run(mut self) -> Result<Response, Exit> {
        match self.run_on_leader().await {
            Ok(response) | Err(Exit::Forwarded(response)) => Ok(response),
            Err(Exit::Failed(_)) if self.settled.is_some() && !self.router.may_have_written() => {
                Ok(self.respond_with_settlements()?)
            }
            Err(Exit::Failed(error)) => Err(self.router.final_error(error).into()),
        }
    }

    /// Forwards the request to the leader, or runs it on this node if it leads. Errors mean that
    /// the operation cannot continue; rejections by the state machine are responses.
    async fn run_on_leader(&mut self) -> Result<Response, Exit> {
        loop {
            if self.settled.is_none() || self.request.key.is_set() {
                self.router.route().await?;
            } else if !self.router.is_leader() {
                // Without a key, another leader would settle the leases again.
                return Ok(self.respond_with_settlements()?);
            }
            match self.run_locally().await? {
                Respond(response) => return Ok(response),
                FindLeader => {}
            }
        }
    }

    /// Responds to a dequeue that has settled leases, has leased no tasks, and cannot continue on
    /// this node.
    fn respond_with_settlements(&mut self) -> Result<Response, ApiError> {
        let leader_changes = !self.router.is_leader() || self.services.stopping.is_cancelled();
        if leader_changes && self.request.forwarded.is_some() && self.request.key.is_set() {
            // The node that forwarded the request continues on the next leader with the same key.
            return Err(ApiError::outcome_unknown());
        }
        let index = self.services.replica.applied_index();
        Ok(self.empty_response(index))
    }

    /// Runs the dequeue as the leader.
    async fn run_locally(&mut self) -> Result<Outcome, ApiError> {
        // A previous leader may have applied the request since the last check.
        self.is_confirmed &= !self.request.key.may_have_reply();
        let patience = self.router.remaining();
        access::authorize_dequeue(self.services, self.request, &self.dequeue, patience).await?;
        let worker = registered_worker(self.services, self.request, &self.dequeue);
        let sessions = &self.services.workers.sessions;
        let _connection = worker.as_ref().map(|worker| sessions.connect(worker.as_str()));
        let is_poller = worker.is_none() && !self.dequeue.wait.is_zero();
        let poller = self.dequeue.worker.as_ref().filter(|_| is_poller);
        let pollers = &self.services.workers.pollers;
        let _poll = poller.and_then(|worker| pollers.begin(worker, &self.dequeue.queues));
        // A new leader may not have applied the creation of a queue yet.
        if self.lacks_a_queue() && !self.confirm_leadership().await? {
            return Ok(FindLeader);
        }
        let has_no_slot = self.dequeue.waiting >= self.dequeue.max;
        if has_no_slot || self.settled.is_none() && !self.dequeue.settle.is_empty() {
            let Some(answer) = self.propose().await? else { return Ok(FindLeader) };
            let index = answer.index;
            if let Some(response) = self.response_with_tasks(answer).await? {
                return Ok(Respond(response));
            }
            let is_over = self.is_wait_over() && !self.has_stored_reply() && !self.has_only_settled;
            if has_no_slot || is_over {
                return Ok(Respond(self.empty_response(index)));
            }
        }
        let (queues, client) = (self.dequeue.queues.clone(), self.request.client.as_ref());
        let waiter = match self.services.waiters.register(queues, worker, client) {
            Ok(waiter) => waiter,
            Err(error) => return self.replay_or_reject(&error).await,
        };
        let (mut phase, watched) = (Phase::Check { was_woken: false }, self.watched_queues());
        loop {
            if let Some(index) = self.has_lost_a_queue(&watched) {
                wake_next_waiters(&self.services.replica, &self.dequeue.queues, &waiter);
                return Ok(Respond(self.empty_response(index)));
            }
            if !self.services.retried_dequeues.is_latest(self.request) {
                wake_next_waiters(&self.services.replica, &self.dequeue.queues, &waiter);
                let detail = "a later attempt with this idempotency key has arrived; use a new key";
                return Err(ApiError::new(Code::RequestTimeout, detail));
            }
            match self.advance(phase, &waiter).await? {
                Continue(next) => phase = next,
                Break(outcome) => return Ok(outcome),
            }
        }
    }

    /// Runs a phase. Returns the next one, or the outcome.
    async fn advance(&mut self, phase: Phase, waiter: &WaiterHandle) -> Result<Step, ApiError> {
        let (replica, queues) = (&self.services.replica, &self.dequeue.queues);
        Ok(match phase {
            Phase::Check { was_woken } => {
                // Parks the waiter first, so that it does not miss a task that becomes ready after
                // the check.
                waiter.park();
                match self.check_queues(Some(waiter)) {
                    QueueCheck::Ready => Continue(Phase::Lease),
                    QueueCheck::UnknownQueue { .. } => Continue(Phase::ConfirmLeadership),
                    QueueCheck::Empty { rate_limited, .. } => {
                        if was_woken {
                            wake_next_waiters(replica, queues, waiter);
                        }
                        Continue(match self.is_confirmed && !self.is_wait_over() {
                            true => Phase::Wait { rate_limited },
                            false => Phase::ConfirmLeadership,
                        })
                    }
                }
            }
            Phase::Wait { rate_limited } => match self.wait(waiter, &rate_limited).await {
                WaitEvent::CheckQueues => Continue(Phase::Check { was_woken: true }),
                // A proposal would lease no tasks, and only add an entry to the log.
                WaitEvent::TaskAnnounced if are_paused_or_missing(replica, queues) => {
                    Continue(Phase::Check { was_woken: false })
                }
                WaitEvent::TaskAnnounced => Continue(Phase::Lease),
                WaitEvent::LeadershipLost => Break(FindLeader),
                WaitEvent::Revoked => return Err(ApiError::unauthorized()),
            },
            Phase::ConfirmLeadership => {
                if !self.confirm_leadership().await? {
                    return Ok(Break(FindLeader));
                }
                match self.check_queues(None) {
                    QueueCheck::Ready => Continue(Phase::Lease),
                    QueueCheck::Empty { .. } if !self.is_wait_over() => {
                        Continue(Phase::Check { was_woken: false })
                    }
                    QueueCheck::Empty { index, .. } => Break(Respond(self.empty_response(index))),
                    QueueCheck::UnknownQueue { index, queue } => {
                        Break(Respond(self.unknown_queue_response(index, queue)))
                    }
                }
            }
            Phase::Lease => {
                waiter.unpark();
                let Some(answer) = self.propose().await? else { return Ok(Break(FindLeader)) };
                match self.response_with_tasks(answer).await? {
                    Some(response) => Break(Respond(response)),
                    // Another dequeue was faster.
                    None => Continue(Phase::Check { was_woken: false }),
                }
            }
        })
    }

    /// Returns the stored reply to an earlier attempt. If there is none, rejects the dequeue,
    /// because too many are waiting.
    async fn replay_or_reject(&mut self, error: &TooManyWaiters) -> Result<Outcome, ApiError> {
        if !self.is_confirmed && !self.confirm_leadership().await? {
            return Ok(FindLeader);
        }
        if self.has_stored_reply() {
            let Some(answer) = self.propose().await? else { return Ok(FindLeader) };
            if let Some(response) = self.response_with_tasks(answer).await? {
                return Ok(Respond(response));
            }
        }
        let TooManyWaiters { limit } = error;
        let detail = format!("{limit} dequeues are waiting already; try again later");
        Err(ApiError::new(Code::TooManyWaiters, detail).retry_after_ms(1_000))
    }

    fn is_wait_over(&self) -> bool {
        Instant::now() >= self.wait_until || self.services.stopping.is_cancelled()
    }

    fn check_queues(&self, waiter: Option<&WaiterHandle>) -> QueueCheck {
        if self.has_stored_reply() {
            return QueueCheck::Ready;
        }
        let worker = registered_worker(self.services, self.request, &self.dequeue);
        let worker = worker.as_ref().map(WorkerName::as_str);
        let check = check_queues(&self.services.replica, &self.dequeue.queues, worker, waiter);
        if let QueueCheck::UnknownQueue { index, .. } = check
            && self.waits_for_creation()
        {
            return QueueCheck::Empty { index, rate_limited: Vec::new() };
        }
        check
    }

    fn has_stored_reply(&self) -> bool {
        idempotency::has_stored_reply(self.services, self.request, self.step())
    }

    fn step(&self) -> ProposalStep {
        if self.settled.is_some() { ProposalStep::Lease } else { ProposalStep::First }
    }

    /// Confirms that this node leads and has applied all acknowledged writes. Returns false if the
    /// leader has to be determined again.
    async fn confirm_leadership(&mut self) -> Result<bool, ApiError> {
        match self.services.replica.linearize(self.router.remaining()).await {
            Ok(_) => {
                self.is_confirmed = true;
                Ok(true)
            }
            Err(error) => {
                self.router.retry_read(error).await?;
                Ok(false)
            }
        }
    }

    /// Proposes a dequeue from `queues`, with the settlements if they are not applied yet. Returns
    /// `None` if the leader has to be determined again.
    async fn propose_from(&mut self, queues: &[QueueName]) -> Result<Option<Answer>, ApiError> {
        let queues = if self.reserve_response(queues).await? { queues } else { &[] };
        let dequeue = &self.dequeue;
        let with_settlements = self.settled.is_none();
        let settle = dequeue.settle.iter().filter(|_| with_settlements);
        let holders = LeaseHolders::find(self.services, settle.clone().map(|item| item.lease));
        let pause = self.services.resources.budget().pause_of_leases();
        // Without queues, the command only settles.
        let mut command =
            translate::dequeue(dequeue, if pause.is_some() { &[] } else { queues }, settle.clone());
        access::authorize(self.services, self.request, &mut command, self.router.remaining())
            .await?;
        let admitted = match pause.filter(|_| settle.count() == 0) {
            Some((node, shortage)) => Err(ApiError::work_paused(node, &shortage)),
            None => admission::reserve_space(self.services, &mut command, &[]),
        };
        admitted.or_else(|refusal| self.has_stored_reply().then_some(()).ok_or(refusal))?;
        let idempotency = idempotency::for_proposal(self.services, self.request, self.step());
        let proposal = Proposal { command: Some(command), idempotency, audit: None, lookup: None };
        match self.services.replica.propose(proposal, self.router.remaining()).await {
            Ok(answer) => {
                if let Ok(Reply::Dequeued(dequeued)) = &answer.outcome.result {
                    holders.record_accepted(self.services, &dequeued.settled);
                }
                Ok(Some(answer))
            }
            Err(error) => {
                if error == ProposeError::OutcomeUnknown {
                    self.is_confirmed = false;
                }
                self.router.retry_proposal(&error).await?;
                Ok(None)
            }
        }
    }
}
