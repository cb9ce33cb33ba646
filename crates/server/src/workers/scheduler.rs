//! Assigns tasks to workers while this node leads.
//!
//! The loop plans assignments, proposes them, and sends the resulting leases to the workers. It
//! sleeps until something happens that may allow more assignments.

use std::collections::VecDeque;
use std::sync::atomic::Ordering;
use std::time::Duration;

use ferry_core::command::{Assign, Assignment};
use ferry_core::reply::{Assigned, AssignedItem, AssignmentOutcome, Lease};
use ferry_core::row::TimeOffset;
use ferry_core::{Command, Proposal, Reply};
use ferry_replica::{Answer, LeasedTask, ProposeError, Replica};
use ferry_types::{LeaseId, LeaseToken, TaskId, Timestamp};
use futures::StreamExt;
use futures::stream::FuturesOrdered;
use tokio::time::{Instant, sleep_until};
use tokio_util::sync::CancellationToken;

use super::Workers;
use super::plan_assignments::{AssignmentPlan, plan_assignments};
use super::projected_capacity::PendingChanges;
use super::streams::LeasedTaskJson;

use crate::translate;

/// Time limit for a proposal.
const TIMEOUT: Duration = Duration::from_secs(5);
/// Pause after a proposal that failed.
const RETRY_PAUSE: Duration = Duration::from_millis(20);
/// Pause while a disk is too full for leases.
const SHORTAGE_PAUSE: Duration = Duration::from_millis(200);
/// Maximum number of concurrent proposals. The next assignments are planned while the previous ones
/// are written.
const PROPOSALS_MAX: usize = 2;

/// The next action of the scheduler after a proposal.
enum Next {
    /// Plan again immediately.
    Plan,
    /// Wait for a wake-up, or until the given time.
    Wait(Option<Instant>),
}

/// Runs until `stop` is cancelled.
pub(super) async fn run(
    replica: &Replica,
    workers: &Workers,
    may_lease: impl Fn() -> bool,
    stop: &CancellationToken,
) {
    let mut proposals = FuturesOrdered::new();
    let mut plans: VecDeque<AssignmentPlan> = VecDeque::new();
    let (mut is_awake, mut wake_at) = (true, None);
    loop {
        if is_awake && !may_lease() {
            (is_awake, wake_at) = (false, Some(Instant::now() + SHORTAGE_PAUSE));
        }
        if is_awake && plans.len() < PROPOSALS_MAX {
            let plan = plan(replica, workers, &plans);
            if plan.assignments.is_empty() {
                is_awake = false;
                wake_at = plan.next_at.map(|at| Instant::now() + replica.until(at));
            } else {
                proposals.push_back(propose(replica, plan.assignments.clone()));
                plans.push_back(plan);
            }
        }
        let timer = async {
            match wake_at {
                Some(at) => sleep_until(at).await,
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            biased;
            () = stop.cancelled() => return,
            Some(answer) = proposals.next() => {
                let plan = plans.pop_front().expect("each proposal has a plan");
                match handle_answer(replica, workers, &plan, answer) {
                    Next::Plan => is_awake = true,
                    Next::Wait(at) => {
                        (is_awake, wake_at) = (false, [wake_at, at].into_iter().flatten().min());
                    }
                }
            }
            () = workers.scheduler_wakeup.notified(), if !is_awake => is_awake = true,
            () = timer, if !is_awake => (is_awake, wake_at) = (true, None),
            // This branch is last, so that pending proposals are polled before the next plan.
            () = std::future::ready(()), if is_awake && plans.len() < PROPOSALS_MAX => {}
        }
    }
}

/// Plans assignments on the assumption that the pending ones will be applied.
fn plan(replica: &Replica, workers: &Workers, plans: &VecDeque<AssignmentPlan>) -> AssignmentPlan {
    if workers.streams.len() == 0 {
        return AssignmentPlan::default();
    }
    let now = replica.now();
    let assignments = plans.iter().flat_map(|plan| &plan.assignments);
    let pending = PendingChanges::new(workers.settlements.leases(), assignments);
    replica.view(|_, machine| {
        plan_assignments(machine, now, &workers.streams, &pending, &workers.durations())
    })
}

async fn propose(replica: &Replica, items: Vec<Assignment>) -> Result<Answer, ProposeError> {
    let command = Command::Assign(Assign { items });
    replica.propose(Proposal::from(command), TIMEOUT).await
}

fn handle_answer(
    replica: &Replica,
    workers: &Workers,
    plan: &AssignmentPlan,
    answer: Result<Answer, ProposeError>,
) -> Next {
    match answer {
        Ok(answer) => send_leases(replica, workers, plan, answer),
        Err(ProposeError::Overloaded | ProposeError::Feature(_)) => {
            Next::Wait(Some(Instant::now() + RETRY_PAUSE))
        }
        Err(ProposeError::NotLeader { .. }) => Next::Wait(None),
        Err(ProposeError::OutcomeUnknown | ProposeError::Stopped) => {
            // The tasks may have been leased. Closing the streams makes the workers reconnect, and
            // they then receive all of their leases.
            plan.assignments.iter().for_each(|item| workers.streams.close(&item.to.worker));
            Next::Wait(Some(Instant::now() + RETRY_PAUSE))
        }
    }
}

/// Sends the leased tasks to their workers.
fn send_leases(
    replica: &Replica,
    workers: &Workers,
    plan: &AssignmentPlan,
    answer: Answer,
) -> Next {
    let Ok(Reply::Assigned(Assigned { items })) = answer.outcome.result else {
        return Next::Wait(None);
    };
    let mut leased = answer.leased.into_iter().peekable();
    let mut assigned = 0;
    for (item, assignment) in items.iter().zip(&plan.assignments) {
        let Some(AssignmentOutcome::Leased(lease)) = &item.outcome else { continue };
        assigned += 1;
        // Both lists have the same order. `leased` lacks tasks that have been deleted.
        let Some(task) = leased.next_if(|leased| leased.task.id.get() == lease.task) else {
            continue;
        };
        let worker = &assignment.to.worker;
        workers.streams.send(worker, leased_task_json(task, lease, worker, replica.time_offset()));
    }
    workers.assigned.fetch_add(assigned, Ordering::Relaxed);
    workers.rejected.fetch_add(items.len() as u64 - assigned, Ordering::Relaxed);
    // If all were rejected, either the change that caused this has woken the scheduler, or a rate
    // limit applies.
    if assigned > 0 { Next::Plan } else { Next::Wait(rate_limited_until(replica, &items)) }
}

/// Returns the time at which a rate limit allows the first of the rejected assignments.
fn rate_limited_until(replica: &Replica, items: &[AssignedItem]) -> Option<Instant> {
    let times = items.iter().filter_map(|item| match item.outcome {
        Some(AssignmentOutcome::Refused(refused)) => refused.not_before_ms,
        Some(AssignmentOutcome::Leased(_)) | None => None,
    });
    times.min().map(|at| Instant::now() + replica.until(Timestamp::from_millis(at)))
}

fn leased_task_json(
    LeasedTask { task, payload }: LeasedTask,
    lease: &Lease,
    worker: &str,
    offset: TimeOffset,
) -> LeasedTaskJson {
    let id = LeaseId { task: TaskId::new(lease.task), token: LeaseToken::new(lease.token) };
    let worker = worker.parse().ok();
    let document = translate::leased_task_document(task, payload, lease, worker.as_ref(), offset);
    LeasedTaskJson::new(id, &document)
}
