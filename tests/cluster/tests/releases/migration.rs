//! The migration of format 0 survives crashes and new members.

use std::path::PathBuf;
use std::time::Duration;

use ferry_tests::stored::Stored;
use ferry_tests::wait::{self, TIMEOUT};
use ferry_tests::{Release, assert_digests_equal, files_under};
use serde_json::json;

const MINUTE: Duration = Duration::from_secs(60);
const MIGRATED: &str = "data of format 0 migrated";

fn format_0() -> PathBuf {
    Release::named("0.0.1").file("data.tar.gz")
}

/// In each round, the three nodes are killed at three consecutive steps.
#[tokio::test]
async fn a_migration_that_is_killed_at_any_step_loses_nothing() {
    let mut stored = Stored::unpack(&format_0(), MINUTE).await;
    for round in (0..).step_by(if ferry_tests::repeats() { 1 } else { 4 }) {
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
            return println!("killed within {} steps", 3 * round);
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
