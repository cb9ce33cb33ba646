//! A task that is not started within its TTL expires. The TTL is measured in replicated time.

use ferry_tests::{Cluster, millis, wait};
use serde_json::json;

#[tokio::test]
async fn the_ttl_of_a_task_ends_on_time_across_a_leader_change() {
    let mut cluster = Cluster::start(3).await;
    let client = cluster.client(1);
    let leased = client.enqueue("mail", json!({"payload": "leased", "ttl_ms": 2_000})).await;
    let lease = client.dequeue_one("mail", 600_000).await;
    let ready = client.enqueue("mail", json!({"payload": "ready", "ttl_ms": 2_000})).await;
    let delayed = json!({"payload": "delayed", "ttl_ms": 2_000, "delay_ms": 500});
    let scheduled = client.enqueue("mail", delayed).await;
    let endless = client.enqueue("mail", json!({"payload": "endless"})).await;
    assert_eq!(client.task(&ready).await["ttl_ms"], 2_000);

    let client = cluster.kill_leader().await;
    for (id, least) in [(&ready, 2_000), (&scheduled, 2_500)] {
        client.wait_for_state(id, "expired").await;
        let task = client.task(id).await;
        let lived = millis(&task["finished_at"]) - millis(&task["enqueued_at"]);
        assert!(lived >= least, "{id} lived for {lived} ms");
    }
    assert_eq!(client.state(&leased).await, "leased", "a leased task must not expire");
    let leases = client.dequeue("mail", json!({"max": 10})).await;
    let delivered: Vec<_> = leases.iter().map(|lease| &lease.task).collect();
    assert_eq!(delivered, [&endless], "expired tasks must not be delivered");
    client.settle(&lease.id, "ack", json!({})).await.expect(200);
    let problem = client.delete(&format!("/v1/tasks/{ready}")).await;
    assert_eq!(problem.expect_problem(409, "wrong_state")["state"], "expired");
    assert_eq!(client.count("mail", "expired").await, 2);
}

#[tokio::test]
async fn a_queue_sets_the_default_ttl_of_its_tasks() {
    let cluster = Cluster::start(1).await;
    let client = cluster.client(1);
    let queue = client.put_queue("mail", json!({"ttl_ms": 300})).await;
    assert_eq!(queue["settings"]["ttl_ms"], 300);
    let path = "/v1/queues/mail/tasks";
    let plain = client.post(path, json!({"payload": 1})).await.expect(201);
    assert_eq!(plain["ttl_ms"], 300, "{plain}");
    let plain = plain["id"].as_str().expect("a task has an id").to_owned();
    let own = client.enqueue("mail", json!({"payload": 2, "ttl_ms": 3_600_000})).await;
    client.wait_for_state(&plain, "expired").await;
    assert_eq!(client.task(&plain).await["ttl_ms"], 300);
    assert_eq!(client.dequeue_one("mail", 30_000).await.task, own);
}

#[tokio::test]
async fn a_task_released_after_its_ttl_expires() {
    let cluster = Cluster::start(1).await;
    let client = cluster.client(1);
    let id = client.enqueue("mail", json!({"payload": 1, "ttl_ms": 2_000})).await;
    let lease = client.dequeue_one("mail", 600_000).await;
    let due = millis(&client.task(&id).await["enqueued_at"]) + 2_000;
    let is_later = async || {
        let probe = client.enqueue("clock", json!({"payload": 0})).await;
        millis(&client.task(&probe).await["enqueued_at"]) > due
    };
    wait::until("the TTL to pass", is_later).await;
    client.settle(&lease.id, "release", json!({})).await.expect(200);
    client.wait_for_state(&id, "expired").await;
    assert!(client.dequeue("mail", json!({"max": 1})).await.is_empty());
}
