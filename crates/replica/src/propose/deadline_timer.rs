//! Moves replicated time past deadlines when no other entry does.

use std::time::Duration;

use tokio_util::sync::CancellationToken;

use super::clock::SharedClock;
use super::proposer::Proposer;
use crate::apply::applier::Applier;
use crate::leadership::leader_watch::LeaderWatch;

/// Time limit for a proposed entry to be applied.
const PROPOSE_TIMEOUT: Duration = Duration::from_secs(5);

/// Pause before the next attempt after a failed proposal.
const RETRY_PAUSE: Duration = Duration::from_millis(100);

/// Maximum time to sleep. Time may move forward to the clocks of a majority, so the remaining time
/// is recalculated at least this often.
const SLEEP_MAX: Duration = Duration::from_secs(1);

/// On the leader, proposes an entry without commands if a deadline has passed and no other entry
/// has moved the time past it.
pub(crate) async fn run(
    applier: Applier,
    clock: SharedClock,
    proposer: Proposer,
    mut leader: LeaderWatch,
    stop: CancellationToken,
) {
    let mut next_deadline = applier.next_deadline();
    while !stop.is_cancelled() {
        let deadline = *next_deadline.borrow_and_update();
        let mut pause = match deadline {
            Some(deadline) if leader.is_this_node() => clock.until(deadline),
            Some(_) | None => SLEEP_MAX,
        };
        if pause.is_zero() {
            if !proposer.brake.is_overdrawn() && proposer.tick(None, PROPOSE_TIMEOUT).await.is_ok()
            {
                continue;
            }
            // For example, another node has become the leader.
            pause = RETRY_PAUSE;
        }
        tokio::select! {
            () = stop.cancelled() => return,
            changed = next_deadline.changed() => if changed.is_err() { return },
            changed = leader.changed() => if changed.is_err() { return },
            () = tokio::time::sleep(pause.clamp(Duration::from_millis(1), SLEEP_MAX)) => {}
        }
    }
}
