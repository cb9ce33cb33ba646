//! Independent writes in one request, and the client that combines them.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use ferry_client::Client;
use ferry_client::api::{AckRequest, NewTask, raw_json, routes};
use ferry_client::worker::{Outcome, RunningTask, Worker};
use ferry_tests::{Cluster, wait};
use ferry_types::QueueName;
use serde_json::{Value, json};
use tokio::task::JoinSet;

const TASKS: &str = "/v1/queues/mail/tasks";

fn write(path: &str, key: &str, body: Value) -> Value {
    json!({"path": path, "idempotency_key": key, "body": body})
}

fn statuses(response: &Value) -> Vec<&Value> {
    let results = response["results"].as_array().expect("the response has results");
    results.iter().map(|result| &result["status"]).collect()
}

fn mail() -> QueueName {
    "mail".parse().expect("the name is valid")
}

fn library(cluster: &Cluster, nodes: &[u64]) -> Client {
    let urls = nodes.iter().map(|id| cluster.client(*id).base().to_owned());
    Client::builder().servers(urls).build().expect("the URLs are valid")
}

#[tokio::test]
async fn each_write_has_its_own_result_and_can_be_repeated_alone_or_with_others() {
    let mut cluster = Cluster::start(3).await;
    let client = cluster.client(cluster.others(cluster.leader().await)[0]);
    let alone = client.request("POST", TASKS).key("alone").json(&json!({"payload": 0}));
    let alone = alone.send().await.expect(201);
    let lease = client.dequeue_one("mail", 600_000).await;
    let nested = |depth| json!({"payload": (0..depth).fold(json!(1), |inner, _| json!([inner]))});
    let writes = json!({"writes": [
        write(TASKS, "a", json!({"payload": 1})),
        write(TASKS, "alone", json!({"payload": 0})),
        write(&format!("/v1/leases/{}/ack", lease.id), "b", Value::Null),
        write(TASKS, "c", nested(63)),
        write(TASKS, "d", nested(64)),
        write(TASKS, "e", json!({"payload": 1, "priority": 10})),
        write(TASKS, "with space", json!({"payload": 1})),
        write("/v1/queues/a/b/tasks", "f", json!({"payload": 1})),
        write("/v1/queues/mail/purge", "g", json!({})),
        write("/v1/leases/l999.1/ack", "h", json!({})),
    ]});
    let first = client.post("/v1/writes", writes.clone()).await.expect(200);
    assert_eq!(statuses(&first), [201, 201, 200, 201, 400, 400, 400, 400, 400, 404]);
    assert_eq!(first["results"][1], json!({"status": 201, "replayed": true, "body": alone}));
    assert_eq!(first["results"][5]["body"]["field"], "priority");

    let client = cluster.kill_leader().await;
    let again = client.post("/v1/writes", writes).await.expect(200);
    assert_eq!(statuses(&again), statuses(&first));
    let alone = client.request("POST", TASKS).key("a").json(&json!({"payload": 1})).send().await;
    assert_eq!(alone.expect(201), first["results"][0]["body"]);
    assert_eq!(client.count("mail", "ready").await, 2);
}

#[tokio::test]
async fn numbered_keys_share_a_stored_response_and_payloads_are_not_repeated() {
    let mut cluster = Cluster::start(3).await;
    let client = cluster.client(cluster.others(cluster.leader().await)[0]);
    let body = |number: usize| json!({"payload": number, "priority": number});
    let writes: Vec<_> = (7..12).map(|it| write(TASKS, &format!("k#{it}"), body(it))).collect();
    let minimal = |path| client.request("POST", path).header("prefer", "return=minimal");
    let first = minimal("/v1/writes").json(&json!({"writes": writes})).send().await.expect(200);
    assert_eq!(statuses(&first), [201, 201, 201, 400, 400]);
    let alone = minimal(TASKS).key("k#8").json(&body(8)).send().await;
    assert_eq!(alone.header("preference-applied"), Some("return=minimal"));
    let mut task = alone.expect(201);
    assert_eq!((&task, task.get("payload")), (&first["results"][1]["body"], None));

    let client = cluster.kill_leader().await;
    let repeat = |key, number| client.request("POST", TASKS).key(key).json(&body(number)).send();
    task["payload"] = json!(8);
    assert_eq!(repeat("k#8", 8).await.expect(201), task);
    repeat("k#8", 9).await.expect_problem(422, "idempotency_mismatch");
    assert_eq!(client.count("mail", "ready").await, 3);
}

#[tokio::test]
async fn writes_share_an_entry_also_through_a_follower_and_can_return_only_ids() {
    let cluster = Cluster::start(3).await;
    let client = cluster.client(cluster.others(cluster.leader().await)[0]);
    let unique = json!({"payload": 0, "unique": {"key": "u", "on_conflict": "return"}});
    let send = async |sender: usize| {
        let key = |number| format!("{sender}#{number}");
        let mut writes: Vec<_> =
            (0..600).map(|it| write(TASKS, &key(it), json!({"payload": it}))).collect();
        writes.extend([600, 601].map(|it| write(TASKS, &key(it), unique.clone())));
        let request = client.request("POST", "/v1/writes").header("prefer", "id-only");
        let answer = request.json(&json!({"writes": writes})).send().await;
        assert_eq!(answer.header("preference-applied"), Some("id-only"));
        let results = answer.expect(200)["results"].take();
        let id = |at: usize| results[at]["body"]["id"].as_str().expect("the write has an id");
        assert_eq!(results[0], json!({"status": 201, "body": {"id": id(0)}}));
        assert_eq!(results[601], json!({"status": 200, "body": {"id": id(600), "existed": true}}));
        let read = async |at| client.get(&format!("/v1/tasks/{}", id(at))).await.expect(200);
        let (first, last) = (read(0).await, read(599).await);
        assert_eq!((&first["index"], &last["payload"]), (&last["index"], &json!(599)));
    };
    tokio::join!(send(0), send(1), send(2), send(3));
    assert_eq!(client.count("mail", "ready").await, 2_401);
}

#[tokio::test]
async fn an_invalid_request_writes_nothing() {
    let cluster = Cluster::start(1).await;
    let client = cluster.client(1);
    let valid = write(TASKS, "a", json!({"payload": 1}));
    let lists = [json!([]), json!(vec![&valid; 1_001]), json!([valid, {"path": TASKS}])];
    for writes in lists {
        let answer = client.post("/v1/writes", json!({"writes": writes})).await;
        answer.expect_problem(400, "invalid_argument");
    }
    let with_key = client.request("POST", "/v1/writes").key("k").json(&json!({"writes": [valid]}));
    with_key.send().await.expect_problem(400, "invalid_argument");
    client.get("/v1/queues/mail").await.expect_problem(404, "queue_not_found");
}

#[tokio::test]
async fn every_combinable_route_responds_as_it_does_alone() {
    let cluster = Cluster::start(1).await;
    let client = cluster.client(1);
    for route in routes::COMBINABLE {
        let (path, body) = (route.path_with("l9.1"), json!({"delay_ms": 1, "colour": 1}));
        let alone = client.post(&path, body.clone()).await;
        let combined =
            client.post("/v1/writes", json!({"writes": [write(&path, "k", body)]})).await;
        let expected = json!([{"status": alone.status, "body": alone.body}]);
        assert_eq!(combined.expect(200)["results"], expected, "{route}");
    }
}

#[tokio::test]
async fn concurrent_enqueues_are_stored_once_while_the_leader_changes() {
    let mut cluster = Cluster::start(3).await;
    let leader = cluster.leader().await;
    let others = cluster.others(leader);
    let (count, stop) = (Arc::new(AtomicUsize::new(0)), Arc::new(AtomicBool::new(false)));
    let mut producers = JoinSet::new();
    for client in [library(&cluster, &[leader]), library(&cluster, &others)] {
        for _ in 0..32 {
            let (client, count, stop) = (client.clone(), count.clone(), stop.clone());
            producers.spawn(async move {
                let mut ids = Vec::new();
                while !stop.load(Ordering::Relaxed) {
                    let number = count.fetch_add(1, Ordering::Relaxed);
                    let task = NewTask::json(raw_json(&number).expect("a number is JSON"));
                    let task = client.enqueue(&mail(), task).await.expect("a majority is running");
                    assert_eq!(task.payload.map(|it| it.to_string()), Some(number.to_string()));
                    ids.push(task.id);
                }
                ids
            });
        }
    }
    let progress = async || {
        let goal = count.load(Ordering::Relaxed) + 1_000;
        wait::until("more tasks", async || count.load(Ordering::Relaxed) > goal).await;
    };
    progress().await;
    let transfer = json!({"to": others[0]});
    cluster.client(leader).post("/v1/cluster/transfer-leader", transfer).await.expect(200);
    progress().await;
    cluster.node(others[0]).kill();
    progress().await;
    stop.store(true, Ordering::Relaxed);

    let ids: BTreeSet<_> = producers.join_all().await.into_iter().flatten().collect();
    assert_eq!(ids.len(), count.load(Ordering::Relaxed));
    assert_eq!(cluster.client(leader).count("mail", "ready").await, ids.len() as u64);
}

#[tokio::test]
async fn a_worker_settles_large_results_while_it_waits_for_more_tasks() {
    let cluster = Cluster::start(1).await;
    let client = cluster.client(1);
    client.enqueue_many("mail", 8).await;
    let worker = Worker::new(library(&cluster, &[1]), vec![mail()]);
    let handler = |_: RunningTask| async {
        Outcome::Done(AckRequest {
            result: raw_json(&"x".repeat(900_000)).ok(),
            ..AckRequest::default()
        })
    };
    let worker = worker.concurrency(16).wait(Duration::from_secs(60));
    tokio::select! {
        ended = worker.run(handler, std::future::pending()) => panic!("the worker ended: {ended:?}"),
        () = wait::until("all acks", async || client.count("mail", "succeeded").await == 8) => {}
    }
}
