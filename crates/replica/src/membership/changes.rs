//! Adding and removing nodes.

use std::collections::BTreeSet;
use std::io::ErrorKind;
use std::sync::Arc;
use std::time::Duration;

use ferry_store::Member;
use ferry_types::{NodeAddress, NodeId};
use futures::stream::{FuturesUnordered, StreamExt};
use openraft::ChangeMembers;
use openraft::async_runtime::WatchReceiver;
use openraft::errors::{ChangeMembershipError, ClientWriteError, RaftError};
use tokio::time::{self, Instant};

use super::status::STATUS_TIMEOUT;
use crate::peer::PeerClient;
use crate::raft::{Config, Raft};
use crate::wire::StatusReply;
use crate::{AdminError, Replica};

/// Time limit for a new node's answer, and pause before it is asked again.
const CONTACT_INTERVAL: Duration = Duration::from_millis(100);

/// Time for which a removal waits for the remaining voters to catch up.
const CATCH_UP_TIME: Duration = Duration::from_secs(5);

/// Time for which a request may make the second step of its change itself.
const SECOND_STEP_TIME: Duration = Duration::from_secs(1);

impl Replica {
    /// Adds a voter. The node first catches up as a learner. Only the leader can add nodes. After a
    /// timeout, call this again to continue.
    ///
    /// The leader contacts the node before it changes the membership. This rejects nodes of other
    /// clusters, nodes with another id, ids that were used with another disk, and nodes that cannot
    /// read the format level of the cluster.
    ///
    /// # Errors
    /// See [`AdminError`].
    pub async fn add_node(
        &self,
        id: NodeId,
        address: NodeAddress,
        timeout: Duration,
    ) -> Result<(), AdminError> {
        let (raft, peers) = (&self.inner.raft, &self.inner.reads.peers);
        let membership = raft.server_metrics().borrow_watched().membership_config.clone();
        if membership.get_node(&id.get()).is_some_and(|known| known.address != address) {
            return Err(AdminError::AlreadyExists { id });
        }
        let voter = BTreeSet::from([id.get()]);
        if membership.voter_ids().any(|known| known == id.get()) {
            let is_joint = membership.membership().get_joint_config().len() > 1;
            // A joint membership means that an earlier change was interrupted between its two
            // steps. Repeating the change completes it.
            return if is_joint {
                change(raft, ChangeMembers::AddVoterIds(voter), timeout).await
            } else {
                Ok(())
            };
        }
        let deadline = Instant::now() + timeout;
        let late = |_| AdminError::NotCaughtUp { id };
        time::timeout_at(deadline, wait_for_contact(peers, id, &address)).await.map_err(late)?;
        let level = self.format_level();
        if let Some(highest) = peers.handshake.levels.of(id).filter(|highest| *highest < level) {
            return Err(AdminError::OldNode { id, highest, level });
        }
        let disk = peers.handshake.identity.disk_of(id);
        let wait_until_caught_up = true;
        let adding = raft.add_learner(
            id.get(),
            Arc::new(Member { address: address.clone(), disk }),
            wait_until_caught_up,
        );
        // After a timeout the learner remains in the membership, and the next call continues from
        // there.
        time::timeout_at(deadline, adding).await.map_err(late)?.map_err(admin_error)?;
        // openraft accepts a lag of some entries, for which the node may have no room.
        time::timeout_at(deadline, self.wait_for_catch_up(id)).await.map_err(late)??;
        let status = measurement_at(peers, id, &address, self.applied_index().get());
        let status = time::timeout_at(deadline, status).await.map_err(late)?;
        let own = *self.inner.space.borrow();
        // In a shortage, a node may replace an equal one.
        let is_smaller = status.memory.is_some_and(|it| {
            status.unused_memory_bytes + it.reserve_bytes() / 2 < own.unused_memory_bytes
        });
        if status.is_short && (own.shortage.is_none() || is_smaller) {
            return Err(AdminError::ShortOfSpace { id });
        }
        change(raft, ChangeMembers::AddVoterIds(voter), timeout).await
    }

    /// Removes a node permanently: its id must not be used again with another disk. Only the leader
    /// can remove nodes.
    ///
    /// # Errors
    /// See [`AdminError`].
    pub async fn remove_node(&self, id: NodeId, timeout: Duration) -> Result<(), AdminError> {
        let raft = &self.inner.raft;
        let membership = || raft.server_metrics().borrow_watched().membership_config.clone();
        let current = membership();
        if current.get_node(&id.get()).is_none() {
            return Err(AdminError::NodeNotFound { id });
        }
        let voters: BTreeSet<u64> = current.voter_ids().collect();
        let removed = BTreeSet::from([id.get()]);
        if voters == removed {
            return Err(AdminError::LastVoter { id });
        }
        if voters.contains(&id.get()) {
            let has_majority =
                self.can_commit(&(&voters - &removed), CATCH_UP_TIME.min(timeout / 2)).await?;
            // Another removal may have ended meanwhile.
            if !membership().voter_ids().eq(current.voter_ids()) {
                return Err(AdminError::Busy);
            }
            if !has_majority {
                return Err(AdminError::NeededForMajority { id });
            }
            change(raft, ChangeMembers::RemoveVoters(removed.clone()), timeout).await?;
        }
        // A removed voter may remain as a learner.
        if membership().get_node(&id.get()).is_some() {
            change(raft, ChangeMembers::RemoveNodes(removed), timeout).await?;
        }
        Ok(())
    }

    /// Returns true if a majority of these voters answers, and catches up in time.
    async fn can_commit(&self, voters: &BTreeSet<u64>, time: Duration) -> Result<bool, AdminError> {
        let nodes = self.status().await.nodes.into_iter();
        let nodes = nodes.filter(|node| node.reachable && voters.contains(&node.id.get()));
        let mut waits: FuturesUnordered<_> =
            nodes.map(|node| self.wait_for_catch_up(node.id)).collect();
        let deadline = Instant::now() + time;
        for _ in 0..=voters.len() / 2 {
            let Ok(Some(result)) = time::timeout_at(deadline, waits.next()).await else {
                return Ok(false);
            };
            result?;
        }
        Ok(true)
    }
}

/// Completes a change that a timeout or an election has interrupted between its two steps. Until
/// then, the cluster needs a majority of the old voters and one of the new ones.
pub(crate) async fn complete_interrupted(raft: Raft) {
    let mut last_joint = None;
    loop {
        time::sleep(SECOND_STEP_TIME).await;
        let metrics = raft.server_metrics().borrow_watched().clone();
        let is_joint = metrics.membership_config.membership().get_joint_config().len() > 1;
        let joint = (is_joint && metrics.state.is_leader()).then_some(metrics.membership_config);
        if joint.is_some() && joint == last_joint {
            let result =
                change(&raft, ChangeMembers::AddVoterIds(BTreeSet::new()), SECOND_STEP_TIME).await;
            tracing::debug!(?result, "completing an interrupted change of the members");
        }
        last_joint = joint;
    }
}

/// Waits until a node answers, if only to say that it is too old.
async fn wait_for_contact(peers: &PeerClient, id: NodeId, address: &NodeAddress) {
    let levels = &peers.handshake.levels;
    let is_old = || levels.of(id).is_some_and(|highest| highest < *levels.own.start());
    while let Err(error) = peers.status(id, &address.peer, STATUS_TIMEOUT).await
        && !(error.kind() == ErrorKind::PermissionDenied && is_old())
    {
        tracing::debug!(node = %id, %error, "waiting for the new node to answer");
        time::sleep(CONTACT_INTERVAL).await;
    }
}

/// Returns the status of a node once it has applied an entry, and then measured its space.
async fn measurement_at(
    peers: &PeerClient,
    id: NodeId,
    address: &NodeAddress,
    index: u64,
) -> StatusReply {
    loop {
        match peers.status(id, &address.peer, STATUS_TIMEOUT).await {
            Ok(it) if it.measured_index.is_none_or(|at| at >= index) => return it,
            Ok(_) | Err(_) => time::sleep(CONTACT_INTERVAL).await,
        }
    }
}

async fn change(
    raft: &Raft,
    change: ChangeMembers<u64, Arc<Member>>,
    timeout: Duration,
) -> Result<(), AdminError> {
    let keep_removed_voters_as_learners = false;
    let changing = raft.change_membership(change, keep_removed_voters_as_learners);
    let changed = time::timeout(timeout, changing).await.map_err(|_| AdminError::OutcomeUnknown)?;
    changed.map(|_| ()).map_err(admin_error)
}

fn admin_error(error: RaftError<Config, ClientWriteError<Config>>) -> AdminError {
    match error {
        RaftError::APIError(ClientWriteError::ForwardToLeader(forward)) => {
            AdminError::NotLeader { leader: forward.leader_id.map(NodeId::new) }
        }
        RaftError::APIError(ClientWriteError::ChangeMembershipError(
            ChangeMembershipError::InProgress(_) | ChangeMembershipError::UncommittedLeaderLog(_),
        )) => AdminError::Busy,
        RaftError::APIError(
            ClientWriteError::ChangeMembershipError(_)
            | ClientWriteError::LogEntryDiscarded(_)
            | ClientWriteError::PreconditionFailed(_),
        ) => AdminError::OutcomeUnknown,
        RaftError::Fatal(_) => AdminError::Stopped,
    }
}
