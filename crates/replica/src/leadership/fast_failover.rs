//! Replaces a lost leader without waiting for an election timeout. The connections of a dead
//! process close, and a lost machine falls silent. If a majority has lost the leader, the follower with
//! the longest log starts an election as if leadership had been transferred to it. Raft's safety
//! does not depend on timers, so this is safe.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use ferry_store::{Log, LogId};
use ferry_types::{NodeAddress, NodeId};
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use openraft::async_runtime::WatchReceiver;
use openraft::raft::TransferLeaderRequest;
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::{self, Instant};

use super::leader_watch::LeaderWatch;
use super::silence::Silence;
use crate::peer::PeerClient;
use crate::raft::{Raft, convert};

/// Time limit for the answers of the leader and the other voters.
const STATUS_TIMEOUT: Duration = Duration::from_millis(150);

/// Pause before the voters are asked again, if some of them have not noticed the leader's death.
const RETRY_PAUSE: Duration = Duration::from_millis(1);

/// Time that the other voters have once a majority has lost the leader.
const STRAGGLER_TIMEOUT: Duration = Duration::from_millis(20);

/// Time that a fallback candidate waits for the preferred one before it starts an election itself.
const PREFERRED_CANDIDATE_TIMEOUT: Duration = Duration::from_millis(100);

/// Time to wait for the result of an election before this module may start another one. Raft's
/// election timeouts still apply.
const ELECTION_PAUSE: Duration = Duration::from_millis(300);

/// The role of this node in replacing a leader that it has lost.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Candidacy {
    /// Another voter is still in contact with the leader, or too few voters answer. An election
    /// would depose a healthy leader, or fail.
    Forbidden,
    /// No other voter has a longer log, or an equally long log and a larger id.
    Preferred,
    /// Another voter has a longer log, or an equally long log and a larger id.
    Fallback,
}

pub(crate) struct Failover {
    pub(crate) raft: Raft,
    pub(crate) log: Log,
    pub(crate) peers: Arc<PeerClient>,
    pub(crate) leader: LeaderWatch,
    pub(crate) silence: Arc<Silence>,
}

impl Failover {
    /// `disconnects` yields the nodes whose connections have closed.
    pub(crate) async fn run(self, disconnects: mpsc::Receiver<NodeId>) {
        tokio::join!(self.after_disconnects(disconnects), self.after_silence());
    }

    async fn after_disconnects(&self, mut disconnects: mpsc::Receiver<NodeId>) {
        while let Some(node) = disconnects.recv().await {
            if let Some((address, leader)) = self.if_leader(node)
                && is_lost(&self.raft, &self.peers, node, &address).await
                && self.replace(node, leader).await
            {
                while disconnects.try_recv().is_ok() {}
            }
        }
    }

    async fn after_silence(&self) {
        let mut checks = JoinSet::new();
        loop {
            let (node, patience) = self.silence.wait().await;
            let Some((address, leader)) = self.if_leader(node) else { continue };
            let deadline = Instant::now() + self.silence.most.saturating_sub(patience);
            self.replace(node, leader).await;
            while checks.try_join_next().is_some() {}
            if self.if_leader(node).is_none() {
                let (peers, silence) = (self.peers.clone(), self.silence.clone());
                // Raft's timers would have kept a leader that answers by the deadline.
                checks.spawn(time::timeout_at(deadline, async move {
                    while peers.status(node, &address.peer, silence.most).await.is_err() {
                        time::sleep(STATUS_TIMEOUT).await;
                    }
                    tracing::warn!(%node, "the replaced leader had only paused; waiting longer next time");
                    silence.regret(patience);
                }));
            }
        }
    }

    /// If this other node leads, returns its address and a watch for the next change.
    fn if_leader(&self, node: NodeId) -> Option<(NodeAddress, LeaderWatch)> {
        let mut leader = self.leader.clone();
        let (id, address) = leader.current()?;
        (id == node && id != self.peers.handshake.node).then_some((address, leader))
    }

    /// Returns false if an election is forbidden.
    async fn replace(&self, lost: NodeId, mut leader: LeaderWatch) -> bool {
        let own_id = self.peers.handshake.node;
        let candidacy = candidacy(&self.raft, &self.peers, own_id, lost).await;
        // An overloaded leader closes connections and answers late, but its pulse goes on.
        if candidacy == Candidacy::Forbidden || !self.silence.contact.has_lost_leader() {
            return false;
        }
        tracing::info!(leader = %lost, "the leader is not reachable from a majority");
        // The preferred candidate first finishes a write, and then saves its vote.
        let fsyncs = 2 * self.log.last_fsync().max(self.log.disk_wait());
        let patience = PREFERRED_CANDIDATE_TIMEOUT + fsyncs + self.peers.travel_time(lost);
        if candidacy == Candidacy::Preferred
            || time::timeout(patience, leader.changed()).await.is_err()
        {
            start_election(&self.raft, own_id, lost).await;
            // Ends early if a leader is elected.
            let _ = time::timeout(ELECTION_PAUSE, leader.changed()).await;
        }
        true
    }
}

/// Returns true if `leader` does not answer or no longer leads. Returns false if it reports a
/// higher term, because another election has then begun. The kind of failure does not matter: the
/// port of a dead process refuses connections, and the name of a dead container does not resolve.
pub(crate) async fn is_lost(
    raft: &Raft,
    peers: &PeerClient,
    leader: NodeId,
    address: &NodeAddress,
) -> bool {
    let term = raft.server_metrics().borrow_watched().vote.leader_id.term;
    let status = peers.status_within(leader, &address.peer, STATUS_TIMEOUT).await;
    status.is_none_or(|status| !status.leads && status.term <= term)
}

/// Asks the other voters if they have lost the leader as well, and how long their logs are.
pub(crate) async fn candidacy(
    raft: &Raft,
    peers: &PeerClient,
    own_id: NodeId,
    lost_leader: NodeId,
) -> Candidacy {
    let server = raft.server_metrics().borrow_watched().clone();
    let term = server.vote.leader_id.term;
    let membership = server.membership_config.membership();
    let ask = |id: u64| {
        let (address, id) = (membership.get_node(&id)?.address.peer.clone(), NodeId::new(id));
        Some(async move { (id, opinion(peers, id, &address, term).await) })
    };
    let others =
        membership.voter_ids().filter(|id| *id != own_id.get() && *id != lost_leader.get());
    let mut opinions: FuturesUnordered<_> = others.filter_map(ask).collect();
    let mut last_entries = BTreeMap::new();
    loop {
        let agrees =
            |id: &&u64| **id == own_id.get() || last_entries.contains_key(&NodeId::new(**id));
        let mut configs = membership.get_joint_config().iter();
        let has_majority =
            configs.all(|config| config.iter().filter(agrees).count() * 2 > config.len());
        let next = match has_majority {
            true => time::timeout(STRAGGLER_TIMEOUT, opinions.next()).await.ok().flatten(),
            false => opinions.next().await,
        };
        match next {
            Some((id, Opinion::Lost { last })) => _ = last_entries.insert(id, last),
            Some((_, Opinion::Unknown)) => {}
            None if has_majority => break,
            Some((_, Opinion::Heard)) | None => return Candidacy::Forbidden,
        }
    }
    let own = raft.data_metrics().borrow_watched().last_log.map(|id| convert::stored_log_id(&id));
    if last_entries.into_iter().all(|(id, last)| (last, id) < (own, own_id)) {
        Candidacy::Preferred
    } else {
        Candidacy::Fallback
    }
}

/// Another voter's view of the leader.
enum Opinion {
    Lost { last: Option<LogId> },
    Heard,
    Unknown,
}

/// Gives a voter a moment to notice the loss of the leader.
async fn opinion(peers: &PeerClient, voter: NodeId, address: &str, term: u64) -> Opinion {
    let start = Instant::now();
    while let Some(status) = peers.status_within(voter, address, STATUS_TIMEOUT).await {
        if status.has_lost_leader && status.term <= term {
            return Opinion::Lost { last: status.last.map(LogId::from) };
        }
        if start.elapsed() > STATUS_TIMEOUT + peers.travel_time(voter) {
            return Opinion::Heard;
        }
        time::sleep(RETRY_PAUSE.max(start.elapsed() / 8)).await;
    }
    Opinion::Unknown
}

/// Starts an election as if `lost_leader` had transferred leadership, unless there already is a new
/// leader.
async fn start_election(raft: &Raft, own_id: NodeId, lost_leader: NodeId) {
    let server = raft.server_metrics().borrow_watched().clone();
    let is_voter = server.membership_config.voter_ids().any(|id| id == own_id.get());
    if server.current_leader != Some(lost_leader.get()) || !is_voter {
        return;
    }
    tracing::info!(%lost_leader, "starting an election");
    let request = TransferLeaderRequest::new(server.vote, own_id.get(), None);
    if let Err(error) = raft.handle_transfer_leader(request).await {
        tracing::debug!(%error, "consensus has stopped");
    }
}
