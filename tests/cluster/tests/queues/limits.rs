//! Concurrency limits, rate limits, named limits and locks. All of them survive a leader change.

use std::time::{Duration, Instant};

use ferry_tests::Cluster;
use serde_json::{Value, json};

#[tokio::test]
async fn an_ack_under_the_next_leader_frees_a_concurrency_slot() {
    let mut cluster = Cluster::start(3).await;
    let client = cluster.client(1);
    client.put_queue("mail", json!({"max_concurrency": 1})).await;
    client.enqueue_many("mail", 2).await;
    let first = client.dequeue_one("mail", 30_000).await;
    let survivor = cluster.kill_leader().await;
    assert_eq!(
        survivor.dequeue_payloads("mail").await,
        Vec::<Value>::new(),
        "the only slot is in use"
    );
    let wait = json!({"wait_ms": 10_000});
    let waiting = async { survivor.dequeue("mail", wait).await };
    let settling = async { survivor.settle(&first.id, "ack", json!({})).await.expect(200) };
    let (leases, _) = tokio::join!(waiting, settling);
    assert_eq!(leases[0].payload, 1);
}

#[tokio::test]
async fn a_rate_limit_spaces_out_deliveries() {
    let cluster = Cluster::start(1).await;
    let client = cluster.client(1);
    client.put_queue("mail", json!({"rate": {"per_second": 5, "burst": 1}})).await;
    client.enqueue_many("mail", 4).await;
    let start = Instant::now();
    let wait = || json!({"wait_ms": 20_000});
    let poll = || client.dequeue("mail", wait());
    let leases = tokio::join!(poll(), poll(), poll(), poll());
    let counts = [leases.0, leases.1, leases.2, leases.3].map(|leases| leases.len());
    assert_eq!(counts, [1; 4], "each waiter must get one task");
    assert!(start.elapsed() >= Duration::from_millis(500), "{:?}", start.elapsed());
    assert!(start.elapsed() < Duration::from_secs(10), "{:?}", start.elapsed());
    let empty = client.post("/v1/queues/mail/dequeue", json!({})).await.expect(200);
    assert_eq!(empty["tasks"], json!([]));
}

#[tokio::test]
async fn a_new_leader_does_not_refill_rate_limits() {
    let mut cluster = Cluster::start(3).await;
    let client = cluster.client(1);
    // One task in 17 minutes.
    let rate = json!({"per_second": 0.001, "burst": 2});
    client.put_queue("mail", json!({"rate": rate})).await;
    client.enqueue_many("mail", 4).await;
    let limit = json!({"match": {"type": "send"}, "rate": rate});
    client.put("/v1/limits/smtp", limit).await.expect(201);
    for payload in 0..3 {
        client.enqueue("post", json!({"payload": payload, "type": "send"})).await;
    }
    client.enqueue("post", json!({"payload": "other"})).await;
    assert_eq!(client.dequeue_one("mail", 600_000).await.payload, 0);
    assert_eq!(client.dequeue_one("post", 600_000).await.payload, 0);

    let survivor = cluster.kill_leader().await;
    assert_eq!(survivor.dequeue_payloads("mail").await, [1], "one token was left");
    assert_eq!(survivor.dequeue_payloads("post").await, [json!(1), json!("other")]);
    assert_eq!(survivor.dequeue_payloads("mail").await, Vec::<Value>::new());
    let waiting = survivor.dequeue("mail", json!({"max": 10, "wait_ms": 10_000}));
    let faster = survivor.put_queue("mail", json!({"rate": {"per_second": 1_000}}));
    let (leases, _) = tokio::join!(waiting, faster);
    assert!(!leases.is_empty(), "the new rate must wake the waiter");
}

#[tokio::test]
async fn a_named_limit_applies_to_all_queues_and_survives_a_leader_change() {
    let mut cluster = Cluster::start(3).await;
    let client = cluster.client(1);
    let limit = json!({"match": {"type": "send"}, "max_concurrency": 1});
    let put = client.request("PUT", "/v1/limits/smtp").json(&limit).send().await.expect(201);
    assert_eq!((&put["limit"], &put["leased"]), (&json!("smtp"), &json!(0)));
    for queue in ["mail", "post"] {
        client.enqueue(queue, json!({"payload": queue, "type": "send"})).await;
    }
    let first = client.dequeue_one("mail", 30_000).await;
    assert_eq!(client.dequeue_payloads("post").await, Vec::<Value>::new());
    let survivor = cluster.kill_leader().await;
    let read = survivor.get("/v1/limits/smtp").await.expect(200);
    assert_eq!((&read["leased"], &read["match"]), (&json!(1), &json!({"type": "send"})));
    assert_eq!(survivor.dequeue_payloads("post").await, Vec::<Value>::new());
    survivor.settle(&first.id, "ack", json!({})).await.expect(200);
    assert_eq!(survivor.dequeue_payloads("post").await, ["post"]);
    let list = survivor.get("/v1/limits").await.expect(200);
    assert_eq!(list["limits"][0]["limit"], "smtp");
    survivor.request("DELETE", "/v1/limits/smtp").send().await.expect(204);
    let missing = survivor.get("/v1/limits/smtp").await.expect(404);
    assert_eq!(missing["code"], "limit_not_found");
}

#[tokio::test]
async fn a_lock_has_one_holder_across_a_leader_change() {
    let mut cluster = Cluster::start(3).await;
    let client = cluster.client(1);
    client.enqueue("mail", json!({"payload": "one", "locks": ["db", "disk"]})).await;
    client.enqueue("post", json!({"payload": "two", "locks": ["disk"]})).await;
    client.enqueue("post", json!({"payload": "free"})).await;
    let first = client.dequeue_one("mail", 600_000).await;
    assert_eq!(first.payload, "one");
    let survivor = cluster.kill_leader().await;
    assert_eq!(survivor.dequeue_payloads("post").await, ["free"], "the lock disk is held");
    survivor.settle(&first.id, "release", json!({})).await.expect(200);
    let second = survivor.dequeue_one("post", 600_000).await;
    assert_eq!(second.payload, "two");
    assert_eq!(
        survivor.dequeue_payloads("mail").await,
        Vec::<Value>::new(),
        "the task needs both locks"
    );
    survivor.settle(&second.id, "ack", json!({})).await.expect(200);
    assert_eq!(survivor.dequeue_payloads("mail").await, ["one"]);
}
