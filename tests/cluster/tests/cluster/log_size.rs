//! The log stays short during a long lease, and an idle cluster writes nothing.

use std::time::Duration;

use ferry_tests::wait::{self, TIMEOUT};
use ferry_tests::{Client, Cluster, bytes_under, log_segments};
use serde_json::{Value, json};

const BATCH: usize = 100;
const PAYLOAD_BYTES: usize = 16_384;
/// The size of two segments, plus a margin. Only whole segments are deleted from the log.
const SEGMENTS_BYTES: u64 = 2 * (16 << 20) + (4 << 20);

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_long_lease_does_not_prevent_log_truncation() {
    // All entries of this test are among the last `log_entries_kept`, but they are too large to keep.
    let mut cluster = Cluster::builder(3).setting("snapshot_bytes", 1 << 20).start().await;
    let client = cluster.client(1);
    client.put_queue("mail", json!({"result_retention_ms": 1_000})).await;
    client.enqueue("long", json!({"payload": "a long task"})).await;
    let lease = client.dequeue_one("long", 60_000).await;

    for _ in 0..4 {
        client.settle(&lease.id, "extend", json!({"lease_ms": 60_000})).await.expect(200);
        complete_tasks(&client, 10).await;
    }
    let completed = (40 * BATCH * PAYLOAD_BYTES) as u64;
    assert!(completed > SEGMENTS_BYTES * 3 / 2, "too few payloads to fill the log");
    // A purge ends at the last complete snapshot. If that was slow, only the next writes catch up.
    let are_short = async || {
        complete_tasks(&client, 1).await;
        log_bytes(&mut cluster).iter().all(|bytes| *bytes < SEGMENTS_BYTES)
    };
    wait::until("all logs to be truncated", are_short).await;
    let answer = client.settle(&lease.id, "ack", json!({})).await.expect(200);
    assert_eq!((&answer["state"], &answer["attempt"]), (&json!("succeeded"), &json!(1)));
}

#[tokio::test]
async fn a_short_absence_costs_no_transfer_of_a_large_state() {
    let builder = Cluster::builder(3).setting("snapshot_entries", 10);
    let mut cluster = builder.setting("log_entries_kept", 0).start().await;
    let leader = cluster.leader().await;
    let (client, away) = (cluster.client(leader), cluster.others(leader)[0]);
    let noise = || std::iter::repeat_with(fastrand::alphanumeric).take(100_000).collect::<String>();
    for _ in 0..40 {
        client.enqueue("mail", json!({"payload": noise()})).await;
    }
    ferry_tests::assert_digests_equal(&cluster).await;
    let transfers =
        |cluster: &mut Cluster| cluster.node(leader).log().matches("sending a snapshot").count();
    let before = transfers(&mut cluster);
    cluster.node(away).kill();
    for _ in 0..100 {
        client.enqueue("mail", json!({"payload": 1})).await;
    }
    cluster.restart(away).await;
    assert_eq!(cluster.client(away).count("mail", "ready").await, 140);
    assert_eq!(transfers(&mut cluster), before);
}

#[tokio::test]
async fn an_idle_cluster_writes_nothing() {
    let mut cluster = Cluster::start(3).await;
    let client = cluster.client(cluster.leader().await);
    // Leased, ready and delayed tasks that do not change during the test.
    client.enqueue_many("mail", 3).await;
    client.dequeue_one("mail", 3_600_000).await;
    client.enqueue("mail", json!({"payload": 1, "delay_ms": 3_600_000})).await;
    let are_equal = async || {
        let nodes = indexes(&client).await;
        nodes.iter().all(|node| *node == nodes[0]).then_some(nodes)
    };
    let before = wait::for_value("all nodes to reach the same index", TIMEOUT, are_equal).await;
    let bytes: Vec<_> = data_bytes(&mut cluster);
    wait::holds("the last log index", Duration::from_secs(3), async || {
        let now = indexes(&client).await;
        if now == before { Ok(()) } else { Err(format!("{before:?} became {now:?}")) }
    })
    .await;
    // Files other than the log may still grow a little.
    for (before, now) in bytes.iter().zip(data_bytes(&mut cluster)) {
        assert!(now <= before + 65_536, "an idle node's disk grew from {before} to {now} bytes");
    }
}

/// Enqueues, dequeues and acks batches of large tasks.
async fn complete_tasks(client: &Client, batches: usize) {
    for _ in 0..batches {
        let task = json!({"payload": "x".repeat(PAYLOAD_BYTES)});
        let tasks = vec![task; BATCH];
        client.post("/v1/queues/mail/tasks", json!({"tasks": tasks})).await.expect(201);
        let leases = client.dequeue("mail", json!({"max": BATCH})).await;
        assert_eq!(leases.len(), BATCH);
        let acks: Vec<_> =
            leases.iter().map(|lease| json!({"lease": lease.id, "action": "ack"})).collect();
        client.post("/v1/leases/settle", json!({"settle": acks})).await.expect(200);
    }
}

fn log_bytes(cluster: &mut Cluster) -> Vec<u64> {
    let ids = cluster.ids();
    let bytes = |id| {
        let logs = log_segments(&cluster.node(id).data_dir());
        assert!(!logs.is_empty(), "node {id} has no log on disk");
        logs.iter().map(|(_, bytes)| bytes).sum()
    };
    ids.into_iter().map(bytes).collect()
}

fn data_bytes(cluster: &mut Cluster) -> Vec<u64> {
    cluster.ids().into_iter().map(|id| bytes_under(&cluster.node(id).data_dir())).collect()
}

/// Returns the last log index of each node, as reported by the leader.
async fn indexes(leader: &Client) -> Vec<Value> {
    let cluster = leader.get("/v1/cluster").await.expect(200);
    let nodes = cluster["nodes"].as_array().expect("the field is a list");
    nodes.iter().map(|node| node["last_log_index"].clone()).collect()
}

#[tokio::test]
async fn a_snapshot_causes_no_warning() {
    let mut cluster = Cluster::start(1).await;
    cluster.client(1).enqueue_many("mail", 10).await;
    cluster.client(1).post("/v1/cluster/snapshot", json!({})).await.expect(200);
    let log = cluster.node(1).log();
    assert!(log.lines().all(|it| !it.contains("WARN") || it.contains(" are slow")), "{log}");
}
