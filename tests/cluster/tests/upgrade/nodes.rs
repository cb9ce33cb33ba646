//! Replaces the binaries of three nodes under load.

use std::fs::DirEntry;
use std::io;
use std::path::Path;
use std::time::Duration;

use ferry_prove::{AttemptResult, Outcome};
use ferry_tests::check::{self, Minimum};
use ferry_tests::{
    Cluster, FORMAT_LEVEL, FaultKind, Release, RunningWorkload, Workload, assert_digests_equal,
    wait,
};
use serde_json::json;

use super::{FORMAT_0, LEVEL_1, release_command, releases_since_level};

const EXIT_TIMEOUT: Duration = Duration::from_secs(15);

#[derive(Clone, Copy)]
pub(super) enum Binary<'a> {
    Release(&'a str),
    New,
    /// The new binary with this `format_level_max`.
    NewAtLevel(u32),
}

pub(super) fn start(cluster: &mut Cluster, id: u64, binary: Binary<'_>) {
    let mut command = cluster.node(id).command();
    match binary {
        Binary::Release(version) => {
            let mut release = release_command(version);
            release.args(command.get_args());
            command = release;
        }
        Binary::New => {}
        Binary::NewAtLevel(level) => drop(command.arg(format!("--format-level-max={level}"))),
    }
    cluster.node(id).start_as(command);
}

/// Three nodes under load. They take snapshots often and keep few entries, so a node that was
/// stopped often needs the snapshot of another version.
struct Upgrade {
    cluster: Cluster,
    load: RunningWorkload,
    restarts: usize,
}

impl Upgrade {
    async fn begin(release: &str) -> Self {
        let builder = Cluster::builder(3).setting("snapshot_entries", 200);
        let mut cluster = builder.setting("log_entries_kept", 10).prepare();
        (1..=3).for_each(|id| start(&mut cluster, id, Binary::Release(release)));
        cluster.wait_all_ready().await;
        if Release::named(release).level > 1 {
            cluster.client(1).wait_for_level(Release::named(release).level).await;
        }
        cluster.client(1).put_queue("mail", json!({})).await;
        let load = Workload::new(&cluster, "mail").producers(8).workers(8).start();
        load.wait_for_enqueues(300).await;
        Self { cluster, load, restarts: 0 }
    }

    /// Returns the followers, then the leader.
    async fn leader_last(&self) -> [u64; 3] {
        let leader = self.cluster.leader().await;
        let followers = self.cluster.others(leader);
        [followers[0], followers[1], leader]
    }

    /// Stops a node as an operator does, and starts it with another binary.
    async fn replace(&mut self, id: u64, binary: Binary<'_>) {
        self.load.history().fault_begins(FaultKind::Terminated, id);
        self.cluster.node(id).terminate();
        assert_eq!(self.cluster.node(id).wait_exit(EXIT_TIMEOUT).await.code(), Some(0));
        self.restart(id, binary).await;
        self.restarts += 1;
    }

    async fn restart(&mut self, id: u64, binary: Binary<'_>) {
        self.load.wait_for_enqueues(500).await;
        start(&mut self.cluster, id, binary);
        self.cluster.wait_ready(id).await;
        self.load.history().fault_ends(id);
        self.load.wait_for_enqueues(500).await;
    }

    async fn level(&self) -> f64 {
        self.cluster.client(self.cluster.leader().await).metric("ferry_format_level").await
    }

    async fn wait_for_new_level(&self) {
        for client in self.cluster.ids().into_iter().map(|id| self.cluster.client(id)) {
            client.wait_for_level(FORMAT_LEVEL).await;
        }
    }

    /// A node that stops may answer 503, or 504 to a dequeue that it has forwarded. The client then
    /// repeats the request on another node.
    fn assert_only_stopped_nodes_failed(&self) {
        let (calls, faults) = (self.load.history().calls(), self.load.history().faults());
        for attempt in calls.iter().flat_map(|call| &call.attempts) {
            let is_stopped = faults.iter().any(|fault| {
                let ends_after = fault.until.is_none_or(|until| attempt.span.0 <= until);
                fault.node == attempt.node && fault.from <= attempt.span.1 && ends_after
            });
            let is_answered = matches!(attempt.result, AttemptResult::Status(..500));
            assert!(is_answered || is_stopped, "{attempt:?}");
        }
    }

    /// Checks that no call has failed, no task is lost and the nodes are equal.
    async fn finish(mut self) {
        self.load.drain(&self.cluster).await;
        assert_digests_equal(&self.cluster).await;
        let tasks = self.cluster.client(1).all_pages("/v1/tasks", "tasks", "").await;
        let (history, faults) = (self.load.history(), (FaultKind::Terminated, self.restarts));
        check::drained(history, &tasks, Minimum { enqueues: 1_000, acks: 1_000, faults });
        let calls = history.calls();
        let failed: Vec<_> = calls.iter().filter(|call| call.outcome != Outcome::Ok).collect();
        assert!(failed.is_empty(), "{} calls failed: {:?}", failed.len(), failed[0]);
        println!("{} calls, none failed; {} tasks, none lost", calls.len(), tasks.len());
    }
}

async fn upgrade_in_order(is_leader_first: bool) {
    for release in releases_since_level(1) {
        let mut upgrade = Upgrade::begin(&release.version).await;
        let mut order = upgrade.leader_last().await;
        if is_leader_first {
            order.reverse();
        }
        for id in order {
            assert_eq!(upgrade.level().await, f64::from(release.level));
            upgrade.replace(id, Binary::New).await;
        }
        upgrade.wait_for_new_level().await;
        upgrade.assert_only_stopped_nodes_failed();
        upgrade.finish().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_rolling_upgrade_with_the_leader_last() {
    upgrade_in_order(false).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_rolling_upgrade_with_the_leader_first() {
    upgrade_in_order(true).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nodes_go_back_before_the_last_one_is_upgraded() {
    for release in releases_since_level(1) {
        let mut upgrade = Upgrade::begin(&release.version).await;
        for id in [1, 2] {
            upgrade.replace(id, Binary::New).await;
        }
        // Each version leads the other, and takes over from it.
        for to in [1, 3, 2] {
            let transfer = json!({"to": to});
            upgrade
                .cluster
                .client(3)
                .post("/v1/cluster/transfer-leader", transfer)
                .await
                .expect(200);
            upgrade.load.wait_for_enqueues(300).await;
        }
        for id in [2, 1] {
            upgrade.replace(id, Binary::Release(&release.version)).await;
        }
        assert_eq!(upgrade.level().await, f64::from(release.level));
        upgrade.assert_only_stopped_nodes_failed();
        upgrade.finish().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn all_nodes_go_back_while_the_level_is_held() {
    for release in releases_since_level(1) {
        let mut upgrade = Upgrade::begin(&release.version).await;
        for binary in [Binary::NewAtLevel(release.level), Binary::Release(&release.version)] {
            for id in upgrade.leader_last().await {
                upgrade.replace(id, binary).await;
            }
            assert_eq!(upgrade.level().await, f64::from(release.level));
        }
        upgrade.finish().await;
    }
}

/// Returns the size of the files of the state that a node uses now.
fn state_bytes(dir: &Path) -> u64 {
    let bytes = |entry: io::Result<DirEntry>| {
        let path = entry.expect("the directory is readable").path();
        let is_table = path.extension().is_some_and(|extension| extension == "sst");
        match path.metadata() {
            Ok(found) if found.is_dir() => state_bytes(&path),
            Ok(found) if is_table && path.iter().any(|name| name == "state") => found.len(),
            Ok(_) | Err(_) => 0,
        }
    };
    dir.read_dir().map_or(0, |entries| entries.map(bytes).sum())
}

#[tokio::test]
async fn the_old_binary_reads_a_state_from_which_a_drain_has_dropped_files() {
    for release in releases_since_level(1) {
        let mut cluster = Cluster::builder(1).prepare();
        start(&mut cluster, 1, Binary::NewAtLevel(release.level));
        cluster.wait_all_ready().await;
        let (client, mut random) = (cluster.client(1), fastrand::Rng::with_seed(1));
        client.put_queue("mail", json!({"result_retention_ms": 0})).await;
        let mut text = || json!(String::from_iter((0..8_000).map(|_| random.alphanumeric())));
        let payloads: Vec<_> = (0..4_000).map(|_| text()).collect();
        for payloads in payloads.chunks(100) {
            let tasks: Vec<_> =
                payloads.iter().map(|payload| json!({"payload": payload})).collect();
            client.post("/v1/queues/mail/tasks", json!({"tasks": tasks})).await.expect(201);
        }
        client.post("/v1/cluster/snapshot", json!({})).await.expect(200);
        let full = state_bytes(&cluster.node(1).data_dir());

        for _ in 0..30 {
            let leases = client.dequeue("mail", json!({"max": 100})).await;
            let acks: Vec<_> =
                leases.iter().map(|it| json!({"lease": it.id, "action": "ack"})).collect();
            client.post("/v1/leases/settle", json!({"settle": acks})).await.expect(200);
        }
        client.post("/v1/cluster/snapshot", json!({})).await.expect(200);
        let dir = cluster.node(1).data_dir();
        wait::until("dropped files", async || state_bytes(&dir) < full * 2 / 3).await;
        cluster.kill_all();

        start(&mut cluster, 1, Binary::Release(&release.version));
        cluster.wait_all_ready().await;
        let mut left = Vec::new();
        while client.count("mail", "ready").await > 0 {
            left.extend(client.dequeue_payloads("mail").await);
        }
        assert!(left == payloads[3_000..], "{} tasks are left", left.len());
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_old_binary_stops_after_the_level_has_risen_and_loses_nothing() {
    for release in releases_since_level(1).into_iter().filter(|it| it.level < FORMAT_LEVEL) {
        let mut upgrade = Upgrade::begin(&release.version).await;
        for id in upgrade.leader_last().await {
            upgrade.replace(id, Binary::New).await;
        }
        upgrade.wait_for_new_level().await;
        let [id, ..] = upgrade.leader_last().await;
        upgrade.cluster.node(id).kill();
        let before = upgrade.cluster.node(id).log().len();
        start(&mut upgrade.cluster, id, Binary::Release(&release.version));
        let output = upgrade.cluster.node(id).wait_error_exit(before, EXIT_TIMEOUT).await;
        assert!(output.contains("upgrade the binary of this node"), "{output}");
        upgrade.restart(id, Binary::New).await;
        upgrade.finish().await;
    }
}

mod older {
    use super::*;

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn a_cluster_of_format_0_is_killed_under_load_and_migrates() {
        let mut upgrade = Upgrade::begin(FORMAT_0).await;
        upgrade.load.wait_for_enqueues(2_000).await;
        upgrade.cluster.kill_all();
        upgrade.cluster.start_all();
        upgrade.load.wait_for_enqueues(1_000).await;
        upgrade.wait_for_new_level().await;
        upgrade.finish().await;
    }

    /// An operator who upgrades one node at a time loses nothing, although that does not work.
    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn a_migrated_node_rejects_nodes_of_format_0() {
        let mut upgrade = Upgrade::begin(FORMAT_0).await;
        let [first, second, third] = upgrade.leader_last().await;
        upgrade.cluster.node(first).kill();
        upgrade.cluster.node(first).start();
        let node = upgrade.cluster.node(first);
        wait::until("a warning", async || node.log().contains("stop and upgrade all of them"))
            .await;
        upgrade.load.wait_for_enqueues(500).await;
        assert_eq!(upgrade.cluster.client(first).get("/readyz").await.status, 503);
        for id in [second, third] {
            upgrade.cluster.node(id).kill();
            upgrade.cluster.node(id).start();
        }
        upgrade.load.wait_for_enqueues(500).await;
        upgrade.wait_for_new_level().await;
        upgrade.finish().await;
    }

    /// The release of level 1 can read simple entries of format 0, and stores their rows in its own way.
    #[tokio::test]
    async fn data_of_format_0_migrates_after_a_start_of_level_1() {
        let mut cluster = Cluster::builder(3).prepare();
        (1..=3).for_each(|id| start(&mut cluster, id, Binary::Release(FORMAT_0)));
        cluster.wait_all_ready().await;
        let client = cluster.client(1);
        let mut ids = client.enqueue_many("mail", 5).await;
        client.request("POST", "/v1/cluster/snapshot").send().await;
        ids.extend(client.enqueue_many("mail", 5).await);
        let lease = client.dequeue_one("mail", 600_000).await;
        cluster.kill_all();

        (1..=3).for_each(|id| start(&mut cluster, id, Binary::Release(LEVEL_1)));
        cluster.wait_all_ready().await;
        for id in 1..=3 {
            cluster.node(id).terminate();
            cluster.node(id).wait_exit(EXIT_TIMEOUT).await;
        }

        cluster.start_all();
        cluster.wait_all_ready().await;
        client.settle(&lease.id, "ack", json!({})).await.expect(200);
        assert_eq!(client.count("mail", "ready").await, ids.len() as u64 - 1);
        assert_digests_equal(&cluster).await;
    }
}
