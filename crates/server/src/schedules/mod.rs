//! Fires schedules while this node leads.
//!
//! The loop sleeps until the next firing, calculates the one after it, and proposes both. It does
//! not depend on the outcome of a proposal: it reads the state again, and the state machine
//! executes each firing once. So a new leader continues where the previous one stopped.

mod calendar;
mod field;
mod occurrences;
mod plan;
mod zone;

use std::sync::Arc;
use std::time::Duration;

use ferry_core::command::Fire;
use ferry_core::reply::Fired;
use ferry_core::row::{SkipReason, TimeOffset};
use ferry_core::{Command, Proposal, Reply};
use ferry_replica::Replica;
use ferry_types::Timestamp;
use ferry_types::limits::{FIRINGS_PER_LOOK_MAX, FIRINGS_PER_SCHEDULE_MAX};
use futures::future::join_all;
use prometheus::{Histogram, IntCounterVec, Opts};
use tokio::sync::Notify;

use crate::observability::metrics::durations;
use crate::observability::resources::ResourceMonitor;
pub(crate) use calendar::describe;
pub(crate) use occurrences::Occurrences;

/// Time limit for a proposal.
const TIMEOUT: Duration = Duration::from_secs(5);
/// Maximum time to sleep. Replicated time may move forward to the clocks of a majority, so a longer
/// sleep could end too late.
const SLEEP_MAX: Duration = Duration::from_secs(1);
/// Pause after a due schedule turns out to be invalid.
const INVALID_PAUSE: Duration = Duration::from_secs(10);
/// Number of calendars that are checked before other tasks may run.
const CALENDARS_PER_LOOK: usize = 100;
/// Pause while a node is short of disk space or memory.
const SHORTAGE_PAUSE: Duration = Duration::from_secs(1);
/// Pause after all proposals have failed.
const RETRY_PAUSE: Duration = Duration::from_millis(100);
/// The outcome of a firing that was not skipped.
const ENQUEUED: &str = "enqueued";

/// Outcomes of the firings that this node proposed.
pub(crate) struct FiringMetrics {
    pub(crate) outcomes: IntCounterVec,
    pub(crate) lag: Histogram,
}

impl Default for FiringMetrics {
    fn default() -> Self {
        let firings = Opts::new("ferry_schedule_firings_total", "Firings that this node proposed.");
        let outcomes = IntCounterVec::new(firings, &["outcome"]).expect("the options are valid");
        // Prometheus sees no increase in the first value of a series.
        for outcome in SkipReason::ALL.map(SkipReason::as_str).into_iter().chain([ENQUEUED]) {
            outcomes.with_label_values(&[outcome]).reset();
        }
        let help = "Delay in seconds of the firings that created a task.";
        let lag = Histogram::with_opts(durations("ferry_schedule_firing_lag_seconds", help));
        Self { outcomes, lag: lag.expect("the options are valid") }
    }
}

impl FiringMetrics {
    /// Records a firing. Firings that were missed together count as one.
    fn record(&self, fired: &Fired, lag: Duration) {
        let skipped = fired.skipped();
        let outcome = if skipped == SkipReason::None { ENQUEUED } else { skipped.as_str() };
        self.outcomes.with_label_values(&[outcome]).inc();
        if fired.task.is_some() {
            self.lag.observe(lag.as_secs_f64());
        }
    }
}

/// Fires schedules while this node leads and no voter is short of disk space or memory.
pub(crate) async fn run(
    replica: Replica,
    resources: Arc<ResourceMonitor>,
    metrics: Arc<FiringMetrics>,
    next_firing_changed: Arc<Notify>,
) {
    let mut leader = replica.leader();
    // The offset to real time with which all calendars agree.
    let mut planned_with = TimeOffset::default();
    loop {
        let is_leader =
            leader.borrow_and_update().as_ref().is_some_and(|(id, _)| *id == replica.node());
        let offset = replica.time_offset();
        if is_leader && offset != planned_with && move_calendars(&replica, offset).await {
            planned_with = offset;
        }
        let shortage = resources.budget().shortage();
        let sleep = match (is_leader, shortage) {
            (true, None) => fire_due(&replica, &metrics).await,
            (true, Some(_)) => SHORTAGE_PAUSE,
            (false, _) => SLEEP_MAX,
        };
        tokio::select! {
            () = next_firing_changed.notified() => {}
            changed = leader.changed() => if changed.is_err() { return },
            () = tokio::time::sleep(sleep) => {}
        }
    }
}

/// Moves the next firing of each calendar to its real time. Returns false if this has to be repeated.
async fn move_calendars(replica: &Replica, offset: TimeOffset) -> bool {
    // A new leader may not have applied all schedules yet.
    let mut is_complete = replica.linearize(TIMEOUT).await.is_ok();
    let mut after: Option<String> = None;
    while is_complete {
        let (schedules, applied_at) = replica.view(|_, machine| {
            let names = machine.schedule_names(after.as_deref()).take(CALENDARS_PER_LOOK);
            let schedules: Vec<_> = names.filter_map(|(name, _)| machine.schedule(name)).collect();
            (schedules, machine.now())
        });
        let Some(last) = schedules.last() else { break };
        after = Some(last.name.to_string());
        let now = replica.now().max(applied_at);
        let moves = schedules.into_iter().filter_map(|view| plan::plan_move(view, now, offset));
        let results = join_all(moves.map(|fire| propose(replica, fire))).await;
        is_complete = results.iter().all(Option::is_some);
        tokio::task::yield_now().await;
    }
    is_complete
}

/// Returns `None` if the command has failed or was rejected.
async fn propose(replica: &Replica, fire: Fire) -> Option<Fired> {
    let proposal = Proposal::from(Command::Fire(fire));
    let reply = replica.propose(proposal, TIMEOUT).await.ok()?.outcome.result.ok()?;
    if let Reply::Fired(fired) = reply { Some(fired) } else { None }
}

/// Proposes the due firings. Returns the time to wait before the next call.
async fn fire_due(replica: &Replica, metrics: &FiringMetrics) -> Duration {
    let now = replica.now();
    let due = due_firings(replica, now);
    if due.is_empty() {
        return match replica.view(|_, machine| machine.next_firing()) {
            Some(at) if at > now => replica.until(at).clamp(Duration::from_millis(1), SLEEP_MAX),
            // The due schedule is invalid. `due_firings` has logged this.
            Some(_) => INVALID_PAUSE,
            None => SLEEP_MAX,
        };
    }
    let proposals = due.into_iter().map(|fire| async {
        let at = Timestamp::from_millis(fire.last_ms);
        let result = propose(replica, fire).await;
        if let Some(fired) = &result {
            metrics.record(fired, replica.now().saturating_since(at));
        }
        result.is_some()
    });
    let succeeded = join_all(proposals).await;
    if succeeded.contains(&true) { Duration::ZERO } else { RETRY_PAUSE }
}

/// Returns the due firings in the order in which they must be applied.
fn due_firings(replica: &Replica, now: Timestamp) -> Vec<Fire> {
    let schedules = replica.view(|_, machine| machine.due_schedules(now, FIRINGS_PER_LOOK_MAX));
    let offset = replica.time_offset();
    let mut firings = Vec::new();
    for schedule in schedules {
        let remaining = FIRINGS_PER_LOOK_MAX - firings.len();
        match plan::plan_firings(&schedule, now, remaining.min(FIRINGS_PER_SCHEDULE_MAX), offset) {
            Ok(planned) => firings.extend(planned),
            Err(error) => {
                tracing::warn!(schedule = schedule.name.as_str(), %error, "schedule is invalid");
            }
        }
    }
    firings
}
