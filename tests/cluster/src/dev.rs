use std::fs::File;
use std::process::ExitStatus;
use std::time::Duration;

use ferry_local_cluster::{DevCluster, Signal, is_ready};

use crate::binary::{CommandOutput, ferry, ferry_command};
use crate::isolation::share_machine;
use crate::wait::{self, TIMEOUT};
use crate::{Answer, Client};

/// A running `ferry dev`. Dropping it kills the process, whose nodes then end by themselves.
pub struct Dev {
    cluster: DevCluster,
    _machine: File,
}

impl Dev {
    /// Starts `ferry dev` and waits until all nodes are ready.
    pub async fn start(nodes: u16) -> Self {
        let _machine = share_machine();
        let cluster = DevCluster::start(ferry_command::<&str>(&[]), nodes, "ferry-dev-").await;
        Self { cluster: cluster.unwrap_or_else(|error| panic!("{error}")), _machine }
    }

    /// The URL of a node. Nodes are numbered from 1.
    pub fn url(&self, node: u16) -> String {
        self.cluster.url(node)
    }

    pub fn client(&self, node: u16) -> Client {
        Client::new(&self.url(node))
    }

    /// Runs a `ferry` command against the first node.
    pub fn run(&self, arguments: &[&str], input: &str) -> CommandOutput {
        ferry(&self.url(1), arguments, input)
    }

    /// Runs `ferry dev ACTION NODE`.
    pub fn node_command(&self, action: &str, node: u16) -> CommandOutput {
        let data = self.cluster.data_dir();
        let data = data.to_str().expect("the temporary path is valid UTF-8");
        ferry(&self.url(1), &["dev", "--data-dir", data, action, &node.to_string()], "")
    }

    /// Returns a node's answer to `GET /v1/cluster`, or `None` if it is down.
    pub async fn status(&self, node: u16) -> Option<Answer> {
        let client = self.client(node);
        let request = client.request("GET", "/v1/cluster").timeout(Duration::from_secs(2));
        request.attempt().await.ok()
    }

    pub async fn wait_ready(&self, node: u16) {
        let url = self.url(node);
        wait::until(&format!("node {node} to be ready"), async || is_ready(&url).await).await;
    }

    pub async fn wait_down(&self, node: u16) {
        wait::until(&format!("node {node} to be down"), async || self.status(node).await.is_none())
            .await;
    }

    /// Returns the output of the process so far.
    pub fn output(&self) -> String {
        self.cluster.output()
    }

    /// Sends SIGINT, as Ctrl-C does, and waits until the process has ended.
    pub async fn interrupt(&mut self) -> ExitStatus {
        self.cluster.process.signal(Signal::SIGINT);
        wait::for_value("ferry dev to end", TIMEOUT, async || self.cluster.process.exit_status())
            .await
    }

    /// Sends SIGKILL to `ferry dev` only, not to its nodes.
    pub fn kill(&mut self) {
        self.cluster.process.kill();
    }
}

impl Drop for Dev {
    fn drop(&mut self) {
        self.kill();
        if std::thread::panicking() {
            eprintln!("output of ferry dev:\n{}", self.output());
        }
    }
}
