//! Ends the sessions of workers that send no heartbeats, while this node leads.

use std::sync::atomic::Ordering;
use std::time::Duration;

use ferry_core::command::{EndSessions, Session};
use ferry_core::{Command, Machine, Proposal, Reply, WorkerView};
use ferry_replica::Replica;
use tokio::time::{Instant, sleep_until};
use tokio_util::sync::CancellationToken;

use super::Workers;

/// Maximum number of workers that are checked at once.
const BATCH_MAX: usize = 1_000;
/// Time limit for a proposal that ends sessions, and the delay before the next attempt.
const TIMEOUT: Duration = Duration::from_secs(1);
/// A worker can register again with a shorter session.
const CHECK_INTERVAL_MAX: Duration = Duration::from_secs(10);

/// Runs until `stop` is cancelled.
pub(super) async fn run(replica: &Replica, workers: &Workers, stop: &CancellationToken) {
    let mut leader = replica.leader();
    let mut was_leader = false;
    loop {
        let is_leader =
            matches!(&*leader.borrow_and_update(), Some((id, _)) if *id == replica.node());
        if is_leader != was_leader {
            was_leader = is_leader;
            leadership_changed(replica, workers, is_leader);
        }
        let next = workers.sessions.next_check().filter(|_| is_leader);
        if next.is_some_and(|at| at <= Instant::now()) {
            check_due(replica, workers).await;
            continue;
        }
        let check_at = next.unwrap_or_else(|| Instant::now() + Duration::from_secs(3_600));
        tokio::select! {
            () = stop.cancelled() => return,
            changed = leader.changed() => if changed.is_err() { return },
            () = workers.sessions.next_check_changed() => {}
            () = sleep_until(check_at) => {}
        }
    }
}

fn leadership_changed(replica: &Replica, workers: &Workers, is_leader: bool) {
    if is_leader {
        let names = |machine: &Machine| -> Vec<Box<str>> {
            machine.workers(None).map(|worker| worker.name.into()).collect()
        };
        let names = replica.view(|_, machine| names(machine));
        workers.sessions.start_leading(names.into_iter());
        workers.wake_scheduler();
    } else {
        workers.streams.close_all();
        workers.sessions.stop_leading();
    }
}

/// Checks the workers whose sessions may have expired, and ends the expired ones.
async fn check_due(replica: &Replica, workers: &Workers) {
    let now = Instant::now();
    let sessions = &workers.sessions;
    let mut expired = Vec::new();
    for worker in sessions.due_checks(now, BATCH_MAX) {
        let session = |machine: &Machine| {
            let view = machine.worker(&worker).filter(WorkerView::is_registered)?;
            Some((view.session, Duration::from_millis(view.settings.session_ms)))
        };
        let Some((session, length)) = replica.view(|_, machine| session(machine)) else {
            sessions.forget(&worker);
            continue;
        };
        match sessions.expires_at(&worker, length, now) {
            Some(at) if at > now => sessions.check_at(&worker, at.min(now + CHECK_INTERVAL_MAX)),
            Some(_) => {
                // The next check finds that the worker is gone, or tries again.
                sessions.check_at(&worker, now + TIMEOUT);
                expired.push(Session { worker: worker.into(), session });
            }
            None => {}
        }
    }
    end_sessions(replica, workers, expired).await;
}

async fn end_sessions(replica: &Replica, workers: &Workers, mut expired: Vec<Session>) {
    while !expired.is_empty() {
        let command = Command::EndSessions(EndSessions { sessions: expired.clone() });
        let proposal = Proposal::from(command);
        let Ok(answer) = replica.propose(proposal, TIMEOUT).await else { return };
        let Ok(Reply::SessionsEnded(ended)) = answer.outcome.result else { return };
        workers.ended.fetch_add(ended.ended.into(), Ordering::Relaxed);
        // A command processes a limited number of sessions.
        let processed = usize::try_from(ended.seen).unwrap_or(usize::MAX).min(expired.len());
        if processed == 0 {
            return;
        }
        for session in expired.drain(..processed) {
            tracing::info!(worker = session.worker, "worker session expired");
            workers.streams.close(&session.worker);
        }
    }
}
