//! Lets elections succeed although a vote takes longer than the election timeout to reach the disk.
//!
//! openraft discards late votes. A candidate whose majority comes too late therefore asks for the
//! votes of the next term in advance. When it campaigns again, they are on disk and come at once.
//! Only openraft counts votes, so nothing here affects safety.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, MutexGuard};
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
    holds: Mutex<Vec<Reason>>,
}

#[derive(Clone, Copy, PartialEq)]
enum Reason {
    OwnVote,
    OtherCandidate,
}

/// Keeps the election timeout from starting another election.
struct Hold<'a>(&'a SlowElections, Reason);

impl Drop for Hold<'_> {
    fn drop(&mut self) {
        let mut holds = self.0.holds();
        if let Some(at) = holds.iter().position(|it| *it == self.1) {
            holds.remove(at);
        }
        self.0.raft.runtime_config().elect(holds.is_empty());
    }
}

impl SlowElections {
    pub(crate) fn new(raft: Raft, peers: Arc<PeerClient>, vote_timeout: Duration) -> Self {
        Self { raft, peers, vote_timeout, holds: Mutex::default() }
    }

    pub(crate) fn is_campaigning(&self) -> bool {
        self.holds().contains(&Reason::OwnVote)
    }

    /// Gives the leader's successor the time to finish its writes and to save its vote.
    pub(crate) fn expect_transfer(self: &Arc<Self>, fsync: Duration) {
        let elections = self.clone();
        tokio::spawn(async move {
            let _hold = elections.hold(Reason::OtherCandidate);
            sleep(PATIENCE_MAX.min(PATIENCE_VOTES * fsync)).await;
        });
    }

    pub(crate) async fn run(self: Arc<Self>, is_voting: watch::Receiver<bool>) {
        tokio::join!(self.wait_after_slow_votes(is_voting), self.watch_candidacies());
    }

    async fn wait_after_slow_votes(&self, mut is_voting: watch::Receiver<bool>) -> Option<()> {
        let mut becomes = async |value| is_voting.wait_for(|it| *it == value).await.ok().map(drop);
        loop {
            becomes(true).await?;
            let _hold = self.hold(Reason::OwnVote);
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
            let vote = convert::stored_vote(&server.vote);
            let support = async {
                if server.state == ServerState::Candidate {
                    self.repeat_if_late(vote).await;
                } else if let Some(candidate) = server
                    .membership_config
                    .get_node(&vote.node.get())
                    .filter(|_| vote.node.get() != server.id)
                {
                    self.wait_for_candidate(vote.node, &candidate.address.peer).await;
                }
            };
            if !vote.committed {
                tokio::select! {
                    biased;
                    changed = metrics.changed() => {
                        changed.ok()?;
                        continue;
                    }
                    () = support => {}
                }
            }
            metrics.changed().await.ok()?;
        }
    }

    /// A voter with a fast disk would otherwise campaign while its candidate waits for slow ones.
    async fn wait_for_candidate(&self, candidate: NodeId, address: &str) {
        let (_hold, pause) = (self.hold(Reason::OtherCandidate), self.vote_timeout / 2);
        sleep(pause).await;
        while let Ok(Ok(status)) =
            timeout(pause, self.peers.status(candidate, address, pause)).await
            && status.is_campaigning
        {
            sleep(pause).await;
        }
    }

    async fn repeat_if_late(&self, vote: Vote) {
        let start = Instant::now();
        let _hold = self.hold(Reason::OwnVote);
        sleep(self.vote_timeout / 2).await;
        if self.has_majority(vote).await && start.elapsed() > self.vote_timeout {
            tracing::warn!(waited = ?start.elapsed(), "the votes came too late, probably from slow disks; asking again");
            if self.has_majority(Vote { term: vote.term + 1, ..vote }).await {
                // An error means that consensus has stopped.
                let _ = self.raft.trigger().elect(false).await;
                // Until the new vote is being saved.
                sleep(self.vote_timeout / 2).await;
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

    fn hold(&self, reason: Reason) -> Hold<'_> {
        let mut holds = self.holds();
        holds.push(reason);
        self.raft.runtime_config().elect(false);
        Hold(self, reason)
    }

    fn holds(&self) -> MutexGuard<'_, Vec<Reason>> {
        self.holds.lock().expect("nothing panics while holding the lock")
    }
}
