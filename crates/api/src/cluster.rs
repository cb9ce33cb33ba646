//! The cluster and its nodes.

use ferry_types::{ClusterId, LogIndex, NodeId};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_with::skip_serializing_none;
use strum::IntoStaticStr;

use crate::InvalidField;

/// The status of the cluster, as the node that answers sees it.
#[skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ClusterStatus {
    /// The cluster's name, which all of its nodes have in their configuration.
    pub cluster_id: ClusterId,
    /// The id of the leader; null if none is known.
    #[serialize_always]
    pub leader: Option<NodeId>,
    /// The Raft term, which increases with every election.
    pub term: u64,
    /// The format level of the cluster, which rises after an upgrade of all nodes; left out until
    /// the cluster has one.
    pub format_level: Option<u32>,
    /// The milliseconds by which the time of the cluster is ahead of the clocks of a majority;
    /// negative if it is behind. Left out if they agree within two seconds, or if too few nodes
    /// report their clocks.
    pub time_ahead_ms: Option<i64>,
    /// All members, sorted by id.
    pub nodes: Vec<NodeStatus>,
}

/// A member of the cluster.
#[skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct NodeStatus {
    /// The id, which is never reused.
    pub id: NodeId,
    /// The base URL of the node's HTTP API, for example `http://127.0.0.1:7101`.
    pub http: String,
    /// The `host:port` on which the node listens for other nodes.
    pub peer: String,
    /// The current role, which elections can change.
    pub role: NodeRole,
    /// True if the member responded to the node that answers this request.
    pub reachable: bool,
    /// The last index in the node's log; left out if the node is unreachable.
    pub last_log_index: Option<LogIndex>,
    /// The last index that the node has applied; left out if the node is unreachable.
    pub applied_index: Option<LogIndex>,
    /// The id of the node's operating system process; left out if the node is unreachable.
    pub pid: Option<u32>,
    /// The highest format level that the node's binary and settings allow; left out if the node is
    /// unreachable.
    pub format_level_max: Option<u32>,
    /// The milliseconds by which the node's clock is ahead of the time of the cluster; negative if
    /// it is behind. Left out if they agree within two seconds, or if the clock is unknown.
    pub clock_ahead_ms: Option<i64>,
}

/// The role of a node in the replication of the log.
#[derive(
    Clone,
    Copy,
    Debug,
    PartialEq,
    Eq,
    Serialize,
    Deserialize,
    JsonSchema,
    IntoStaticStr,
    strum::VariantNames,
)]
#[serde(rename_all = "snake_case")]
#[strum(serialize_all = "snake_case")]
#[schemars(extend("x-fallback" = NodeRole::Learner))]
pub enum NodeRole {
    /// Accepts writes and replicates them to the other nodes.
    Leader,
    /// Replicates the log and votes.
    Follower,
    /// Replicates the log but does not vote.
    Learner,
}

impl NodeRole {
    /// The role as it is written in JSON.
    pub const fn as_str(self) -> &'static str {
        <Self as strum::VariantNames>::VARIANTS[self as usize]
    }
}

/// A running node to add to the cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct AddNode {
    /// The id of the node. It must not have been used before, not even by a node that lost its
    /// disk.
    pub id: NodeId,
    /// The base URL of the node's HTTP API, for example `http://127.0.0.1:7101`.
    pub http: String,
    /// The `host:port` on which the node listens for other nodes.
    pub peer: String,
}

/// The body of `POST /v1/cluster/transfer-leader`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct TransferLeader {
    /// The id of the new leader, which must have a vote.
    pub to: NodeId,
}

/// The body of `POST /v1/cluster/set-time`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct SetTime {
    /// The id of a voter whose clock is right.
    pub node: NodeId,
}

/// The body of `POST /v1/cluster/backup`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct StoredBackup {
    /// The time at which the backup was taken.
    #[serde(with = "crate::json::Rfc3339")]
    pub taken_at: ferry_types::Timestamp,
}

impl StoredBackup {
    /// Describes a backup that was taken at this time.
    pub const fn new(taken_at: ferry_types::Timestamp) -> Self {
        Self { taken_at }
    }
}

/// The voters that answer the leader, and those that do not.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct Liveness {
    /// The voters that are not known to be lost.
    pub live: Vec<NodeId>,
    /// The voters that do not answer the leader. Repeat their open requests at another node. Empty
    /// if this node has not heard a leader lately.
    pub lost: Vec<NodeId>,
}

/// A hash of a node's state.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Digest {
    /// The log index of the state that was hashed.
    pub index: LogIndex,
    /// The SHA-256 hash in hex. It is the same on all nodes at the same index.
    #[schemars(regex(pattern = "^[0-9a-f]{64}$"))]
    pub digest: String,
}

impl AddNode {
    /// Rejects the id 0, which no node can have.
    ///
    /// # Errors
    /// If `id` is 0.
    pub fn check(self) -> Result<Self, InvalidField> {
        check_id("id", self.id).map(|()| self)
    }
}

impl TransferLeader {
    /// Rejects the id 0, which no node can have.
    ///
    /// # Errors
    /// If `to` is 0.
    pub fn check(self) -> Result<Self, InvalidField> {
        check_id("to", self.to).map(|()| self)
    }
}

impl SetTime {
    /// Creates a request to take the time from the clock of `node`.
    pub const fn new(node: NodeId) -> Self {
        Self { node }
    }

    /// Rejects the id 0, which no node can have.
    ///
    /// # Errors
    /// If `node` is 0.
    pub fn check(self) -> Result<Self, InvalidField> {
        check_id("node", self.node).map(|()| self)
    }
}

fn check_id(field: &str, id: NodeId) -> Result<(), InvalidField> {
    match id.get() {
        0 => Err(InvalidField::new(field, "must be at least 1")),
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cluster_status_survives_a_round_trip() {
        let json = r#"{"cluster_id":"dev","leader":null,"term":3,"nodes":[{"id":1,"http":"http://127.0.0.1:7101","peer":"127.0.0.1:7201","role":"follower","reachable":true,"last_log_index":9,"applied_index":8,"pid":77},{"id":2,"http":"http://127.0.0.1:7102","peer":"127.0.0.1:7202","role":"learner","reachable":false}]}"#;
        let status: ClusterStatus = serde_json::from_str(json).expect("valid");
        assert_eq!(serde_json::to_string(&status).expect("has a JSON form"), json);
        assert_eq!(status.nodes[1].role.as_str(), "learner");
    }
}
