//! Nodes that return with an older copy of their disk, or far behind the others.

use std::fs;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use ferry_tests::wait::{self, TIMEOUT};
use ferry_tests::{Cluster, assert_digests_equal};
use serde_json::json;

const APPLIED: &str = "ferry_raft_applied_index";

async fn stop(cluster: &mut Cluster, id: u64) {
    cluster.node(id).terminate();
    cluster.node(id).wait_exit(TIMEOUT).await;
}

/// Copies the data directory of a node while it is stopped.
async fn back_up(cluster: &mut Cluster, id: u64) {
    stop(cluster, id).await;
    let (data, copy) = (cluster.node(id).data_dir(), cluster.folder().join("copy"));
    let copied = Command::new("cp").arg("-a").args([data, copy]).status();
    assert!(copied.is_ok_and(|status| status.success()));
    cluster.restart(id).await;
}

/// Stops a node, and replaces its data directory with the copy.
async fn restore(cluster: &mut Cluster, id: u64) {
    stop(cluster, id).await;
    cluster.node(id).wipe();
    let restored = fs::rename(cluster.folder().join("copy"), cluster.node(id).data_dir());
    restored.expect("the test's folder is writable");
}

#[tokio::test]
async fn a_follower_with_an_old_disk_catches_up_before_it_is_ready() {
    let mut cluster = Cluster::start(3).await;
    let leader = cluster.leader().await;
    let (client, followers) = (cluster.client(leader), cluster.others(leader));
    let restored = cluster.client(followers[0]);
    back_up(&mut cluster, followers[0]).await;
    client.enqueue_many("mail", 5).await;
    assert_eq!(restored.count("mail", "ready").await, 5);
    restore(&mut cluster, followers[0]).await;

    let applied = client.metric(APPLIED).await;
    cluster.restart(followers[0]).await;
    assert!(restored.metric(APPLIED).await >= applied, "the node is ready, but behind");
    stop(&mut cluster, followers[1]).await;
    client.enqueue("mail", json!({"payload": 6})).await;
    assert_eq!(restored.count("mail", "ready").await, 6);
}

/// G1: only `witness` has the write. The other two are a majority, and must not elect a leader.
#[tokio::test]
async fn a_node_with_an_old_disk_elects_no_leader_that_lacks_a_confirmed_write() {
    let mut cluster = Cluster::start(3).await;
    let witness = cluster.leader().await;
    let [restored, absent] = cluster.others(witness)[..] else { panic!("there are three nodes") };
    back_up(&mut cluster, restored).await;
    stop(&mut cluster, absent).await;
    let task = cluster.client(witness).enqueue("mail", json!({"payload": 1})).await;
    restore(&mut cluster, restored).await;
    stop(&mut cluster, witness).await;

    // The copy has this file already if the node was behind at its first handshake.
    let record = cluster.node(restored).data_dir().join("committed");
    let _ = fs::remove_file(&record);

    // The witness starts no election, so the restored node learns of the write without getting it.
    let mut patient = cluster.node(witness).command();
    patient.args(["--election-min-ms", "200000", "--election-max-ms", "300000"]);
    cluster.node(witness).start_as(patient);
    cluster.node(restored).start();
    wait::until("the nodes to meet", async || Path::exists(&record)).await;
    cluster.node(witness).kill();
    cluster.node(restored).kill();

    cluster.node(restored).start();
    cluster.node(absent).start();
    let client = cluster.client(absent);
    wait::holds("the missing leader", Duration::from_secs(6), async || {
        let Ok(status) = client.request("GET", "/v1/cluster").attempt().await else {
            return Ok(());
        };
        status.body["leader"].as_u64().map_or(Ok(()), |id| Err(format!("node {id} leads")))
    })
    .await;
    assert!(cluster.node(restored).log().contains("lacks committed entries"));

    cluster.node(witness).start();
    cluster.wait_all_ready().await;
    assert_eq!(cluster.client(restored).state(&task).await, "ready");
    assert_digests_equal(&cluster).await;
}

/// The other two never meet `witness` before they elect a leader, so its write is lost.
#[tokio::test]
async fn a_node_stops_if_the_leader_lacks_its_confirmed_writes() {
    let mut cluster = Cluster::start(3).await;
    let witness = cluster.leader().await;
    let [restored, absent] = cluster.others(witness)[..] else { panic!("there are three nodes") };
    back_up(&mut cluster, restored).await;
    stop(&mut cluster, absent).await;
    cluster.client(witness).enqueue("mail", json!({"payload": "old"})).await;
    restore(&mut cluster, restored).await;
    stop(&mut cluster, witness).await;

    cluster.node(restored).start();
    cluster.restart(absent).await;
    cluster.client(absent).enqueue("mail", json!({"payload": "new"})).await;
    let length = cluster.node(witness).log().len();
    cluster.node(witness).start();
    let output = cluster.node(witness).wait_error_exit(length, TIMEOUT).await;
    assert!(output.contains("the leader lacks writes that this node has confirmed"), "{output}");
}

#[tokio::test]
async fn a_follower_that_waits_for_a_snapshot_is_not_ready() {
    let mut cluster = Cluster::builder(3).setting("log_entries_kept", 0).start().await;
    let leader = cluster.leader().await;
    let (client, follower) = (cluster.client(leader), cluster.others(leader)[0]);
    stop(&mut cluster, follower).await;
    for _ in 0..100 {
        client.enqueue("mail", json!({"payload": "x".repeat(200_000)})).await;
    }
    let applied = client.metric(APPLIED).await;
    client.post("/v1/cluster/snapshot", json!({})).await.expect(200);
    let is_purged = async || client.metric("ferry_raft_purged_index").await >= applied;
    wait::until("the log to be purged", is_purged).await;

    cluster.restart(follower).await;
    let reached = cluster.client(follower).metric(APPLIED).await;
    assert!(reached >= applied, "the node is ready at index {reached} of {applied}");
}
