//! The OpenAPI document lists the errors that requests get, and its examples are valid.

use ferry_tests::{Answer, Client, Cluster};
use serde_json::{Value, json};

/// Returns true if the document lists the status and the code of the answer for this operation.
fn is_listed(document: &Value, path: &str, method: &str, answer: &Answer) -> bool {
    let responses = &document["paths"][path][method.to_lowercase()]["responses"];
    let listed = responses[answer.status.to_string()]["description"].as_str();
    listed.is_some_and(|codes| codes.contains(&format!("`{}`", answer.code())))
}

/// Creates a full queue and a queue with a completed task. Returns the ids of this task and its
/// lease, each with the path parameter that it replaces.
async fn prepare(client: &Client) -> Vec<(&'static str, String)> {
    client.put_queue("q", json!({})).await;
    client.put_queue("full", json!({"max_tasks": 1})).await;
    client.enqueue("full", json!({"payload": 1})).await;
    let task = client.enqueue("q", json!({"payload": 1, "unique": {"key": "u"}})).await;
    let lease = client.dequeue_one("q", 60_000).await.id;
    client.settle(&lease, "ack", json!({})).await.expect(200);
    vec![("{task}", task), ("{lease}", lease)]
}

#[tokio::test]
async fn rejections_are_documented() {
    let cluster = Cluster::start(1).await;
    let client = cluster.client(1);
    let document = client.get("/openapi.json").await.expect(200);
    let known = prepare(&client).await;
    let cycle = json!({"tasks": [{"ref": "a", "queue": "q", "payload": 1, "depends_on": ["a"]}]});
    let enqueue = json!({"operations": [{"enqueue": {"queue": "full", "payload": 1}}]});
    let settle = json!({"operations": [{"nack": {"lease": "l1.99"}}]});
    let missing = json!({"payload": 1, "depends_on": ["t99"]});
    let (signal, by_key) = (json!({"name": "a"}), json!({"name": "a", "unique": "none"}));
    let children = json!({"name": "a", "queue": "q", "tasks": [{"payload": 1}]});
    for (method, path, name, body, status) in [
        ("GET", "/v1/workers/{worker}", "none", Value::Null, 404),
        ("DELETE", "/v1/workers/{worker}", "none", Value::Null, 404),
        ("PUT", "/v1/workers/{worker}", "w", json!({"slots": 0}), 400),
        ("PUT", "/v1/workers/{worker}", "w", json!({"slot": 0}), 400),
        ("POST", "/v1/workers/{worker}/heartbeat", "none", Value::Null, 404),
        ("POST", "/v1/workers/{worker}/resume", "none", Value::Null, 404),
        ("GET", "/v1/workers/{worker}/assignments", "none", Value::Null, 404),
        ("GET", "/v1/schedules/{schedule}", "none", Value::Null, 404),
        ("DELETE", "/v1/schedules/{schedule}", "none", Value::Null, 404),
        ("POST", "/v1/schedules/{schedule}/pause", "none", Value::Null, 404),
        ("POST", "/v1/schedules/{schedule}/resume", "none", Value::Null, 404),
        ("POST", "/v1/schedules/{schedule}/run-now", "none", Value::Null, 404),
        ("PUT", "/v1/schedules/{schedule}", "s", json!({"cron": "* * * * *"}), 400),
        ("POST", "/v1/workflows", "", cycle, 422),
        ("GET", "/v1/workflows/{workflow}", "w99", Value::Null, 404),
        ("DELETE", "/v1/workflows/{workflow}", "w99", Value::Null, 404),
        ("GET", "/v1/queues/{queue}/forecast", "none", Value::Null, 404),
        ("GET", "/v1/queues/{queue}", "none", Value::Null, 404),
        ("PATCH", "/v1/queues/{queue}", "none", json!({}), 404),
        ("DELETE", "/v1/queues/{queue}", "full", Value::Null, 409),
        ("POST", "/v1/queues/{queue}/dequeue", "none", json!({}), 404),
        ("POST", "/v1/queues/{queue}/tasks", "full", json!({"payload": 1}), 429),
        ("POST", "/v1/queues/{queue}/tasks", "q", missing, 404),
        ("POST", "/v1/queues/{queue}/tasks", "q", json!([]), 400),
        ("GET", "/v1/limits/{limit}", "none", Value::Null, 404),
        ("GET", "/v1/tasks/{task}", "t99", Value::Null, 404),
        ("GET", "/v1/tasks/{task}/history", "t99", Value::Null, 404),
        ("DELETE", "/v1/tasks/{task}", "", Value::Null, 409),
        ("POST", "/v1/tasks/{task}/retry", "", Value::Null, 409),
        ("POST", "/v1/leases/{lease}/nack", "", json!({}), 409),
        ("POST", "/v1/leases/{lease}/ack", "l99.1", json!({}), 404),
        ("GET", "/v1/tasks/{task}/records", "t99", Value::Null, 404),
        ("GET", "/v1/leases/{lease}/records", "l99.1", Value::Null, 404),
        ("GET", "/v1/leases/{lease}/records", "", Value::Null, 409),
        ("POST", "/v1/leases/{lease}/children", "l99.1", children.clone(), 404),
        ("POST", "/v1/leases/{lease}/children", "", children, 409),
        ("POST", "/v1/leases/{lease}/retry-children", "l99.1", json!({"tasks": []}), 404),
        ("POST", "/v1/leases/{lease}/retry-children", "", json!({"tasks": []}), 409),
        ("POST", "/v1/tasks/{task}/signals", "t99", signal.clone(), 404),
        ("POST", "/v1/tasks/{task}/signals", "", signal, 409),
        ("POST", "/v1/queues/{queue}/signals", "none", by_key.clone(), 404),
        ("POST", "/v1/queues/{queue}/signals", "q", by_key, 404),
        ("POST", "/v1/transactions", "", enqueue, 429),
        ("POST", "/v1/transactions", "", settle, 409),
        ("DELETE", "/v1/cluster/nodes/{id}", "99", Value::Null, 404),
        ("DELETE", "/v1/cluster/nodes/{id}", "1", Value::Null, 409),
    ] {
        let part = path.split('/').find(|part| part.starts_with('{')).unwrap_or_default();
        let id = known.iter().find(|(of, _)| *of == part).map_or("", |(_, id)| id);
        let url = path.replace(part, if name.is_empty() { id } else { name });
        let request = client.request(method, &url);
        let answer = if body.is_null() { request } else { request.json(&body) }.send().await;
        assert_eq!(answer.status, status, "{method} {url}: {}", answer.text);
        assert!(is_listed(&document, path, method, &answer), "{method} {path}: {}", answer.text);
    }
}

#[tokio::test]
async fn errors_common_to_all_routes_are_documented() {
    let cluster = Cluster::start(1).await;
    let client = cluster.client(1);
    let document = client.get("/openapi.json").await.expect(200);
    prepare(&client).await;
    for (path, operations) in document["paths"].as_object().expect("the value is an object") {
        for method in operations.as_object().expect("the value is an object").keys() {
            let named = path.replace("{id}", "99").replace("{task}", "t99");
            let named = named.replace("{lease}", "l9.9").replace("{workflow}", "w99");
            let url: String = named.chars().filter(|letter| !"{}".contains(*letter)).collect();
            let method = method.to_uppercase();
            let with = |name, value| client.request(&method, &url).header(name, value);
            let raw = |kind: &str| client.request(&method, &url).raw(kind, "{");
            // The event stream would ignore the body, and the request would never end.
            let malformed = (path != "/v1/events").then(|| raw("application/json"));
            let unknown = client.request(&method, &format!("{url}?colour=1"));
            let requests = [with("accept", "image/png"), unknown, raw("text/plain")];
            for request in requests.into_iter().chain(malformed) {
                let answer = request.send().await;
                // Routes that read or return no body accept some of these requests.
                let is_valid = answer.status < 400 || is_listed(&document, path, &method, &answer);
                assert!(is_valid, "{method} {url}: {}", answer.text);
            }
        }
    }
}

#[tokio::test]
async fn documented_examples_are_valid_requests() {
    let cluster = Cluster::start(1).await;
    let client = cluster.client(1);
    let document = client.get("/openapi.json").await.expect(200);
    let mut sent = 0;
    for (path, operations) in document["paths"].as_object().expect("the value is an object") {
        for (method, operation) in operations.as_object().expect("the value is an object") {
            let example = &operation["requestBody"]["content"]["application/json"]["example"];
            // These examples refer to nodes that do not exist, so the requests would wait for them.
            if example.is_null() || operation["tags"][0] == "cluster" {
                continue;
            }
            let url = path.replace("{lease}", "l9.9").replace("{task}", "t99");
            let url = url.replace(['{', '}'], "");
            let mut body = example.clone();
            if body.get("wait_ms").is_some() {
                body["wait_ms"] = json!(0);
            }
            let answer = client.request(&method.to_uppercase(), &url).json(&body).send().await;
            assert_ne!(answer.status, 400, "{method} {url}: {}", answer.text);
            sent += 1;
        }
    }
    assert!(sent > 12, "only {sent} examples");
}
