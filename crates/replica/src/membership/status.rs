//! Status of the cluster, from the answers of its nodes.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use ferry_store::{LogId, Member};
use ferry_types::{ClusterId, LogIndex, NodeAddress, NodeId};
use futures::future::join_all;
use openraft::async_runtime::WatchReceiver;

use crate::propose::survey::is_difference;

use crate::{Bootstrap, ClockReading, Replica, SnapshotProgress, Space};

/// Status of the cluster as seen by this node.
#[derive(Clone, Debug)]
pub struct ClusterStatus {
    pub cluster: ClusterId,
    /// The leader, if this node knows one.
    pub leader: Option<NodeId>,
    pub term: u64,
    /// Level of the entries that this node has applied.
    pub format_level: u32,
    /// Time by which the cluster is ahead of the clocks of a majority, if they clearly differ.
    pub time_ahead_ms: Option<i64>,
    /// All members, ordered by id.
    pub nodes: Vec<NodeStatus>,
}

/// Status of a member as seen by this node.
#[derive(Clone, Debug)]
pub struct NodeStatus {
    pub id: NodeId,
    pub address: NodeAddress,
    pub role: Role,
    /// True if the node answered, and always for this node.
    pub reachable: bool,
    /// Index of the last entry in its log, if the node answered.
    pub last_log_index: Option<LogIndex>,
    /// Index of the last entry that it has applied, if the node answered.
    pub applied_index: Option<LogIndex>,
    /// Process id, if the node answered.
    pub pid: Option<u32>,
    /// Highest format level that the node offers, if it answered.
    pub format_level_max: Option<u32>,
    /// Time by which its clock is ahead of the cluster, if it reports one and they clearly differ.
    pub clock_ahead_ms: Option<i64>,
    /// Not set for this node.
    pub(crate) space: Space,
    /// Time that its writes take at present. Not set for this node.
    pub(crate) fsync: Duration,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    /// Accepts writes.
    Leader,
    /// Votes and replicates the log.
    Follower,
    /// Replicates the log and does not vote.
    Learner,
}

/// Membership of a node in its cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Membership {
    /// The node was started to join a cluster and has not been added yet.
    Waiting,
    /// The node has no data yet, and receives its first snapshot.
    Joining(SnapshotProgress),
    Member,
    Removed,
}

/// Time limit for the answers of other nodes.
pub(super) const STATUS_TIMEOUT: Duration = Duration::from_millis(500);

impl Replica {
    /// Asks all members for their status. Takes at most half a second, plus their distance.
    pub async fn status(&self) -> ClusterStatus {
        let inner = &self.inner;
        let metrics = inner.raft.metrics().borrow_watched().clone();
        let membership = metrics.membership_config.membership().clone();
        let leader = self.reachable_leader();
        let voters: BTreeSet<u64> = membership.voter_ids().collect();
        let role = |id: u64| match (leader == Some(NodeId::new(id)), voters.contains(&id)) {
            (true, _) => Role::Leader,
            (false, true) => Role::Follower,
            (false, false) => Role::Learner,
        };
        let (own_id, last_log_index) = (metrics.id, metrics.last_log_index.map(LogIndex::new));
        let levels = &inner.reads.peers.handshake.levels;
        let clock_ahead_ms =
            |clock| Some(-inner.clock.ahead_of(clock)).filter(|ms| is_difference(*ms));
        let node = |(id, member): (&u64, &Arc<Member>)| {
            let (id, address) = (*id, member.address.clone());
            async move {
                let node = NodeStatus {
                    id: NodeId::new(id),
                    address,
                    role: role(id),
                    reachable: false,
                    last_log_index: None,
                    applied_index: None,
                    pid: None,
                    format_level_max: None,
                    clock_ahead_ms: None,
                    space: Space::default(),
                    fsync: Duration::ZERO,
                };
                if id == own_id {
                    return NodeStatus {
                        reachable: true,
                        last_log_index,
                        applied_index: Some(self.applied_index()),
                        pid: Some(std::process::id()),
                        format_level_max: Some(*levels.own.end()),
                        clock_ahead_ms: clock_ahead_ms(ClockReading::own()),
                        ..node
                    };
                }
                let asked = Instant::now();
                let status =
                    inner.reads.peers.status_within(node.id, &node.address.peer, STATUS_TIMEOUT);
                match status.await {
                    Some(status) => NodeStatus {
                        reachable: true,
                        last_log_index: status.last.map(|id| LogId::from(id).index),
                        applied_index: status.applied.map(LogIndex::new),
                        pid: Some(status.pid),
                        format_level_max: levels.of(node.id),
                        clock_ahead_ms: clock_ahead_ms(ClockReading::of(&status, asked)),
                        space: Space {
                            shortage: status.shortage,
                            disk: status.disk,
                            memory: status.memory,
                            quota_bytes: status.quota_bytes,
                            index: status.measured_index,
                            unused_memory_bytes: status.unused_memory_bytes,
                        },
                        fsync: Duration::from_millis(status.fsync_ms),
                        ..node
                    },
                    None => node,
                }
            }
        };
        let nodes = join_all(membership.nodes().map(node)).await;
        let cluster = inner.options.cluster.clone();
        let (term, format_level) = (metrics.current_term, self.inner.level.current());
        let time_ahead_ms = inner.clock.ahead_of_majority().filter(|ms| is_difference(*ms));
        ClusterStatus { cluster, leader, term, format_level, time_ahead_ms, nodes }
    }

    /// Returns the membership of this node, as far as it knows.
    pub fn membership(&self) -> Membership {
        let metrics = self.inner.raft.server_metrics();
        let metrics = metrics.borrow_watched();
        let mut members = metrics.membership_config.nodes().map(|(id, _)| *id).peekable();
        let is_empty = members.peek().is_none();
        // A node that is removed while it is disconnected finds out when a member rejects it. After
        // a node was added, some members may reject it until they have applied the change.
        let is_rejected = || self.inner.reads.peers.handshake.is_removed.load(Ordering::Relaxed);
        if is_empty && let Some(progress) = self.snapshot_progress() {
            return Membership::Joining(progress);
        }
        match self.inner.options.bootstrap {
            _ if self.reachable_leader().is_some() => Membership::Member,
            _ if members.any(|id| id == metrics.id) && !is_rejected() => Membership::Member,
            Bootstrap::Join if is_empty => Membership::Waiting,
            Bootstrap::Members(_) if is_empty => Membership::Member,
            Bootstrap::Join | Bootstrap::Members(_) => Membership::Removed,
        }
    }

    /// Returns the addresses of all members, as recorded in the membership.
    pub fn members(&self) -> Vec<NodeAddress> {
        let metrics = self.inner.raft.server_metrics();
        let metrics = metrics.borrow_watched();
        metrics.membership_config.nodes().map(|(_, member)| member.address.clone()).collect()
    }
}
