//! Creates a new cluster. Of the configured first members, the one with the smallest id writes the
//! first membership once a majority answers; the others receive it. The disk numbers of absent
//! members are added later.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use ferry_store::Member;
use ferry_types::{NodeAddress, NodeId};
use futures::future::join_all;
use openraft::async_runtime::WatchReceiver;
use openraft::raft::Precondition;
use openraft::{ChangeMembers, ServerState};
use tokio::sync::watch;

use crate::background::FailStop;
use crate::peer::{Handshake, PeerClient};
use crate::raft::{Raft, Role};
use crate::{Bootstrap, ReplicaOptions, StartError};

/// Time limit for a member's answer. Long enough for several round trips between continents.
const STATUS_TIMEOUT: Duration = Duration::from_secs(1);

/// Pause before the members are asked again.
const RETRY_PAUSE: Duration = Duration::from_millis(50);

/// Time to wait for the remaining members before a majority creates the cluster without them.
const MISSING_MEMBERS_TIMEOUT: Duration = Duration::from_secs(1);

/// Pause before asking again for a disk number that is missing from the membership.
const DISK_PAUSE: Duration = Duration::from_secs(1);

/// Asks the other members if they know this node's id with another disk. This is necessary because
/// the data directory is new. Members that do not answer check the id when they are next contacted.
pub(crate) async fn check_id_is_unused(
    options: &ReplicaOptions,
    handshake: &Handshake,
) -> Result<(), StartError> {
    let Bootstrap::Members(members) = &options.bootstrap else { return Ok(()) };
    // A rejection must not stop the node before all members have answered.
    let peers = &PeerClient::new(Handshake { fail_stop: FailStop::new(), ..handshake.clone() });
    let others = members.iter().filter(|(id, _)| **id != options.node);
    let (timeout, incarnation) = (options.election.0, handshake.identity.incarnation());
    let asked = others.map(|(id, address)| async move {
        let error = peers.status(*id, &address.peer, timeout).await.err()?;
        error.downcast::<StartError>().ok()
    });
    let error = join_all(asked).await.into_iter().flatten().next();
    // If a restored node has answered, the rejection may come from a node of the old cluster.
    error.filter(|_| handshake.identity.incarnation() == incarnation).map_or(Ok(()), Err)
}

/// Creates the cluster if this node has the smallest id, unless the log already contains a
/// membership. A member that has lost its disk cannot create a second cluster, because the other
/// members reject it.
pub(crate) async fn run(
    raft: Raft,
    own_id: NodeId,
    peers: &PeerClient,
    members: BTreeMap<NodeId, NodeAddress>,
) {
    if members.keys().next() != Some(&own_id) {
        return;
    }
    let start = Instant::now();
    while !raft.is_initialized().await.unwrap_or(true) {
        let reachable = count_reachable(own_id, peers, &members).await;
        let is_late = start.elapsed() >= MISSING_MEMBERS_TIMEOUT;
        if reachable < members.len() && !(is_late && reachable * 2 > members.len()) {
            tokio::time::sleep(RETRY_PAUSE).await;
            continue;
        }
        // If a member has restored data, this node has adopted its incarnation and gets that data.
        if !peers.handshake.adopt(Some(0)).await.unwrap_or(false) {
            return;
        }
        let identity = &peers.handshake.identity;
        let member = |(id, address): (&NodeId, &NodeAddress)| {
            (id.get(), Arc::new(Member { address: address.clone(), disk: identity.disk_of(*id) }))
        };
        let first_members: BTreeMap<u64, Arc<Member>> = members.iter().map(member).collect();
        match raft.initialize(first_members).await {
            Ok(()) => tracing::info!(nodes = members.len(), "cluster created"),
            Err(error) => tracing::warn!(%error, "cluster not created"),
        }
        return;
    }
}

/// While this node is the leader, adds missing disk numbers to the membership. Without its disk
/// number, a member that has lost its disk would be accepted by nodes that have never contacted it.
pub(crate) async fn record_disks(
    raft: Raft,
    mut role: watch::Receiver<Role>,
    peers: Arc<PeerClient>,
) {
    loop {
        let server = role.borrow_and_update().clone();
        let nodes = server.membership_config.nodes();
        let without_disk: Vec<(u64, NodeAddress)> = nodes
            .filter(|(_, member)| server.state == ServerState::Leader && member.disk.is_none())
            .map(|(id, member)| (*id, member.address.clone()))
            .collect();
        if without_disk.is_empty() {
            if role.changed().await.is_err() {
                return;
            }
            continue;
        }
        let mut found = BTreeMap::new();
        for (id, address) in without_disk {
            // openraft would restart the transfer to a member whose record changes.
            if needs_snapshot(&raft, id) {
                continue;
            }
            let node = NodeId::new(id);
            // The handshake of the call records the disk. The result is not needed.
            let _ = peers.status(node, &address.peer, STATUS_TIMEOUT).await;
            let disk = peers.handshake.identity.disk_of(node);
            if disk.is_some() {
                found.insert(id, Arc::new(Member { address, disk }));
            }
        }
        // openraft logs an error if the leader has not committed an entry yet.
        let committed = raft.data_metrics().borrow_watched().local_committed;
        if !found.is_empty() && committed.is_some_and(|id| id.leader_id == server.vote.leader_id) {
            // Prevents this change from restoring a node that was removed in the meantime.
            let last_membership_log_id = *server.membership_config.log_id();
            let unchanged = [Precondition::LastMembershipLogId { last_membership_log_id }];
            let (change, retain) = (ChangeMembers::SetNodes(found), true);
            if let Err(error) = raft.change_membership_if(change, retain, unchanged).await {
                tracing::debug!(%error, "cannot record the disks of the first members yet");
            }
        }
        tokio::time::sleep(DISK_PAUSE).await;
    }
}

fn needs_snapshot(raft: &Raft, id: u64) -> bool {
    let data = raft.data_metrics().borrow_watched().clone();
    data.replication.and_then(|it| *it.get(&id)?) < data.purged
}

/// Returns the number of members that answer, including this node.
async fn count_reachable(
    own_id: NodeId,
    peers: &PeerClient,
    members: &BTreeMap<NodeId, NodeAddress>,
) -> usize {
    let others = members.iter().filter(|(id, _)| **id != own_id);
    let asked = others.map(|(id, address)| peers.status(*id, &address.peer, STATUS_TIMEOUT));
    1 + join_all(asked).await.into_iter().filter(Result::is_ok).count()
}

#[cfg(test)]
mod tests {
    use ferry_core::FORMAT_LEVELS;
    use ferry_core::command::TableLimits;
    use tempfile::TempDir;

    use super::*;
    use crate::Replica;

    async fn start(id: u64, members: &BTreeMap<NodeId, NodeAddress>, dir: &TempDir) -> Replica {
        let (node, count) = (NodeId::new(id), 1_000);
        let options = ReplicaOptions {
            cluster: "test".parse().expect("the name is valid"),
            node,
            address: members[&node].clone(),
            peer_listen: members[&node].peer.clone(),
            certificates: None,
            request_connections_max: 10,
            data_dir: dir.path().to_owned(),
            bootstrap: Bootstrap::Members(members.clone()),
            heartbeat: Duration::from_millis(100),
            leader_silence: None,
            election: (Duration::from_millis(400), Duration::from_millis(800)),
            snapshot_entries: count,
            snapshot_bytes: 1 << 20,
            log_entries_kept: count,
            log: crate::LogOptions::default(),
            memtable_bytes: crate::StateOptions::default().memtable_bytes,
            state_check_interval: Duration::from_secs(3_600),
            format_levels: FORMAT_LEVELS,
            format_level_max: u32::MAX,
            rejected_entry: None,
            table_limits: TableLimits {
                table_bytes_max: 0,
                idempotency_keys_max: count,
                finished_tasks_max: count,
                events_max: count,
                memory_retention_ms: None,
            },
        };
        Replica::start(options).await.expect("the node starts").0
    }

    /// Waits until the membership contains `disks` disk numbers.
    async fn wait_for_disks(replica: &Replica, disks: usize) {
        let known = |metrics: &openraft::RaftMetrics<crate::raft::Config>| {
            let nodes = metrics.membership_config.nodes();
            nodes.filter(|(_, member)| member.disk.is_some()).count() == disks
        };
        let timeout = Some(Duration::from_secs(20));
        replica.inner.raft.wait(timeout).metrics(known, "disks").await.expect("no timeout");
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn the_disk_of_a_late_first_member_is_recorded() {
        let address = |_| {
            let port = std::net::TcpListener::bind("127.0.0.1:0").expect("a port is free");
            let peer = port.local_addr().expect("the listener has an address").to_string();
            NodeAddress { http: format!("http://{peer}"), peer }
        };
        let members = (1..=3).map(|id| (NodeId::new(id), address(id))).collect();
        let dirs = [(); 3].map(|()| tempfile::tempdir().expect("a directory"));
        let early = [start(1, &members, &dirs[0]).await, start(2, &members, &dirs[1]).await];
        wait_for_disks(&early[0], 2).await;
        let late = start(3, &members, &dirs[2]).await;
        for replica in early.iter().chain([&late]) {
            wait_for_disks(replica, 3).await;
        }
        for replica in early.iter().chain([&late]) {
            replica.shutdown().await;
        }
    }
}
