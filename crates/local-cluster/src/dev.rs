use std::io;
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::time::Duration;

use tempfile::TempDir;

use crate::{Ports, Process, Signal, log_to, wait_until_ready};

const READY_TIMEOUT: Duration = Duration::from_secs(60);

/// A temporary cluster, run by `ferry dev`. Dropping it stops the nodes and deletes their data.
#[derive(Debug)]
pub struct DevCluster {
    /// The process of `ferry dev`. The nodes are its children.
    pub process: Process,
    ports: Ports,
    directory: TempDir,
}

impl DevCluster {
    /// Adds the arguments of `ferry dev` to a command, starts it, and waits until all nodes are
    /// ready. `prefix` begins the name of the temporary directory.
    ///
    /// # Errors
    /// The cluster does not start. The message contains the output of `ferry dev`.
    pub async fn start(mut ferry: Command, nodes: u16, prefix: &str) -> io::Result<Self> {
        let fail = |error| io::Error::other(format!("cannot run ferry dev: {error}"));
        let directory = tempfile::Builder::new().prefix(prefix).tempdir().map_err(fail)?;
        let mut cluster = Self { process: Process::default(), ports: Ports::reserve()?, directory };
        let http_port = cluster.ports.addresses.first_http_port;
        ferry.args(["dev", "--nodes", &nodes.to_string(), "--http-port", &http_port.to_string()]);
        ferry.arg("--data-dir").arg(cluster.data_dir());
        // A separate process group, so that Ctrl-C only reaches this process, which then stops the
        // cluster.
        ferry.stdin(Stdio::null()).process_group(0);
        log_to(&mut ferry, &cluster.log()).map_err(fail)?;
        cluster.process.start(&mut ferry).map_err(fail)?;
        for node in 1..=nodes {
            let url = cluster.url(node);
            if wait_until_ready(&mut cluster.process, &url, READY_TIMEOUT).await.is_err() {
                let message = format!("the cluster did not start: {}", cluster.output().trim());
                return Err(io::Error::other(message));
            }
        }
        Ok(cluster)
    }

    pub fn url(&self, node: u16) -> String {
        self.ports.addresses.url(node)
    }

    /// Returns the value of `--data-dir`.
    pub fn data_dir(&self) -> PathBuf {
        self.directory.path().join("data")
    }

    /// Returns the output of `ferry dev` so far.
    pub fn output(&self) -> String {
        std::fs::read_to_string(self.log()).unwrap_or_default()
    }

    fn log(&self) -> PathBuf {
        self.directory.path().join("dev.log")
    }
}

impl Drop for DevCluster {
    fn drop(&mut self) {
        self.process.signal(Signal::SIGTERM);
        // The nodes write to the directory until they exit, which takes up to ten seconds.
        self.process.wait();
    }
}
