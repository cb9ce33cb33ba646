//! Keeps a task that crashes its workers from taking other tasks with it.
//!
//! A task that has lost several leases is a suspect. It does not run beside any other task that has
//! lost one. `docs/guides/deploys.md` has the rule, which all libraries share.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use ferry_api::{Action, TaskDocument};
use ferry_types::LeaseId;
use tokio::time::Instant;

use super::Registration;
use super::running_task::{bounded_millis, lease_duration};
use super::settling::unstarted;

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
    pub(super) fn turn_off(&self) {
        self.lock().turned_off_at = Some(Instant::now());
    }

    /// Returns `None` if the rule does not apply to the task.
    pub(super) fn admit(
        self: &Arc<Self>,
        lease: LeaseId,
        task: &TaskDocument,
        registration: &Registration,
    ) -> Option<Admission> {
        let mut state = self.lock();
        if task.lost_leases == 0 || state.turned_off_at.is_some_and(|at| at.elapsed() <= OFF_TIME) {
            return None;
        }
        let role = state.role_of(lease, task, registration.max_lost_leases(task));
        state.held.insert(lease, (role, Instant::now()));
        // The delays must leave most of a short lease or time limit.
        let start_delay = START_DELAY.min(lease_duration(task) / 25);
        Some(Admission { suspects: self.clone(), lease, role, start_delay })
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl State {
    fn role_of(&self, lease: LeaseId, task: &TaskDocument, limit: Option<u32>) -> Role {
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
    pub(super) async fn wait(&self) -> Option<Action> {
        match self.role {
            Role::Ordinary => None,
            Role::Suspect => {
                for _ in 0..START_DELAYS_MAX {
                    tokio::time::sleep(self.start_delay).await;
                    if !self.suspects.lock().is_declining() {
                        break;
                    }
                }
                None
            }
            Role::Declined(delay) => Some(unstarted(bounded_millis(delay), Some(REASON.into()))),
        }
    }
}

impl Drop for Admission {
    fn drop(&mut self) {
        self.suspects.lock().held.remove(&self.lease);
    }
}
