//! Responses to the requests of released clients. `scripts/test upgrade` runs the real ones.

use ferry_tests::{Client, Cluster, CommandOutput, FORMAT_LEVEL, Request, ferry, ferry_command};
use serde_json::{Value, json};

const SECRET: &str = "Bearer the-secret-of-the-api-key-named-app";
const SECRET_SHA256: &str = "a491eb7415fa54815b37d2ddf4ce0f33ee2e8d5c5c98907d196f60cde8fd5a15";
const ORDERS: &str = "/v1/queues/orders";

/// Begins a request with the headers of the Rust clients up to 0.1.0.
fn unnamed(client: &Client, method: &str, path: &str) -> Request {
    client.request(method, path).header("ferry-timeout-ms", "20000")
}

async fn start(nodes: u64, legacy_clients: &str) -> Cluster {
    let cluster = Cluster::builder(nodes).setting("legacy_clients", legacy_clients).start().await;
    let client = cluster.client(1);
    client.wait_for_level(FORMAT_LEVEL).await;
    let settings = json!({"dead_letter_queue": "lost", "annotations": {"owner": "shop"}});
    client.put_queue("orders", settings).await;
    let key = json!({"admin": true, "secret_sha256": [SECRET_SHA256]});
    client.put("/v1/api-keys/app", key).await.expect(201);
    cluster
}

async fn has_new_settings(request: Request) -> bool {
    let response = request.send().await.expect(200).to_string();
    assert!(response.contains("max_lost_leases"), "{response}");
    assert_eq!(response.contains("annotations"), response.contains("dead_letter_queue"));
    response.contains("annotations")
}

#[tokio::test]
async fn legacy_clients_neither_see_nor_remove_newer_settings() {
    let cluster = start(3, "*").await;
    for client in cluster.ids().into_iter().map(|id| cluster.client(id)) {
        let old = |method, path| unnamed(&client, method, path);
        for request in [
            old("GET", ORDERS),
            old("GET", "/v1/queues"),
            old("GET", "/v1/queues/orders?consistency=stale"),
            old("POST", "/v1/queues/orders/pause"),
            old("POST", "/v1/queues/orders/resume"),
            old("PATCH", ORDERS).json(&json!({"max_tasks": 5})),
            old("PUT", ORDERS).json(&json!({"max_attempts": 2})),
        ] {
            assert!(!has_new_settings(request).await);
        }
        let settings = client.queue("orders").await["settings"].take();
        assert_eq!((&settings["max_attempts"], &settings["max_tasks"]), (&json!(2), &Value::Null));
        assert!(has_new_settings(client.request("GET", ORDERS)).await);
        assert!(has_new_settings(old("GET", ORDERS).header("user-agent", "curl/8")).await);
        let shown = ferry(client.base(), &["queues", "show", "orders"], "").ok().stdout;
        assert!(shown.contains("shop") && shown.contains("\"lost\""), "{shown}");
    }
}

#[tokio::test]
async fn legacy_clients_neither_see_nor_remove_newer_options_of_a_schedule() {
    let (cluster, path) = (start(1, "*").await, "/v1/schedules/daily");
    let client = cluster.client(1);
    let schedule = |task| json!({"cron": "0 3 * * *", "queue": "orders", "task": task});
    let task =
        json!({"payload": 1, "unique": {"key": "k"}, "unique_ends": "start", "on_failure": true});
    let put = client.put(path, schedule(task)).await.expect(201);
    let seen = unnamed(&client, "GET", path).send().await.expect(200)["task"].take();
    assert!(seen["on_failure"].is_null() && seen["unique_ends"].is_null(), "{seen}");
    let written = unnamed(&client, "PUT", path).json(&schedule(seen.clone())).send().await;
    assert_eq!(written.expect(200)["task"], seen);
    assert_eq!(client.request("GET", path).send().await.expect(200)["task"], put["task"]);
}

#[tokio::test]
async fn only_the_listed_keys_and_addresses_are_legacy_clients() {
    for (list, expected) in [
        ("", [true, true]),
        ("other, 127.0.0.9, app", [true, false]),
        ("127.0.0.1", [false, false]),
    ] {
        let cluster = start(1, list).await;
        let request = || unnamed(&cluster.client(1), "GET", ORDERS);
        let with_key = request().header("authorization", SECRET);
        assert_eq!([has_new_settings(request()).await, has_new_settings(with_key).await], expected);
    }
    let refused = CommandOutput::of(&mut ferry_command(&["serve", "--legacy-clients", "a/8"]));
    assert!(refused.stderr.contains("names of API keys, IP addresses or *"), "{}", refused.stderr);
}

/// In either order, the queue ends with the hidden settings, and the `PUT` takes effect.
#[tokio::test]
async fn a_legacy_put_is_atomic_beside_other_changes_of_its_queue() {
    let cluster = start(3, "*").await;
    for round in 0..30 {
        let client = cluster.client(1 + round % 3);
        let path = format!("/v1/queues/q{round}");
        let hidden = json!({"dead_letter_queue": "lost", "annotations": {"owner": "shop"}});
        let old_put = async || {
            let put = unnamed(&client, "PUT", &path).json(&json!({"max_attempts": 2})).send().await;
            assert_eq!(put.body["settings"]["max_attempts"], 2, "{}", put.text);
        };
        // The first creates the queue, and the second changes one without hidden settings.
        for method in ["PUT", "PATCH"] {
            tokio::join!(client.request(method, &path).json(&hidden).send(), old_put());
            assert!(has_new_settings(client.request("GET", &path)).await, "{method}");
            tokio::join!(client.delete(&path), old_put());
            old_put().await;
        }
    }
}
