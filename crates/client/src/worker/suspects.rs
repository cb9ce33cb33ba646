//! Keeps a task that crashes its workers from taking other tasks with it.
//!
//! A task that has lost several leases is a suspect. It does not run beside any other task that has
//! lost one. `docs/guides/deploys.md` has the rule, which all libraries share.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use ferry_api::{Action, NackRequest, TaskDocument};
use ferry_types::{LeaseId, QueueName};
use tokio::time::Instant;

use super::running_task::bounded_millis;

/// Number of lost leases that make a suspect, unless its limit is near.
const LOST_LEASES: u32 = 3;
/// Time for which a suspect waits, so that the tasks that arrive with it can be declined first.
const START_DELAY: Duration = Duration::from_millis(100);
const START_DELAYS_MAX: u32 = 5;
/// Bounds of the backoff of a declined task, which grows with the age of its obstacle.
const BACKOFF_MIN: Duration = Duration::from_millis(500);
const BACKOFF_MAX: Duration = Duration::from_secs(15);
/// Time after which an old cluster may have been upgraded.
const OFF_TIME: Duration = Duration::from_secs(60);
const REASON: &str = "waits to run apart from other tasks whose workers have died";

#[derive(Default)]
pub(super) struct Suspects(Mutex<State>);

#[derive(Default)]
struct State {
    /// The last time at which the cluster was too old for a decline.
    turned_off_at: Option<Instant>,
    /// The setting `max_lost_leases` of each queue.
    limits: BTreeMap<QueueName, u32>,
    /// The unsettled tasks that have lost a lease, with the time of their arrival.
    held: BTreeMap<LeaseId, (Role, Instant)>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Role {
    Ordinary,
    Suspect,
    Declined(Duration),
}

/// The decision about a task. It must be kept until the task is settled.
pub(super) struct Admission {
    suspects: Arc<Suspects>,
    lease: LeaseId,
    role: Role,
    start_delay: Duration,
}

impl Suspects {
    pub(super) fn set_limits(&self, limits: BTreeMap<QueueName, u32>) {
        self.lock().limits.extend(limits);
    }

    pub(super) fn turn_off(&self) {
        self.lock().turned_off_at = Some(Instant::now());
    }

    pub(super) fn admit(self: &Arc<Self>, lease: LeaseId, task: &TaskDocument) -> Admission {
        let mut role = Role::Ordinary;
        if task.lost_leases > 0
            && self.lock().turned_off_at.is_none_or(|at| at.elapsed() > OFF_TIME)
        {
            let mut state = self.lock();
            role = state.role_of(lease, task);
            state.held.insert(lease, (role, Instant::now()));
        }
        // The delays must leave most of a short lease or time limit.
        let times = task.lease.as_ref().zip(task.started_at);
        let duration = times.map(|(lease, start)| lease.expires_at.saturating_since(start));
        let start_delay = START_DELAY.min(duration.unwrap_or_default() / 25);
        Admission { suspects: self.clone(), lease, role, start_delay }
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl State {
    fn role_of(&self, lease: LeaseId, task: &TaskDocument) -> Role {
        let limit = task.max_lost_leases.or_else(|| self.limits.get(&task.queue).copied());
        let is_near = limit.is_some_and(|limit| limit > 0 && task.lost_leases + 2 >= limit);
        let is_suspect = is_near || task.lost_leases >= LOST_LEASES;
        let conflicts = |role| role == Role::Suspect || is_suspect && role == Role::Ordinary;
        match self.held.values().find(|(role, _)| conflicts(*role)) {
            Some((_, since)) => {
                // Tokens are consecutive, so the tasks return at different times.
                let spread = 1.0 + (lease.token.get() % 16) as f64 / 8.0;
                Role::Declined(since.elapsed().clamp(BACKOFF_MIN, BACKOFF_MAX).mul_f64(spread))
            }
            None if is_suspect => Role::Suspect,
            None => Role::Ordinary,
        }
    }

    fn is_declining(&self) -> bool {
        self.held.values().any(|(role, _)| matches!(role, Role::Declined(_)))
    }
}

impl Admission {
    /// Waits until the handler may start, or returns the action that declines the task.
    pub(super) async fn wait(&self) -> Result<(), Action> {
        match self.role {
            Role::Ordinary => Ok(()),
            Role::Suspect => {
                for _ in 0..START_DELAYS_MAX {
                    tokio::time::sleep(self.start_delay).await;
                    if !self.suspects.lock().is_declining() {
                        break;
                    }
                }
                Ok(())
            }
            Role::Declined(backoff) => Err(Action::Nack(NackRequest {
                error: Some(REASON.into()),
                delay_ms: Some(bounded_millis(backoff)),
                decline_ms: Some(bounded_millis(Duration::MAX)),
                ..NackRequest::default()
            })),
        }
    }
}

impl Drop for Admission {
    fn drop(&mut self) {
        self.suspects.lock().held.remove(&self.lease);
    }
}
