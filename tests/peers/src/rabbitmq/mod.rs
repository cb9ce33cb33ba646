//! RabbitMQ: a cluster in which a queue is a quorum queue with a member on each node.

mod channel;
mod clients;
mod configuration;
mod protocol;

use std::collections::HashMap;
use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

use ferry_bench::{RequestError, Target};
use tokio::net::TcpStream;
use tokio::sync::Mutex;

use crate::connection::{Pool, Sharing};
use crate::nodes::{Nodes, retry};
use channel::{Channel, connect};
use clients::{RabbitProducer, RabbitWorker};
use configuration::Configuration;
use protocol::{
    Arguments, BASIC_CONSUME, BASIC_QOS, CONFIRM_SELECT, Event, QUEUE_DECLARE, QUEUE_DELETE,
};

/// Maximum number of channels per connection; a node allows 2,047.
const CHANNELS_MAX: u64 = 2_000;
const CLUSTER_TIMEOUT: Duration = Duration::from_secs(90);
/// Flag of `queue.declare`: the queue survives restarts.
const DURABLE: u8 = 2;

pub(crate) struct RabbitMq {
    configuration: Configuration,
    nodes: Nodes,
    _name_server: Nodes,
    pool: Pool<Event>,
    /// Index of the leading node of each queue, which is the node on which the queue was declared.
    leaders: Mutex<HashMap<String, usize>>,
}

impl RabbitMq {
    /// Starts a cluster with its data in `folder` and waits until all nodes have joined.
    pub(crate) async fn start(
        programs: &Path,
        folder: &Path,
        first_port: u16,
        nodes: u16,
    ) -> Result<Self, RequestError> {
        let (programs, folder) = (programs.to_owned(), folder.to_owned());
        let configuration = Configuration { programs, folder, first_port, nodes };
        let name_server = configuration.name_server()?;
        name_server.start_all()?;
        // `epmd` has to run first. Otherwise a node would start its own `epmd`, which nothing
        // stops.
        let address = configuration.name_server_address();
        retry("starting epmd", CLUSTER_TIMEOUT, || async {
            TcpStream::connect(address).await.map_err(RequestError::new)
        })
        .await?;
        let nodes = configuration.nodes()?;
        let pool = Pool::new(configuration.addresses(), CHANNELS_MAX);
        let leaders = Mutex::default();
        let cluster = Self { configuration, nodes, _name_server: name_server, pool, leaders };
        // Nodes start one after another: the first creates the cluster, and the others join it.
        for node in 0..cluster.nodes.count() {
            cluster.nodes.start(node)?;
            cluster.wait_until_ready(node).await?;
        }
        cluster.wait_until_all_online().await?;
        Ok(cluster)
    }

    pub(crate) fn set_sharing(&self, sharing: Sharing) {
        *self.pool.sharing() = sharing;
    }

    async fn wait_until_ready(&self, node: usize) -> Result<(), RequestError> {
        let address = self.pool.addresses[node];
        retry("starting RabbitMQ", CLUSTER_TIMEOUT, || connect(address)).await.map(drop)
    }

    async fn wait_until_all_online(&self) -> Result<(), RequestError> {
        let arguments = ["await_online_nodes", &self.nodes.count().to_string(), "--timeout", "60"];
        let mut tool = self.configuration.tool(&arguments);
        tool.stdin(Stdio::null());
        let output = tokio::task::spawn_blocking(move || tool.output()).await;
        let output =
            output.expect("running a command does not panic").map_err(RequestError::new)?;
        if output.status.success() {
            return Ok(());
        }
        let error = String::from_utf8_lossy(&output.stderr);
        Err(RequestError::new(format!("rabbitmqctl failed: {}", error.trim())))
    }

    async fn leader(&self, queue: &str) -> usize {
        self.leaders.lock().await.get(queue).copied().unwrap_or(0)
    }

    async fn channel(&self, node: usize) -> Result<Channel, RequestError> {
        Channel::open(&self.pool.get(node, connect).await?).await
    }
}

impl Target for RabbitMq {
    type Producer = RabbitProducer;
    type Worker = RabbitWorker;

    fn name(&self) -> &str {
        "rabbitmq"
    }

    async fn create_queue(&self, queue: &str) -> Result<(), RequestError> {
        let node = 0;
        let texts = [("x-queue-type", "quorum"), ("x-queue-leader-locator", "client-local")];
        let numbers = [("x-quorum-initial-group-size", u32::from(self.configuration.nodes))];
        let arguments = Arguments::default().short(0).name(queue).byte(DURABLE);
        let mut channel = self.channel(node).await?;
        channel.call(QUEUE_DECLARE, &arguments.table(&texts, &numbers)).await?;
        self.leaders.lock().await.insert(queue.to_owned(), node);
        channel.close().await
    }

    async fn delete_queue(&self, queue: &str) -> Result<(), RequestError> {
        self.leaders.lock().await.remove(queue);
        let mut channel = self.channel(0).await?;
        channel.call(QUEUE_DELETE, &Arguments::default().short(0).name(queue).byte(0)).await?;
        channel.close().await
    }

    async fn producer(&self, queue: &str) -> Result<RabbitProducer, RequestError> {
        let mut channel = self.channel(self.leader(queue).await).await?;
        channel.call(CONFIRM_SELECT, &Arguments::default().byte(0)).await?;
        Ok(RabbitProducer::new(channel, queue, self.pool.sharing().in_flight))
    }

    async fn worker(&self, queue: &str, max: usize) -> Result<RabbitWorker, RequestError> {
        let mut channel = self.channel(self.leader(queue).await).await?;
        let prefetch =
            u16::try_from(max).map_err(|_| RequestError::new("the batch is too large"))?;
        channel.call(BASIC_QOS, &Arguments::default().long(0).short(prefetch).byte(0)).await?;
        let consume = Arguments::default().short(0).name(queue).name("").byte(0).table(&[], &[]);
        channel.call(BASIC_CONSUME, &consume).await?;
        Ok(RabbitWorker::new(channel, max))
    }

    async fn processes(&self) -> Vec<u32> {
        self.nodes.processes()
    }

    async fn kill_leader(&self, queue: &str) -> Result<(), RequestError> {
        self.nodes.kill(self.leader(queue).await);
        Ok(())
    }

    async fn freeze_leader(&self, queue: &str) -> Result<(), RequestError> {
        let leader = self.leader(queue).await;
        self.nodes.freeze(leader);
        self.pool.avoid(Some(leader)).await;
        Ok(())
    }

    async fn restart_killed(&self, queue: &str) -> Result<(), RequestError> {
        let killed = self.leader(queue).await;
        self.nodes.stop(killed);
        self.pool.avoid(None).await;
        self.nodes.start(killed)?;
        self.wait_until_ready(killed).await?;
        self.wait_until_all_online().await
    }
}
