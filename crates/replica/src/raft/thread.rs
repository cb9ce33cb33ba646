//! Keeps all tasks of openraft on one thread.
//!
//! openraft 0.10.0-alpha.37 checks that the node is still the leader, and then reads the commit
//! index for an append. If its core runs on another thread in between, the old leader can send the
//! commit index of the new one, and a follower can apply an entry that was overwritten. openraft
//! 0.10.2 corrects this, and makes this file unnecessary.

use std::io;

use tokio::runtime::{Builder, Handle, Runtime};

/// The runtime for openraft: that of the caller if it has only one thread, or else its own.
pub(crate) struct ConsensusThread(Option<Runtime>);

impl ConsensusThread {
    pub(crate) fn start() -> io::Result<Self> {
        if Handle::current().metrics().num_workers() == 1 {
            return Ok(Self(None));
        }
        let mut builder = Builder::new_multi_thread();
        Ok(Self(Some(builder.worker_threads(1).thread_name("consensus").enable_all().build()?)))
    }

    /// Runs a future. The tasks that it spawns run on the same thread, and so do their tasks.
    pub(crate) async fn run<T: Send + 'static>(
        &self,
        future: impl Future<Output = T> + Send + 'static,
    ) -> io::Result<T> {
        match &self.0 {
            Some(runtime) => Ok(runtime.spawn(future).await?),
            None => Ok(future.await),
        }
    }
}

impl Drop for ConsensusThread {
    fn drop(&mut self) {
        // Dropping a runtime would block, which is not allowed in a task.
        if let Some(runtime) = self.0.take() {
            runtime.shutdown_background();
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::cluster_tests::Cluster;

    #[tokio::test(flavor = "multi_thread", worker_threads = 4)]
    async fn openraft_has_one_thread_even_if_the_node_has_more() {
        let cluster = Cluster::start(1).await;
        let workers = |_: &_| tokio::runtime::Handle::current().metrics().num_workers();
        let workers = cluster.leader().await.inner.raft.with_raft_state(workers).await;
        assert_eq!(workers.expect("consensus runs"), 1);
        cluster.stop().await;
    }
}
