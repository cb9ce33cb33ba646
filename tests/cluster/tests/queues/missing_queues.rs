//! Workers can start before their queues exist.

use std::fs::{self, File};

use ferry_tests::{Cluster, Lease, RunningCommand, ferry, ferry_command, wait};
use serde_json::json;

use super::long_polling::{last_log_index, until_waiting, wait_for_one};

#[tokio::test]
async fn a_dequeue_serves_the_queues_that_exist() {
    for creates_queues in [true, false] {
        let cluster = Cluster::builder(1).setting("auto_create_queues", creates_queues);
        let cluster = cluster.start().await;
        let client = cluster.client(1);
        client.put_queue("mail", json!({})).await;
        let id = client.enqueue("mail", json!({"payload": 1})).await;
        let answer = client.post("/v1/dequeue", json!({"queues": ["none", "mail"]})).await;
        let lease = Lease::parse(&answer.expect(200)["tasks"][0]);
        let settle = json!([{"action": "ack", "lease": lease.id}]);
        let body = json!({"queues": ["none", "mail"], "settle": settle});
        assert_eq!(client.post("/v1/dequeue", body).await.expect(200)["tasks"], json!([]));
        assert_eq!(client.state(&id).await, "succeeded");

        let wait_ms = if creates_queues { 0 } else { 60_000 };
        let body = json!({"queues": ["none", "other"], "wait_ms": wait_ms});
        let answer = client.post("/v1/dequeue", body).await;
        assert_eq!(answer.expect_problem(404, "queue_not_found")["queue"], "none");
    }
}

#[tokio::test]
async fn a_waiting_dequeue_gets_the_first_task_of_a_queue() {
    let cluster = Cluster::start(3).await;
    let leader = cluster.leader().await;
    let client = cluster.client(leader);
    for node in cluster.ids() {
        let queue = format!("new-{node}");
        let waiter = wait_for_one(&cluster.client(node), &queue);
        until_waiting(&client, 1).await;
        client.enqueue(&queue, json!({"payload": node})).await;
        let lease = waiter.await.expect("the waiter does not panic");
        assert_eq!(lease.expect("the waiter gets the task").payload, node);
    }
    let index = last_log_index(&client, leader).await;
    assert!(client.dequeue("none", json!({"wait_ms": 50})).await.is_empty());
    assert_eq!(last_log_index(&client, leader).await, index, "an empty dequeue was logged");
    client.get("/v1/queues/none").await.expect_problem(404, "queue_not_found");
}

#[tokio::test]
async fn a_dequeue_settles_before_it_waits_for_a_queue() {
    let cluster = Cluster::start(1).await;
    let client = cluster.client(1);
    let done = client.enqueue("mail", json!({"payload": 1})).await;
    let lease = client.dequeue_one("mail", 30_000).await;
    let body = json!({"wait_ms": 20_000, "settle": [{"action": "ack", "lease": lease.id}]});
    let request = || client.request("POST", "/v1/queues/new/dequeue").key("k").json(&body);
    let waiter = tokio::spawn(request().send());
    until_waiting(&client, 1).await;
    assert_eq!(client.state(&done).await, "succeeded");
    let id = client.enqueue("new", json!({"payload": 2})).await;
    let first = waiter.await.expect("the waiter does not panic");
    for answer in [first.expect(200), request().send().await.expect(200)] {
        assert_eq!(answer["tasks"][0]["id"], id.as_str());
        assert_eq!(answer["settled"][0]["status"], 200);
    }
}

#[tokio::test]
async fn a_waiting_dequeue_outlasts_the_deletion_of_its_queue() {
    let cluster = Cluster::start(1).await;
    let client = cluster.client(1);
    client.put_queue("mail", json!({})).await;
    let waiter = wait_for_one(&client, "mail");
    until_waiting(&client, 1).await;
    client.delete("/v1/queues/mail").await.expect(204);
    client.enqueue("mail", json!({"payload": 1})).await;
    assert!(waiter.await.expect("the waiter does not panic").is_some());
}

#[tokio::test]
async fn ferry_work_names_missing_queues_and_serves_them_once_they_exist() {
    for options in [&[][..], &["--slots", "2"]] {
        let cluster = Cluster::start(1).await;
        let client = cluster.client(1);
        let folder = tempfile::tempdir().expect("the temporary folder is writable");
        let log = folder.path().join("log");
        let queues = ["work", "typo", "pulled", "assigned"];
        let mut command = ferry_command(&[&queues, options, &["--", "cat"]].concat());
        command.env("FERRY_SERVER", client.base());
        command.stderr(File::create(&log).expect("the folder is writable"));
        let worker = RunningCommand::with_streams(command);
        until_waiting(&client, 1).await;
        let messages = fs::read_to_string(&log).expect("the log exists");
        assert!(messages.contains("queue typo does not exist"), "{messages}");

        let id = client.enqueue("pulled", json!({"payload": 1})).await;
        client.wait_for_state(&id, "succeeded").await;
        if !options.is_empty() {
            client.put_queue("assigned", json!({"assign": "least_loaded"})).await;
        }
        let id = client.enqueue("assigned", json!({"payload": 1})).await;
        client.wait_for_state(&id, "succeeded").await;
        worker.kill();
    }
}

#[tokio::test]
async fn a_worker_is_assigned_tasks_of_a_queue_that_is_created_after_its_registration() {
    let cluster = Cluster::start(1).await;
    let client = cluster.client(1);
    let worker = json!({"queues": ["none", "new"], "session_ms": 600_000});
    client.put("/v1/workers/w", worker).await.expect(201);
    let stream = client.request("GET", "/v1/workers/w/assignments").assignments().await;
    let mut stream = stream.expect("the worker is registered");
    client.put_queue("new", json!({"assign": "least_loaded"})).await;
    let id = client.enqueue("new", json!({"payload": 1})).await;
    wait::until("the assignment", async || client.state(&id).await == "leased").await;
    assert_eq!(stream.lease().await.task, id);
}

#[tokio::test]
async fn draining_fails_only_if_none_of_the_queues_exists() {
    let cluster = Cluster::start(1).await;
    let client = cluster.client(1);
    for options in [&[][..], &["--slots", "2"]] {
        let drain = |queues: &[&str]| {
            let arguments = [&["work"], queues, options, &["--drain", "--", "cat"]].concat();
            ferry(client.base(), &arguments, "")
        };
        let id = client.enqueue("mail", json!({"payload": 1})).await;
        assert!(drain(&["typo", "mail"]).ok().stderr.contains("queue typo does not exist"));
        assert_eq!(client.state(&id).await, "succeeded");
        assert_eq!(drain(&["typo"]).code, Some(1));
    }
}

#[tokio::test]
async fn a_registered_worker_drains_an_assigning_queue_while_another_is_missing() {
    let cluster = Cluster::builder(1).setting("auto_create_queues", false).start().await;
    let client = cluster.client(1);
    client.put_queue("mail", json!({"assign": "least_loaded"})).await;
    let id = client.enqueue("mail", json!({"payload": 1})).await;
    let work = ["work", "typo", "mail", "--slots", "2", "--drain", "--", "cat"];
    ferry(client.base(), &work, "").ok();
    assert_eq!(client.state(&id).await, "succeeded");
}

#[tokio::test]
async fn ferry_dequeue_waits_for_the_first_task_of_a_queue() {
    let cluster = Cluster::start(1).await;
    let client = cluster.client(1);
    let dequeue = ["dequeue", "none", "new", "--wait-ms", "30s", "--json"];
    let waiter = RunningCommand::start(client.base(), &dequeue);
    until_waiting(&client, 1).await;
    let id = client.enqueue("new", json!({"payload": 1})).await;
    assert_eq!(waiter.wait().await.ok().json_lines()[0]["id"], id.as_str());
}
