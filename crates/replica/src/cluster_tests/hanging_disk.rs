//! G9, G10: a leader whose disk hangs is replaced, and its process stops.

use std::sync::mpsc::{Sender, channel};
use std::time::Duration;

use super::{Cluster, TIMEOUT, enqueue};
use crate::{Replica, ReplicaOptions};

/// Starts nodes whose leader hands over long before a hanging disk stops it.
async fn start() -> Cluster {
    let election = (Duration::from_millis(400), Duration::from_millis(800));
    Cluster::start_with(3, |options| ReplicaOptions { election, ..options }).await
}

/// Blocks the thread that writes the log, like a disk that does not answer, until the returned
/// sender is dropped.
fn hang(node: &Replica) -> Sender<()> {
    let (resume, paused) = channel();
    let log = &node.inner.log;
    let vote = log.state().vote.expect("it has voted");
    let pause = move |_: std::io::Result<()>| {
        // Fails when the sender is dropped.
        let _ = paused.recv();
    };
    log.save_vote(vote, Box::new(pause)).expect("the log works");
    resume
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_whose_disk_hangs_hands_over_and_stops() {
    let cluster = start().await;
    let leader = cluster.leader().await;
    leader.propose(enqueue("1"), TIMEOUT).await.expect("the task is enqueued");
    let disk = hang(leader);
    let mut seen = cluster.other_than(leader).leader();
    let other = seen.wait_for(|now| now.as_ref().is_some_and(|(id, _)| *id != leader.node()));
    let next = tokio::time::timeout(Duration::from_secs(5), other).await;
    let next = next
        .expect("another leader in time")
        .expect("the node is running")
        .clone()
        .expect("`wait_for` returned a value")
        .0;
    cluster.node(next).linearize(TIMEOUT).await.expect("the new leader serves reads");
    cluster.node(next).propose(enqueue("2"), TIMEOUT).await.expect("the task is enqueued");

    let mut fatal = leader.fatal();
    let message = tokio::time::timeout(2 * TIMEOUT, fatal.wait_for(Option::is_some)).await;
    let message = message
        .expect("the node stops in time")
        .expect("the node is running")
        .clone()
        .expect("`wait_for` returned a value");
    assert!(message.contains("has not finished a write for 10 seconds"), "{message}");
    drop(disk);
    cluster.stop().await;
}

/// The apply thread hangs if the database does. In this test, a reader that holds the state blocks
/// the thread.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_that_cannot_apply_hands_over() {
    let cluster = start().await;
    let leader = cluster.leader().await;
    leader.propose(enqueue("1"), TIMEOUT).await.expect("the task is enqueued");
    let (resume, paused) = channel::<()>();
    let (reader, proposer) = (leader.clone(), leader.clone());
    let (begin, has_begun) = tokio::sync::oneshot::channel();
    let read = move || reader.view(|_, _| begin.send(()).map(|()| paused.recv()));
    let reading = tokio::task::spawn_blocking(read);
    has_begun.await.expect("the reader runs");
    let proposed = tokio::spawn(async move { proposer.propose(enqueue("2"), TIMEOUT).await });
    let mut seen = cluster.other_than(leader).leader();
    let other = seen.wait_for(|now| now.as_ref().is_some_and(|(id, _)| *id != leader.node()));
    tokio::time::timeout(Duration::from_secs(5), other)
        .await
        .expect("no timeout")
        .expect("the node is running");
    drop(resume);
    let _ended = reading.await.expect("the reader ends");
    let _outcome = proposed.await.expect("the proposal ends");
    cluster.stop().await;
}

/// Nodes that share a disk stall together, while the fsyncs of their logs can stay fast.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_does_not_hand_over_to_a_node_that_cannot_apply() {
    let cluster = start().await;
    let (leader, limit) = (cluster.leader().await, Duration::from_millis(300));
    let followers =
        || cluster.nodes.values().map(|it| &it.0).filter(|it| it.node() != leader.node());
    let mut readers = Vec::new();
    for follower in followers() {
        let reader = follower.clone();
        reader.linearize(TIMEOUT).await.expect("it has applied all entries");
        let ((resume, paused), (begin, has_begun)) =
            (channel::<()>(), tokio::sync::oneshot::channel());
        let read = move || reader.view(|_, _| begin.send(()).map(|()| paused.recv()));
        readers.push((resume, tokio::task::spawn_blocking(read)));
        has_begun.await.expect("the reader runs");
    }
    leader.propose(enqueue("1"), TIMEOUT).await.expect("the task is enqueued");
    while followers().any(|it| it.inner.applier.activity().reader_wait() < limit) {
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    leader.hand_over_if_faster(limit).await;
    assert!(leader.inner.reads.leader.is_this_node());
    drop(readers);
    cluster.stop().await;
}
