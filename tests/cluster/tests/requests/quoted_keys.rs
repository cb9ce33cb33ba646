//! Libraries that follow the draft of the IETF send the `Idempotency-Key` in quotes.

use ferry_tests::{Client, Cluster, wait};
use serde_json::{Value, json};

async fn enqueue(client: &Client, key: &str) -> Value {
    let request = client.request("POST", "/v1/queues/mail/tasks").json(&json!({"payload": 1}));
    request.key(key).send().await.expect(201)["id"].take()
}

#[tokio::test]
async fn quotes_do_not_change_a_key_and_keys_from_before_an_upgrade_stay_valid() {
    let mut cluster = Cluster::builder(1).prepare();
    let mut command = cluster.node(1).command();
    command.args(["--format-level-max", "1"]);
    cluster.node(1).start_as(command);
    cluster.wait_ready(1).await;
    let client = cluster.client(1);
    // A node of the previous release may become the leader, so its rule applies.
    assert_eq!([enqueue(&client, r#""old""#).await, enqueue(&client, "old").await], ["t1", "t2"]);

    cluster.node(1).kill();
    cluster.restart(1).await;
    let has_risen = async || client.get("/v1/cluster").await.body["format_level"] != 1;
    wait::until("the next format level", has_risen).await;
    for (key, task) in [
        (r#""old""#, "t1"),
        ("old", "t2"),
        (r#""a""#, "t3"),
        ("a", "t3"),
        ("b", "t4"),
        (r#""b""#, "t4"),
        (r#""b"#, "t5"),
        (r#""""#, "t6"),
    ] {
        assert_eq!(enqueue(&client, key).await, task, "{key}");
    }
}
