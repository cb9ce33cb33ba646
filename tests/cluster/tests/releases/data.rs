//! The data of each release opens whole in this version.

use std::path::PathBuf;
use std::time::Duration;

use ferry_tests::wait::{self, TIMEOUT};
use ferry_tests::{assert_digests_equal, files_under, repository};
use serde_json::{Value, json};

use super::stored::{self, Stored};

const MINUTE: Duration = Duration::from_secs(60);
const MIGRATED: &str = "data of format 0 migrated";

fn format_0() -> PathBuf {
    repository().join("tests/releases/0da5c6b0/data.tar.gz")
}

fn list(stored: &Stored, name: &str) -> Vec<Value> {
    let items = stored.contents[name].as_array().filter(|items| !items.is_empty());
    items.expect("the list is recorded").clone()
}

fn text(value: &Value) -> &str {
    value.as_str().expect("the value is a text")
}

#[tokio::test]
async fn the_data_of_every_release_opens_with_equal_contents() {
    for archive in stored::archives() {
        let mut stored = Stored::unpack(&archive, MINUTE).await;
        let client = stored.start_all().await;
        stored.assert_same_contents(&client).await;
        for write in list(&stored, "writes") {
            let answer = stored::send(&client, &write).await;
            assert_eq!(answer.header("ferry-replayed"), Some("true"), "{write}");
            stored::assert_contains(&answer.body, &write["answer"], text(&write["path"]));
        }
        let unique = json!({"payload": 1, "unique": {"key": "only"}});
        client.post("/v1/queues/mail-1/tasks", unique).await.expect(409);
        for lease in list(&stored, "leases") {
            client.settle(text(&lease["id"]), "ack", json!({})).await.expect(200);
        }
        wait::until("level 2", async || client.metric("ferry_format_level").await >= 2.0).await;
        assert_digests_equal(&stored.cluster).await;

        // The second start finds rows and entries of both levels.
        stored.cluster.kill_all();
        let client = stored.start_all().await;
        for lease in list(&stored, "leases") {
            assert_eq!(client.state(text(&lease["task"])).await, "succeeded");
        }
        assert_digests_equal(&stored.cluster).await;
    }
}

#[tokio::test]
async fn max_attempts_of_format_0_still_limits_lost_leases() {
    let mut stored = Stored::unpack(&format_0(), 120 * MINUTE).await;
    let client = stored.start_all().await;
    assert_eq!(client.queue("mail-1").await["settings"]["max_lost_leases"], 3);
    for lease in list(&stored, "leases") {
        let state = if lease["max_attempts"] == 1 { "dead" } else { "ready" };
        client.wait_for_state(text(&lease["task"]), state).await;
    }
    assert_digests_equal(&stored.cluster).await;
}

/// In each round, the three nodes are killed at three consecutive steps.
#[tokio::test]
async fn a_migration_that_is_killed_at_any_step_loses_nothing() {
    let mut stored = Stored::unpack(&format_0(), MINUTE).await;
    for round in 0.. {
        stored.reset(&format_0());
        let mut migrated = 0;
        for id in stored.cluster.ids() {
            let before = stored.cluster.node(id).log().len();
            stored.start(id, 3 * round + id);
            let node = stored.cluster.node(id);
            let has_migrated = wait::for_value("the end of the migration", TIMEOUT, async || {
                let has_migrated = node.log()[before..].contains(MIGRATED);
                (has_migrated || !node.is_running()).then_some(has_migrated)
            });
            migrated += u32::from(has_migrated.await);
            node.kill();
        }
        let client = stored.start_all().await;
        stored.assert_same_contents(&client).await;
        assert_digests_equal(&stored.cluster).await;
        let files = files_under(&stored.cluster.folder());
        assert!(files.iter().all(|(path, _)| !path.to_string_lossy().contains(".migration")));
        if migrated == 3 {
            assert!(round > 10, "the nodes were killed at only {} steps", 3 * round);
            return println!("killed at {} steps", 3 * round);
        }
    }
}

#[tokio::test]
async fn a_new_node_joins_a_migrated_cluster() {
    let mut stored = Stored::unpack(&format_0(), MINUTE).await;
    let client = stored.start_all().await;
    stored.cluster.write_joining_node(4);
    stored.start(4, 0);
    let (http, peer) = (stored.cluster.client(4).base().to_owned(), stored.cluster.peer_address(4));
    client
        .post("/v1/cluster/nodes", json!({"id": 4, "http": http, "peer": peer}))
        .await
        .expect(201);
    assert_digests_equal(&stored.cluster).await;

    // Its log has entries of level 0, which must not be translated again.
    stored.cluster.node(4).kill();
    stored.start(4, 0);
    stored.cluster.wait_ready(4).await;
    assert!(!stored.cluster.node(4).log().contains("migrating"));
    assert_digests_equal(&stored.cluster).await;
}
