//! G9: a dead leader is replaced at once, and a healthy one is not.

use ferry_types::{NodeAddress, NodeId};
use futures::FutureExt;

use super::{Cluster, TIMEOUT, enqueue};
use crate::Replica;
use crate::leadership::fast_failover::{Candidacy, candidacy, is_lost};

async fn candidacy_of(node: &Replica, lost_leader: NodeId) -> Candidacy {
    candidacy(&node.inner.raft, &node.inner.reads.peers, node.node(), lost_leader).await
}

/// A follower that cannot reach the leader must not depose it while other voters can.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_that_another_voter_hears_is_not_replaced() {
    let cluster = Cluster::start(3).await;
    let leader = cluster.leader().await;
    leader.propose(enqueue("1"), TIMEOUT).await.expect("the task is enqueued");
    cluster.linearize().await;
    for (node, _) in cluster.nodes.values().filter(|(node, _)| node.node() != leader.node()) {
        assert_eq!(
            candidacy_of(node, leader.node()).await,
            Candidacy::Forbidden,
            "node {}",
            node.node()
        );
    }
    cluster.stop().await;
}

/// An election would fail and only increase the follower's term, which would depose the next leader
/// when the follower reconnects.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_follower_without_a_majority_starts_no_election() {
    let cluster = Cluster::start(3).await;
    let leader = cluster.leader().await;
    let other = cluster.other_than(leader);
    let mut nodes = cluster.nodes.values().map(|(node, _)| node);
    let left = nodes.find(|node| ![leader.node(), other.node()].contains(&node.node()));
    let left = left.expect("three nodes");
    // The first leader needs only one follower, so the other may not know the members yet.
    cluster.linearize().await;
    other.shutdown().await;
    leader.shutdown().await;
    assert_eq!(candidacy_of(left, leader.node()).await, Candidacy::Forbidden);
    cluster.stop().await;
}

/// The port of a dead process refuses connections; the name of a dead container does not resolve.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_whose_name_does_not_resolve_is_lost() {
    let cluster = Cluster::start(3).await;
    let leader = cluster.leader().await;
    let (follower, id) = (cluster.other_than(leader), leader.node());
    let (raft, peers) = (&follower.inner.raft, &follower.inner.reads.peers);
    let unknown = NodeAddress { http: String::new(), peer: "ferry.invalid:7201".to_owned() };
    // A leader that responds slowly also counts as lost.
    let responds = async { while is_lost(raft, peers, id, &leader.inner.options.address).await {} };
    tokio::time::timeout(TIMEOUT, responds).await.expect("the leader responds");
    // Names are only resolved for new connections.
    let peers = crate::peer::PeerClient::new(peers.handshake.clone());
    assert!(is_lost(raft, &peers, id, &unknown).await);
    cluster.stop().await;
}

/// If the known leader were reported as a change, a follower would not wait for the preferred
/// candidate.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_known_leader_is_not_reported_as_a_change() {
    let cluster = Cluster::start(3).await;
    let mut watch = cluster.leader().await.inner.reads.leader.clone();
    assert!(watch.current().is_some());
    assert!(watch.changed().now_or_never().is_none(), "the change was reported again");
    cluster.stop().await;
}

/// A read that kept asking for the leader would occupy its thread, and keep the node from exiting.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_read_ends_when_its_node_stops() {
    let cluster = Cluster::start(1).await;
    let node = cluster.leader().await;
    node.shutdown().await;
    assert_eq!(node.linearize(TIMEOUT).await, Err(crate::ReadError::Stopped));
}
