//! The facts about a cluster that `ferry setup` keeps between its commands.

use std::path::Path;

use ferry_types::ClusterId;
use serde::{Deserialize, Serialize};

use super::files::{Access, read, replace};
use super::host::{Host, Name};
use super::kubernetes::StatefulSet;
use crate::failure::Failure;

const HEAD: &str = "# Read and written by `ferry setup`. Do not copy this file to a node.\n\n";

/// Content of `cluster.toml`. The next `ferry setup` command reads it.
#[derive(Serialize, Deserialize)]
pub(super) struct Plan {
    pub(super) cluster: ClusterId,
    /// Digests of the operator's secrets, newest first.
    pub(super) operator_keys: Vec<String>,
    /// Numbers of the authorities that nodes and clients trust, oldest first.
    pub(super) authorities: Vec<u32>,
    /// The authority that has signed the certificates of the nodes.
    pub(super) signed_by: u32,
    /// The highest id so far. The ids of removed nodes cannot be used again.
    pub(super) last_id: u32,
    /// Further names of every node, such as that of a load balancer.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(super) names: Vec<Name>,
    /// Present if the nodes are pods.
    pub(super) kubernetes: Option<StatefulSet>,
    pub(super) nodes: Vec<Node>,
}

#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Node {
    pub(super) id: u32,
    pub(super) host: Host,
}

impl Plan {
    /// Returns the plan of a cluster that has no nodes and no operator key yet.
    pub(super) fn new(cluster: ClusterId, kubernetes: Option<StatefulSet>) -> Self {
        Self {
            cluster,
            operator_keys: Vec::new(),
            authorities: vec![1],
            signed_by: 1,
            last_id: 0,
            names: kubernetes.iter().flat_map(StatefulSet::names).collect(),
            kubernetes,
            nodes: Vec::new(),
        }
    }

    pub(super) fn read(path: &Path) -> Result<Self, Failure> {
        toml::from_str(&read(path)?)
            .map_err(|error| Failure::new(format!("{} is damaged: {error}", path.display())))
    }

    pub(super) fn write(&self, path: &Path) -> Result<(), Failure> {
        let text = toml::to_string(self).expect("every plan can be written as TOML");
        replace(path, Access::Public, &format!("{HEAD}{text}"))
    }

    /// Returns the host of a node for an argument, which is the name of a pod in Kubernetes.
    pub(super) fn host(&self, argument: Host) -> Result<Host, Failure> {
        match &self.kubernetes {
            Some(stateful_set) => stateful_set.host(&argument),
            None => Ok(argument),
        }
    }

    pub(super) fn node_at(&self, host: &Host) -> Option<&Node> {
        self.nodes.iter().find(|node| node.host.overlaps(host))
    }

    /// Adds a node with an id that was never used.
    pub(super) fn add_node(&mut self, host: Host) -> Result<Node, Failure> {
        self.last_id += 1;
        let node = Node { id: self.last_id, host };
        self.nodes.push(node.clone());
        self.check_names()?;
        Ok(node)
    }

    pub(super) fn add_names(&mut self, names: Vec<Name>) -> Result<(), Failure> {
        for name in names {
            if !self.names.contains(&name) {
                self.names.push(name);
            }
        }
        self.check_names()
    }

    /// Rejects a name that is the host of a node, because every other node could pretend to be it.
    fn check_names(&self) -> Result<(), Failure> {
        let is_shared = |node: &&Node| self.names.iter().any(|name| name.is_of(&node.host));
        let Some(Node { host, .. }) = self.nodes.iter().find(is_shared) else { return Ok(()) };
        Err(Failure::new(format!(
            "{host} cannot be both the host of a node and a --name of all nodes, because nodes \
             recognize each other by their hosts"
        )))
    }
}
