//! Detects a node whose state differs from the state of the other nodes.
//!
//! 1. At the first entry of every interval of replicated time, each node hashes its state. This is
//!    the same entry on all nodes.
//! 2. The leader asks the voters for their digests and logs the digest of the majority, even if its
//!    own digest differs.
//! 3. A node with a different digest stops, and does not start again with this state.

use std::sync::Arc;
use std::time::Duration;

use ferry_core::command::DigestAt;
use ferry_store::{State, StoreError};
use ferry_types::{LogIndex, NodeId, Timestamp};
use futures::future::join_all;
use openraft::async_runtime::WatchReceiver;
use tokio::sync::{Semaphore, watch};
use tokio_util::sync::CancellationToken;

use crate::background::FailStop;
use crate::leadership::leader_watch::LeaderWatch;
use crate::peer::PeerClient;
use crate::propose::proposer::Proposer;
use crate::raft::Raft;

/// Time limit for the answers of other nodes, and the pause before they are asked again, because
/// they may still be hashing.
const STATUS_INTERVAL: Duration = Duration::from_millis(500);

/// Time to wait until the digest is logged.
const PROPOSE_TIMEOUT: Duration = Duration::from_secs(5);

type DigestReceiver = watch::Receiver<Option<DigestAt>>;

#[derive(Clone)]
pub(crate) struct CheckedDigests {
    /// The latest digest of this node.
    pub(crate) own: DigestReceiver,
    /// The latest digest of the majority, from the log.
    pub(crate) majority: DigestReceiver,
}

/// Hashes the state at regular intervals. Used by the apply thread.
pub(crate) struct StateChecks {
    interval_ms: u64,
    own: watch::Sender<Option<DigestAt>>,
    pub(crate) majority: watch::Sender<Option<DigestAt>>,
    /// Limits hashing to one digest at a time. After a restart, the node may apply the entries of
    /// many intervals within a second.
    hashing: Arc<Semaphore>,
    fail_stop: FailStop,
}

impl StateChecks {
    pub(crate) fn new(interval: Duration, fail_stop: FailStop) -> (Self, CheckedDigests) {
        let interval_ms = u64::try_from(interval.as_millis()).unwrap_or(u64::MAX).max(1);
        let (own, majority) = (watch::Sender::new(None), watch::Sender::new(None));
        let digests = CheckedDigests { own: own.subscribe(), majority: majority.subscribe() };
        let hashing = Arc::new(Semaphore::new(1));
        (Self { interval_ms, own, majority, hashing, fail_stop }, digests)
    }

    /// Returns true if an interval has ended between two times. The first entry of a cluster does
    /// not end an interval.
    pub(crate) fn is_due(&self, before: Timestamp, now: Timestamp) -> bool {
        let interval = |at: Timestamp| at.as_millis() / self.interval_ms;
        before != Timestamp::default() && interval(before) != interval(now)
    }

    /// Starts hashing the state in the background, unless the previous digest is still being
    /// calculated. `index` is the last entry in the state.
    pub(crate) fn hash(&self, state: &State, index: LogIndex) {
        let Ok(permit) = self.hashing.clone().try_acquire_owned() else { return };
        let (own, fail_stop) = (self.own.clone(), self.fail_stop.clone());
        let done = move |sum: Result<[u8; 32], StoreError>| {
            match sum {
                Ok(sum) => {
                    let sha256 = sum.to_vec().into();
                    own.send_replace(Some(DigestAt { index: index.get(), sha256 }));
                }
                Err(error) => fail_stop.stop_at(&error),
            }
            drop(permit);
        };
        if let Err(error) = state.digest(done) {
            tracing::error!(%error, "cannot start a thread for a state digest");
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Comparison {
    /// The digests are equal, or there is nothing to compare.
    Equal,
    /// The majority's digest for this node's latest check is not in the log yet.
    Pending,
    Different,
}

fn compare(own: Option<&DigestAt>, majority: Option<&DigestAt>) -> Comparison {
    match (own, majority) {
        (None, _) => Comparison::Equal,
        (Some(own), Some(majority)) if own.index == majority.index => {
            if own == majority {
                Comparison::Equal
            } else {
                Comparison::Different
            }
        }
        (Some(own), Some(majority)) if own.index < majority.index => Comparison::Equal,
        (Some(_), _) => Comparison::Pending,
    }
}

/// Returns the digest that more than half of the voters have.
fn majority_of(voters: usize, digests: &[DigestAt]) -> Option<&DigestAt> {
    let count = |digest: &DigestAt| digests.iter().filter(|other| *other == digest).count();
    digests.iter().find(|digest| count(digest) > voters / 2)
}

/// Compares this node's digests with the majority's digests in the log. On the leader, also
/// determines the majority's digests and logs them.
pub(crate) struct DivergenceMonitor {
    pub(crate) raft: Raft,
    pub(crate) peers: Arc<PeerClient>,
    pub(crate) leader: LeaderWatch,
    pub(crate) proposer: Proposer,
    pub(crate) state: State,
    pub(crate) digests: CheckedDigests,
    pub(crate) fail_stop: FailStop,
}

impl DivergenceMonitor {
    pub(crate) async fn run(mut self, stop: CancellationToken) {
        let mut reported = None;
        loop {
            let own = self.digests.own.borrow_and_update().clone();
            let majority = self.digests.majority.borrow_and_update().clone();
            let comparison = compare(own.as_ref(), majority.as_ref());
            let must_log = comparison == Comparison::Pending && self.leader.is_this_node();
            if let Some(own) = own {
                if comparison == Comparison::Different {
                    return self.stop_node(own.index).await;
                }
                if must_log && self.log_majority(&own).await && reported != Some(own.index) {
                    tracing::error!(index = own.index, "the states of the nodes differ");
                    reported = Some(own.index);
                }
            }
            let changed = tokio::select! {
                () = stop.cancelled() => return,
                () = tokio::time::sleep(STATUS_INTERVAL), if must_log => Ok(()),
                changed = self.digests.own.changed() => changed,
                changed = self.digests.majority.changed() => changed,
                changed = self.leader.changed() => changed,
            };
            if changed.is_err() {
                return;
            }
        }
    }

    /// Asks the voters for their digests and logs the digest of the majority. Returns true if a
    /// voter's digest differs from this node's digest.
    async fn log_majority(&self, own: &DigestAt) -> bool {
        let server = self.raft.server_metrics().borrow_watched().clone();
        let (own_id, membership) = (server.id, server.membership_config.membership());
        let voters: Vec<u64> = membership.voter_ids().collect();
        let ask = |id: &u64| {
            let (id, address) =
                (*id, membership.get_node(id).map(|node| node.address.peer.clone()));
            async move {
                if id == own_id {
                    return Some(own.clone());
                }
                let address = address?;
                let status = self.peers.status(NodeId::new(id), &address, STATUS_INTERVAL);
                status.await.ok()?.digest.filter(|digest| digest.index == own.index)
            }
        };
        let digests: Vec<_> =
            join_all(voters.iter().map(ask)).await.into_iter().flatten().collect();
        if let Some(majority) = majority_of(voters.len(), &digests)
            && let Err(error) = self.proposer.tick(Some(majority.clone()), PROPOSE_TIMEOUT).await
        {
            tracing::debug!(%error, "the digest of the majority is not in the log yet");
        }
        digests.iter().any(|digest| digest != own)
    }

    async fn stop_node(&self, index: u64) {
        let state = self.state.clone();
        let what = format!("its digest at entry {index} differs from that of the majority");
        match tokio::task::spawn_blocking(move || state.mark_corrupt(&what)).await {
            Ok(error) => self.fail_stop.stop(error),
            Err(error) => self.fail_stop.stop(error),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn digest(index: u64, sum: u8) -> DigestAt {
        DigestAt { index, sha256: vec![sum].into() }
    }

    #[test]
    fn digests_of_the_same_entry_are_compared() {
        let own = digest(5, 1);
        let comparison = |majority: Option<DigestAt>| compare(Some(&own), majority.as_ref());
        assert_eq!(comparison(None), Comparison::Pending);
        assert_eq!(comparison(Some(digest(4, 2))), Comparison::Pending);
        assert_eq!(comparison(Some(digest(5, 1))), Comparison::Equal);
        assert_eq!(comparison(Some(digest(5, 2))), Comparison::Different);
        assert_eq!(comparison(Some(digest(6, 2))), Comparison::Equal);
        assert_eq!(compare(None, Some(&own)), Comparison::Equal);
    }

    #[test]
    fn a_majority_is_more_than_half_of_all_voters() {
        let [one, two, three] = [1, 2, 3].map(|sum| digest(5, sum));
        let majority = |voters, digests: &[&DigestAt]| {
            let digests: Vec<_> = digests.iter().copied().cloned().collect();
            majority_of(voters, &digests).cloned()
        };
        assert_eq!(majority(1, &[&one]), Some(one.clone()));
        assert_eq!(majority(2, &[&one, &two]), None);
        assert_eq!(majority(3, &[&one, &two]), None);
        assert_eq!(majority(3, &[&one, &two, &two]), Some(two.clone()));
        assert_eq!(majority(4, &[&one, &one, &two, &two]), None);
        assert_eq!(majority(5, &[&one, &two, &two, &three]), None);
        assert_eq!(majority(5, &[&two, &one, &two, &two]), Some(two.clone()));
    }

    #[test]
    fn a_check_is_due_when_an_interval_ends() {
        let (checks, _) = StateChecks::new(Duration::from_secs(1), FailStop::new());
        let is_due = |before, now| {
            checks.is_due(Timestamp::from_millis(before), Timestamp::from_millis(now))
        };
        assert!(!is_due(1_000, 1_999) && is_due(1_999, 2_000) && is_due(1_000, 9_000));
        assert!(!is_due(0, 9_000), "the first entry of a cluster does not end an interval");
    }
}
