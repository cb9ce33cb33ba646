use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use ferry_local_cluster::NodeConfig;
use tempfile::TempDir;

use crate::ports::node_number;
use crate::replicas::compare_digests;
use crate::wait::{self, TIMEOUT};
use crate::{Client, Node, Ports};

/// Settings of a cluster that has not been started.
pub struct ClusterBuilder {
    nodes: u64,
    name: String,
    settings: toml::Table,
}

impl ClusterBuilder {
    /// Sets a value in the configuration of every node.
    pub fn setting(mut self, key: &str, value: impl Into<toml::Value>) -> Self {
        self.settings.insert(key.to_owned(), value.into());
        self
    }

    pub fn name(mut self, name: &str) -> Self {
        self.name = name.to_owned();
        self
    }

    /// Starts the nodes and waits until all of them are ready.
    pub async fn start(self) -> Cluster {
        let mut cluster = self.prepare();
        cluster.start_all();
        cluster.wait_all_ready().await;
        cluster
    }

    /// Writes the configuration of the nodes without starting them.
    pub fn prepare(self) -> Cluster {
        self.prepare_at(Ports::reserve())
    }

    /// Like [`prepare`](Self::prepare), with the given ports.
    pub fn prepare_at(self, ports: Ports) -> Cluster {
        let dir = tempfile::Builder::new().prefix("ferry-test-").tempdir();
        let mut cluster = Cluster {
            dir: Some(dir.expect("the temporary folder is writable")),
            name: self.name,
            settings: self.settings,
            ports,
            founders: node_number(self.nodes),
            nodes: BTreeMap::new(),
            clients: BTreeMap::new(),
        };
        for id in 1..=self.nodes {
            cluster.write_node(id, false);
        }
        cluster
    }
}

/// A cluster of `ferry serve` processes on loopback.
///
/// Dropping it compares the states of the running nodes and kills them. If the states differ or the
/// test has failed, the folder with the logs and data of the nodes is kept, and its path is
/// printed.
pub struct Cluster {
    dir: Option<TempDir>,
    name: String,
    settings: toml::Table,
    founders: u16,
    nodes: BTreeMap<u64, Node>,
    clients: BTreeMap<u64, Client>,
    /// Dropped after the nodes, which use them.
    ports: Ports,
}

impl Cluster {
    /// Returns the default settings for a cluster with this number of nodes.
    pub fn builder(nodes: u64) -> ClusterBuilder {
        let name = format!("test-{}", std::process::id());
        ClusterBuilder { nodes, name, settings: toml::Table::new() }
    }

    /// Starts a cluster with default settings, and waits until all nodes are ready.
    pub async fn start(nodes: u64) -> Self {
        Self::builder(nodes).start().await
    }

    /// The ids of all nodes, including those that are not running.
    pub fn ids(&self) -> Vec<u64> {
        self.nodes.keys().copied().collect()
    }

    /// The ids of all nodes except `id`.
    pub fn others(&self, id: u64) -> Vec<u64> {
        self.ids().into_iter().filter(|&other| other != id).collect()
    }

    pub fn node(&mut self, id: u64) -> &mut Node {
        self.nodes.get_mut(&id).expect("the cluster has a node with this id")
    }

    pub fn client(&self, id: u64) -> Client {
        self.clients.get(&id).expect("the cluster has a node with this id").clone()
    }

    /// The address at which a node listens for the other nodes.
    pub fn peer_address(&self, id: u64) -> String {
        self.ports.addresses().peer(node_number(id)).to_string()
    }

    /// The temporary folder with the configuration, the data and the log of each node.
    pub fn folder(&self) -> PathBuf {
        self.dir.as_ref().expect("the folder exists as long as the cluster").path().to_owned()
    }

    /// Writes the configuration of a node that waits to be added to the cluster.
    pub fn write_joining_node(&mut self, id: u64) {
        self.write_node(id, true);
    }

    /// Starts all nodes without waiting until they are ready.
    pub fn start_all(&mut self) {
        self.nodes.values_mut().for_each(Node::start);
    }

    /// Kills one node immediately after the other.
    pub fn kill_all(&mut self) {
        self.nodes.values_mut().for_each(Node::kill);
    }

    /// Waits until a node is ready. Panics if its process has ended.
    pub async fn wait_ready(&mut self, id: u64) {
        self.node(id).wait_ready().await;
    }

    /// Waits until all running nodes are ready.
    pub async fn wait_all_ready(&mut self) {
        for id in self.ids() {
            if self.node(id).is_running() {
                self.wait_ready(id).await;
            }
        }
    }

    /// Waits until a node reports itself as the leader, and returns its id.
    pub async fn leader(&self) -> u64 {
        wait::for_value("a leader", TIMEOUT, async || self.leader_if_known(None).await).await
    }

    /// Waits for a leader other than `old`, and returns its id.
    pub async fn leader_other_than(&self, old: u64) -> u64 {
        wait::for_value("another leader", TIMEOUT, async || self.leader_if_known(Some(old)).await)
            .await
    }

    /// Kills the leader and returns a client for another node. Requests to this node wait for the
    /// next leader.
    pub async fn kill_leader(&mut self) -> Client {
        let leader = self.leader().await;
        self.node(leader).kill();
        self.client(self.others(leader)[0])
    }

    /// Starts a node that is not running, and waits until it is ready.
    pub async fn restart(&mut self, id: u64) {
        self.node(id).start();
        self.wait_ready(id).await;
    }

    async fn leader_if_known(&self, old: Option<u64>) -> Option<u64> {
        for (&id, client) in &self.clients {
            if old == Some(id) {
                continue;
            }
            let request = client.request("GET", "/v1/cluster").timeout(Duration::from_secs(1));
            let Ok(answer) = request.attempt().await else { continue };
            if answer.body["leader"].as_u64() == Some(id) {
                return Some(id);
            }
        }
        None
    }

    fn write_node(&mut self, id: u64, joins: bool) {
        let folder = self.folder().join(format!("node-{id}"));
        let founders = if joins { 0 } else { self.founders };
        let addresses = self.ports.addresses();
        let own = NodeConfig::new(&self.name, node_number(id), founders, &folder, addresses);
        let mut config = self.settings.clone();
        config.extend(toml::Table::try_from(&own).expect("the temporary path is valid UTF-8"));
        if joins {
            config.insert("join".to_owned(), true.into());
        }
        let node = Node::new(id, folder, own.http_listen.to_string(), &config.to_string());
        self.clients.insert(id, Client::new(&node.url()));
        self.nodes.insert(id, node);
    }
}

impl Cluster {
    /// Prints the last lines of each node's log, and prevents the deletion of the folder.
    fn report_failure(&mut self) {
        for node in self.nodes.values() {
            let log = node.log();
            let end = last_lines(&log);
            eprintln!("last lines of node {} in {}:\n{end}", node.id(), node.folder().display());
        }
        if let Some(dir) = self.dir.take() {
            eprintln!("the nodes' logs and data are kept in {}", dir.keep().display());
        }
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        if std::thread::panicking() {
            return self.report_failure();
        }
        let mut running = Vec::new();
        for node in self.nodes.values_mut() {
            if node.is_running() {
                running.push((node.id(), node.url()));
            }
        }
        if let Err(difference) = compare_digests(running) {
            self.report_failure();
            panic!("{difference}");
        }
    }
}

fn last_lines(log: &str) -> String {
    let lines: Vec<_> = log.lines().collect();
    let cut = |line: &&str| line.chars().take(160).collect::<String>();
    let last: Vec<_> = lines[lines.len().saturating_sub(5)..].iter().map(cut).collect();
    last.join("\n")
}
