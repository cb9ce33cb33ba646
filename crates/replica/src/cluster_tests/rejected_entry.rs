//! Tests the way past an entry that stops every node.

use std::time::Duration;

use ferry_core::command::{DeleteQueue, Enqueue, NewTask};
use ferry_core::{Command, Entry, Machine, Proposal};
use ferry_types::{NodeId, Timestamp};
use tempfile::TempDir;

use super::{Cluster, TIMEOUT, close, enqueue, wait_for_metric};
use crate::{RejectedEntry, ReplicaOptions, StartError};

/// Stands for a bug: panics at an enqueue to `poison`, and at a deadline while `fuse` exists.
pub(crate) fn fail_if_poisoned(machine: &Machine, entry: &Entry) {
    let is_poison = |proposal: &Proposal| matches!(&proposal.command, Some(Command::Enqueue(it)) if it.queue == "poison");
    let is_due =
        machine.next_deadline().is_some_and(|at| at <= Timestamp::from_millis(entry.at_ms));
    let is_lit = is_due && !machine.are_deadlines_held() && machine.queue("fuse").is_some();
    assert!(!is_lit && !entry.proposals.iter().any(is_poison), "the entry is poisoned");
}

fn proposal(command: Command) -> Proposal {
    Proposal { command: Some(command), ..Proposal::default() }
}

fn delayed(queue: &str, delay_ms: u64) -> Proposal {
    let tasks = vec![NewTask { delay_ms, ..NewTask::default() }];
    proposal(Command::Enqueue(Enqueue {
        queue: queue.into(),
        tasks,
        create_queue: true,
        if_annotation: None,
    }))
}

fn rejecting(index: u64) -> impl Fn(ReplicaOptions) -> ReplicaOptions + Copy {
    move |it| ReplicaOptions {
        rejected_entry: Some(RejectedEntry { index, on_majority: false }),
        ..it
    }
}

/// Waits until the leader stops, and stops the others. Returns the reason, the entry that it names
/// and the data directories.
async fn failure(cluster: &mut Cluster, leader: NodeId) -> (String, u64, Vec<(NodeId, TempDir)>) {
    let mut fatal = cluster.node(leader).fatal();
    let stopped = tokio::time::timeout(TIMEOUT, fatal.wait_for(Option::is_some)).await;
    let reason = stopped.expect("the leader stops").expect("it has a reason").clone();
    let reason = reason.expect("`wait_for` returned a value");
    let index = reason.split(' ').nth(2).and_then(|word| word.parse().ok());
    let mut dirs = Vec::new();
    for (id, (node, dir)) in std::mem::take(&mut cluster.nodes) {
        close(node, &dir).await;
        dirs.push((id, dir));
    }
    (reason.clone(), index.expect(&reason), dirs)
}

/// Starts all nodes with the setting, and waits until they no longer need it.
async fn reject(cluster: &mut Cluster, index: u64, dirs: Vec<(NodeId, TempDir)>) {
    for (id, dir) in dirs {
        cluster.start_node(id, dir, rejecting(index)).await.expect("the node starts");
    }
    for (node, _) in cluster.nodes.values() {
        wait_for_metric(node, "ferry_raft_purged_index", index).await;
    }
}

async fn remove_setting(cluster: &mut Cluster) {
    for id in (1..=3).map(NodeId::new) {
        let dir = cluster.stop_node(id).await;
        cluster.start_node(id, dir, |it| it).await.expect("the node starts");
        cluster.linearize().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_failing_entry_is_named_and_rejected_on_all_nodes() {
    let mut cluster = Cluster::start(3).await;
    let leader = cluster.leader().await;
    leader.propose(enqueue("1"), TIMEOUT).await.expect("the task is enqueued");
    let answer = leader.propose(delayed("poison", 0), Duration::from_secs(1)).await;
    assert!(answer.is_err());
    let leader = leader.node();
    let (reason, index, dirs) = failure(&mut cluster, leader).await;
    assert!(reason.contains("has failed (enqueue to poison)"), "{reason}");

    reject(&mut cluster, index, dirs).await;
    remove_setting(&mut cluster).await;
    cluster.leader().await.propose(enqueue("2"), TIMEOUT).await.expect("the cluster works");
    cluster.linearize().await;
    for (node, _) in cluster.nodes.values() {
        let ready = |machine: &Machine, name| machine.queue(name).map(|queue| queue.counts.ready);
        let found = node.view(|_, machine| (ready(machine, "mail"), ready(machine, "poison")));
        assert_eq!(found, (Some(2), None));
    }
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_failing_deadline_is_held_until_the_setting_is_removed() {
    let mut cluster = Cluster::start(3).await;
    let leader = cluster.leader().await;
    leader.propose(delayed("fuse", 500), TIMEOUT).await.expect("the task is enqueued");
    let leader = leader.node();
    let (reason, index, dirs) = failure(&mut cluster, leader).await;
    assert!(reason.contains("(no commands, only deadlines)"), "{reason}");

    reject(&mut cluster, index, dirs).await;
    let leader = cluster.leader().await;
    leader.propose(delayed("mail", 1), TIMEOUT).await.expect("the cluster works");
    let delete = Command::DeleteQueue(DeleteQueue { queue: "fuse".into(), force: true });
    leader.propose(proposal(delete), TIMEOUT).await.expect("the cause is removed");
    assert!(leader.view(|_, machine| machine.are_deadlines_held()));

    remove_setting(&mut cluster).await;
    let node = cluster.leader().await;
    let mut progress = node.inner.applier.progress();
    let is_due = |machine: &Machine| machine.queue("mail").is_some_and(|it| it.counts.ready == 1);
    let resumed = async {
        while !node.view(|_, machine| is_due(machine)) {
            progress.changed().await.expect("the node is running");
        }
    };
    tokio::time::timeout(TIMEOUT, resumed).await.expect("deadlines resume");
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_refuses_to_reject_an_entry_that_it_has_applied() {
    let mut cluster = Cluster::start(1).await;
    let answer = cluster.leader().await.propose(enqueue("1"), TIMEOUT).await;
    let (id, index) = (NodeId::new(1), answer.expect("the task is enqueued").index.get());
    let dir = cluster.stop_node(id).await;
    let started = cluster.start_node(id, dir, rejecting(index)).await;
    assert!(matches!(started, Err(StartError::Applied { .. })), "{started:?}");
}
