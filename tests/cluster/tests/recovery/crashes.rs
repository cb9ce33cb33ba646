//! A restore that is killed leaves nothing, everything, or something that no node accepts.
//!
//! The last steps, which make the data visible, are always tried. `FERRY_ROUNDS` sets the number of
//! other steps, which are spread evenly.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;
use std::process::Command;

use ferry_local_cluster::is_ready;
use ferry_tests::wait::{self, TIMEOUT};
use ferry_tests::{Cluster, rounds};
use serde_json::json;

use super::fixtures::{
    Contents, assert_refused, backup, command, files, library, run, single_node,
};

const LAST_STEPS: u32 = 5;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Found {
    Nothing,
    Unfinished,
    Everything,
}

#[tokio::test]
async fn a_restore_that_is_killed_at_any_step_can_be_repeated() {
    let old = single_node().start().await;
    let contents = Contents::fill(&old.client(1)).await;
    kill_at_steps("restore", &backup(&old), &contents).await;
}

#[tokio::test]
async fn a_recovery_that_is_killed_at_any_step_can_be_repeated() {
    let mut old = single_node().start().await;
    old.client(1).enqueue_many("stored", 2).await;
    old.client(1).post("/v1/cluster/snapshot", json!({})).await.expect(200);
    let contents = Contents::fill(&old.client(1)).await;
    old.node(1).kill();
    let dir = old.node(1).data_dir();
    let before = files(&dir);
    kill_at_steps("recover", &dir, &contents).await;
    assert!(files(&dir) == before, "the original has changed");
}

async fn kill_at_steps(action: &str, source: &Path, contents: &Contents) {
    let mut new = single_node().prepare();
    let (dir, copy) = (new.node(1).data_dir(), new.folder().join("copy"));
    let mut killed = command(action, source, &mut new, 1);
    killed.env("LD_PRELOAD", library("tests/cluster/tests/releases/kill.c", &new.folder()));
    let mut is_killed_at = |step: u32| {
        let _ = fs::remove_dir_all(&dir);
        let output = run(killed.env("KILL_AT_STEP", step.to_string()));
        assert!(matches!(output.code, None | Some(0)), "{}", output.stderr);
        output.code.is_none()
    };
    let candidates: Vec<u32> = (1..512).collect();
    let steps = candidates.partition_point(|step| is_killed_at(*step)) as u32;
    assert!((20..511).contains(&steps), "{action} has {steps} steps");
    let spread = rounds(5).min(steps);
    let spread = (0..spread).map(|round| 1 + round * steps / spread);
    let chosen: BTreeSet<u32> = spread.chain(steps + 1 - LAST_STEPS..=steps).collect();

    let mut seen = BTreeSet::new();
    for &step in &chosen {
        is_killed_at(step);
        let _ = fs::remove_dir_all(&copy);
        let exists = run(Command::new("cp").arg("-a").args([&dir, &copy])).code == Some(0);
        let found = serve(&mut new, contents).await;
        println!("{action} killed at step {step} of {steps}: {found:?}");
        seen.insert(found);
        if found == Found::Nothing {
            // The node has made the directory its own.
            new.node(1).wipe();
            assert!(!exists || fs::rename(&copy, &dir).is_ok());
        }
        let repeated = run(&mut command(action, source, &mut new, 1));
        if found == Found::Everything {
            assert_refused(&repeated, "is not empty");
            continue;
        }
        repeated.ok();
        assert_eq!(serve(&mut new, contents).await, Found::Everything, "step {step}");
    }
    assert!(seen.contains(&Found::Unfinished), "{seen:?}");
}

/// Starts the node, checks what it serves, and kills it.
async fn serve(cluster: &mut Cluster, contents: &Contents) -> Found {
    let (client, node) = (cluster.client(1), cluster.node(1));
    let printed = node.log().len();
    node.start();
    let has_started = wait::for_value("the node to start or to end", TIMEOUT, async || {
        let is_ready = is_ready(client.base()).await;
        (is_ready || !node.is_running()).then_some(is_ready)
    });
    if !has_started.await {
        let output = node.wait_error_exit(printed, TIMEOUT).await;
        assert!(output.contains("unfinished restore"), "{output}");
        return Found::Unfinished;
    }
    let is_empty = client.all_pages("/v1/queues", "queues", "").await.is_empty();
    if !is_empty {
        contents.assert_at(&client).await;
    }
    node.kill();
    if is_empty { Found::Nothing } else { Found::Everything }
}
