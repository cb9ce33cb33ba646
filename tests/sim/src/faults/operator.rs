//! Actions of the operator, and faults after which the operator has to replace a node.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use serde_json::{Value, json};
use tokio::sync::RwLock;
use tokio::time::{sleep, timeout};

use super::{CHANGE, Incident, expect_recovery, wait_before_repair};
use crate::cluster::{CHECK_INTERVAL, Crash, peer_address, url};
use crate::kernel::{self, HostId};
use crate::{random, timeline};

/// Time in which a node with intact files usually becomes ready.
const START_TIME: Duration = Duration::from_secs(4);

impl Incident<'_> {
    pub(super) async fn transfer_leader(&self) {
        let body = json!({"to": self.cluster.node(self.others[0]).id});
        self.post(self.host, "/v1/cluster/transfer-leader", &body).await;
    }

    pub(super) async fn request_snapshot(&self, host: HostId) {
        self.post(host, "/v1/cluster/snapshot", &json!({})).await;
    }

    async fn post(&self, host: HostId, path: &str, body: &Value) {
        if let Err(error) = self.cluster.server(host).post(path, body).await {
            tracing::info!("{path} failed: {error}");
        }
    }

    /// Damages a file. The node may continue unless this hits its log, but clients must not notice.
    pub(super) async fn flip_bit(&self) {
        let flip = |data_dir: &Path| {
            let path = random::pick(&files_in(data_dir));
            let mut bytes = fs::read(&path).expect("the file exists");
            let at = bytes.len() * random::below(1_000) / 1_000;
            bytes[at] ^= 1 << random::below(8);
            tracing::info!("a bit flips in {}", path.display());
            fs::write(&path, bytes).expect("the file exists");
            path.to_string_lossy().contains("/segments/0")
        };
        self.damage(flip).await;
    }

    /// Deletes a part of the data directory. The node must not take part in the cluster again.
    pub(super) async fn delete_files(&self, part: &str) {
        let delete = |data_dir: &Path| {
            empty(&data_dir.join(part));
            true
        };
        self.damage(delete).await;
    }

    /// Copies the files of the node, and puts the copy back once there is no other fault. The node
    /// must catch up.
    pub(super) async fn restore_old_disk(&self, running: &RwLock<()>) {
        let backup = self.cluster.node(self.host).data_dir().with_extension("backup");
        let shared = running.read().await;
        self.cluster.crash(self.host, Crash::Kill);
        copy(&self.cluster.node(self.host).data_dir(), &backup);
        drop(shared);
        wait_before_repair().await;

        let _alone = running.write().await;
        expect_recovery(self.cluster).await;
        let restore = async {
            // Afterwards, a majority has all confirmed writes without this node.
            self.write_elsewhere().await;
            self.change_files(|data_dir| {
                empty(data_dir);
                copy(&backup, data_dir);
            });
        };
        self.keep_down(self.host, Crash::Kill, restore).await;
        expect_recovery(self.cluster).await;
    }

    pub(super) async fn replace_node(&self) {
        self.remove_node().await;
        wait_before_repair().await;
        self.add_node().await;
    }

    /// Lets the node run with damaged files, and then replaces it. `change` returns true if the node
    /// must refuse to work.
    async fn damage(&self, change: impl FnOnce(&Path) -> bool) {
        let Self { cluster, host, .. } = *self;
        let run_damaged = async {
            let must_refuse = self.change_files(change);
            cluster.node(host).is_damaged = true;
            if must_refuse {
                self.expect_not_ready().await;
            }
            wait_before_repair().await;
            self.remove_node().await;
        };
        self.with_stop_allowed(run_damaged).await;
        self.add_node().await;
    }

    async fn expect_not_ready(&self) {
        let becomes_ready = async {
            while self.cluster.server(self.host).get("/readyz").await.is_err() {
                sleep(CHECK_INTERVAL).await;
            }
        };
        if timeout(START_TIME, becomes_ready).await.is_ok() {
            timeline::fail(format!("host {} is ready, although its log is incomplete", self.host));
        }
    }

    /// Restarts the node with changed files.
    fn change_files<T>(&self, change: impl FnOnce(&Path) -> T) -> T {
        self.cluster.crash(self.host, Crash::Kill);
        let data_dir = self.cluster.node(self.host).data_dir();
        let result = change(&data_dir);
        kernel::with(|kernel| kernel.files.sync_tree(&data_dir)).expect("the files can be read");
        self.cluster.start_node(self.host);
        result
    }

    async fn remove_node(&self) {
        let id = self.cluster.node(self.host).id;
        let path = format!("/v1/cluster/nodes/{id}");
        CHANGE.notify_waiters();
        while let Err(error) = self.cluster.server(random::pick(&self.others)).delete(&path).await
            && !error.to_string().contains("there is no node")
        {
            tracing::info!("node {id} is not removed yet: {error}");
            sleep(2 * CHECK_INTERVAL).await;
        }
        tracing::info!("node {id} is removed");
    }

    /// Adds the host again, with an empty disk and a new id. The last digit of an id is the host.
    async fn add_node(&self) {
        let Self { cluster, host, .. } = *self;
        cluster.node(host).id += 10;
        cluster.node(host).format_level = *ferry_core::FORMAT_LEVELS.end();
        self.change_files(empty);
        cluster.node(host).is_damaged = false;
        if random::one_in(2) {
            self.interrupt_first_start().await;
        }
        let id = cluster.node(host).id;
        let node = json!({"id": id, "http": url(host), "peer": peer_address(host)});
        let other = || cluster.server(random::pick(&self.others));
        CHANGE.notify_waiters();
        while let Err(error) = other().post("/v1/cluster/nodes", &node).await {
            tracing::info!("node {id} is not added yet: {error}");
            sleep(2 * CHECK_INTERVAL).await;
        }
        tracing::info!("node {id} is added");
        cluster.wait_until_healthy().await;
    }
}

fn copy(from: &Path, to: &Path) {
    fs::create_dir_all(to).expect("there is enough memory");
    for entry in fs::read_dir(from).expect("the directory exists").flatten() {
        let (from, to) = (entry.path(), to.join(entry.file_name()));
        if from.is_dir() {
            copy(&from, &to);
        } else {
            kernel::outside(|| fs::copy(from, to)).expect("there is enough memory");
        }
    }
}

fn empty(directory: &Path) {
    let emptied = fs::remove_dir_all(directory).and_then(|()| fs::create_dir(directory));
    emptied.expect("the directory exists");
}

/// Returns the files that are not empty, in order.
fn files_in(directory: &Path) -> Vec<PathBuf> {
    let mut files = Vec::new();
    for entry in fs::read_dir(directory).expect("the directory exists").flatten() {
        match entry.metadata() {
            Ok(metadata) if metadata.is_dir() => files.extend(files_in(&entry.path())),
            Ok(metadata) if metadata.len() > 0 => files.push(entry.path()),
            Ok(_) | Err(_) => {}
        }
    }
    files.sort();
    files
}
