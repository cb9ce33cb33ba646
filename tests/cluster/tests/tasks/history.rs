//! Every node returns the same history of a task, and can wait for its result.

use std::time::{Duration, Instant};

use ferry_tests::{Answer, Client, Cluster, wait};
use serde_json::{Value, json};

/// Returns the change, state, attempt and worker of each event of a history.
fn changes(history: &Value) -> Vec<(String, String, u64, Option<String>)> {
    let text = |value: &Value| value.as_str().map(str::to_owned);
    let items = history["history"].as_array().expect("a history is a list");
    items
        .iter()
        .map(|item| {
            let change = text(&item["change"]).expect("an item has a change");
            let state = text(&item["state"]).expect("an item has a state");
            let attempt = item["attempt"].as_u64().expect("an item has an attempt");
            (change, state, attempt, text(&item["worker"]))
        })
        .collect()
}

async fn result(client: &Client, task: &str, seconds: u64) -> Answer {
    let request = client.request("GET", &format!("/v1/tasks/{task}/result"));
    let request = request.header("prefer", &format!("wait={seconds}"));
    request.timeout(Duration::from_secs(seconds + 20)).send().await
}

#[tokio::test]
async fn a_history_records_leaders_and_workers_across_a_leader_change() {
    let mut cluster = Cluster::start(3).await;
    let first = cluster.leader().await;
    let survivor = cluster.client(cluster.others(first)[0]);
    let id = survivor.enqueue("mail", json!({"payload": 1})).await;
    let lease = survivor.dequeue_one("mail", 30_000).await;
    survivor
        .settle(&lease.id, "nack", json!({"delay_ms": 0, "error": "boom\nmore"}))
        .await
        .expect(200);
    cluster.node(first).kill();
    let second = cluster.leader_other_than(first).await;
    let lease = survivor.dequeue_one("mail", 30_000).await;
    survivor.settle(&lease.id, "ack", json!({})).await.expect(200);

    let history = survivor.get(&format!("/v1/tasks/{id}/history")).await.expect(200);
    let worker = Some("worker-1".to_owned());
    let expected = [
        ("enqueued", "ready", 0, None),
        ("leased", "leased", 1, worker.clone()),
        ("nacked", "ready", 1, worker.clone()),
        ("leased", "leased", 2, worker.clone()),
        ("acked", "succeeded", 2, worker),
    ];
    let expected = expected.map(|(change, state, n, by)| (change.into(), state.into(), n, by));
    assert_eq!(changes(&history), expected);
    assert_eq!(history["history"][2]["error"], "boom");
    let items = history["history"].as_array().expect("a history is a list");
    let nodes: Vec<_> = items.iter().map(|item| item["node"].as_u64()).collect();
    assert_eq!(nodes[..3], [Some(first); 3]);
    assert_eq!(nodes[3..], [Some(second); 2]);
    let indexes: Vec<_> = items.iter().map(|item| item["index"].as_u64()).collect();
    assert!(indexes.is_sorted() && indexes[0] < indexes[4], "{indexes:?}");
    assert_eq!(indexes[4], survivor.task(&id).await["index"].as_u64());

    cluster.restart(first).await;
    for node in cluster.ids() {
        let same = cluster.client(node).get(&format!("/v1/tasks/{id}/history")).await;
        assert_eq!(same.expect(200), history, "the history of node {node} differs");
    }
}

#[tokio::test]
async fn failures_are_counted_across_a_leader_change() {
    let mut cluster = Cluster::start(3).await;
    let leader = cluster.leader().await;
    let survivor = cluster.client(cluster.others(leader)[0]);
    let mut ids = Vec::new();
    for number in 1..=4 {
        if number == 3 {
            cluster.node(leader).kill();
            cluster.leader_other_than(leader).await;
        }
        ids.push(survivor.enqueue("mail", json!({"payload": 1, "type": "send"})).await);
        let lease = survivor.dequeue_one("mail", 30_000).await;
        let error = json!({"dead": true, "error": format!("user {number} not found\nmore")});
        survivor.settle(&lease.id, "nack", error).await.expect(200);
    }
    cluster.restart(leader).await;
    for node in cluster.ids() {
        let failures = cluster.client(node).get("/v1/failures?queue=mail&type=send").await;
        let failures = &failures.expect(200)["failures"];
        assert_eq!(failures.as_array().map(Vec::len), Some(1), "{failures}");
        assert_eq!(failures[0]["error"], "user # not found");
        assert_eq!(failures[0]["last_error"], "user 4 not found");
        assert_eq!(failures[0]["count"], 4);
        assert_eq!(failures[0]["last_task"], ids[3].as_str());
    }
    assert_eq!(survivor.get("/v1/failures?type=other").await.expect(200)["failures"], json!([]));
    survivor.get("/v1/failures?queue=other").await.expect_problem(404, "queue_not_found");
}

#[tokio::test]
async fn a_wait_for_a_result_survives_a_leader_change() {
    let mut cluster = Cluster::start(3).await;
    let leader = cluster.leader().await;
    let [one, two] = cluster.others(leader)[..] else { panic!("not three nodes") };
    let (waiting, worker) = (cluster.client(one), cluster.client(two));
    let id = worker.enqueue("mail", json!({"payload": 1})).await;
    let request = tokio::spawn({
        let (client, id) = (waiting.clone(), id.clone());
        async move { result(&client, &id, 60).await }
    });
    wait::until("the wait to begin", async || {
        waiting.metric("ferry_http_requests_in_flight").await >= 2.0
    })
    .await;
    cluster.node(leader).kill();
    let lease = worker.dequeue_one("mail", 30_000).await;
    worker.settle(&lease.id, "ack", json!({"result": {"sum": 3}})).await.expect(200);

    let answer = request.await.expect("a client does not panic");
    assert_eq!(answer.header("preference-applied"), Some("wait=60"));
    assert_eq!(answer.node(), one);
    let task = answer.expect(200);
    assert_eq!((&task["state"], &task["result"]), (&json!("succeeded"), &json!({"sum": 3})));
}

#[tokio::test]
async fn a_result_is_pending_until_the_task_ends() {
    let cluster = Cluster::start(1).await;
    let client = cluster.client(1);
    client.put_queue("mail", json!({"max_attempts": 1})).await;
    let id = client.enqueue("mail", json!({"payload": 1})).await;
    let path = format!("/v1/tasks/{id}/result");
    let pending = client.get(&path).await;
    assert_eq!(pending.header("preference-applied"), None);
    assert_eq!(pending.expect(202)["state"], "ready");

    let start = Instant::now();
    let pending = result(&client, &id, 1).await;
    assert!(start.elapsed() >= Duration::from_secs(1), "the answer came too early");
    assert_eq!(pending.header("preference-applied"), Some("wait=1"));
    assert_eq!(pending.expect(202)["id"], id.as_str());

    let lease = client.dequeue_one("mail", 30_000).await;
    client.settle(&lease.id, "nack", json!({"error": "boom"})).await.expect(200);
    let task = result(&client, &id, 60).await.expect(200);
    assert_eq!((&task["state"], &task["last_error"]), (&json!("dead"), &json!("boom")));

    assert_eq!(result(&client, &id, 600).await.header("preference-applied"), Some("wait=60"));
    for prefer in ["wait=-1", "wait=soon"] {
        let answer = client.request("GET", &path).header("prefer", prefer).send().await;
        assert_eq!(answer.expect_problem(400, "invalid_argument")["field"], "prefer");
    }
    client.get("/v1/tasks/t99/result").await.expect_problem(404, "task_not_found");
    client.get("/v1/tasks/t99/history").await.expect_problem(404, "task_not_found");
    client.get("/v1/tasks/nonsense/history").await.expect_problem(400, "invalid_argument");
    let unknown = format!("/v1/tasks/{id}/history?colour=red");
    client.get(&unknown).await.expect_problem(400, "unknown_field");
}
