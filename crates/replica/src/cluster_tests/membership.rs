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
