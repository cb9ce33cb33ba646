//! Nodes are killed under load. No acknowledged task is lost, none is completed twice, and clients
//! of the other nodes see a short delay but no errors. `FERRY_ROUNDS` sets the number of kills.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use ferry_tests::check::{self, Minimum};
use ferry_tests::{Cluster, FaultKind, Workload, rounds, wait};
use serde_json::json;
use tokio::net::TcpListener;

/// Maximum time without a successful write after a leader was killed.
const GAP_MAX: Duration = Duration::from_millis(1_500);
/// Maximum median of these times. It can be met only if the followers usually notice the kill at
/// once, because an election that waits for timers takes 1.4 s or more. On a busy machine, a killed
/// process can itself need 400 ms to close its connections.
const GAP_MEDIAN_MAX: Duration = Duration::from_secs(1);

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_killed_leader_is_replaced_without_errors_or_losses() {
    let _alone = ferry_tests::alone();
    let rounds = rounds(3);
    let mut cluster = Cluster::start(3).await;
    let mut load = Workload::new(&cluster, "mail").producers(16).workers(16).start();
    load.wait_for_enqueues(200).await;
    let mut gaps = Vec::new();
    for round in 1..=rounds {
        let leader = cluster.leader().await;
        let from = load.history().now();
        load.history().fault_begins(FaultKind::Killed, leader);
        cluster.node(leader).kill();
        let next = cluster.leader_other_than(leader).await;
        load.wait_for_enqueues(200).await;
        let gap = load.history().longest_write_gap(from, load.history().now());
        println!("round {round}: node {leader} killed, node {next} leads, gap {gap:?}");
        gaps.push(gap);
        cluster.restart(leader).await;
        load.history().fault_ends(leader);
        load.wait_for_enqueues(200).await;
    }
    let tasks = load.finish(&cluster).await;
    let killed = (FaultKind::Killed, rounds as usize);
    let minimum = Minimum { enqueues: 1_000, acks: 1_000, faults: killed };
    check::drained(load.history(), &tasks, minimum);
    check::only_faulty_nodes_fail(load.history());

    gaps.sort();
    let (median, longest) = (gaps[gaps.len() / 2], gaps[gaps.len() - 1]);
    println!("{} tasks, gap median {median:?}, longest {longest:?}", tasks.len());
    assert!(longest < GAP_MAX, "no write for {longest:?}");
    assert!(median < GAP_MEDIAN_MAX, "no write for {median:?} in the median");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_killed_follower_does_not_interrupt_writes() {
    let _alone = ferry_tests::alone();
    let mut cluster = Cluster::start(3).await;
    let leader = cluster.leader().await;
    let [victim, survivor] = cluster.others(leader)[..] else { panic!("not three nodes") };
    let load = Workload::new(&cluster, "mail").only_at(&[leader, survivor]);
    let mut load = load.producers(8).workers(8).start();
    load.wait_for_enqueues(200).await;
    let from = load.history().now();
    load.history().fault_begins(FaultKind::Killed, victim);
    cluster.node(victim).kill();
    load.wait_for_enqueues(500).await;
    let gap = load.history().longest_write_gap(from, load.history().now());
    cluster.restart(victim).await;
    load.history().fault_ends(victim);
    assert_eq!(cluster.leader().await, leader, "the leader changed for no reason");

    let tasks = load.finish(&cluster).await;
    let minimum = Minimum { enqueues: 700, acks: 700, faults: (FaultKind::Killed, 1) };
    check::drained(load.history(), &tasks, minimum);
    check::only_faulty_nodes_fail(load.history());
    assert!(gap < Duration::from_secs(1), "no write for {gap:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn acknowledged_tasks_survive_a_kill_of_all_nodes() {
    let rounds = rounds(3);
    // With frequent snapshots, nodes restart from many combinations of snapshot and log.
    let mut cluster = Cluster::builder(3)
        .setting("snapshot_entries", 300)
        .setting("log_entries_kept", 50)
        .start()
        .await;
    let mut load = Workload::new(&cluster, "mail").producers(12).workers(8).start();
    for _ in 1..=rounds {
        load.wait_for_enqueues(300).await;
        for node in cluster.ids() {
            load.history().fault_begins(FaultKind::Killed, node);
        }
        cluster.kill_all();
        cluster.start_all();
        cluster.wait_all_ready().await;
        for node in cluster.ids() {
            load.history().fault_ends(node);
        }
    }
    load.wait_for_enqueues(300).await;
    let tasks = load.finish(&cluster).await;
    let killed = (FaultKind::Killed, 3 * rounds as usize);
    let minimum = Minimum { enqueues: 900, acks: 900, faults: killed };
    check::drained(load.history(), &tasks, minimum);
    println!("{} tasks over {rounds} kills of all nodes", tasks.len());
}

#[tokio::test]
async fn a_leader_rarely_connects_to_a_follower_that_is_down() {
    let mut cluster = Cluster::start(3).await;
    let leader = cluster.leader().await;
    let dead = cluster.others(leader)[0];
    cluster.node(dead).kill();
    // Listens on the port of the dead node to count the connections.
    let listener =
        TcpListener::bind(cluster.peer_address(dead)).await.expect("the port is free again");
    let connections = Arc::new(AtomicU64::new(0));
    let counted = connections.clone();
    tokio::spawn(async move {
        while listener.accept().await.is_ok() {
            counted.fetch_add(1, Ordering::Relaxed);
        }
    });
    wait::until("a connection", async || connections.load(Ordering::Relaxed) > 0).await;
    // Makes the leader replicate an entry.
    cluster.client(leader).enqueue("mail", json!({"payload": 1})).await;
    wait::holds("a low number of connections", Duration::from_secs(3), async || {
        let connections = connections.load(Ordering::Relaxed);
        if connections < 100 { Ok(()) } else { Err(format!("{connections} connections")) }
    })
    .await;
}
