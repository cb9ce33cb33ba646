//! A cluster that is short of disk space or memory rejects new tasks, but existing ones can still
//! be completed.

use std::time::Duration;

use ferry_tests::{
    Answer, Client, Cluster, assert_replicas_equal, bytes_under, ferry_command, log_segments, wait,
};
use serde_json::{Value, json};

const TASKS: &str = "/v1/queues/mail/tasks";
const FLAG: &str = "--disk-free-min-bytes";
/// 1 PiB, more than any disk has.
const BEYOND_ANY_DISK: u64 = 1 << 50;
const SHORTAGE_BEGINS: &str = "too little free space";
const SHORTAGE_ENDS: &str = "enough free space again";

#[tokio::test]
async fn a_full_disk_rejects_enqueues_on_every_node() {
    let cluster = Cluster::builder(3)
        .setting(
            "disk_free_min_bytes",
            i64::try_from(BEYOND_ANY_DISK).expect("2^50 fits in an i64"),
        )
        .start()
        .await;
    let leader = cluster.leader().await;
    cluster.client(leader).wait_for_level(*ferry_core::FORMAT_LEVELS.end()).await;
    cluster.client(leader).put_queue("mail", json!({})).await;
    let schedule = json!({"queue": "mail", "every_ms": 1_000, "task": {"payload": 1}});
    cluster.client(leader).put("/v1/schedules/report", schedule).await.expect(201);
    let before = cluster.client(leader).get("/v1/queues/mail").await.index();
    let many = json!({"tasks": [{"payload": 1}, {"payload": 2}]});
    for node in cluster.ids() {
        let client = cluster.client(node);
        assert_disk_full(client.post(TASKS, json!({"payload": 1})).await, leader);
        assert_disk_full(client.post(TASKS, many.clone()).await, leader);
        assert_disk_full(keyed(&client, "k1").await, leader);
        let unknown = client.post("/v1/queues/other/tasks", json!({"payload": 1})).await;
        assert_disk_full(unknown, leader);
        let task = json!({"payload": "x".repeat(5_000)});
        let large = json!({"queue": "mail", "every_ms": 1_000, "task": task});
        assert_disk_full(client.put("/v1/schedules/large", large).await, leader);
        let labels: Value = (0..20).map(|n| (n.to_string(), "x".repeat(256))).collect();
        let large = json!({"queues": ["mail"], "labels": labels});
        assert_disk_full(client.put("/v1/workers/large", large).await, leader);
        // The request is validated first, so an invalid one gets the usual error.
        let wrong = client.post(TASKS, json!({"payload": 1, "delay_ms": -1})).await;
        wrong.expect_problem(400, "invalid_argument");
    }
    let client = cluster.client(leader);
    let snapshot = client.post("/v1/cluster/snapshot", json!({})).await;
    snapshot.expect_problem(507, "disk_full");
    // Long enough for the schedule to fire.
    wait::holds("the log", Duration::from_millis(1_500), async || {
        let index = client.get("/v1/queues/mail").await.index();
        if index == before { Ok(()) } else { Err(format!("the log has grown to {index}")) }
    })
    .await;
    client.get("/v1/queues/other").await.expect_problem(404, "queue_not_found");
    assert_eq!(assert_replicas_equal(&cluster).await, Vec::<Value>::new());
}

#[tokio::test]
async fn existing_tasks_can_be_completed_on_a_full_disk() {
    let mut cluster = Cluster::start(3).await;
    let client = cluster.client(1);
    let free = client.metric("ferry_disk_free_bytes").await;
    assert!(free > 0.0 && free < BEYOND_ANY_DISK as f64, "{free}");
    client.enqueue_many("mail", 6).await;
    let created = keyed(&client, "k1").await.expect(201);
    let mut leases = client.dequeue("mail", json!({"max": 4, "lease_ms": 60_000})).await;

    cluster.kill_all();
    for node in cluster.ids() {
        start_with(&mut cluster, node, FLAG, BEYOND_ANY_DISK);
    }
    cluster.wait_all_ready().await;
    let leader = cluster.leader().await;
    for node in cluster.ids() {
        assert_eq!(count_lines(&mut cluster, node, SHORTAGE_BEGINS), 1, "node {node}");
        assert_disk_full(cluster.client(node).post(TASKS, json!({"payload": 1})).await, leader);
        let again = keyed(&cluster.client(node), "k1").await;
        assert_eq!(again.header("ferry-replayed"), Some("true"));
        assert_eq!(again.expect(201)["id"], created["id"]);
    }
    for action in ["ack", "nack", "extend", "release"] {
        let lease = leases.pop().expect("four tasks were leased");
        let body = if action == "extend" { json!({"lease_ms": 60_000}) } else { json!({}) };
        client.settle(&lease.id, action, body).await.expect(200);
    }
    let lease = client.dequeue_one("mail", 60_000).await;
    let settle = json!([{"lease": lease.id, "action": "ack"}]);
    let next = client.dequeue("mail", json!({"max": 1, "settle": settle})).await;
    assert_eq!(next.len(), 1);
    assert_eq!(client.state(&lease.task).await, "succeeded");
    client.put_queue("empty", json!({})).await;
    let deleted = client.delete("/v1/queues/empty").await;
    assert!(deleted.status < 300, "{}", deleted.text);
    assert_eq!(client.all_pages("/v1/tasks", "tasks", "").await.len(), 7);

    cluster.kill_all();
    cluster.start_all();
    cluster.wait_all_ready().await;
    client.enqueue("mail", json!({"payload": "new task"})).await;
    assert_eq!(assert_replicas_equal(&cluster).await.len(), 8);
    for node in cluster.ids() {
        let lines = (
            count_lines(&mut cluster, node, SHORTAGE_BEGINS),
            count_lines(&mut cluster, node, SHORTAGE_ENDS),
        );
        assert_eq!(lines, (1, 0), "node {node} must report the shortage once");
    }
}

/// No regular snapshot is due, because the log hardly grows without new tasks.
#[tokio::test]
async fn a_full_disk_gets_the_space_of_deleted_tasks_back() {
    const PAYLOADS_BYTES: u64 = 36_000_000;
    let mut cluster = Cluster::start(1).await;
    let (client, mut random) = (cluster.client(1), fastrand::Rng::with_seed(1));
    // Too long for the compression to find its repetitions.
    let task = json!({"payload": String::from_iter((0..100_000).map(|_| random.alphanumeric()))});
    for _ in 0..PAYLOADS_BYTES / 1_000_000 {
        client.post(TASKS, json!({"tasks": vec![&task; 10]})).await.expect(201);
    }
    client.post("/v1/cluster/snapshot", json!({})).await.expect(200);
    cluster.kill_all();
    start_with(&mut cluster, 1, FLAG, BEYOND_ANY_DISK);
    cluster.wait_all_ready().await;

    let dir = cluster.node(1).data_dir();
    let parts = || ["state", "snapshots"].map(|part| bytes_under(&dir.join("group-1").join(part)));
    assert!(parts().iter().all(|bytes| *bytes > PAYLOADS_BYTES), "{:?}", parts());
    assert!(log_segments(&dir).len() > 1);
    client.delete("/v1/queues/mail?force=true").await.expect(204);
    let is_freed = async || parts().iter().all(|bytes| *bytes < PAYLOADS_BYTES / 10);
    wait::until("a small state and snapshot", is_freed).await;
    wait::until("a short log", async || log_segments(&dir).len() == 1).await;
}

/// If the leader accepted tasks, a follower without free space could not store them and would stop.
#[tokio::test]
async fn a_follower_short_of_disk_or_memory_blocks_enqueues_while_it_is_up() {
    let mut cluster = Cluster::start(3).await;
    let leader = cluster.leader().await;
    let short = cluster.others(leader)[0];
    let client = cluster.client(leader);
    for (flag, code) in [(FLAG, "disk_full"), ("--memory-free-min-bytes", "memory_full")] {
        let id = client.enqueue("mail", json!({"payload": code})).await;
        cluster.node(short).kill();
        start_with(&mut cluster, short, flag, BEYOND_ANY_DISK);
        cluster.wait_ready(short).await;
        let rejected = enqueue_until(&client, 507).await;
        let problem = rejected.expect_problem(507, code);
        let detail = problem["detail"].as_str().unwrap_or_default();
        assert!(detail.contains(&format!("node {short}")), "{detail}");
        // Existing tasks can still be completed.
        let lease = client.dequeue_one("mail", 60_000).await;
        client.settle(&lease.id, "ack", json!({})).await.expect(200);
        assert_eq!(client.state(&id).await, "succeeded");
        // The leader ignores the shortage of a node that is down, and accepts tasks again.
        cluster.node(short).kill();
        enqueue_until(&client, 201).await;
        let lease = client.dequeue_one("mail", 60_000).await;
        client.settle(&lease.id, "ack", json!({})).await.expect(200);
    }
    cluster.restart(short).await;
    assert_replicas_equal(&cluster).await;
}

/// Repeats an enqueue until it is answered with `status`, and returns that answer. Cancels the
/// tasks of earlier attempts.
async fn enqueue_until(client: &Client, status: u16) -> Answer {
    wait::for_value(
        &format!("an enqueue to be answered with {status}"),
        wait::TIMEOUT,
        async || {
            let answer = client.post(TASKS, json!({"payload": "probe"})).await;
            if answer.status == status {
                return Some(answer);
            }
            if let Some(id) = answer.body["id"].as_str() {
                client.delete(&format!("/v1/tasks/{id}")).await.expect(200);
            }
            None
        },
    )
    .await
}

fn assert_disk_full(answer: Answer, leader: u64) {
    assert_eq!(answer.node(), leader);
    let problem = answer.expect_problem(507, "disk_full");
    assert_eq!(problem["limit"], BEYOND_ANY_DISK);
    let detail = problem["detail"].as_str().unwrap_or_default();
    for part in [&format!("node {leader}"), "free space", "disk_free_min_bytes"] {
        assert!(detail.contains(part), "{part} is not in {detail}");
    }
}

async fn keyed(client: &Client, key: &str) -> Answer {
    client.request("POST", TASKS).json(&json!({"payload": "keyed"})).key(key).send().await
}

/// Starts a node with a flag that overrides its configuration.
fn start_with(cluster: &mut Cluster, node: u64, flag: &str, free_min_bytes: u64) {
    let mut command = ferry_command(&["serve", flag, &free_min_bytes.to_string(), "--config"]);
    command.arg(cluster.node(node).config());
    cluster.node(node).start_as(command);
}

/// Counts the lines of a node's log that contain `text`.
fn count_lines(cluster: &mut Cluster, node: u64, text: &str) -> usize {
    cluster.node(node).log().lines().filter(|line| line.contains(text)).count()
}
