//! Holds openraft's election timer while another election would only do harm.
//!
//! A vote can take longer than the election timeout to reach the disk, and so can a heartbeat of an
//! overloaded leader. Nothing here affects safety.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use ferry_types::NodeId;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};

use super::disk_watch::STOP_AFTER;
use super::silence::Silence;
use crate::peer::PeerClient;
use crate::raft::{Raft, Role, convert};
use crate::wire::Body;

/// After a slow vote, a node gives the others this many times as long for theirs.
const PATIENCE_VOTES: u32 = 3;
const PATIENCE_MAX: Duration = Duration::from_secs(6);

pub(crate) struct SlowElections {
    peers: Arc<PeerClient>,
    /// The shortest time until openraft begins another election.
    vote_timeout: Duration,
    holds: watch::Sender<Vec<Reason>>,
    silent_until: watch::Sender<Option<Instant>>,
}

#[derive(Clone, Copy, PartialEq)]
enum Reason {
    OwnVote,
    OtherCandidate,
    LiveLeader,
}

/// Keeps the election timeout from starting another election.
struct Hold<'a>(&'a SlowElections, Reason);

impl Drop for Hold<'_> {
    fn drop(&mut self) {
        self.0.holds.send_modify(|holds| {
            if let Some(at) = holds.iter().position(|it| *it == self.1) {
                holds.remove(at);
            }
        });
    }
}

impl SlowElections {
    pub(crate) fn new(peers: Arc<PeerClient>, vote_timeout: Duration) -> Self {
        Self {
            peers,
            vote_timeout,
            holds: watch::Sender::default(),
            silent_until: watch::Sender::default(),
        }
    }

    /// Makes this leader fall silent, so that the others elect one of them.
    pub(super) fn give_way(&self, time: Duration) {
        self.silent_until.send_replace(Some(Instant::now() + time));
    }

    pub(crate) fn gives_way(&self) -> bool {
        self.silent_until.borrow().is_some_and(|it| Instant::now() < it)
    }

    pub(crate) fn is_campaigning(&self) -> bool {
        self.holds.borrow().contains(&Reason::OwnVote)
    }

    /// Gives the leader's successor the time to finish its writes and to save its vote.
    pub(crate) fn expect_transfer(self: &Arc<Self>, fsync: Duration) {
        let elections = self.clone();
        tokio::spawn(async move {
            let _hold = elections.hold(Reason::OtherCandidate);
            sleep(PATIENCE_MAX.min(PATIENCE_VOTES * fsync)).await;
        });
    }

    /// Asks for a vote, and waits for as long as the voter answers other requests.
    pub(crate) async fn ask(
        &self,
        voter: NodeId,
        address: &str,
        request: Body,
    ) -> io::Result<Body> {
        let call = |limit| self.peers.call(voter, address, request.clone(), limit);
        let status = || self.peers.status_within(voter, address, self.vote_timeout);
        let patiently = async {
            sleep(self.vote_timeout / 2).await;
            let _hold = self.hold(Reason::OwnVote);
            // Replaces a stale connection.
            status().await?;
            let lost = async {
                while status().await.is_some() {
                    sleep(self.vote_timeout).await;
                }
            };
            tokio::select! {
                biased;
                reply = call(STOP_AFTER) => reply.ok(),
                () = lost => None,
            }
        };
        tokio::select! {
            Ok(reply) = call(self.vote_timeout) => Ok(reply),
            Some(reply) = patiently => Ok(reply),
            else => Err(io::Error::other("the voter does not answer")),
        }
    }

    pub(crate) async fn run(
        self: Arc<Self>,
        raft: Raft,
        role: watch::Receiver<Role>,
        silence: Arc<Silence>,
        is_voting: watch::Receiver<bool>,
    ) {
        let mut holds = self.holds.subscribe();
        holds.mark_changed();
        let apply = async {
            while holds.changed().await.is_ok() {
                raft.runtime_config().elect(holds.borrow().is_empty());
            }
        };
        tokio::join!(
            self.wait_after_slow_votes(is_voting),
            self.watch_candidacies(role),
            self.wait_for_live_leaders(&silence),
            apply
        );
    }

    async fn wait_for_live_leaders(&self, silence: &Silence) {
        let mut hold = None;
        loop {
            hold = silence
                .vouches_for_leader()
                .then(|| hold.unwrap_or_else(|| self.hold(Reason::LiveLeader)));
            sleep(self.vote_timeout / 2).await;
        }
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

    async fn watch_candidacies(&self, mut role: watch::Receiver<Role>) -> Option<()> {
        loop {
            let server = role.borrow_and_update().clone();
            let vote = convert::stored_vote(&server.vote);
            let support = async {
                if let Some(candidate) = server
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
                    changed = role.changed() => {
                        changed.ok()?;
                        continue;
                    }
                    () = support => {}
                }
            }
            role.changed().await.ok()?;
        }
    }

    /// A voter with a fast disk would otherwise campaign while its candidate waits for slow ones.
    async fn wait_for_candidate(&self, candidate: NodeId, address: &str) {
        let (_hold, pause) = (self.hold(Reason::OtherCandidate), self.vote_timeout / 2);
        sleep(pause).await;
        while self
            .peers
            .status_within(candidate, address, pause)
            .await
            .is_some_and(|it| it.is_campaigning)
        {
            sleep(pause).await;
        }
    }

    fn hold(&self, reason: Reason) -> Hold<'_> {
        self.holds.send_modify(|holds| holds.push(reason));
        Hold(self, reason)
    }
}
