//! Checks who sees which queues, tasks and workers.

use ferry_api::routes::{self, Route};
use serde_json::{Value, json};

use super::{Node, OPERATOR, Target, sha256};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn lists_contain_only_readable_items_and_a_deleted_key_is_rejected() {
    let node = Node::start().await;
    let (own, other) = (Target::create(&node, "own").await, Target::create(&node, "other").await);
    node.create_key("reader", json!({ "read": ["own"] })).await;
    let get = async |route: Route, path: &str| node.send(route, path, "reader", &Value::Null).await;
    for (route, list, name) in [
        (routes::LIST_QUEUES, "queues", "queue"),
        (routes::LIST_SCHEDULES, "schedules", "schedule"),
        (routes::LIST_WORKERS, "workers", "worker"),
        (routes::LIST_TASKS, "tasks", "queue"),
    ] {
        let (status, response) = get(route, route.path).await;
        let items = response[list].as_array().expect("the response is a list");
        assert!(status == 200 && !items.is_empty(), "{route}: {response}");
        assert!(items.iter().all(|item| item[name] == "own"), "{route}: {response}");
    }
    let (_, counted) = get(routes::LIST_TASKS, "/v1/tasks?counts=true").await;
    let counts = counted["counts"].as_object().expect("the response has counts").values();
    let listed = counted["tasks"].as_array().map(|tasks| tasks.len() as u64);
    assert_eq!(counts.map(Value::as_u64).sum::<Option<u64>>(), listed);
    let poll = json!({ "worker": "idle", "wait_ms": 1 });
    node.as_operator(routes::PUT_QUEUE, "empty", json!({})).await;
    node.as_operator(routes::DEQUEUE_FROM_QUEUE, "empty", poll).await;
    let (_, workers) = get(routes::LIST_WORKERS, routes::LIST_WORKERS.path).await;
    assert!(!workers.to_string().contains("idle"), "{workers}");
    assert_eq!(get(routes::GET_WORKER, "/v1/workers/idle").await.0, 404);
    // The responses for a hidden task and for a missing one differ only in the id.
    let task = |id: &str| routes::GET_TASK.path_with(id);
    assert_eq!(get(routes::GET_TASK, &task(&own.task)).await.0, 200);
    let (_, hidden) = get(routes::GET_TASK, &task(&other.task)).await;
    let (_, missing) = get(routes::GET_TASK, &task("t999")).await;
    assert_eq!(hidden.to_string().replace(&other.task, "t999"), missing.to_string());

    // The holder of a lock is named only to callers that may read it.
    let locked = json!({ "payload": 1, "locks": ["disk"] });
    let holder = node.as_operator(routes::ENQUEUE, "other", locked.clone()).await;
    let leased = node.as_operator(routes::DEQUEUE_FROM_QUEUE, "other", json!({ "max": 10 })).await;
    assert!(leased.to_string().contains(&holder["id"].to_string()), "{leased}");
    let waiting = node.as_operator(routes::ENQUEUE, "own", locked).await;
    let waiting = task(waiting["id"].as_str().expect("the task has an id"));
    for (secret, name) in [("reader", &Value::Null), (OPERATOR, &holder["id"])] {
        let (_, response) = node.send(routes::GET_TASK, &waiting, secret, &Value::Null).await;
        let waits_for = &response["waits_for"];
        assert_eq!((&waits_for["reason"], &waits_for["task"]), (&json!("lock"), name));
    }

    node.as_operator(routes::DELETE_API_KEY, "reader", Value::Null).await;
    assert_eq!(get(routes::LIST_QUEUES, routes::LIST_QUEUES.path).await.0, 401);
    let audit = node.as_operator(routes::LIST_AUDIT, "", Value::Null).await;
    let last = &audit["changes"][0];
    assert_eq!(last["request"], "DELETE /v1/api-keys/reader");
    assert_eq!(last["api_key"], "operator");
    assert!(!audit.to_string().contains(&sha256("reader")), "{audit}");
    node.replica.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn workers_and_idempotency_keys_belong_to_the_key_that_made_them() {
    let node = Node::start().await;
    Target::create(&node, "own").await;
    for name in ["first", "second"] {
        node.create_key(name, json!({ "consume": ["own"], "produce": ["own"] })).await;
    }
    let send = async |route: Route, secret: &str, body: Value| {
        node.send(route, &route.path_with("shared"), secret, &body).await.0
    };
    let settings = json!({ "queues": ["own"], "session_ms": 600_000 });
    assert_eq!(send(routes::PUT_WORKER, "first", settings.clone()).await, 201);
    assert_eq!(send(routes::PUT_WORKER, "second", settings.clone()).await, 403);
    let dequeue = json!({ "queues": ["own"], "worker": "shared" });
    assert_eq!(send(routes::DEQUEUE, "second", dequeue.clone()).await, 200, "as a namesake");
    assert_eq!(send(routes::DEQUEUE, "first", dequeue).await, 200);
    for route in [routes::HEARTBEAT, routes::ASSIGNMENTS, routes::DRAIN_WORKER, routes::GET_WORKER]
    {
        assert_eq!(send(route, "second", Value::Null).await, 404, "{route}");
        assert_eq!(send(route, "first", Value::Null).await, 200, "{route}");
    }
    assert_eq!(send(routes::DELETE_WORKER, "second", Value::Null).await, 404);
    assert_eq!(send(routes::DELETE_WORKER, "first", Value::Null).await, 204);
    node.replica.shutdown().await;
}
