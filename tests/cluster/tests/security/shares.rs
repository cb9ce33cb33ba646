//! An API key cannot take the worker names of others, or push their rows out of a table.

use ferry_tests::{Answer, Client, Cluster, wait};
use serde_json::{Value, json};

use super::borders::{SECRET, put_key};

async fn start(cluster: ferry_tests::ClusterBuilder) -> (Cluster, Client) {
    let cluster = cluster.start().await;
    let client = cluster.client(1);
    (cluster, client)
}

/// Sends a request with the API key `app`.
async fn as_app(client: &Client, method: &str, path: &str, body: Option<Value>) -> Answer {
    let request = client.request(method, path).header("authorization", &format!("Bearer {SECRET}"));
    body.iter().fold(request, |request, body| request.json(body)).send().await
}

#[tokio::test]
async fn a_registration_gets_only_the_leases_of_its_api_key() {
    let (_cluster, client) = start(Cluster::builder(1)).await;
    put_key(&client, json!({"consume": ["mail"], "read": ["mail"]})).await;
    let ids = client.enqueue_many("payroll", 3).await;
    let settings = json!({"queues": ["mail"], "slots": 1, "session_ms": 600_000});
    as_app(&client, "PUT", "/v1/workers/host-1", Some(settings.clone())).await.expect(201);
    let leases = client.dequeue("payroll", json!({"worker": "host-1", "max": 2})).await;
    assert_eq!(leases.len(), 2, "the slots of the other worker do not apply");
    let worker = as_app(&client, "GET", "/v1/workers/host-1", None).await.expect(200);
    assert_eq!(worker["leases"], json!([]));
    as_app(&client, "DELETE", "/v1/workers/host-1", None).await.expect(204);
    assert_eq!(client.state(&ids[0]).await, "leased");

    client.put("/v1/workers/host-2", settings.clone()).await.expect(201);
    client.dequeue("payroll", json!({"worker": "host-2"})).await;
    let worker = as_app(&client, "GET", "/v1/workers/host-2", None).await.expect(200);
    assert_eq!(worker["leases"], json!([]));
    client.enqueue("mail", json!({"payload": 1})).await;
    let dequeue = Some(json!({"worker": "host-2"}));
    let leased = as_app(&client, "POST", "/v1/queues/mail/dequeue", dequeue).await.expect(200);
    assert_eq!(leased["tasks"][0]["payload"], 1, "the name of another worker is no obstacle");

    client.post("/v1/workers/host-3/drain", json!({})).await.expect(200);
    as_app(&client, "PUT", "/v1/workers/host-3", Some(settings)).await.expect(403);
}

#[tokio::test]
async fn a_busy_api_key_evicts_only_its_own_responses() {
    let limits = Cluster::builder(1).setting("finished_tasks_max", 1_000);
    let (_cluster, client) = start(limits.setting("idempotency_keys_max", 1_000)).await;
    put_key(&client, json!({"produce": ["busy"]})).await;
    let enqueue =
        || client.request("POST", "/v1/queues/quiet/tasks").key("k").json(&json!({"payload": 1}));
    let first = enqueue().send().await.expect(201);
    let lease = client.dequeue_one("quiet", 60_000).await;
    client.settle(&lease.id, "ack", json!({})).await.expect(200);

    for round in 0..3 {
        let body = json!({"payload": 0, "ttl_ms": 1});
        let write = |n| json!({"path": "/v1/queues/busy/tasks", "idempotency_key": format!("{round}-{n}"), "body": body});
        let writes = json!({"writes": (0..1_000).map(write).collect::<Value>()});
        as_app(&client, "POST", "/v1/writes", Some(writes)).await.expect(200);
    }
    wait::until("the tasks to expire", async || client.count("busy", "ready").await == 0).await;
    assert_eq!(client.count("busy", "expired").await, 3_000);
    assert_eq!(client.count("quiet", "succeeded").await, 1);
    assert_eq!(enqueue().send().await.expect(201), first);
}
