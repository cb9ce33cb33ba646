//! Tests of membership changes.

use std::collections::{BTreeMap, BTreeSet};

use openraft::async_runtime::WatchReceiver;
use openraft::{EntryPayload, Membership};

use super::{Cluster, TIMEOUT, enqueue};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn adding_a_node_again_completes_an_interrupted_change() {
    let cluster = Cluster::start(3).await;
    let leader = cluster.leader().await;
    leader.propose(enqueue("1"), TIMEOUT).await.expect("the task is enqueued");
    let raft = &leader.inner.raft;
    let configs = || {
        let membership = raft.server_metrics().borrow_watched().membership_config.clone();
        membership.membership().get_joint_config().clone()
    };
    let node = cluster.other_than(leader);
    let all = configs().remove(0);
    let without: BTreeSet<u64> =
        all.iter().copied().filter(|id| *id != node.node().get()).collect();
    let membership = raft.server_metrics().borrow_watched().membership_config.clone();
    let nodes: BTreeMap<u64, _> =
        membership.nodes().map(|(id, member)| (*id, member.clone())).collect();
    let joint =
        Membership::new(vec![without, all.clone()], nodes).expect("the membership is valid");
    raft.append_membership(joint, EntryPayload::Blank, [])
        .await
        .expect("the joint membership is written");

    let address = node.inner.options.address.clone();
    leader.add_node(node.node(), address, TIMEOUT).await.expect("the node is added");
    assert_eq!(configs(), [all]);
    cluster.stop().await;
}

#[tokio::test]
async fn the_leader_completes_a_change_whose_request_has_ended() {
    type Metrics = openraft::RaftMetrics<crate::raft::Config>;
    let cluster = Cluster::start(3).await;
    let leader = cluster.leader().await;
    let (raft, removed) = (&leader.inner.raft, (1..=3).filter(|id| *id != leader.node().get()));
    let has_disks =
        |it: &Metrics| it.membership_config.nodes().all(|(_, node)| node.disk.is_some());
    raft.wait(Some(TIMEOUT)).metrics(has_disks, "the disks").await.expect("they are recorded");
    let deadline = tokio::time::Instant::now() + TIMEOUT;
    let is_joint = |it: &Metrics| it.membership_config.membership().get_joint_config().len() > 1;
    // A change of two voters has two steps.
    // One poll proposes the first step. That fails until the previous change is committed.
    while raft.wait(Some(TIMEOUT / 100)).metrics(is_joint, "the first step").await.is_err() {
        assert!(tokio::time::Instant::now() < deadline);
        let change = openraft::ChangeMembers::RemoveVoters(removed.clone().collect());
        futures::FutureExt::now_or_never(raft.change_membership(change, false));
    }
    let completed = raft.wait(Some(TIMEOUT)).metrics(|it| !is_joint(it), "the second step").await;
    assert_eq!(completed.expect("the leader makes it").membership_config.nodes().count(), 1);
    cluster.stop().await;
}
