use std::fs::{self, File};
use std::process::{Child, ExitStatus};
use std::time::Duration;

use nix::sys::signal::Signal;
use tempfile::TempDir;

use crate::binary::{CommandOutput, ferry, ferry_command, send_signal, spawn_bound};
use crate::ports::DevPorts;
use crate::wait::{self, TIMEOUT};
use crate::{Answer, Client};

/// A running `ferry dev`. Dropping it kills the process, whose nodes then end by themselves.
pub struct Dev {
    dir: TempDir,
    ports: DevPorts,
    child: Child,
}

impl Dev {
    /// Starts `ferry dev` and waits until all nodes are ready.
    pub async fn start(nodes: u16) -> Self {
        let dir = tempfile::Builder::new().prefix("ferry-dev-").tempdir();
        let dir = dir.expect("the temporary folder is writable");
        let ports = DevPorts::reserve();
        let mut command = ferry_command(&["dev", "--nodes", &nodes.to_string()]);
        command.arg("--data-dir").arg(dir.path().join("data"));
        command.args(["--http-port", &ports.http.to_string()]);
        let log = File::create(dir.path().join("dev.log")).expect("the folder is writable");
        command.stdout(log.try_clone().expect("a file handle can be duplicated")).stderr(log);
        let dev = Self { child: spawn_bound(command), dir, ports };
        for node in 1..=nodes {
            dev.wait_ready(node).await;
        }
        dev
    }

    /// The URL of a node. Nodes are numbered from 1.
    pub fn url(&self, node: u16) -> String {
        format!("http://127.0.0.1:{}", self.ports.http + node - 1)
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
        let data = self.dir.path().join("data");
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
        let client = self.client(node);
        wait::for_value(
            &format!("node {node} to be ready: {}", self.output()),
            TIMEOUT,
            async || {
                let request = client.request("GET", "/readyz").timeout(Duration::from_secs(2));
                request.attempt().await.ok().filter(|answer| answer.status == 200).map(drop)
            },
        )
        .await;
    }

    pub async fn wait_down(&self, node: u16) {
        wait::until(&format!("node {node} to be down"), async || self.status(node).await.is_none())
            .await;
    }

    /// Returns the output of the process so far.
    pub fn output(&self) -> String {
        fs::read_to_string(self.dir.path().join("dev.log")).unwrap_or_default()
    }

    /// Sends SIGINT, as Ctrl-C does, and waits until the process has ended.
    pub async fn interrupt(&mut self) -> ExitStatus {
        send_signal(&self.child, Signal::SIGINT);
        wait::for_value("ferry dev to end", TIMEOUT, async || {
            self.child.try_wait().expect("a child can be waited for")
        })
        .await
    }

    /// Sends SIGKILL to `ferry dev` only, not to its nodes.
    pub fn kill(&mut self) {
        // Errors are ignored, because this also runs while a failed test unwinds, and a second
        // panic would abort the process.
        let _ = self.child.kill();
        let _ = self.child.wait();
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
