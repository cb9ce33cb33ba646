//! API keys and the audit log on all nodes of a cluster. The nodes also accept requests without a key, which have all
//! permissions.

use std::time::Duration;

use ferry_tests::wait::{self, TIMEOUT};
use ferry_tests::{Answer, AssignmentStream, Client, Cluster};
use serde_json::{Value, json};
use tokio::time::timeout;

/// The secret `billing-secret`, and its SHA-256.
const BILLING: &str = "Bearer billing-secret";
const BILLING_SHA256: &str = "12d043d4bd516bc34ea9e95648e9a12329d2d851840fb60b83822997f1382e17";
/// Nodes reject a deleted API key within a second. The rest is for slow machines.
const REVOCATION_TIMEOUT: Duration = Duration::from_secs(5);

/// Creates or replaces the API key `billing`.
async fn put_key(cluster: &Cluster, node: u64, secret_sha256: &str, consume: &[&str]) {
    let settings = json!({
        "secret_sha256": [secret_sha256], "produce": ["billing.*"], "consume": consume,
        "read": ["billing.*"],
    });
    let answer = cluster.client(node).put("/v1/api-keys/billing", settings).await;
    assert!([200, 201].contains(&answer.status), "{}", answer.text);
}

async fn enqueue(cluster: &Cluster, node: u64, queue: &str, key: &str) -> Answer {
    let path = format!("/v1/queues/{queue}/tasks");
    let request = cluster.client(node).request("POST", &path).json(&json!({ "payload": 1 }));
    request.header("authorization", BILLING).key(key).send().await
}

#[tokio::test]
async fn every_node_accepts_a_new_key_and_soon_rejects_a_deleted_one() {
    let cluster = Cluster::start(3).await;
    put_key(&cluster, 1, BILLING_SHA256, &["billing.*"]).await;
    for node in cluster.ids() {
        enqueue(&cluster, node, "billing.eu", &format!("k{node}")).await.expect(201);
        enqueue(&cluster, node, "mail", "other").await.expect_problem(403, "forbidden");
    }
    // The response does not depend on the node that is asked first.
    let replayed = enqueue(&cluster, 2, "billing.eu", "k1").await;
    assert_eq!(replayed.header("ferry-replayed"), Some("true"));

    cluster.client(1).request("PUT", "/v1/queues/billing.us").json(&json!({})).send().await;
    let waiting: Vec<_> = cluster
        .ids()
        .into_iter()
        .map(|node| {
            let dequeue = cluster.client(node).request("POST", "/v1/queues/billing.us/dequeue");
            let dequeue = dequeue.header("authorization", BILLING);
            tokio::spawn(dequeue.json(&json!({ "wait_ms": 60_000 })).send())
        })
        .collect();
    let delete = cluster.client(2).request("DELETE", "/v1/api-keys/billing");
    delete.send().await.expect(204);
    for node in cluster.ids() {
        wait::for_value("a node to reject the key", REVOCATION_TIMEOUT, async || {
            let answer = enqueue(&cluster, node, "billing.eu", "late").await;
            (answer.status == 401).then_some(())
        })
        .await;
    }
    for dequeue in waiting {
        let answer = timeout(REVOCATION_TIMEOUT, dequeue).await;
        let answer = answer.expect("the dequeue does not wait any longer");
        answer.expect("the request does not panic").expect_problem(401, "unauthorized");
    }
}

async fn register(client: &Client, worker: &str, queues: &[&str]) {
    let request = client.request("PUT", &format!("/v1/workers/{worker}"));
    let request = request.header("authorization", BILLING);
    request.json(&json!({ "queues": queues, "slots": 9 })).send().await.expect(201);
}

async fn open_stream(client: &Client, worker: &str) -> AssignmentStream {
    let path = format!("/v1/workers/{worker}/assignments");
    wait::for_value("a stream", TIMEOUT, async || {
        client.request("GET", &path).header("authorization", BILLING).assignments().await
    })
    .await
}

#[tokio::test]
async fn streams_end_when_their_secret_is_removed() {
    let cluster = Cluster::start(3).await;
    put_key(&cluster, 1, BILLING_SHA256, &["billing.*"]).await;
    cluster.client(1).put_queue("billing.eu", json!({ "assign": "least_loaded" })).await;
    let (mut events, mut assignments) = (Vec::new(), Vec::new());
    for node in cluster.ids() {
        let client = cluster.client(node);
        // Later requests with this key are accepted on any node.
        enqueue(&cluster, node, "billing.us", &format!("k{node}")).await.expect(201);
        let request = client.request("GET", "/v1/events?queue=billing.eu");
        events.push(request.header("authorization", BILLING).events().await);
        let worker = format!("w{node}");
        register(&client, &worker, &["billing.eu"]).await;
        assignments.push(open_stream(&client, &worker).await);
    }
    put_key(&cluster, 1, &"ab".repeat(32), &["billing.*"]).await;
    for mut stream in events {
        let next = timeout(REVOCATION_TIMEOUT, stream.next()).await;
        assert_eq!(next.expect("the stream of events ends"), None);
    }
    for mut stream in assignments {
        let next = timeout(REVOCATION_TIMEOUT, stream.next()).await;
        assert_eq!(next.expect("the stream of assignments ends"), None);
    }
}

#[tokio::test]
async fn a_worker_gets_no_tasks_of_queues_that_its_key_has_lost() {
    let cluster = Cluster::start(3).await;
    put_key(&cluster, 1, BILLING_SHA256, &["billing.*"]).await;
    let client = cluster.client(cluster.others(cluster.leader().await)[0]);
    for queue in ["billing.eu", "billing.us"] {
        client.put_queue(queue, json!({ "assign": "least_loaded", "lease_ms": 600_000 })).await;
    }
    register(&client, "w", &["billing.eu", "billing.us"]).await;
    let mut stream = open_stream(&client, "w").await;
    client.enqueue("billing.eu", json!({ "payload": "before" })).await;
    let held = stream.lease().await;

    put_key(&cluster, 1, BILLING_SHA256, &["billing.us"]).await;
    client.enqueue("billing.eu", json!({ "payload": "forbidden" })).await;
    client.enqueue("billing.us", json!({ "payload": "allowed" })).await;
    assert_eq!(stream.lease().await.payload, "allowed");
    let ack = client.request("POST", &format!("/v1/leases/{}/ack", held.id));
    let ack = ack.header("authorization", BILLING).json(&json!({}));
    ack.send().await.expect_problem(403, "forbidden");
    // A new stream begins with the leases that the worker can settle.
    let mut stream = open_stream(&client, "w").await;
    assert_eq!(stream.lease().await.payload, "allowed");

    put_key(&cluster, 1, BILLING_SHA256, &["billing.*"]).await;
    assert_eq!(stream.lease().await.payload, "forbidden");
}

#[tokio::test]
async fn changes_are_recorded_with_the_key_the_client_and_the_node_that_was_asked() {
    let mut cluster = Cluster::start(3).await;
    let leader = cluster.leader().await;
    let [asked, other] = cluster.others(leader)[..] else { panic!("not three nodes") };
    let client = cluster.client(asked);
    let settings = json!({ "secret_sha256": [BILLING_SHA256], "admin": true });
    client.put("/v1/api-keys/billing", settings).await.expect(201);
    let send = async |method: &str, path: &str, body: Value| {
        let request = client.request(method, path).header("authorization", BILLING);
        if body.is_null() { request.send().await } else { request.json(&body).send().await }
    };
    let transfer = "/v1/cluster/transfer-leader";
    send("PUT", "/v1/queues/mail", json!({})).await.expect(201);
    send("DELETE", "/v1/queues/%6Dail?force=true", Value::Null).await.expect(204);
    send("POST", transfer, json!({ "to": 9 })).await.expect_problem(404, "node_not_found");
    send("POST", transfer, json!({ "to": other })).await.expect(200);
    let removed = send("DELETE", "/v1/cluster/nodes/9", Value::Null).await;
    removed.expect_problem(404, "node_not_found");

    let expected = [
        ("POST /v1/cluster/transfer-leader", json!(format!("{{\"to\":{other}}}"))),
        ("DELETE /v1/queues/mail?force=true", Value::Null),
        ("PUT /v1/queues/mail", json!("{}")),
    ];
    let audit = cluster.client(other).get("/v1/audit").await.expect(200);
    let changes = audit["changes"].as_array().expect("the response is a list");
    assert_eq!(changes.len(), expected.len() + 1, "{audit}");
    for (change, (request, body)) in changes.iter().zip(&expected) {
        assert_eq!((&change["request"], &change["body"]), (&json!(request), body));
        assert_eq!((&change["api_key"], &change["node"]), (&json!("billing"), &json!(asked)));
        assert_eq!(change["address"], "127.0.0.1");
    }
    for id in cluster.ids() {
        let node = cluster.node(id);
        let is_logged = async || node.log().matches("ferry_audit").count() == expected.len();
        wait::until("a node to log the changes", is_logged).await;
    }
}
