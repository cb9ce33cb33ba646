//! Replaces a dead leader without waiting for an election timeout. The connections of a dead
//! process close, so followers notice at once. If a majority has lost the leader, the follower with
//! the longest log starts an election as if leadership had been transferred to it. Raft's safety
//! does not depend on timers, so this is safe.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use ferry_store::{Log, LogId, Member};
use ferry_types::{NodeAddress, NodeId};
use futures::future::join_all;
use openraft::async_runtime::WatchReceiver;
use openraft::raft::TransferLeaderRequest;
use tokio::sync::mpsc;
use tokio::time::{self, Instant};
use tokio_util::sync::CancellationToken;

use super::leader_watch::LeaderWatch;
use crate::peer::PeerClient;
use crate::raft::{Raft, convert};

/// Time limit for the answers of the leader and the other voters.
const STATUS_TIMEOUT: Duration = Duration::from_millis(150);

/// Pause before the voters are asked again, if some of them have not noticed the leader's death.
const RETRY_PAUSE: Duration = Duration::from_millis(1);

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

/// Starts an election when the leader dies. `disconnects` yields the nodes whose connections have
/// closed.
pub(crate) async fn run(
    raft: Raft,
    log: Log,
    peers: Arc<PeerClient>,
    mut leader: LeaderWatch,
    mut disconnects: mpsc::Receiver<NodeId>,
    stop: CancellationToken,
) {
    let own_id = NodeId::new(*raft.node_id());
    loop {
        let disconnected = tokio::select! {
            () = stop.cancelled() => return,
            disconnected = disconnects.recv() => disconnected,
        };
        let Some(disconnected) = disconnected else { return };
        let Some((id, address)) = leader.current() else { continue };
        if id != disconnected || id == own_id || !is_lost(&raft, &peers, id, &address).await {
            continue;
        }
        let candidacy = candidacy(&raft, &peers, own_id, id).await;
        if candidacy == Candidacy::Forbidden {
            continue;
        }
        tracing::info!(leader = %id, "the leader is not reachable from a majority");
        // The preferred candidate first finishes a write, and then saves its vote.
        let patience = PREFERRED_CANDIDATE_TIMEOUT + 2 * log.last_fsync().max(log.disk_wait());
        if candidacy == Candidacy::Fallback
            && time::timeout(patience, leader.changed()).await.is_ok()
        {
            continue;
        }
        start_election(&raft, own_id, id).await;
        // Ends early if a leader is elected.
        let _ = time::timeout(ELECTION_PAUSE, leader.changed()).await;
        while disconnects.try_recv().is_ok() {}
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
    let status = peers.status(leader, &address.peer, STATUS_TIMEOUT);
    match time::timeout(STATUS_TIMEOUT, status).await {
        Ok(Ok(status)) => !status.leads && status.term <= term,
        Ok(Err(_)) | Err(_) => true,
    }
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
    let others: Vec<(NodeId, &Member)> = membership
        .voter_ids()
        .filter(|id| *id != own_id.get() && *id != lost_leader.get())
        .filter_map(|id| Some((NodeId::new(id), membership.get_node(&id)?)))
        .collect();
    let ask = |(id, member): &(NodeId, &Member)| {
        let (id, address) = (*id, member.address.peer.clone());
        async move {
            // A voter that hangs must not delay the others.
            let status = peers.status(id, &address, STATUS_TIMEOUT);
            Some((id, time::timeout(STATUS_TIMEOUT, status).await.ok()?.ok()?))
        }
    };
    let deadline = Instant::now() + STATUS_TIMEOUT;
    let last_entries: BTreeMap<NodeId, Option<LogId>> = loop {
        let answers: Vec<_> =
            join_all(others.iter().map(ask)).await.into_iter().flatten().collect();
        if answers.iter().all(|(_, status)| status.has_lost_leader && status.term <= term) {
            let last = |status: crate::wire::StatusReply| status.last.map(LogId::from);
            break answers.into_iter().map(|(id, status)| (id, last(status))).collect();
        }
        if Instant::now() > deadline {
            return Candidacy::Forbidden;
        }
        time::sleep(RETRY_PAUSE).await;
    };
    let agrees = |id: &&u64| **id == own_id.get() || last_entries.contains_key(&NodeId::new(**id));
    let mut configs = membership.get_joint_config().iter();
    if !configs.all(|config| config.iter().filter(agrees).count() * 2 > config.len()) {
        return Candidacy::Forbidden;
    }
    let own = raft.data_metrics().borrow_watched().last_log.map(|id| convert::stored_log_id(&id));
    if last_entries.into_iter().all(|(id, last)| (last, id) < (own, own_id)) {
        Candidacy::Preferred
    } else {
        Candidacy::Fallback
    }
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
