//! Manages registered workers while this node leads: ends their sessions, assigns tasks to them,
//! and sends the assignments.
//!
//! 1. Heartbeats are kept in the leader's memory. They write nothing to the log, however many
//!    workers there are.
//! 2. A new leader starts a full session for each worker when it is elected. So no session ends
//!    early, and no session expires more than one session length too late (G8).
//! 3. `apply` decides which assignments become leases. Only these are sent to the workers.
//! 4. Each new stream begins with the worker's current leases. This includes leases whose
//!    assignment was never sent, for example because the leader changed.

mod assignment_stream;
mod new_code;
mod pending_settlements;
mod plan_assignments;
mod pollers;
mod projected_capacity;
mod scheduler;
mod session_expiry;
mod sessions;
mod streams;

use std::sync::atomic::AtomicU64;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use ferry_core::Command;
use ferry_replica::Replica;
use ferry_scheduler::Paces;
use tokio::sync::Notify;
use tokio_util::sync::CancellationToken;

pub(crate) use assignment_stream::{AssignmentStream, StreamFormat};
use pending_settlements::PendingSettlements;
pub(crate) use pending_settlements::SettlementGuard;
pub(crate) use plan_assignments::SEALING_LABEL;
pub(crate) use pollers::Poller;
use pollers::Pollers;
use sessions::Sessions;
use streams::Streams;

/// State of workers that is not replicated.
#[derive(Default)]
pub(crate) struct Workers {
    pub(crate) sessions: Sessions,
    pub(crate) streams: Streams,
    pub(crate) pollers: Pollers,
    /// Assignments by this node that became leases.
    pub(crate) assigned: AtomicU64,
    /// Assignments by this node that `apply` rejected.
    pub(crate) rejected: AtomicU64,
    /// Sessions that this node ended.
    pub(crate) ended: AtomicU64,
    settlements: PendingSettlements,
    /// Durations of tasks, by type and worker.
    durations: Mutex<Paces>,
    /// Notified when there may be something to assign.
    scheduler_wakeup: Notify,
}

impl Workers {
    /// Does nothing while no worker has a stream, as on a follower.
    pub(crate) fn wake_scheduler(&self) {
        if self.streams.len() > 0 {
            self.scheduler_wakeup.notify_one();
        }
    }

    /// Announces the leases that a `Settle` command will end, so that their workers can get new
    /// tasks sooner. Returns `None` if there are none or no worker has a stream. Wake the scheduler
    /// after proposing the command.
    pub(crate) fn announce_settlements(&self, command: &Command) -> Option<SettlementGuard<'_>> {
        let Command::Settle(settle) = command else { return None };
        if self.streams.len() == 0 { None } else { self.settlements.announce(&settle.items) }
    }

    /// Records how long a worker took for a task. All nodes do this, so that a new leader knows the
    /// durations.
    pub(crate) fn record_duration(&self, worker: &str, task_type: &str, duration: Duration) {
        let millis = u64::try_from(duration.as_millis()).unwrap_or(u64::MAX);
        self.durations().note(task_type, worker, millis);
    }

    /// Drops the durations of a worker that is no longer registered.
    pub(crate) fn forget(&self, worker: &str) {
        self.durations().forget(worker);
    }

    fn durations(&self) -> MutexGuard<'_, Paces> {
        // Durations are hints, so a partial change by a thread that panicked does no harm.
        self.durations.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Ends sessions and assigns tasks whenever this node leads, until `stop` is cancelled.
pub(crate) async fn run(
    replica: Replica,
    workers: Arc<Workers>,
    may_lease: impl Fn() -> bool,
    stop: CancellationToken,
) {
    let expiry = session_expiry::run(&replica, &workers, &stop);
    let scheduler = scheduler::run(&replica, &workers, &may_lease, &stop);
    futures::join!(expiry, scheduler, new_code::run(&replica, &may_lease, &stop));
}
