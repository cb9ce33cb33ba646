//! Records and explanations contain no data that their readers may not see.

use ferry_tests::{Client, Cluster};
use serde_json::{Value, json};

pub(crate) const SECRET: &str = "the-secret-of-the-api-key-named-app";
const SECRET_SHA256: &str = "a491eb7415fa54815b37d2ddf4ce0f33ee2e8d5c5c98907d196f60cde8fd5a15";

/// Creates or replaces the API key `app`.
pub(crate) async fn put_key(client: &Client, mut permissions: Value) {
    permissions["secret_sha256"] = json!([SECRET_SHA256]);
    let answer = client.put("/v1/api-keys/app", permissions).await;
    assert!(answer.status < 300, "{}", answer.text);
}

/// Returns the field `waits_for` as the API key `app` sees it.
async fn waits_for(client: &Client, path: &str) -> Value {
    let request = client.request("GET", path).header("authorization", &format!("Bearer {SECRET}"));
    request.send().await.expect(200)["waits_for"].take()
}

#[tokio::test]
async fn the_audit_log_has_everything_of_a_change_except_payloads_and_secrets() {
    let cluster = Cluster::start(1).await;
    let client = cluster.client(1);
    let last_body = async || {
        let body = client.get("/v1/audit").await.expect(200)["changes"][0]["body"].take();
        body.as_str().map_or(Value::Null, |text| text.parse().expect("the body is JSON"))
    };
    let id = client.enqueue("mail", json!({"payload": 1})).await;
    let labels = json!({"payload": "a", "result": "obsolete", "secret_sha256": "b"});
    for name in ["payload", "payload_base64"] {
        let change = json!({name: "c2VjcmV0", "priority": 7});
        client.request("PATCH", &format!("/v1/tasks/{id}")).json(&change).send().await.expect(200);
        assert_eq!(last_body().await, json!({"priority": 7}));

        let task = json!({name: "c2VjcmV0", "labels": labels});
        let schedule = json!({"every_ms": 3_600_000, "queue": "mail", "task": task});
        client.put(&format!("/v1/schedules/{name}"), schedule).await.expect(201);
        let body = last_body().await;
        assert_eq!((&body["every_ms"], &body["task"]["labels"]), (&json!(3_600_000), &labels));
        assert!(!body.to_string().contains("c2VjcmV0"), "{body}");
    }
    let change = json!({"action": "delete", "filter": {"queue": "mail", "labels": labels}});
    client.post("/v1/tasks/change", change.clone()).await.expect(200);
    assert_eq!(last_body().await, change);

    let long =
        json!({"action": "delete", "filter": {"queue": "mail", "error": "\u{e4}".repeat(2_048)}});
    client.post("/v1/tasks/change", long).await.expect(200);
    let body = client.get("/v1/audit").await.expect(200)["changes"][0]["body"].take();
    assert!(body.as_str().is_some_and(|text| (4_095..=4_096).contains(&text.len())), "{body}");

    let cancel = json!({"cancel": {"task": id}});
    let operations = json!([{"enqueue": {"queue": "mail", "payload": 1}}, cancel]);
    client.post("/v1/transactions", json!({"operations": operations})).await.expect(200);
    assert_eq!(last_body().await, json!({"operations": [cancel]}));

    put_key(&client, json!({"read": ["mail"]})).await;
    let body = last_body().await;
    assert_eq!((&body["secret_sha256"], &body["read"]), (&json!(["hidden"]), &json!(["mail"])));

    // This route ignores its body.
    let delete = client.request("DELETE", "/v1/queues/mail?force=true");
    delete.json(&json!({"anything": "c2VjcmV0"})).send().await.expect(204);
    assert_eq!(last_body().await, Value::Null);
}

#[tokio::test]
async fn a_key_that_cannot_read_a_queue_gets_only_the_reason_why_its_tasks_wait() {
    let cluster = Cluster::start(1).await;
    let client = cluster.client(1);
    client.put_queue("mail", json!({"key_concurrency": 1})).await;
    for _ in 0..2 {
        client.enqueue("mail", json!({"payload": 1, "key": "alice"})).await;
    }
    client.dequeue_one("mail", 600_000).await;
    put_key(&client, json!({"read": ["mail"]})).await;
    let full = waits_for(&client, "/v1/queues/mail").await;
    assert_eq!((&full["name"], &full["task"]), (&json!("alice"), &json!("t1")));

    for permission in ["produce", "consume", "manage"] {
        put_key(&client, json!({permission: ["mail"]})).await;
        let message = "The details need the permission read for the queue.";
        let expected = json!({"reason": "key", "message": message});
        assert_eq!(waits_for(&client, "/v1/queues/mail").await, expected);
    }
}

#[tokio::test]
async fn the_reason_why_a_task_waits_names_only_readable_tasks_and_limits() {
    let cluster = Cluster::start(1).await;
    let client = cluster.client(1);
    let hidden = client.enqueue("payroll", json!({"payload": 1, "type": "t"})).await;
    let visible = client.enqueue("mail", json!({"payload": 1, "type": "t"})).await;
    put_key(&client, json!({"read": ["mail"]})).await;
    for (depends_on, message, task) in [
        (json!([hidden]), "It depends on tasks of other queues.", Value::Null),
        (
            json!([hidden, visible]),
            "It depends on t2, and on tasks of other queues.",
            json!(visible),
        ),
    ] {
        let id = client.enqueue("mail", json!({"payload": 1, "depends_on": depends_on})).await;
        let reason = waits_for(&client, &format!("/v1/tasks/{id}")).await;
        assert_eq!((&reason["message"], &reason["task"]), (&json!(message), &task));
    }

    client
        .put("/v1/limits/customer-7", json!({"match": {"type": "t"}, "max_concurrency": 1}))
        .await
        .expect(201);
    client.dequeue_one("payroll", 600_000).await;
    let path = format!("/v1/tasks/{visible}");
    let expected = json!({"reason": "limit", "message": "A limit is reached."});
    assert_eq!(waits_for(&client, &path).await, expected);
    put_key(&client, json!({"read": ["*"]})).await;
    assert_eq!(waits_for(&client, &path).await["name"], "customer-7");
}

#[tokio::test]
async fn retries_and_new_payloads_need_the_permissions_of_the_queues_that_they_reach() {
    let cluster = Cluster::start(1).await;
    let client = cluster.client(1);
    client.wait_for_level(ferry_tests::FORMAT_LEVEL).await;
    let post = async |path: &str, body: Value| {
        let request = client.request("POST", &format!("/v1/{path}")).json(&body);
        request.header("authorization", &format!("Bearer {SECRET}")).send().await
    };
    let take = async |queue| client.dequeue_one(queue, 600_000).await.id;
    client.put_queue("failed", json!({})).await;
    client.put_queue("own", json!({})).await;
    client.put_queue("parts", json!({"dead_letter_queue": "failed"})).await;
    client.enqueue("jobs", json!({"payload": 1})).await;
    let parent = take("jobs").await;
    let call = json!({"name": "a", "queue": "parts", "tasks": [{"payload": 1}]});
    client.settle(&parent, "children", call).await.expect(201);
    client.settle(&take("parts").await, "nack", json!({"dead": true})).await.expect(200);

    put_key(
        &client,
        json!({"consume": ["jobs", "failed", "own"], "produce": ["own"], "manage": ["failed"]}),
    )
    .await;
    post("queues/failed/move", json!({"to": "own"})).await;
    let letter = take("failed").await;
    let start_over = async |lease| {
        post(&format!("leases/{lease}/release"), json!({"start_over": {"payload": 2}})).await
    };
    let retry =
        async || post(&format!("leases/{parent}/retry-children"), json!({"tasks": ["t2"]})).await;
    start_over(&parent).await.expect(403);
    start_over(&letter).await.expect(403);
    client.settle(&letter, "nack", json!({"dead": true})).await.expect(200);
    post("tasks/t2/retry", json!({"from": "a"})).await.expect(403);
    retry().await.expect(403);

    put_key(&client, json!({"consume": ["jobs"], "produce": ["jobs", "parts"]})).await;
    retry().await.expect(200);
    start_over(&parent).await.expect(200);
}
