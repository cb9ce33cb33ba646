//! Workers are registered with their capacity, which limits assigned and dequeued tasks.

use ferry_tests::{AssignmentStream, Client, Cluster, wait};
use serde_json::{Value, json};

async fn assignments(client: &Client, worker: &str) -> AssignmentStream {
    let path = format!("/v1/workers/{worker}/assignments");
    client.request("GET", &path).assignments().await.expect("the worker is registered")
}

#[tokio::test]
async fn a_worker_can_be_managed_through_any_node() {
    let cluster = Cluster::start(3).await;
    let client = cluster.client(cluster.others(cluster.leader().await)[0]);
    let settings = json!({"queues": ["a", "b"], "slots": 2, "resources": {"cpu": 4},
        "labels": {"zone": "x"}, "session_ms": 60_000});
    let put = client.put("/v1/workers/w", settings).await.expect(201);
    let mut shown = client.get("/v1/workers/w").await.expect(200);
    assert_eq!(shown["leases"], json!([]));
    shown.as_object_mut().expect("the value is an object").remove("leases");
    assert_eq!(put, shown);
    // A second PUT replaces the settings and keeps the session.
    let again = client.put("/v1/workers/w", json!({"queues": ["a"]})).await.expect(200);
    assert_eq!((&again["session"], &again["slots"]), (&put["session"], &json!(1)));
    assert_eq!((&again["session_ms"], &again["resources"]), (&json!(10_000), &json!({})));
    let heartbeat = client.post("/v1/workers/w/heartbeat", json!({})).await.expect(200);
    assert_eq!(heartbeat["session"], put["session"]);

    client.put_queue("a", json!({"assign": "least_loaded"})).await;
    let mut stream = assignments(&client, "w").await;
    client.enqueue("a", json!({"payload": 1})).await;
    let lease = stream.lease().await;
    let drained = client.post("/v1/workers/w/drain", json!({})).await.expect(200);
    assert_eq!((&drained["draining"], &drained["load"]["slots"]), (&json!(true), &json!(1)));
    let second = client.enqueue("a", json!({"payload": 2})).await;
    client.settle(&lease.id, "ack", json!({})).await.expect(200);
    assert_eq!(client.state(&second).await, "ready", "a draining worker must get no new task");
    client.put("/v1/workers/w", json!({"queues": ["a"]})).await.expect(200);
    assert_eq!(stream.lease().await.task, second, "the worker must no longer be draining");
    assert_eq!(client.delete("/v1/workers/w").await.status, 204);
    assert_eq!(client.state(&second).await, "ready", "the worker's leases must be released");
    assert_eq!(stream.next().await, None);
    for (method, path) in [
        ("GET", "/v1/workers/w"),
        ("DELETE", "/v1/workers/w"),
        ("POST", "/v1/workers/w/resume"),
        ("POST", "/v1/workers/w/heartbeat"),
        ("GET", "/v1/workers/w/assignments"),
    ] {
        let answer = client.request(method, path).send().await;
        answer.expect_problem(404, "worker_not_found");
    }
    let later = client.put("/v1/workers/w", json!({})).await.expect(201);
    assert!(later["session"].as_u64() > put["session"].as_u64());
}

#[tokio::test]
async fn assigned_and_dequeued_tasks_respect_the_capacity_of_workers() {
    let cluster = Cluster::start(3).await;
    let client = cluster.client(cluster.others(cluster.leader().await)[0]);
    client.put_queue("q", json!({"assign": "best_fit"})).await;
    let register = |gpus: u64, zone: &str| json!({"queues": ["q"], "slots": 2, "resources": {"gpu": gpus}, "labels": {"zone": zone}});
    client.put("/v1/workers/push", register(1, "a")).await.expect(201);
    client.put("/v1/workers/pull", register(1, "b")).await.expect(201);
    let mut stream = assignments(&client, "push").await;
    let gpu =
        |zone: &str| json!({"payload": 1, "resources": {"gpu": 1}, "selector": {"zone": zone}});
    let for_push = client.enqueue("q", gpu("a")).await;
    let for_pull = client.enqueue("q", gpu("b")).await;
    let other = client.enqueue("q", gpu("b")).await;
    assert_eq!(stream.lease().await.task, for_push);
    // These tasks need a registered worker with free capacity.
    assert!(client.dequeue("q", json!({"max": 9})).await.is_empty());
    assert!(client.dequeue("q", json!({"max": 9, "worker": "unregistered"})).await.is_empty());
    let taken = client.dequeue("q", json!({"max": 9, "worker": "pull"})).await;
    assert_eq!(taken.iter().map(|lease| &lease.task).collect::<Vec<_>>(), [&for_pull]);
    // An ack frees capacity and wakes the waiting dequeue.
    let waiting = client.dequeue("q", json!({"max": 9, "worker": "pull", "wait_ms": 30_000}));
    let settling = client.settle(&taken[0].id, "ack", json!({}));
    let (taken, settled) = tokio::join!(waiting, settling);
    settled.expect(200);
    assert_eq!(taken[0].task, other);
    // The first waiter cannot run this task, so the second must be woken.
    client.settle(&taken[0].id, "ack", json!({})).await.expect(200);
    let first = tokio::spawn(dequeue_unregistered(client.clone()));
    until_waiting(&cluster, 1).await;
    let second = client.dequeue("q", json!({"max": 1, "worker": "pull", "wait_ms": 30_000}));
    let enqueueing = async {
        until_waiting(&cluster, 2).await;
        client.enqueue("q", gpu("b")).await
    };
    let (taken, id) = tokio::join!(second, enqueueing);
    assert_eq!(taken[0].task, id);
    first.abort();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_idle_worker_is_listed_on_every_node_while_it_polls() {
    let cluster = Cluster::start(3).await;
    let client = cluster.client(cluster.others(cluster.leader().await)[0]);
    client.put_queue("q", json!({})).await;
    let poll = json!({ "worker": "idle-1", "wait_ms": 60_000 });
    let poll = tokio::spawn(client.request("POST", "/v1/queues/q/dequeue").json(&poll).send());
    until_waiting(&cluster, 1).await;
    let listed = client.get("/v1/workers").await.expect(200)["workers"][0].take();
    let fields = ["worker", "registered", "queues", "oldest_lease_at"].map(|name| &listed[name]);
    assert_eq!(json!(fields), json!(["idle-1", false, ["q"], null]));
    assert_eq!(client.get("/v1/workers/idle-1").await.expect(200)["queues"], json!(["q"]));
    poll.abort();
    let is_gone = async || client.get("/v1/workers").await.expect(200)["workers"] == json!([]);
    wait::until("the worker to leave the list", is_gone).await;
    client.get("/v1/workers/idle-1").await.expect_problem(404, "worker_not_found");
}

/// Waits until this many dequeues are waiting in the cluster.
async fn until_waiting(cluster: &Cluster, dequeues: u64) {
    wait::until("dequeues to wait", async || {
        let mut waiting = 0.0;
        for id in cluster.ids() {
            waiting += cluster.client(id).metric("ferry_waiters").await;
        }
        waiting >= dequeues as f64
    })
    .await;
}

async fn dequeue_unregistered(client: Client) -> Value {
    client.post("/v1/queues/q/dequeue", json!({"max": 1, "wait_ms": 20_000})).await.body
}

#[tokio::test]
async fn invalid_workers_are_rejected() {
    let cluster = Cluster::start(1).await;
    let client = cluster.client(1);
    for (body, field) in [
        (json!({"queues": ["a", "a"]}), "queues[1]"),
        (json!({"slots": 0}), "slots"),
        (json!({"slots": 1_001}), "slots"),
        (json!({"session_ms": 999}), "session_ms"),
        (json!({"session_ms": 600_001}), "session_ms"),
        (json!({"resources": {"": 1}}), "resources"),
        (json!({"labels": {"": "x"}}), "labels"),
    ] {
        let problem = client.put("/v1/workers/w", body).await;
        let problem = problem.expect_problem(400, "invalid_argument");
        assert_eq!(problem["field"], field, "{problem}");
    }
    let problem = client.put("/v1/workers/w", json!({"slot": 1})).await;
    problem.expect_problem(400, "unknown_field");
    let problem = client.put("/v1/workers/a%2fb", json!({})).await;
    problem.expect_problem(400, "invalid_argument");
    client.get("/v1/workers/w").await.expect_problem(404, "worker_not_found");
    let path = "/v1/queues/q/tasks";
    let task = json!({"payload": 1, "resources": {"gpu": -1}});
    client.post(path, task).await.expect_problem(400, "invalid_argument");
    let task = json!({"payload": 1, "selector": {"": "x"}});
    let problem = client.post(path, task).await.expect_problem(400, "invalid_argument");
    assert_eq!(problem["field"], "selector", "{problem}");
    for assign in [json!("push"), json!({"spread": ""}), json!({"spread": 1})] {
        let problem = client.put("/v1/queues/q", json!({"assign": assign})).await;
        problem.expect_problem(400, "invalid_argument");
    }
    client.put("/v1/workers/w", json!({})).await.expect(201);
    let path = "/v1/workers/w/assignments";
    let answer = client.request("GET", path).header("accept", "application/json").send().await;
    answer.expect_problem(406, "not_acceptable");
    let answer = client.request("GET", &format!("{path}?x=1")).send().await;
    answer.expect_problem(400, "unknown_field");
}
