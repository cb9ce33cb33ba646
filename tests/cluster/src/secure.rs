use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use tempfile::TempDir;

use crate::binary::{CommandOutput, RunningCommand, ferry_command};
use crate::{Client, Node, Ports, wait};

/// A cluster with TLS and API keys, configured by `ferry setup`. Node 1 listens on 127.0.0.1, node 2
/// on 127.0.0.2 and so on. Dropping it kills the nodes.
pub struct SecureCluster {
    dir: TempDir,
    nodes: Vec<Node>,
    /// Dropped after the nodes, which use them.
    ports: Ports,
}

impl SecureCluster {
    /// Writes the files of the nodes without starting them.
    pub fn prepare(nodes: u64) -> Self {
        let dir = tempfile::Builder::new().prefix("ferry-secure-").tempdir();
        let dir = dir.expect("the temporary folder is writable");
        let mut cluster = Self { dir, ports: Ports::reserve(), nodes: Vec::new() };
        let hosts: Vec<_> = (1..=nodes).map(|id| cluster.host(id)).collect();
        let hosts = hosts.iter().map(String::as_str);
        let arguments: Vec<_> = ["--cluster", "secure"].into_iter().chain(hosts).collect();
        cluster.setup(&arguments).ok();
        let node = |id| {
            let folder = cluster.folder().join(format!("node-{id}"));
            Node::configured(id, folder, cluster.host(id))
        };
        cluster.nodes = (1..=nodes).map(node).collect();
        cluster
    }

    /// Starts the nodes, and waits until all of them are connected to a leader.
    pub async fn start(nodes: u64) -> Self {
        let mut cluster = Self::prepare(nodes);
        cluster.nodes.iter_mut().for_each(Node::start);
        wait::until("all nodes to be ready", async || {
            for node in &mut cluster.nodes {
                assert!(node.is_running(), "node {} has ended:\n{}", node.id(), node.log());
            }
            (1..=nodes).all(|id| cluster.is_connected(id))
        })
        .await;
        cluster
    }

    /// The folder that `ferry setup` has written.
    pub fn folder(&self) -> PathBuf {
        self.dir.path().join("setup")
    }

    /// The host and the HTTP port of a node.
    pub fn host(&self, id: u64) -> String {
        format!("127.0.0.{id}:{}", self.ports.addresses().first_http_port)
    }

    /// The address at which a node listens for the other nodes.
    pub fn peer_address(&self, id: u64) -> String {
        format!("127.0.0.{id}:{}", self.ports.addresses().first_peer_port)
    }

    /// Returns a client with a secret that trusts the current authority.
    pub fn client(&self, id: u64, secret: &str) -> Client {
        let authority = fs::read_to_string(self.folder().join("client/authority.pem"));
        let authority = authority.expect("the file was written");
        Client::secure(&format!("https://{}", self.host(id)), &authority, secret)
    }

    pub fn node(&mut self, id: u64) -> &mut Node {
        self.nodes.iter_mut().find(|node| node.id() == id).expect("the cluster has this node")
    }

    /// Runs `ferry setup` with the folder of this cluster.
    pub fn setup(&self, arguments: &[&str]) -> CommandOutput {
        let mut command = ferry_command(&["setup"]);
        command.args(arguments).arg("--to").arg(self.folder());
        run(&mut command)
    }

    /// Runs a command with the operator key. Sends its requests to the first of these nodes that
    /// responds.
    pub fn run(&self, nodes: &[u64], arguments: &[&str]) -> CommandOutput {
        let api_key = self.folder().join("client/operator.key");
        self.run_with(nodes, Some(&api_key), arguments)
    }

    /// Runs a command like [`run`](Self::run), with the API key in a file or without a key.
    pub fn run_with(
        &self,
        nodes: &[u64],
        api_key: Option<&Path>,
        arguments: &[&str],
    ) -> CommandOutput {
        run(&mut self.command(nodes, api_key, arguments))
    }

    /// Starts a command with the API key in a file.
    pub fn start_command(
        &self,
        nodes: &[u64],
        api_key: &Path,
        arguments: &[&str],
    ) -> RunningCommand {
        RunningCommand::spawn(self.command(nodes, Some(api_key), arguments))
    }

    fn command(&self, nodes: &[u64], api_key: Option<&Path>, arguments: &[&str]) -> Command {
        let urls: Vec<_> = nodes.iter().map(|&id| format!("https://{}", self.host(id))).collect();
        let mut command = ferry_command(arguments);
        command.env("FERRY_SERVER", urls.join(","));
        command.env("FERRY_AUTHORITY", self.folder().join("client/authority.pem"));
        if let Some(file) = api_key {
            command.env("FERRY_API_KEY_FILE", file);
        }
        command
    }

    fn is_connected(&self, id: u64) -> bool {
        let output = self.run(&[id], &["cluster", "--json", "--timeout-ms", "1000"]);
        let Some(status) = output.json_lines().pop() else { return false };
        let nodes = status["nodes"].as_array().into_iter().flatten();
        status["leader"].is_u64() && nodes.into_iter().all(|node| node["reachable"] == true)
    }
}

fn run(command: &mut Command) -> CommandOutput {
    CommandOutput::new(&command.output().expect("the executable can be started"))
}
