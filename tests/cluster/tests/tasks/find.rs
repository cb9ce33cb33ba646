//! Finds tasks among many, changes all that match a filter, and explains why they wait.

use ferry_tests::{Client, Cluster, ferry};
use serde_json::{Value, json};

/// Enough tasks for several steps of a search.
const MANY: usize = 12_000;

async fn find(client: &Client, query: &str) -> Vec<String> {
    let list = client.get(&format!("/v1/tasks?{query}")).await.expect(200);
    let tasks = list["tasks"].as_array().expect("the response is a list").iter();
    tasks.map(|task| task["id"].as_str().expect("tasks have an id").to_owned()).collect()
}

async fn kill(client: &Client, queue: &str, error: &str) -> String {
    let lease = client.dequeue_one(queue, 600_000).await;
    let nack = json!({ "dead": true, "error": error });
    client.settle(&lease.id, "nack", nack).await.expect(200);
    lease.task
}

#[tokio::test]
async fn one_request_finds_a_task_among_many() {
    let cluster = Cluster::start(1).await;
    let client = cluster.client(1);
    let waiting = client.enqueue_many("mail", MANY).await;
    let labels = json!({ "tenant": "acme" });
    let task = json!({ "payload": { "to": "ada \"a\\b\"" }, "priority": 9, "type": "send", "labels": labels });
    let last = client.enqueue("mail", task).await;
    assert_eq!(kill(&client, "mail", "mailbox full").await, last);
    for query in [
        "state=dead",
        "queue=mail&type=send",
        "labels=tenant%3Dacme",
        "error=full",
        "payload=ada&order=newest",
        "payload=ada%20%22a%5Cb&order=newest",
        "state=dead&max_age_ms=600000",
    ] {
        assert_eq!(find(&client, query).await, [last.as_str()], "{query}");
    }
    for query in ["state=leased", "type=other", "labels=tenant%3Dother", "min_age_ms=600000"] {
        assert_eq!(find(&client, query).await, [""; 0], "{query}");
    }
    let newest = find(&client, "order=newest&limit=2").await;
    assert_eq!(newest, [last, waiting[MANY - 1].clone()]);
    client.get("/v1/tasks?labels=tenant").await.expect_problem(400, "invalid_argument");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_bulk_change_continues_under_the_next_leader() {
    let mut cluster = Cluster::start(3).await;
    let leader = cluster.leader().await;
    let client = cluster.client(cluster.others(leader)[0]);
    client.enqueue_many("mail", MANY).await;
    let kept = client.enqueue("post", json!({ "payload": 1 })).await;
    let change =
        |dry_run| json!({ "action": "cancel", "filter": { "queue": "mail" }, "dry_run": dry_run });
    let preview = client.post("/v1/tasks/change", change(true)).await.expect(200);
    assert_eq!(preview["changed"], json!(MANY));
    assert_eq!(preview["examples"].as_array().map(Vec::len), Some(10));

    let request = client.request("POST", "/v1/tasks/change").json(&change(false));
    let changing = tokio::spawn(request.header("idempotency-key", "cancel").send());
    cluster.node(leader).kill();
    let changed = changing.await.expect("the request does not panic").expect(200);
    assert_eq!(changed, json!({ "changed": MANY }));
    assert_eq!(client.count("mail", "cancelled").await, MANY as u64);
    assert_eq!(client.state(&kept).await, "ready");
    let everything = json!({ "action": "delete", "filter": {} });
    client.post("/v1/tasks/change", everything).await.expect_problem(400, "invalid_argument");
}

#[tokio::test]
async fn a_search_counts_its_matches_in_each_state() {
    let cluster = Cluster::start(1).await;
    let client = cluster.client(1);
    client.enqueue_many("mail", 1_500).await;
    kill(&client, "mail", "full").await;
    kill(&client, "mail", "gone").await;
    let counts = async |query: &str| {
        let list = client.get(&format!("/v1/tasks?counts=true&{query}")).await.expect(200);
        json!([list["counts"]["ready"], list["counts"]["dead"], list["partly_counted"]])
    };
    assert_eq!(counts("error=full&state=ready").await, json!([0, 1, null]));
    assert_eq!(counts("queue=mail").await, json!([1_000, 2, ["ready"]]));
    assert_eq!(client.get("/v1/tasks?limit=1").await.expect(200).get("counts"), None);
}

#[tokio::test]
async fn the_id_of_a_failure_selects_exactly_its_tasks() {
    let cluster = Cluster::start(1).await;
    let client = cluster.client(1);
    let traceback =
        |line| format!("Traceback (most recent call last):\n  {line}\nHTTP 404: u{line}");
    let mut dead = Vec::new();
    for (queue, task_type, error) in [
        ("mail", None, traceback(1)),
        ("mail", None, "HTTP 404: u2".to_owned()),
        ("mail", None, "HTTP 500: u3".to_owned()),
        ("mail", Some("send"), traceback(4)),
        ("post", None, traceback(5)),
        ("mail", None, traceback(6)),
    ] {
        client.enqueue(queue, json!({ "payload": 1, "type": task_type })).await;
        dead.push(kill(&client, queue, &error).await);
    }
    let task = client.get(&format!("/v1/tasks/{}", dead[0])).await.expect(200);
    let failure = task["failure"].as_str().expect("the task has failed");
    let similar = [0, 1, 5].map(|index| dead[index].as_str());
    assert_eq!(find(&client, &format!("failure={failure}")).await, similar);
    let rows = ferry(client.base(), &["failures"], "").ok().stdout;
    assert!(
        rows.lines().any(|row| row.trim().starts_with("3 ") && row.ends_with(failure)),
        "{rows}"
    );
    ferry(client.base(), &["tasks", "retry", "--failure", failure], "").ok();
    assert_eq!(find(&client, "state=ready").await, similar);
    client.get("/v1/tasks?failure=f1").await.expect_problem(400, "invalid_argument");
}

#[tokio::test]
async fn one_task_is_deleted_unless_it_is_leased() {
    let cluster = Cluster::start(1).await;
    let client = cluster.client(1);
    let ids = client.enqueue_many("mail", 3).await;
    client.dequeue_one("mail", 600_000).await;
    let delete = async |id: &str| client.post(&format!("/v1/tasks/{id}/delete"), json!({})).await;
    delete(&ids[0]).await.expect_problem(409, "wrong_state");
    delete(&ids[1]).await.expect(204);
    delete(&ids[1]).await.expect_problem(404, "task_not_found");
    assert_eq!(find(&client, "").await, [ids[0].as_str(), &ids[2]]);
}

#[tokio::test]
async fn queues_and_tasks_say_what_they_wait_for() {
    let cluster = Cluster::start(1).await;
    let client = cluster.client(1);
    let reason = async |path: &str| {
        let waits_for = client.get(path).await.expect(200)["waits_for"].clone();
        (waits_for["reason"].clone(), waits_for["message"].as_str().unwrap_or("").to_owned())
    };
    let task = json!({ "payload": 1, "locks": ["db"] });
    client.enqueue("backup", task.clone()).await;
    let holder = client.dequeue("backup", json!({ "worker": "w1" })).await.remove(0);
    let waiting = client.enqueue("reports", task).await;
    for path in [format!("/v1/tasks/{waiting}"), "/v1/queues/reports".to_owned()] {
        let (reason, message) = reason(&path).await;
        assert_eq!(reason, "lock", "{message}");
        let expected = format!("The lock db is held by task {}, which worker w1", holder.task);
        assert!(message.starts_with(&expected), "{message}");
    }
    let listed = ferry(client.base(), &["queues"], "").ok().stdout;
    assert!(listed.contains("The lock db is held by"), "{listed}");

    client.settle(&holder.id, "ack", json!({})).await.expect(200);
    assert_eq!(reason("/v1/queues/reports").await.0, "worker");
    client.request("POST", "/v1/queues/reports/pause").send().await.expect(200);
    assert_eq!(reason("/v1/queues/reports").await.0, "paused");
    assert_eq!(reason("/v1/queues/backup").await.0, Value::Null);
    let delayed = client.enqueue("reports", json!({ "payload": 1, "delay_ms": 60_000 })).await;
    assert_eq!(reason(&format!("/v1/tasks/{delayed}")).await.0, "time");
}

#[tokio::test]
async fn workers_that_are_not_registered_can_be_drained_and_resumed() {
    let mut cluster = Cluster::start(3).await;
    let client = cluster.client(1);
    let ids = client.enqueue_many("mail", 2).await;
    let lease = client.dequeue("mail", json!({ "worker": "w1" })).await.remove(0);
    let workers = client.get("/v1/workers").await.expect(200)["workers"].clone();
    assert_eq!((&workers[0]["worker"], &workers[0]["load"]["slots"]), (&json!("w1"), &json!(1)));
    assert_eq!((&workers[0]["registered"], workers[1].is_null()), (&json!(false), true));
    let worker = client.get("/v1/workers/w1").await.expect(200);
    assert_eq!((&worker["leases"][0]["task"], lease.task == ids[0]), (&json!(ids[0]), true));

    client.request("POST", "/v1/workers/w1/drain").send().await.expect(200);
    let client = cluster.kill_leader().await;
    assert!(client.dequeue("mail", json!({ "worker": "w1" })).await.is_empty());
    assert_eq!(client.get("/v1/workers").await.expect(200)["workers"][0]["draining"], json!(true));
    client.request("POST", "/v1/workers/w1/resume").send().await.expect(200);
    assert_eq!(client.dequeue("mail", json!({ "worker": "w1" })).await[0].task, ids[1]);
}
