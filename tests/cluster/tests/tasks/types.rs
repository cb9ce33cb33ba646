//! Figures by task type.

use ferry_tests::wait::{self, TIMEOUT};
use ferry_tests::{Client, Cluster, ferry};
use serde_json::{Value, json};

/// The secret `billing-secret`, and its SHA-256.
const BILLING: &str = "Bearer billing-secret";
const BILLING_SHA256: &str = "12d043d4bd516bc34ea9e95648e9a12329d2d851840fb60b83822997f1382e17";

async fn run(client: &Client, queue: &str, task_type: &str, action: &str) {
    client.enqueue(queue, json!({"payload": 1, "type": task_type, "max_attempts": 1})).await;
    let lease = client.dequeue_one(queue, 60_000).await;
    client.settle(&lease.id, action, json!({})).await.expect(200);
}

/// Returns the figures once they have this many attempts.
async fn figures(client: &Client, query: &str, attempts: u64) -> Vec<Value> {
    wait::for_value("the attempts to be counted", TIMEOUT, async || {
        let list = client.get(&format!("/v1/types{query}")).await.expect(200);
        let types = list["types"].as_array().expect("a list").clone();
        let counts = types.iter().flat_map(|it| [&it["succeeded"], &it["failed"]]);
        (counts.filter_map(Value::as_u64).sum::<u64>() == attempts).then_some(types)
    })
    .await
}

#[tokio::test]
async fn figures_survive_a_restart_and_a_key_sees_only_its_queues() {
    let mut cluster = Cluster::start(1).await;
    let client = cluster.client(1);
    let hostile = "a\"}\\\u{202e}<b>";
    for action in ["ack", "ack", "nack"] {
        run(&client, "mail", hostile, action).await;
    }
    run(&client, "billing", "charge", "ack").await;
    let before = figures(&client, "", 4).await;
    assert_eq!(before[0]["type"], hostile);
    assert_eq!([&before[0]["succeeded"], &before[0]["failed"], &before[0]["dead"]], [2, 1, 1]);
    assert!(before[0]["run"]["p50_ms"].is_u64() && before[0]["wait"]["p95_ms"].is_u64());
    let metrics = client.get("/metrics").await.text;
    for line in [
        r#"ferry_type_succeeded_total{queue="billing",type="charge"} 1"#,
        r#"ferry_type_run_seconds_count{queue="billing",type="charge"} 1"#,
        r#"ferry_type_dead_total{queue="mail",type="a\"}\\"#,
    ] {
        assert!(metrics.contains(line), "{line} is missing in {metrics}");
    }
    let table = ferry(client.base(), &["types"], "").ok().stdout;
    assert!(table.contains("charge") && !table.contains('\u{202e}'), "{table}");

    cluster.node(1).terminate();
    cluster.node(1).wait_exit(TIMEOUT).await;
    cluster.restart(1).await;
    run(&client, "billing", "charge", "ack").await;
    for period in ["1h", "1d", "30d"] {
        figures(&client, &format!("?period={period}"), 5).await;
    }
    let history = client.get("/v1/queues/billing/type-history?type=charge&period=30d").await;
    let points = history.expect(200)["succeeded"].as_array().expect("a series").clone();
    assert_eq!((points.len(), points.iter().filter_map(Value::as_u64).sum()), (720, 2_u64));

    let settings = json!({"secret_sha256": [BILLING_SHA256], "read": ["bill*"]});
    client.put("/v1/api-keys/billing", settings).await.expect(201);
    let get =
        async |path| client.request("GET", path).header("authorization", BILLING).send().await;
    let own = get("/v1/types").await.expect(200);
    assert_eq!(own["types"].as_array().map(Vec::len), Some(1), "{own}");
    get("/v1/queues/mail/type-history").await.expect_problem(403, "forbidden");
    let permissions = get("/v1/permissions").await.expect(200);
    assert_eq!([&permissions["read"], &permissions["manage"]], [&json!(["bill*"]), &json!([])]);
}

#[tokio::test]
async fn many_types_share_a_series_and_a_new_version_is_a_deploy() {
    let cluster = Cluster::start(1).await;
    let client = cluster.client(1);
    let register = async |version: &str| {
        let worker = json!({"queues": ["mail"], "slots": 1, "labels": {"version": version}});
        client.put(&format!("/v1/workers/{version}"), worker).await.expect(201);
    };
    client.put_queue("mail", json!({})).await;
    register("one").await;
    for number in 0..150 {
        run(&client, "mail", &format!("type-{number}"), "ack").await;
    }
    let types = figures(&client, "?queue=mail", 150).await;
    assert_eq!((types.len(), &types[0]["other"]), (101, &json!(true)));
    assert_eq!(types[0]["succeeded"], 50);
    register("two").await;
    wait::until("the deploy to be marked", async || {
        let history = client.get("/v1/queues/mail/type-history?type=type-0").await.expect(200);
        history["deploys"]
            .as_array()
            .and_then(|all| all.last())
            .is_some_and(|it| it["version"] == "two")
    })
    .await;
}
