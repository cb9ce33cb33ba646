//! Tests with invalid messages from a deposed leader, a faulty node or an unknown process.

use std::sync::Arc;
use std::time::Duration;

use ferry_core::FORMAT_LEVELS;
use ferry_store::{Identity, Vote};
use ferry_types::{NodeId, Timestamp};

use super::{Cluster, TIMEOUT, enqueue};
use crate::Replica;
use crate::background::FailStop;
use crate::leadership::known_commit::KnownCommit;
use crate::membership::format_level::FormatLevels;
use crate::peer::{Connection, Handshake};
use crate::wire::{AppendReply, AppendRequest, Body, Purpose, VoteRequest};

const HOUR: Duration = Duration::from_secs(3_600);

async fn connect(from: &Handshake, to: &Replica, purpose: Purpose) -> std::io::Result<Connection> {
    Connection::open(from, to.node(), &to.inner.options.address.peer, purpose).await
}

fn handshake(node: &Replica) -> &Handshake {
    &node.inner.reads.peers.handshake
}

/// Returns a heartbeat. `at` is the time that the leader claims.
fn heartbeat(vote: Vote, at: Timestamp) -> Body {
    Body::Append(AppendRequest {
        vote: vote.into(),
        previous: None,
        committed: None,
        entries: Vec::new(),
        at_ms: at.as_millis(),
    })
}

/// G8: if the clock were wrong, leases would expire early, and their tasks could run twice.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_deposed_leader_does_not_set_the_clock_of_the_current_one() {
    let cluster = Cluster::start(3).await;
    let leader = cluster.leader().await;
    leader.propose(enqueue("1"), TIMEOUT).await.expect("the task is enqueued");
    let deposed = cluster.other_than(leader);
    let mut connection =
        connect(handshake(deposed), leader, Purpose::Appends).await.expect("members may connect");
    let vote = Vote { term: 0, node: deposed.node(), committed: true };
    let before = leader.now();
    let reply = connection.call(heartbeat(vote, before + HOUR), TIMEOUT).await.expect("an answer");
    assert!(matches!(reply, Body::Appended(AppendReply { higher: Some(_), .. })), "{reply:?}");
    assert!(leader.now() < before + HOUR / 2, "the clock was moved");
    cluster.stop().await;
}

/// G9: a wrong term would stay in the cluster forever.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn implausible_terms_are_rejected() {
    let cluster = Cluster::start(3).await;
    let leader = cluster.leader().await;
    leader.propose(enqueue("1"), TIMEOUT).await.expect("the task is enqueued");
    let follower = cluster.other_than(leader);
    let mut connection =
        connect(handshake(leader), follower, Purpose::Calls).await.expect("members may connect");
    let vote = Vote { term: u64::MAX - 1, node: leader.node(), committed: false };
    let ask = VoteRequest { vote: vote.into(), last: None, is_transfer: true };
    assert!(connection.call(Body::Vote(ask), TIMEOUT).await.is_err(), "the term was accepted");
    assert!(follower.status().await.term < 1_000, "the term was adopted");
    cluster.stop().await;
}

/// A process that knows the name of the cluster but is not a member must not reserve a node id.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_is_not_a_member_is_rejected_and_not_recorded() {
    let cluster = Cluster::start(3).await;
    let leader = cluster.leader().await;
    leader.propose(enqueue("1"), TIMEOUT).await.expect("the task is enqueued");
    let follower = cluster.other_than(leader);
    follower.linearize(TIMEOUT).await.expect("the node has a leader");

    let (id, dir) = (NodeId::new(9), tempfile::tempdir().expect("a temporary directory"));
    let name = leader.inner.options.cluster.clone();
    let identity = Arc::new(Identity::open(dir.path(), &name, id).expect("a new identity"));
    let fail_stop = FailStop::new();
    let levels = Arc::new(FormatLevels::new(FORMAT_LEVELS));
    let stranger = Handshake {
        cluster: name,
        node: id,
        identity,
        levels,
        commit: KnownCommit::default(),
        certificates: None,
        rejections: Arc::default(),
        is_removed: Arc::default(),
        fail_stop,
    };
    for node in [leader, follower] {
        let refused = connect(&stranger, node, Purpose::Calls)
            .await
            .err()
            .expect("the connection is rejected");
        assert!(refused.to_string().contains("member"), "{refused}");
        assert_eq!(handshake(node).identity.disk_of(id), None);
    }
    cluster.stop().await;
}
