//! The workload of `ferry-prove`, for a [`Cluster`].

use ferry_prove::{History, Server};
use serde_json::Value;

use crate::{Cluster, assert_replicas_equal};

pub struct Workload(ferry_prove::Workload);

impl Workload {
    /// Creates a workload with four producers and four workers, which use all nodes of the cluster.
    pub fn new(cluster: &Cluster, queue: &str) -> Self {
        Self(ferry_prove::Workload {
            queue: queue.to_owned(),
            servers: cluster.ids().into_iter().map(|id| server(cluster, id)).collect(),
            producers: 4,
            workers: 4,
            lease_ms: 30_000,
            interval: ferry_prove::Workload::SHORT_INTERVAL,
            is_varied: false,
        })
    }

    pub fn producers(self, producers: usize) -> Self {
        Self(ferry_prove::Workload { producers, ..self.0 })
    }

    pub fn workers(self, workers: usize) -> Self {
        Self(ferry_prove::Workload { workers, ..self.0 })
    }

    /// Sends requests only to these nodes.
    pub fn only_at(mut self, nodes: &[u64]) -> Self {
        self.0.servers.retain(|server| nodes.contains(&server.id));
        self
    }

    pub fn start(self) -> RunningWorkload {
        RunningWorkload { queue: self.0.queue.clone(), load: self.0.start() }
    }
}

pub struct RunningWorkload {
    queue: String,
    load: ferry_prove::RunningWorkload,
}

impl RunningWorkload {
    pub fn history(&self) -> &History {
        self.load.history()
    }

    /// Waits until the producers have enqueued this many more tasks.
    pub async fn wait_for_enqueues(&self, more: usize) {
        self.load.wait_for_enqueues(more).await.expect("the cluster accepts tasks");
    }

    /// Stops the producers, and waits until the workers have emptied the queue.
    pub async fn drain(&mut self, cluster: &Cluster) {
        let leader = server(cluster, cluster.leader().await);
        self.load.drain(&leader).await.expect("the workers empty the queue");
    }

    /// Drains the queue and compares the nodes. Returns the queue's tasks.
    pub async fn finish(&mut self, cluster: &Cluster) -> Vec<Value> {
        self.drain(cluster).await;
        let tasks = assert_replicas_equal(cluster).await;
        tasks.into_iter().filter(|task| task["queue"] == self.queue.as_str()).collect()
    }
}

fn server(cluster: &Cluster, id: u64) -> Server {
    Server::new(id, cluster.client(id).base(), None, None)
        .expect("there are no credentials to load")
}
