use std::path::{Path, PathBuf};
use std::process::Command;

use crate::RequestError;

const NODES: u16 = 3;

/// A temporary cluster of three nodes, run by `ferry dev`. Dropping it stops the nodes and deletes
/// their data.
#[derive(Debug)]
pub(super) struct DevCluster {
    executable: PathBuf,
    cluster: ferry_local_cluster::DevCluster,
}

impl DevCluster {
    /// Starts a cluster and waits until all nodes are ready. The kernel stops the cluster when the
    /// calling thread ends, so this thread must live as long as the process.
    ///
    /// # Errors
    /// If the cluster does not start. The message contains the output of `ferry dev`.
    pub(super) async fn start(executable: &Path) -> Result<Self, RequestError> {
        let ferry = Command::new(executable);
        let cluster = ferry_local_cluster::DevCluster::start(ferry, NODES, "ferry-bench-").await;
        Ok(Self { executable: executable.to_owned(), cluster: cluster.map_err(RequestError::new)? })
    }

    /// Returns the URLs of the nodes' HTTP APIs.
    pub(super) fn urls(&self) -> Vec<String> {
        (1..=NODES).map(|node| self.cluster.url(node)).collect()
    }

    /// Kills a node with SIGKILL.
    pub(super) async fn kill(&self, node: u64) -> Result<(), RequestError> {
        self.run_dev("kill", node).await
    }

    pub(super) async fn freeze(&self, node: u64) -> Result<(), RequestError> {
        self.run_dev("freeze", node).await
    }

    /// Restarts a killed or frozen node without waiting until it is ready.
    pub(super) async fn restart(&self, node: u64) -> Result<(), RequestError> {
        // Fails for a node that is dead already.
        let _ = self.kill(node).await;
        self.run_dev("start", node).await
    }

    async fn run_dev(&self, action: &str, node: u64) -> Result<(), RequestError> {
        let mut command = tokio::process::Command::new(&self.executable);
        command.args(["dev", action, &node.to_string(), "--data-dir"]).arg(self.cluster.data_dir());
        let fail = |why: &str| RequestError::new(format!("ferry dev {action} {node}: {why}"));
        let output = command.output().await.map_err(|error| fail(&error.to_string()))?;
        if output.status.success() {
            return Ok(());
        }
        Err(fail(String::from_utf8_lossy(&output.stderr).trim()))
    }
}
