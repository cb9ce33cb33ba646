//! Actions of the operator, and faults after which the operator has to replace a node.

use std::fs;
use std::path::{Path, PathBuf};

use serde_json::{Value, json};
use tokio::time::sleep;

use super::{CHANGE, Incident, let_it_last};
use crate::cluster::{CHECK_INTERVAL, Crash, peer_address, url};
use crate::{kernel, random, timeline};

impl Incident<'_> {
    pub(super) async fn transfer_leader(&self) {
        let body = json!({"to": self.cluster.node(self.others[0]).id});
        self.post("/v1/cluster/transfer-leader", &body).await;
    }

    pub(super) async fn request_snapshot(&self) {
        self.post("/v1/cluster/snapshot", &json!({})).await;
    }

    async fn post(&self, path: &str, body: &Value) {
        if let Err(error) = self.cluster.server(self.host).post(path, body).await {
            tracing::info!("{path} failed: {error}");
        }
    }

    /// Damages a file. The node may stop or continue, but clients must not notice.
    pub(super) async fn flip_bit(&self) {
        let flip = |data_dir: &Path| {
            let path = random::pick(&files_in(data_dir));
            let mut bytes = fs::read(&path).expect("the file exists");
            let at = bytes.len() * random::below(1_000) / 1_000;
            bytes[at] ^= 1 << random::below(8);
            tracing::info!("a bit flips in {}", path.display());
            fs::write(path, bytes).expect("the file exists");
        };
        self.damage(flip, let_it_last()).await;
    }

    /// Deletes a part of the data directory. The node must not take part in the cluster again.
    pub(super) async fn delete_files(&self, part: &str) {
        let check = async {
            sleep(6 * CHECK_INTERVAL).await;
            if self.cluster.server(self.host).get("/readyz").await.is_ok() {
                timeline::fail(format!("host {} has lost its log, but is ready", self.host));
            }
        };
        self.damage(|data_dir| empty(&data_dir.join(part)), check).await;
    }

    pub(super) async fn replace_node(&self) {
        self.remove_node().await;
        let_it_last().await;
        self.add_node().await;
    }

    async fn damage(&self, change: impl FnOnce(&Path), observe: impl Future<Output = ()>) {
        let run_damaged = async {
            self.change_files(change);
            self.cluster.node(self.host).is_damaged = true;
            observe.await;
            self.remove_node().await;
        };
        self.excused(run_damaged).await;
        self.add_node().await;
    }

    /// Restarts the node with changed files.
    fn change_files(&self, change: impl FnOnce(&Path)) {
        self.cluster.crash(self.host, Crash::Kill);
        let data_dir = self.cluster.node(self.host).data_dir();
        change(&data_dir);
        kernel::with(|kernel| kernel.files.sync_tree(&data_dir)).expect("the files can be read");
        self.cluster.start_node(self.host);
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
        cluster.node(host).format_level = 2;
        self.change_files(empty);
        cluster.node(host).is_damaged = false;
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
