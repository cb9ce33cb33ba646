//! Tasks with the same key run one at a time, and a fair queue alternates between keys.

use ferry_tests::Cluster;
use serde_json::{Value, json};

#[tokio::test]
async fn tasks_of_a_key_run_one_at_a_time_across_a_leader_change() {
    let mut cluster = Cluster::start(3).await;
    let client = cluster.client(1);
    for (payload, key) in [("a1", "a"), ("a2", "a"), ("b1", "b")] {
        client.enqueue("mail", json!({"payload": payload, "key": key})).await;
    }
    let first = client.dequeue_one("mail", 30_000).await;
    assert_eq!(first.payload, "a1");
    let survivor = cluster.kill_leader().await;
    assert_eq!(survivor.dequeue_payloads("mail").await, ["b1"], "a2 must wait for a1");
    survivor.settle(&first.id, "ack", json!({})).await.expect(200);
    assert_eq!(survivor.dequeue_payloads("mail").await, ["a2"]);
}

#[tokio::test]
async fn key_concurrency_is_kept_across_a_leader_change() {
    let mut cluster = Cluster::start(3).await;
    let client = cluster.client(1);
    client.put_queue("mail", json!({"key_concurrency": 2})).await;
    for payload in 0..4 {
        client.enqueue("mail", json!({"payload": payload, "key": "a"})).await;
    }
    client.enqueue("mail", json!({"payload": "other", "key": "b"})).await;
    let first = client.dequeue_one("mail", 600_000).await;
    client.dequeue_one("mail", 600_000).await;
    let survivor = cluster.kill_leader().await;
    assert_eq!(
        survivor.dequeue_payloads("mail").await,
        ["other"],
        "two tasks with the key a are leased"
    );
    survivor.settle(&first.id, "ack", json!({})).await.expect(200);
    assert_eq!(survivor.dequeue_payloads("mail").await, [2], "one ack must allow one more lease");
}

#[tokio::test]
async fn a_fair_queue_alternates_between_keys() {
    let mut cluster = Cluster::start(3).await;
    let client = cluster.client(1);
    client.put_queue("mail", json!({"fair": true})).await;
    let many: Vec<Value> = (0..500).map(|n| json!({"payload": n, "key": "loud"})).collect();
    let path = "/v1/queues/mail/tasks";
    client.post(path, json!({"tasks": many})).await.expect(201);
    client.enqueue("mail", json!({"payload": "quiet", "key": "quiet"})).await;
    assert_eq!(client.dequeue_one("mail", 30_000).await.payload, 0);
    let survivor = cluster.kill_leader().await;
    assert_eq!(survivor.dequeue_one("mail", 30_000).await.payload, "quiet");
}

#[tokio::test]
async fn invalid_keys_limits_and_locks_are_rejected() {
    let cluster = Cluster::start(1).await;
    let client = cluster.client(1);
    let locks: Vec<String> = (0..101).map(|n| format!("l{n}")).collect();
    let cases = [
        ("PUT", "/v1/queues/q", json!({"max_concurrency": 0}), "max_concurrency"),
        ("PUT", "/v1/queues/q", json!({"key_concurrency": 0}), "key_concurrency"),
        ("PUT", "/v1/queues/q", json!({"rate": {"per_second": 0}}), "rate.per_second"),
        ("PUT", "/v1/limits/l", json!({"match": {}}), "match"),
        ("PUT", "/v1/limits/l", json!({"match": {"key": ""}}), "match.key"),
        ("PUT", "/v1/limits/..l%20", json!({"match": {"key": "k"}}), "limit"),
        ("POST", "/v1/queues/q/tasks", json!({"payload": 1, "key": ""}), "key"),
        ("POST", "/v1/queues/q/tasks", json!({"payload": 1, "locks": locks}), "locks"),
        ("POST", "/v1/queues/q/tasks", json!({"payload": 1, "locks": [""]}), "locks[0]"),
    ];
    for (method, path, body, field) in cases {
        let answer = client.request(method, path).json(&body).send().await.expect(400);
        assert_eq!(
            (&answer["code"], &answer["field"]),
            (&json!("invalid_argument"), &json!(field))
        );
    }
    client.request("DELETE", "/v1/limits/l").send().await.expect(404);
    client.get("/v1/queues/q").await.expect(404);
}
