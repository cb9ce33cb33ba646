//! Queues are created, configured, listed, paused, purged and deleted.

use ferry_tests::{Client, Cluster, wait};
use serde_json::{Value, json};

#[tokio::test]
async fn a_put_creates_a_queue_or_replaces_all_settings() {
    let cluster = Cluster::start(1).await;
    let client = cluster.client(1);
    let settings = json!({"lease_ms": 5_000, "max_tasks": 10, "retry": {"initial_ms": 50}});
    let created = client.put("/v1/queues/mail", settings).await.expect(201);
    assert_eq!(created["queue"], "mail");
    assert_eq!(created["settings"]["lease_ms"], 5_000);
    assert_eq!(created["settings"]["max_tasks"], 10);
    assert_eq!(created["settings"]["retry"]["initial_ms"], 50);
    assert_eq!(created["settings"]["retry"]["max_ms"], 3_600_000);

    let replaced = client.put("/v1/queues/mail", json!({"max_attempts": 3})).await.expect(200);
    assert_eq!(replaced["settings"]["max_attempts"], 3);
    assert_eq!(replaced["settings"]["lease_ms"], 30_000, "an omitted setting was not reset");
    assert!(replaced["settings"]["max_tasks"].is_null(), "an omitted setting was not reset");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn changes_of_single_settings_keep_all_others() {
    let mut cluster = Cluster::start(3).await;
    let client = cluster.client(1);
    let patch = async |client: &Client, path: &str, changes: Value| {
        client.request("PATCH", path).json(&changes).send().await
    };
    let missing = patch(&client, "/v1/queues/mail", json!({"max_tasks": 1})).await;
    missing.expect_problem(404, "queue_not_found");
    let rate = json!({"per_second": 1_000, "burst": 7});
    client.put_queue("mail", json!({"max_tasks": 10, "max_bytes": 10, "rate": rate})).await;

    let leader = cluster.leader().await;
    let survivors = cluster.others(leader);
    let names = ["lease_ms", "max_attempts", "ttl_ms", "max_concurrency", "dead_retention_ms"];
    let operators: Vec<_> = (names.into_iter().zip(survivors.into_iter().cycle()))
        .map(|(name, node)| {
            let client = cluster.client(node);
            tokio::spawn(async move {
                for value in 1..=20 {
                    let changed = patch(&client, "/v1/queues/mail", json!({name: value})).await;
                    assert_eq!(changed.expect(200)["settings"][name], value);
                }
            })
        })
        .collect();
    let has_begun = async || client.queue("mail").await["settings"]["ttl_ms"].is_number();
    wait::until("the changes to begin", has_begun).await;
    let client = cluster.kill_leader().await;
    for operator in operators {
        operator.await.expect("each change succeeds");
    }
    let changes = json!({"max_tasks": null, "rate": {"per_second": 2_000}});
    let queue = patch(&client, "/v1/queues/mail", changes).await.expect(200);
    let settings = &queue["settings"];
    for name in names {
        assert_eq!(settings[name], 20, "another change has undone {name}: {settings}");
    }
    assert_eq!((&settings["max_tasks"], &settings["max_bytes"]), (&Value::Null, &json!(10)));
    assert_eq!(settings["rate"], json!({"per_second": 2_000.0, "burst": 7}));
}

#[tokio::test]
async fn a_queue_reports_settings_counts_and_bytes() {
    let cluster = Cluster::start(1).await;
    let client = cluster.client(1);
    client.enqueue("mail", json!({"payload": "abc"})).await;
    client.enqueue("mail", json!({"payload": "abc", "delay_ms": 3_600_000})).await;
    client.dequeue_one("mail", 30_000).await;
    let queue = client.queue("mail").await;
    assert_eq!(queue["settings"]["lease_ms"], 30_000);
    assert_eq!(queue["settings"]["max_attempts"], 25);
    assert_eq!(queue["settings"]["result_retention_ms"], 3_600_000);
    assert_eq!(queue["counts"]["scheduled"], 1);
    assert_eq!(queue["counts"]["leased"], 1);
    assert_eq!(queue["counts"]["ready"].as_u64().unwrap_or(0), 0);
    assert!(queue["bytes"].as_u64().is_some_and(|bytes| bytes > 0), "{queue}");
    for rate in ["enqueue_per_second", "ack_per_second"] {
        assert!(queue["rates"][rate].is_number(), "{queue}");
    }
}

#[tokio::test]
async fn a_queue_with_unfinished_tasks_is_deleted_only_by_force() {
    let cluster = Cluster::start(1).await;
    let client = cluster.client(1);
    let id = client.enqueue("mail", json!({"payload": 1})).await;
    let problem = client.delete("/v1/queues/mail").await.expect_problem(409, "not_empty");
    assert_eq!(problem["counts"]["ready"], 1);
    client.delete("/v1/queues/mail?force=true").await.expect(204);
    client.get("/v1/queues/mail").await.expect_problem(404, "queue_not_found");
    client.get(&format!("/v1/tasks/{id}")).await.expect_problem(404, "task_not_found");
}

#[tokio::test]
async fn a_queue_with_only_finished_tasks_can_be_deleted() {
    let cluster = Cluster::start(1).await;
    let client = cluster.client(1);
    client.enqueue("mail", json!({"payload": 1})).await;
    let lease = client.dequeue_one("mail", 30_000).await;
    client.settle(&lease.id, "ack", json!({})).await.expect(200);
    client.delete("/v1/queues/mail").await.expect(204);
    client.delete("/v1/queues/mail").await.expect_problem(404, "queue_not_found");
}

#[tokio::test]
async fn pages_of_a_list_neither_skip_nor_repeat_items() {
    let mut cluster = Cluster::start(3).await;
    let mut client = cluster.client(1);
    let names: Vec<_> = (0..7).map(|number| format!("q{number}")).collect();
    for name in &names {
        client.put_queue(name, json!({})).await;
    }
    let (mut seen, mut path) = (Vec::new(), "/v1/queues?limit=3".to_owned());
    for number in 0..names.len() {
        if number == 1 {
            client = cluster.kill_leader().await;
        }
        let page = client.get(&path).await.expect(200);
        let queues = page["queues"].as_array().expect("the field is a list");
        assert!(queues.len() <= 3, "{page}");
        seen.extend(queues.iter().map(|queue| queue["queue"].as_str().unwrap_or("?").to_owned()));
        let Some(token) = page["next_page_token"].as_str() else { break };
        path = format!("/v1/queues?limit=3&page_token={token}");
    }
    assert_eq!(seen, names);
}

#[tokio::test]
async fn a_task_limit_is_exact_with_concurrent_producers() {
    let mut cluster = Cluster::start(3).await;
    let client = cluster.client(1);
    client.put_queue("mail", json!({"max_tasks": 25})).await;
    let producers: Vec<_> = (0..60)
        .map(|number| {
            let client = cluster.client(number % 3 + 1);
            tokio::spawn(async move {
                client.post("/v1/queues/mail/tasks", json!({"payload": number})).await
            })
        })
        .collect();
    let mut accepted = 0;
    for producer in producers {
        let answer = producer.await.expect("a producer does not panic");
        if answer.status == 201 {
            accepted += 1;
        } else {
            assert!(answer.header("retry-after").is_some(), "Retry-After is missing");
            let problem = answer.expect_problem(429, "queue_full");
            assert_eq!((&problem["queue"], &problem["limit"]), (&json!("mail"), &json!(25)));
        }
    }
    assert_eq!(accepted, 25);
    assert_eq!(client.count("mail", "ready").await, 25);

    let client = cluster.kill_leader().await;
    let batch = json!({"tasks": [{"payload": 1}]});
    client.post("/v1/queues/mail/tasks", batch).await.expect_problem(429, "queue_full");
    let lease = client.dequeue_one("mail", 30_000).await;
    client.settle(&lease.id, "ack", json!({})).await.expect(200);
    client.enqueue("mail", json!({"payload": "fits again"})).await;
}

#[tokio::test]
async fn a_byte_limit_counts_payloads() {
    let mut cluster = Cluster::start(3).await;
    let client = cluster.client(1);
    client.put_queue("mail", json!({"max_bytes": 100})).await;
    client.enqueue("mail", json!({"payload": "x".repeat(90)})).await;
    let client = cluster.kill_leader().await;
    let more = json!({"payload": "x".repeat(20)});
    client.post("/v1/queues/mail/tasks", more).await.expect_problem(429, "queue_full");
}

#[tokio::test]
async fn a_paused_queue_accepts_tasks_and_delivers_none() {
    let mut cluster = Cluster::start(3).await;
    let client = cluster.client(1);
    client.enqueue_many("mail", 2).await;
    let lease = client.dequeue_one("mail", 600_000).await;
    assert_eq!(post_action(&cluster.client(2), "pause").await["paused"], true);
    assert!(client.dequeue("mail", json!({"max": 5})).await.is_empty());
    let settings = json!({"lease_ms": 1_000});
    assert_eq!(
        client.put_queue("mail", settings).await["paused"],
        true,
        "new settings must not resume the queue"
    );

    let client = cluster.kill_leader().await;
    assert_eq!(client.queue("mail").await["paused"], true);
    client.settle(&lease.id, "extend", json!({})).await.expect(200);
    client.settle(&lease.id, "release", json!({})).await.expect(200);
    client.enqueue("mail", json!({"payload": "more"})).await;
    assert_eq!(client.count("mail", "ready").await, 3);
    assert!(client.dequeue("mail", json!({"max": 5, "wait_ms": 300})).await.is_empty());

    assert_eq!(
        post_action(&client, "pause").await["paused"],
        true,
        "a second pause must change nothing"
    );
    assert_eq!(post_action(&client, "resume").await["paused"], false);
    assert_eq!(client.dequeue("mail", json!({"max": 5})).await.len(), 3);
}

#[tokio::test]
async fn resuming_a_queue_wakes_its_waiters() {
    let cluster = Cluster::start(3).await;
    let client = cluster.client(1);
    client.enqueue("mail", json!({"payload": 1})).await;
    post_action(&client, "pause").await;
    let waiters: Vec<_> = cluster
        .ids()
        .into_iter()
        .map(|node| {
            let client = cluster.client(node);
            let body = json!({"max": 1, "wait_ms": 20_000});
            tokio::spawn(async move { client.dequeue("mail", body).await })
        })
        .collect();
    let leader = cluster.client(cluster.leader().await);
    wait::until("three dequeues to wait", async || leader.metric("ferry_waiters").await >= 3.0)
        .await;
    client.enqueue_many("mail", 2).await;
    assert!(
        client.metric("ferry_queue_paused").await > 0.0,
        "the metric does not report the pause"
    );
    post_action(&client, "resume").await;
    let mut taken = Vec::new();
    for waiter in waiters {
        taken.extend(waiter.await.expect("a client does not panic"));
    }
    assert_eq!(taken.len(), 3, "each waiter must get a task: {taken:?}");
}

async fn post_action(client: &Client, action: &str) -> Value {
    client.request("POST", &format!("/v1/queues/mail/{action}")).send().await.expect(200)
}

const PURGE: &str = "/v1/queues/mail/purge";

/// Enough tasks for several log entries.
const MANY: usize = 12_000;

#[tokio::test]
async fn a_purge_removes_all_tasks_that_are_not_leased() {
    let cluster = Cluster::start(3).await;
    let client = cluster.client(1);
    let dead = client.enqueue_many("mail", 2).await;
    for _ in &dead {
        let lease = client.dequeue_one("mail", 600_000).await;
        client.settle(&lease.id, "nack", json!({"dead": true})).await.expect(200);
    }
    let leased = client.enqueue("mail", json!({"payload": "leased"})).await;
    let lease = client.dequeue_one("mail", 600_000).await;
    let ready = client.enqueue_many("mail", 2_500).await;
    let later = client.enqueue("mail", json!({"payload": 1, "delay_ms": 3_600_000})).await;
    let purge = async |node: u64, state: &str| {
        cluster.client(node).post(PURGE, json!({"state": state})).await.expect(200)
    };
    assert_eq!(purge(2, "ready").await, json!({"purged": 2_500}));
    client.get(&format!("/v1/tasks/{}", ready[7])).await.expect_problem(404, "task_not_found");
    assert_eq!(client.count("mail", "dead").await, 2);
    assert_eq!(purge(3, "dead").await, json!({"purged": 2}));
    assert_eq!(purge(1, "all").await, json!({"purged": 1}));
    client.get(&format!("/v1/tasks/{later}")).await.expect_problem(404, "task_not_found");
    assert_eq!(client.state(&leased).await, "leased");
    client.settle(&lease.id, "ack", json!({})).await.expect(200);
    let queue = client.queue("mail").await;
    assert_eq!((&queue["counts"]["succeeded"], &queue["bytes"]), (&json!(1), &json!(0)));
    assert_eq!(purge(1, "all").await, json!({"purged": 1}), "finished tasks were not removed");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_purge_continues_under_the_next_leader() {
    let mut cluster = Cluster::start(3).await;
    let leader = cluster.leader().await;
    let [one, two] = cluster.others(leader)[..] else { panic!("not three nodes") };
    let (client, other) = (cluster.client(one), cluster.client(two));
    client.enqueue("mail", json!({"payload": "leased"})).await;
    let lease = client.dequeue_one("mail", 600_000).await;
    client.enqueue_many("mail", MANY).await;
    // Lets this follower catch up, because the stale reads below do not wait.
    other.get("/v1/queues/mail?forward=false").await.expect(200);
    let purge = {
        let client = client.clone();
        tokio::spawn(async move { client.post(PURGE, json!({"state": "ready"})).await })
    };
    let has_begun = async || {
        let queue = other.get("/v1/queues/mail?consistency=stale").await.expect(200);
        queue["counts"]["ready"] != MANY
    };
    wait::until("the purge to begin", has_begun).await;
    cluster.node(leader).kill();
    let purged = purge.await.expect("a client does not panic").expect(200);
    assert_eq!(purged, json!({"purged": MANY}), "each task must be counted once");

    let queue = other.queue("mail").await;
    assert_eq!((&queue["counts"]["ready"], &queue["counts"]["leased"]), (&json!(0), &json!(1)));
    other.settle(&lease.id, "ack", json!({})).await.expect(200);
}
