//! Heartbeats and settlements keep the session of a registered worker alive. The worker's leases
//! end with the session.

use std::time::{Duration, Instant};

use ferry_tests::{Client, Cluster, Lease, wait};
use serde_json::json;
use tokio::task::JoinSet;

/// Maximum time from the end of a session until its tasks are leased again.
const RECOVERY_MAX: Duration = Duration::from_secs(2);

async fn register(client: &Client, worker: &str, session_ms: u64) {
    let settings = json!({"queues": ["q"], "slots": 100, "session_ms": session_ms});
    client.put(&format!("/v1/workers/{worker}"), settings).await.expect(201);
}

#[tokio::test]
async fn all_leases_of_a_lost_worker_expire_in_one_log_entry() {
    let cluster = Cluster::start(3).await;
    let follower = cluster.others(cluster.leader().await)[0];
    let client = cluster.client(follower);
    client.put_queue("q", json!({"assign": "best_fit"})).await;
    register(&client, "lost", 2_000).await;
    let path = "/v1/workers/lost/assignments";
    let mut assignments =
        client.request("GET", path).assignments().await.expect("the worker is registered");
    client.enqueue_many("q", 50).await;
    for _ in 0..50 {
        assignments.lease().await;
    }
    let before = client.get("/v1/queues/q").await.index();
    drop(assignments);
    let lost_at = Instant::now();
    register(&client, "other", 60_000).await;
    let path = "/v1/workers/other/assignments";
    let mut assignments =
        client.request("GET", path).assignments().await.expect("the worker is registered");
    for _ in 0..50 {
        assert_eq!(assignments.lease().await.attempt, 2);
    }
    let took = lost_at.elapsed();
    assert!(took < Duration::from_secs(2) + RECOVERY_MAX, "it took {took:?}");
    assert!(took > Duration::from_millis(1_900), "the session ended early: {took:?}");
    client.get("/v1/workers/lost").await.expect_problem(404, "worker_not_found");
    client
        .post("/v1/workers/lost/heartbeat", json!({}))
        .await
        .expect_problem(404, "worker_not_found");
    // The entries contain the registration, the end of the session, and a few batches of
    // assignments.
    let entries = client.get("/v1/queues/q").await.index() - before;
    assert!(entries <= 8, "{entries} entries");
}

#[tokio::test]
async fn a_new_leader_restarts_every_session_once() {
    let mut cluster = Cluster::start(3).await;
    let client = cluster.client(cluster.others(cluster.leader().await)[0]);
    register(&client, "active", 4_000).await;
    register(&client, "silent", 4_000).await;
    let client = cluster.kill_leader().await;
    // This request waits for the next leader.
    client.post("/v1/workers/active/heartbeat", json!({})).await.expect(200);
    client.get("/v1/workers/silent").await.expect(200);
    let elected = Instant::now();
    let mut last_heartbeat = Instant::now();
    let timeout = Duration::from_secs(4) + RECOVERY_MAX;
    wait::for_value("the silent worker to be removed", timeout, async || {
        if last_heartbeat.elapsed() > Duration::from_millis(500) {
            client.post("/v1/workers/active/heartbeat", json!({})).await.expect(200);
            last_heartbeat = Instant::now();
        }
        (client.get("/v1/workers/silent").await.status == 404).then_some(())
    })
    .await;
    assert!(elected.elapsed() > Duration::from_secs(2), "the session ended early");
    client.get("/v1/workers/active").await.expect(200);
}

#[tokio::test]
async fn a_settlement_extends_the_sessions_of_the_lease_holders() {
    let cluster = Cluster::start(1).await;
    let client = cluster.client(1);
    client.enqueue_many("q", 200).await;
    let mut leases = Vec::new();
    for worker in ["first", "second", "acks"] {
        register(&client, worker, 1_500).await;
        let body = json!({"worker": worker, "max": 60, "lease_ms": 60_000});
        leases.push(client.dequeue("q", body).await);
    }
    let mut acked = leases.pop().expect("three workers have leases").into_iter();
    register(&client, "silent", 1_500).await;
    let extend = |lease: &Lease| json!({"lease": lease.id, "action": "extend"});
    let extends =
        json!({"settle": leases.iter().map(|leases| extend(&leases[0])).collect::<Vec<_>>()});
    let mut settled = Instant::now();
    wait::until("the silent worker to be removed", async || {
        if settled.elapsed() > Duration::from_millis(300) {
            settled = Instant::now();
            let answer = client.post("/v1/leases/settle", extends.clone()).await.expect(200);
            assert_eq!(answer["settled"][1]["status"], 200, "{answer}");
            let lease = acked.next().expect("the leases last for the whole test").id;
            let ack = json!({"operations": [{"ack": {"lease": lease}}]});
            client.post("/v1/transactions", ack).await.expect(200);
        }
        client.get("/v1/workers/silent").await.status == 404
    })
    .await;
    for worker in ["first", "second", "acks"] {
        client.get(&format!("/v1/workers/{worker}")).await.expect(200);
    }
}

#[tokio::test]
async fn a_worker_that_settles_by_dequeuing_keeps_its_session() {
    let cluster = Cluster::start(1).await;
    let client = cluster.client(1);
    client.enqueue_many("q", 1_000).await;
    register(&client, "busy", 1_000).await;
    let mut lease = client.dequeue("q", json!({"worker": "busy"})).await.remove(0);
    register(&client, "silent", 1_000).await;
    wait::until("the silent worker to be removed", async || {
        // The queue has enough tasks to return one each time until the silent worker is removed.
        let settle = json!([{"lease": lease.id, "action": "ack"}]);
        lease = client.dequeue("q", json!({"worker": "busy", "settle": settle})).await.remove(0);
        client.get("/v1/workers/silent").await.status == 404
    })
    .await;
    client.get("/v1/workers/busy").await.expect(200);
}

#[tokio::test]
async fn heartbeats_of_ten_thousand_workers_write_no_log_entries() {
    const WORKERS: usize = 10_000;
    const BEATS: usize = 2_000;
    let cluster = Cluster::start(1).await;
    let client = cluster.client(1);
    let settings = json!({"queues": ["q"], "session_ms": 600_000});
    for begin in (0..WORKERS).step_by(100) {
        let register: JoinSet<_> =
            (begin..begin + 100)
                .map(|worker| {
                    let (client, settings) = (client.clone(), settings.clone());
                    async move {
                        client.put(&format!("/v1/workers/w{worker}"), settings).await.expect(201)
                    }
                })
                .collect();
        register.join_all().await;
    }
    assert_eq!(client.metric("ferry_workers").await, WORKERS as f64);
    let before = client.get("/v1/cluster").await.body["nodes"][0]["last_log_index"].clone();
    for begin in (0..BEATS).step_by(100) {
        let beat: JoinSet<_> = (begin..begin + 100)
            .map(|worker| {
                let path = format!("/v1/workers/w{worker}/heartbeat");
                let client = client.clone();
                async move { client.post(&path, json!({})).await.expect(200) }
            })
            .collect();
        beat.join_all().await;
    }
    let after = client.get("/v1/cluster").await.body["nodes"][0]["last_log_index"].clone();
    assert_eq!(before, after);
    let page = client.get("/v1/workers?limit=1000").await.expect(200);
    assert_eq!(page["workers"].as_array().map(Vec::len), Some(1_000));
    assert_eq!(client.all_pages("/v1/workers", "workers", "").await.len(), WORKERS);
}
