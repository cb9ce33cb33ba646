use std::time::{Duration, Instant};

use clap::{Args, Subcommand};
use ferry_api::{AddNode, ClusterStatus, Code, Digest, NodeRole, NodeStatus};
use ferry_client::{Client, Error};
use ferry_types::NodeId;

use crate::arguments::Global;
use crate::document::{Document, fetch};
use crate::failure::Failure;
use crate::output::{Table, cell};

/// Time limit for asking another node.
const OTHER_NODE_TIMEOUT: Duration = Duration::from_millis(500);
/// Pause before the request to add a node is repeated.
const ADD_PAUSE: Duration = Duration::from_millis(200);

/// Show the cluster, add and remove nodes
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  ferry cluster
  ferry cluster add 4 https://10.0.0.4:7101 10.0.0.4:7201
  ferry cluster transfer 2
  ferry cluster digest
  ferry cluster remove 1")]
pub(crate) struct Cluster {
    #[command(subcommand)]
    action: Option<Action>,
}

#[derive(Debug, Subcommand)]
enum Action {
    /// Show the nodes (default)
    #[command(visible_alias = "list")]
    Status,
    /// Add a running node that waits to join; returns once it is a voter
    Add {
        /// Node id; ids cannot be reused
        #[arg(value_parser = node_id)]
        id: NodeId,
        /// URL of the node's HTTP API
        http: String,
        /// Address for traffic between nodes, HOST:PORT
        peer: String,
    },
    /// Remove a node permanently
    Remove {
        /// Node id
        #[arg(value_parser = node_id)]
        id: NodeId,
    },
    /// Transfer leadership to a node; returns once it is the leader
    Transfer {
        /// Node id
        #[arg(value_parser = node_id)]
        id: NodeId,
    },
    /// Set the time of the cluster to the clock of a node, forward or back
    SetTime {
        /// Id of a node whose clock is right
        #[arg(value_parser = node_id)]
        id: NodeId,
    },
    /// Take a snapshot on the first node of --server
    Snapshot,
    /// Show a digest of a node's state; nodes at the same index have the same digest
    Digest,
}

impl Cluster {
    pub(crate) async fn run(self, global: &Global) -> Result<(), Failure> {
        let client = global.client()?;
        let status = match self.action.unwrap_or(Action::Status) {
            Action::Status => {
                let status = fetch(client.cluster()).await?;
                if status.leader.is_none() {
                    name_other_leader(global, &status).await;
                }
                status
            }
            Action::Add { id, http, peer } => {
                add(&client, &AddNode { id, http, peer }, global.bulk_timeout()).await?
            }
            Action::Transfer { id } => fetch(client.transfer_leader(id)).await?,
            Action::SetTime { id } => fetch(client.set_time(id)).await?,
            Action::Remove { id } => {
                client.remove_node(id).await?;
                eprintln!("removed node {id}");
                return Ok(());
            }
            Action::Snapshot => {
                client.snapshot().await?;
                eprintln!("snapshot taken");
                return Ok(());
            }
            Action::Digest => {
                let digest = fetch(client.digest()).await?;
                let text = |digest: &Document<Digest>| {
                    format!("{} at index {}\n", digest.digest, digest.index)
                };
                return global.output().show(&digest, text);
            }
        };
        let nodes = status.items("nodes")?;
        global.output().show(&status, |status| text(status, &nodes))
    }
}

/// Adds a node, which may need longer to start and to catch up than one request can take. A repeated
/// request continues the earlier one.
async fn add(
    client: &Client,
    node: &AddNode,
    timeout: Duration,
) -> Result<Document<ClusterStatus>, Error> {
    let start = Instant::now();
    loop {
        let result = fetch(client.add_node(node)).await;
        let is_unfinished = match &result {
            Err(Error::Refused(problem)) => problem.code == Code::WrongState,
            Err(Error::Unknown { .. }) => true,
            Ok(_) | Err(_) => false,
        };
        if !is_unfinished || start.elapsed() + ADD_PAUSE >= timeout {
            return result;
        }
        tokio::time::sleep(ADD_PAUSE).await;
    }
}

/// Says so if the node that has answered lacks a leader, but another one in `--server` has one.
async fn name_other_leader(global: &Global, status: &ClusterStatus) {
    // The nodes that it reaches have no leader either.
    let is_reached = |url: &str| status.nodes.iter().any(|node| node.reachable && node.http == url);
    for url in global.servers().iter().filter(|url| global.servers().len() > 1 && !is_reached(url))
    {
        let Ok(client) = global.client_of(url) else { continue };
        let other = client.cluster().timeout(OTHER_NODE_TIMEOUT).await;
        if let Some(leader) = other.ok().and_then(|other| other.leader) {
            return eprintln!(
                "{url} has the leader {leader}. The node that reports below is cut off, or has data \
                 from before a restore; see its log."
            );
        }
    }
}

fn node_id(text: &str) -> Result<NodeId, String> {
    let number = text.parse().ok().filter(|&number| number > 0);
    number.map(NodeId::new).ok_or_else(|| "a node id must be a number, 1 or more".to_owned())
}

fn missing_leader(status: &ClusterStatus) -> String {
    let voters = status.nodes.iter().filter(|node| node.role != NodeRole::Learner);
    let (reachable, total) = (voters.clone().filter(|node| node.reachable).count(), voters.count());
    if reachable > total / 2 {
        return "no leader: election in progress".to_owned();
    }
    format!("no leader: {reachable} of {total} voters reachable, no majority")
}

fn text(status: &ClusterStatus, nodes: &[Document<NodeStatus>]) -> String {
    let leader = status.leader.map_or_else(|| missing_leader(status), |id| format!("leader {id}"));
    let headings = ["NODE", "ROLE", "REACHABLE", "HTTP", "PEER", "LOG", "APPLIED", "PID"];
    let mut table = Table::new(&headings);
    for node in nodes {
        table.row(vec![
            node.id.to_string(),
            node.word("role"),
            if node.reachable { "yes" } else { "no" }.to_owned(),
            node.http.clone(),
            node.peer.clone(),
            cell(node.last_log_index),
            cell(node.applied_index),
            cell(node.pid),
        ]);
    }
    let (table, upgrade) = (table.into_text(), upgrade(status).unwrap_or_default());
    let (cluster, term, clocks) = (&status.cluster_id, status.term, clocks(status));
    format!("cluster {cluster}, {leader}, term {term}\n{table}{upgrade}{clocks}")
}

/// Describes the differences between the time of the cluster and the clocks of its nodes.
fn clocks(status: &ClusterStatus) -> String {
    let cluster = status.time_ahead_ms.map(|ahead_ms| {
        let (difference, advice) = (difference(ahead_ms), "run `ferry cluster set-time NODE`");
        format!(
            "the cluster is {difference} the clocks of a majority; if they are right, {advice}\n"
        )
    });
    let nodes = status.nodes.iter().filter_map(|node| {
        let difference = difference(node.clock_ahead_ms?);
        Some(format!("the clock of node {} is {difference} the cluster\n", node.id))
    });
    cluster.into_iter().chain(nodes).collect()
}

fn difference(ahead_ms: i64) -> String {
    let span = jiff::SignedDuration::from_secs((ahead_ms / 1_000).abs());
    format!("{span:#} {}", if ahead_ms > 0 { "ahead of" } else { "behind" })
}

/// Names the nodes that keep the format level from rising, if there are any.
fn upgrade(status: &ClusterStatus) -> Option<String> {
    let level = status.format_level?;
    let highest = status.nodes.iter().filter_map(|node| node.format_level_max).max()?;
    let behind = status.nodes.iter().filter(|node| node.format_level_max < Some(highest));
    let behind: Vec<_> = behind.map(|node| format!("node {}", node.id)).collect();
    let waits = highest > level && !behind.is_empty();
    waits
        .then(|| format!("format level {level}; level {highest} waits for {}\n", behind.join(", ")))
}
