//! NATS JetStream: a cluster in which a queue is a stream with a replica on each node.

mod clients;
mod protocol;
mod session;

use std::collections::HashMap;
use std::fs;
use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;

use ferry_bench::{RequestError, Target};
use serde_json::{Value, json};
use tokio::sync::Mutex;

use crate::connection::{Pool, Sharing};
use crate::nodes::{Nodes, retry};
use clients::{NatsProducer, NatsWorker};
use protocol::Message;
use session::{Session, connect};

/// Name of the consumer that all workers of a queue share.
const CONSUMER: &str = "workers";
const API_TIMEOUT: Duration = Duration::from_secs(5);
const START_POLL_TIMEOUT: Duration = Duration::from_millis(200);
const CLUSTER_TIMEOUT: Duration = Duration::from_secs(60);

pub(crate) struct Nats {
    cluster: Cluster,
    /// True if workers wait until their acks are confirmed.
    awaits_acks: bool,
}

struct Cluster {
    nodes: Nodes,
    pool: Pool<Message>,
    /// Index of the leading node by name of the stream or consumer (`QUEUE.workers`).
    leaders: Mutex<HashMap<String, usize>>,
}

impl Nats {
    /// Starts a cluster with its data in `folder` and waits until it can create streams.
    pub(crate) async fn start(
        program: &Path,
        folder: &Path,
        first_port: u16,
        nodes: u16,
        syncs_always: bool,
    ) -> Result<Self, RequestError> {
        let mut commands = Vec::new();
        for node in 0..nodes {
            let path = folder.join(format!("nats{node}.conf"));
            fs::write(&path, configuration(folder, first_port, node, nodes, syncs_always))
                .map_err(|error| RequestError::new(format!("{}: {error}", path.display())))?;
            let mut command = Nodes::command(program, &folder.join(format!("nats{node}.log")))?;
            command.arg("--config").arg(&path);
            commands.push(command);
        }
        let address = |node| SocketAddr::from(([127, 0, 0, 1], first_port + node));
        let pool = Pool::new((0..nodes).map(address).collect(), u64::MAX);
        let cluster = Cluster { nodes: Nodes::new(commands), pool, leaders: Mutex::default() };
        cluster.nodes.start_all()?;
        retry("forming the cluster", CLUSTER_TIMEOUT, || async {
            // Requests get no response before the first election.
            cluster
                .session(0)
                .await?
                .call_api("STREAM.NAMES", &json!({}), START_POLL_TIMEOUT)
                .await?;
            cluster.create_stream("bench-test").await?;
            cluster.delete_stream("bench-test").await
        })
        .await?;
        Ok(Self { cluster, awaits_acks: false })
    }

    pub(crate) fn set_sharing(&self, sharing: Sharing) {
        *self.cluster.pool.sharing() = sharing;
    }

    /// Chooses if workers wait until their acks are confirmed.
    pub(crate) fn awaiting_acks(self, awaits_acks: bool) -> Self {
        Self { awaits_acks, ..self }
    }
}

fn configuration(
    folder: &Path,
    first_port: u16,
    node: u16,
    nodes: u16,
    syncs_always: bool,
) -> String {
    let route_port = |node: u16| first_port + nodes + node;
    let routes = (0..nodes).map(|node| format!("\"nats://127.0.0.1:{}\"", route_port(node)));
    let sync = if syncs_always { "sync_interval: always" } else { "" };
    format!(
        "server_name: nats{node}\n\
         listen: \"127.0.0.1:{}\"\n\
         jetstream {{ store_dir: \"{}\", max_file_store: 50GB, {sync} }}\n\
         cluster {{ name: bench, listen: \"127.0.0.1:{}\", routes: [{}] }}\n",
        first_port + node,
        folder.join(format!("nats{node}")).display(),
        route_port(node),
        routes.collect::<Vec<_>>().join(", "),
    )
}

impl Cluster {
    async fn find_leader(&self, queue: &str) -> Result<usize, RequestError> {
        let info = self.call_api(&format!("STREAM.INFO.{queue}"), &json!({})).await?;
        let leader = leader(&info).ok_or_else(|| RequestError::new("there is no leader"))?;
        self.leaders.lock().await.insert(queue.to_owned(), leader);
        Ok(leader)
    }

    /// Opens a session with a node, or with another one if it does not respond.
    async fn session(&self, node: usize) -> Result<Session, RequestError> {
        Session::new(&self.pool.get(node, connect).await?)
    }

    async fn call_api(&self, method: &str, request: &Value) -> Result<Value, RequestError> {
        self.session(0).await?.call_api(method, request, API_TIMEOUT).await
    }

    /// Polls a stream or consumer until it has a leader and all replicas are up to date. Returns
    /// the leader.
    async fn wait_for_leader(&self, name: &str, method: &str) -> Result<usize, RequestError> {
        let leader = retry("electing a leader", CLUSTER_TIMEOUT, || async {
            let info = self.call_api(method, &json!({})).await?;
            let replicas = info["cluster"]["replicas"].as_array().cloned().unwrap_or_default();
            let are_current = replicas.iter().all(|replica| replica["current"] == true);
            let are_all = replicas.len() + 1 == self.nodes.count();
            let leader = leader(&info).filter(|_| are_current && are_all);
            leader.ok_or_else(|| RequestError::new("replicas are missing"))
        });
        let leader = leader.await?;
        self.leaders.lock().await.insert(name.to_owned(), leader);
        Ok(leader)
    }

    async fn create_stream(&self, queue: &str) -> Result<(), RequestError> {
        let config = json!({
            "name": queue, "subjects": [queue], "retention": "workqueue", "storage": "file",
            "num_replicas": self.nodes.count(),
        });
        self.call_api(&format!("STREAM.CREATE.{queue}"), &config).await?;
        self.wait_for_leader(queue, &format!("STREAM.INFO.{queue}")).await.map(drop)
    }

    async fn delete_stream(&self, queue: &str) -> Result<(), RequestError> {
        self.forget_consumer(queue).await;
        self.leaders.lock().await.remove(queue);
        self.call_api(&format!("STREAM.DELETE.{queue}"), &json!({})).await.map(drop)
    }

    /// Creates the consumer of a queue if it does not exist. Returns the consumer's leader.
    async fn consumer_leader(&self, queue: &str) -> Result<usize, RequestError> {
        let name = format!("{queue}.{CONSUMER}");
        if let Some(leader) = self.leaders.lock().await.get(&name) {
            return Ok(*leader);
        }
        let config = json!({ "stream_name": queue, "config": {
            "durable_name": CONSUMER, "ack_policy": "explicit", "deliver_policy": "all",
            "replay_policy": "instant", "ack_wait": Duration::from_secs(60).as_nanos() as u64,
            "max_ack_pending": 100_000, "max_waiting": 10_000,
        }});
        self.call_api(&format!("CONSUMER.CREATE.{name}"), &config).await?;
        self.wait_for_leader(&name, &format!("CONSUMER.INFO.{name}")).await
    }

    async fn forget_consumer(&self, queue: &str) {
        self.leaders.lock().await.remove(&format!("{queue}.{CONSUMER}"));
    }
}

/// Reads the index of the leading node from the description of a stream or consumer.
fn leader(info: &Value) -> Option<usize> {
    info["cluster"]["leader"].as_str()?.strip_prefix("nats")?.parse().ok()
}

impl Target for Nats {
    type Producer = NatsProducer;
    type Worker = NatsWorker;

    fn name(&self) -> &str {
        "nats"
    }

    async fn create_queue(&self, queue: &str) -> Result<(), RequestError> {
        self.cluster.create_stream(queue).await
    }

    async fn delete_queue(&self, queue: &str) -> Result<(), RequestError> {
        self.cluster.delete_stream(queue).await
    }

    async fn producer(&self, queue: &str) -> Result<NatsProducer, RequestError> {
        let leader = self.cluster.leaders.lock().await.get(queue).copied().unwrap_or(0);
        let session = self.cluster.session(leader).await?;
        Ok(NatsProducer::new(session, queue, self.cluster.pool.sharing().in_flight))
    }

    async fn worker(&self, queue: &str, max: usize) -> Result<NatsWorker, RequestError> {
        let leader = self.cluster.consumer_leader(queue).await?;
        let tasks = self.cluster.session(leader).await?;
        let acks = self.awaits_acks.then(|| tasks.on_same_connection()).transpose()?;
        let pull = format!("$JS.API.CONSUMER.MSG.NEXT.{queue}.{CONSUMER}");
        Ok(NatsWorker::new(tasks, acks, pull, max))
    }

    async fn processes(&self) -> Vec<u32> {
        self.cluster.nodes.processes()
    }

    async fn kill_leader(&self, queue: &str) -> Result<(), RequestError> {
        let leader = self.cluster.find_leader(queue).await?;
        self.cluster.nodes.kill(leader);
        Ok(())
    }

    async fn freeze_leader(&self, queue: &str) -> Result<(), RequestError> {
        let leader = self.cluster.find_leader(queue).await?;
        self.cluster.nodes.freeze(leader);
        self.cluster.pool.avoid(Some(leader)).await;
        Ok(())
    }

    async fn restart_killed(&self, queue: &str) -> Result<(), RequestError> {
        let killed = self.cluster.leaders.lock().await.get(queue).copied();
        if let Some(killed) = killed {
            self.cluster.nodes.stop(killed);
            self.cluster.pool.avoid(None).await;
            self.cluster.nodes.start(killed)?;
        }
        self.cluster.forget_consumer(queue).await;
        self.cluster.wait_for_leader(queue, &format!("STREAM.INFO.{queue}")).await.map(drop)
    }
}
