//! Lets elections succeed although a vote takes longer than the election timeout to reach the disk.
//!
//! openraft discards late votes. A candidate whose majority comes too late therefore asks for the
//! votes of the next term in advance. When it campaigns again, they are on disk and come at once.
//! Only openraft counts votes, so nothing here affects safety.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use ferry_store::Vote;
use ferry_types::NodeId;
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use openraft::ServerState;
use openraft::async_runtime::WatchReceiver;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};

use super::disk_watch::STOP_AFTER;
use crate::peer::PeerClient;
use crate::raft::{Raft, convert};
use crate::wire::{Body, VoteRequest};

/// After a slow vote, a node gives the others this many times as long for theirs.
const PATIENCE_VOTES: u32 = 3;
const PATIENCE_MAX: Duration = Duration::from_secs(6);

pub(crate) struct SlowElections {
    raft: Raft,
    peers: Arc<PeerClient>,
    /// Time for which openraft waits for a vote.
    vote_timeout: Duration,
    holds: Mutex<isize>,
}

/// Keeps the election timeout from starting another election.
struct Hold<'a>(&'a SlowElections);

impl Drop for Hold<'_> {
    fn drop(&mut self) {
        self.0.count_holds(-1);
    }
}

impl SlowElections {
    pub(crate) fn new(raft: Raft, peers: Arc<PeerClient>, vote_timeout: Duration) -> Self {
        Self { raft, peers, vote_timeout, holds: Mutex::new(0) }
    }

    pub(crate) async fn run(self, is_voting: watch::Receiver<bool>) {
        tokio::join!(self.wait_after_slow_votes(is_voting), self.watch_candidacies());
    }

    async fn wait_after_slow_votes(&self, mut is_voting: watch::Receiver<bool>) -> Option<()> {
        let mut becomes = async |value| is_voting.wait_for(|it| *it == value).await.ok().map(drop);
        loop {
            becomes(true).await?;
            let _hold = self.hold();
            loop {
                let start = Instant::now();
                becomes(false).await?;
                let patience = PATIENCE_MAX.min(PATIENCE_VOTES * start.elapsed());
                let Ok(next) = timeout(patience, becomes(true)).await else { break };
                next?;
            }
        }
    }

    async fn watch_candidacies(&self) -> Option<()> {
        let mut metrics = self.raft.server_metrics();
        loop {
            let server = metrics.borrow_watched().clone();
            if server.state == ServerState::Candidate {
                tokio::select! {
                    biased;
                    changed = metrics.changed() => {
                        changed.ok()?;
                        continue;
                    }
                    () = self.repeat_if_late(convert::stored_vote(&server.vote)) => {}
                }
            }
            metrics.changed().await.ok()?;
        }
    }

    async fn repeat_if_late(&self, vote: Vote) {
        let start = Instant::now();
        sleep(self.vote_timeout / 2).await;
        let _hold = self.hold();
        if self.has_majority(vote).await && start.elapsed() > self.vote_timeout {
            tracing::warn!(waited = ?start.elapsed(), "the votes came too late, probably from slow disks; asking again");
            if self.has_majority(Vote { term: vote.term + 1, ..vote }).await {
                // An error means that consensus has stopped.
                let _ = self.raft.trigger().elect(false).await;
            }
        }
    }

    /// Asks the other voters, and waits until enough of them have the vote on disk.
    async fn has_majority(&self, vote: Vote) -> bool {
        let server = self.raft.server_metrics().borrow_watched().clone();
        let last = self.raft.data_metrics().borrow_watched().last_log;
        let last = last.map(|id| convert::stored_log_id(&id).into());
        let request = VoteRequest { vote: vote.into(), last, is_transfer: false };
        let membership = server.membership_config.membership();
        let mut answers = FuturesUnordered::new();
        for id in membership.voter_ids().filter(|id| *id != server.id) {
            answers.extend(
                membership
                    .get_node(&id)
                    .map(|it| self.ask(NodeId::new(id), &it.address.peer, request)),
            );
        }
        let mut granted = BTreeSet::from([server.id]);
        while let Some(voter) = answers.next().await {
            granted.extend(voter.map(NodeId::get));
            let mut configs = membership.get_joint_config().iter();
            if configs.all(|voters| voters.intersection(&granted).count() * 2 > voters.len()) {
                return true;
            }
        }
        false
    }

    /// Returns the voter if it grants the vote. Waits for as long as it answers other requests.
    async fn ask(&self, voter: NodeId, address: &str, request: VoteRequest) -> Option<NodeId> {
        let status =
            || timeout(self.vote_timeout, self.peers.status(voter, address, self.vote_timeout));
        // Replaces a stale connection.
        status().await.ok()?.ok()?;
        let lost = async {
            while let Ok(Ok(_)) = status().await {
                sleep(self.vote_timeout).await;
            }
        };
        tokio::select! {
            biased;
            reply = self.peers.call(voter, address, Body::Vote(request), STOP_AFTER) => {
                matches!(reply, Ok(Body::Voted(reply)) if reply.granted).then_some(voter)
            }
            () = lost => None,
        }
    }

    fn hold(&self) -> Hold<'_> {
        self.count_holds(1);
        Hold(self)
    }

    fn count_holds(&self, change: isize) {
        let mut holds = self.holds.lock().expect("nothing panics while holding the lock");
        *holds += change;
        self.raft.runtime_config().elect(*holds == 0);
    }
}
