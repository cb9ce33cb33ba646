//! Tasks are rejected if their unique key is taken, and wait for the tasks that they depend on.

use ferry_tests::{Client, Cluster};
use serde_json::json;

#[tokio::test]
async fn a_unique_key_is_held_until_its_task_ends_or_is_removed() {
    let mut cluster = Cluster::start(3).await;
    let client = cluster.client(1);
    let task = json!({"payload": 1, "unique": {"key": "invoice-7"}});
    let id = client.enqueue("mail", task.clone()).await;
    client.enqueue("post", task.clone()).await;
    let lease = client.dequeue_one("mail", 600_000).await;

    let client = cluster.kill_leader().await;
    let path = "/v1/queues/mail/tasks";
    let problem = client.post(path, task.clone()).await.expect_problem(409, "already_exists");
    assert_eq!(problem["task"], json!(id));
    client.settle(&lease.id, "nack", json!({"dead": true})).await.expect(200);
    client.post(path, task.clone()).await.expect_problem(409, "already_exists");
    client.post("/v1/queues/mail/purge", json!({"state": "dead"})).await.expect(200);
    let second = client.post(path, task.clone()).await.expect(201);
    assert_eq!(second["unique"], json!({"key": "invoice-7", "until": "done"}));
    let lease = client.dequeue_one("mail", 600_000).await;
    client.settle(&lease.id, "ack", json!({})).await.expect(200);
    client.post(path, task).await.expect(201);
}

#[tokio::test]
async fn an_enqueue_can_return_or_replace_the_task_with_its_unique_key() {
    let mut cluster = Cluster::start(3).await;
    let client = cluster.client(1);
    let path = "/v1/queues/mail/tasks";
    let task = |payload: &str, on_conflict: &str| {
        let unique = json!({"key": "u", "on_conflict": on_conflict});
        json!({"payload": payload, "delay_ms": 3_600_000, "unique": unique})
    };
    let created = client.post(path, task("a", "return")).await.expect(201);
    let id = &created["id"];
    assert_eq!(created.get("existed"), None);
    let existing = client.post(path, task("b", "return")).await.expect(200);
    assert_eq!((&existing["id"], &existing["payload"]), (id, &json!("a")));
    assert_eq!(existing["existed"], true);

    let replace = async |client: &Client, payload: &str| {
        let request = client.request("POST", path).json(&task(payload, "replace"));
        request.header("idempotency-key", payload).send().await.expect(200)
    };
    let replaced = replace(&client, "c").await;
    assert_eq!((&replaced["id"], &replaced["payload"]), (id, &json!("c")));
    replace(&client, "d").await;
    let client = cluster.kill_leader().await;
    assert_eq!(replace(&client, "c").await, replaced);
    assert_eq!(client.task(id.as_str().expect("an id is a string")).await["payload"], "d");

    let batch = json!({"tasks": [{"payload": 1}, task("e", "replace")]});
    let tasks = client.post(path, batch).await.expect(201);
    assert_eq!(tasks["tasks"][0].get("existed"), None);
    assert_eq!(tasks["tasks"][1], json!({"id": id, "existed": true}));
    let mut enqueue = task("f", "replace");
    (enqueue["queue"], enqueue["delay_ms"]) = (json!("mail"), json!(0));
    enqueue["priority"] = json!(9);
    let operations = json!({"operations": [{"enqueue": enqueue}]});
    let done = client.post("/v1/transactions", operations).await.expect(200);
    assert_eq!(done["results"][0], json!({"id": id, "existed": true}));

    let lease = client.dequeue_one("mail", 600_000).await;
    assert_eq!((&json!(lease.task), &lease.payload), (id, &json!("f")));
    let problem = client.post(path, task("g", "replace")).await;
    assert_eq!(&problem.expect_problem(409, "already_exists")["task"], id);
}

#[tokio::test]
async fn a_rejected_batch_names_the_invalid_task() {
    let cluster = Cluster::start(1).await;
    let client = cluster.client(1);
    let path = "/v1/queues/mail/tasks";
    let unique = |key: &str| json!({"payload": 1, "unique": {"key": key}});
    let taken = client.post(path, unique("a")).await.expect(201);
    let batch = json!({"tasks": [unique("b"), unique("a")]});
    let problem = client.post(path, batch).await.expect_problem(409, "already_exists");
    assert_eq!((&problem["field"], &problem["task"]), (&json!("tasks[1].unique"), &taken["id"]));
    // The conflict is within the batch, so there is no existing task to report.
    let batch = json!({"tasks": [unique("b"), {"payload": 2}, unique("b")]});
    let problem = client.post(path, batch).await.expect_problem(409, "already_exists");
    assert_eq!((&problem["field"], problem.get("task")), (&json!("tasks[2].unique"), None));
    let detail = problem["detail"].as_str().unwrap_or_default();
    assert!(detail.starts_with("tasks 0 and 2 have the same unique key b"), "{detail}");

    let batch = json!({"tasks": [{"payload": 1}, {"payload": 1, "depends_on": ["t999"]}]});
    let problem = client.post(path, batch).await.expect_problem(404, "task_not_found");
    assert_eq!(problem["field"], "tasks[1].depends_on");
    assert_eq!(problem["task"], "t999");
    assert_eq!(client.count("mail", "ready").await, 1);
}

#[tokio::test]
async fn a_task_runs_when_all_its_dependencies_are_done() {
    let mut cluster = Cluster::start(3).await;
    let client = cluster.client(1);
    let parts = client.enqueue_many("parts", 3).await;
    let whole = json!({"payload": "whole", "depends_on": parts});
    let whole = client.post("/v1/queues/whole/tasks", whole).await.expect(201);
    assert_eq!(whole["state"], "blocked", "{whole}");
    assert_eq!(client.count("whole", "blocked").await, 1);
    let leases = client.dequeue("parts", json!({"max": 3, "lease_ms": 600_000})).await;
    client.settle(&leases[0].id, "ack", json!({})).await.expect(200);

    let client = cluster.kill_leader().await;
    client.settle(&leases[1].id, "ack", json!({})).await.expect(200);
    assert!(client.dequeue("whole", json!({"max": 1})).await.is_empty());
    // The last ack wakes a waiting dequeue.
    let waiting = client.dequeue("whole", json!({"max": 1, "wait_ms": 30_000}));
    let settling = client.settle(&leases[2].id, "ack", json!({}));
    let (taken, settled) = tokio::join!(waiting, settling);
    settled.expect(200);
    assert_eq!(json!(taken[0].task), whole["id"]);
}

#[tokio::test]
async fn a_failed_dependency_cancels_or_releases_the_tasks_after_it() {
    let mut cluster = Cluster::start(3).await;
    let client = cluster.client(1);
    let first = client.enqueue("a", json!({"payload": 1})).await;
    let after =
        |extra: &str| json!({"payload": 2, "depends_on": [first], "on_dependency_failure": extra});
    let cancelled = client.enqueue("b", after("cancel")).await;
    let runs = client.enqueue("b", after("run")).await;
    let further = client.enqueue("c", json!({"payload": 3, "depends_on": [cancelled]})).await;
    let client = cluster.kill_leader().await;
    client.delete(&format!("/v1/tasks/{first}")).await.expect(200);
    assert_eq!(client.state(&cancelled).await, "cancelled");
    assert_eq!(client.state(&further).await, "cancelled");
    assert_eq!(client.state(&runs).await, "ready");
    let late = client.post("/v1/queues/b/tasks", after("cancel")).await.expect(201);
    assert_eq!(late["state"], "cancelled", "{late}");

    let missing = json!({"payload": 1, "depends_on": ["t999"]});
    let answer = client.post("/v1/queues/new/tasks", missing).await;
    assert_eq!(answer.expect_problem(404, "task_not_found")["task"], "t999");
    client.get("/v1/queues/new").await.expect_problem(404, "queue_not_found");
    let many: Vec<String> = (1..=101).map(|n| format!("t{n}")).collect();
    let many = json!({"payload": 1, "depends_on": many});
    client.post("/v1/queues/b/tasks", many).await.expect_problem(400, "invalid_argument");
}
