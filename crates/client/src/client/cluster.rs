use std::sync::Arc;
use std::time::Duration;

use ferry_api::{
    AddNode, ApiKeyDocument, ApiKeyList, ApiKeySettings, AuditList, ClusterStatus, Digest,
    Heartbeat, HistoryDocument, HistoryQuery, PageQuery, SetTime, StoredBackup, TransferLeader,
    TypeList, TypesQuery, WorkerDocument, WorkerList, WorkerSettings, routes,
};
use ferry_types::{ApiKeyName, NodeId, QueueName, WorkerName};

use super::{Client, json, query_pairs};
use crate::call::{Call, Retry};
use crate::{Cause, Error, Request};

/// API keys and the audit log.
impl Client {
    /// Creates or replaces an API key.
    pub fn put_api_key(
        &self,
        api_key: &ApiKeyName,
        settings: &ApiKeySettings,
    ) -> Request<ApiKeyDocument> {
        self.write(routes::PUT_API_KEY, Some(api_key.as_str()), settings)
    }

    /// Returns an API key without its secrets.
    pub fn api_key(&self, api_key: &ApiKeyName) -> Request<ApiKeyDocument> {
        self.read(routes::GET_API_KEY, Some(api_key.as_str()), &())
    }

    /// Returns a page of the API keys, sorted by name.
    pub fn api_keys(&self, page: &PageQuery) -> Request<ApiKeyList> {
        self.read(routes::LIST_API_KEYS, None, page)
    }

    /// Deletes an API key. All nodes then reject its requests.
    pub fn delete_api_key(&self, api_key: &ApiKeyName) -> Request<()> {
        self.act(routes::DELETE_API_KEY, api_key.as_str())
    }

    /// Returns a page of the changes by administrators, oldest first.
    pub fn audit(&self, page: &PageQuery) -> Request<AuditList> {
        self.read(routes::LIST_AUDIT, None, page)
    }
}

/// Nodes and registered workers.
impl Client {
    /// Asks a node for the addresses of all nodes, so that later requests can use any of them.
    ///
    /// # Errors
    /// The errors of [`Client::cluster`].
    pub async fn learn_servers(&self) -> Result<(), Error> {
        let status = self.cluster().await?;
        self.shared.servers.add(status.nodes.iter().map(|node| node.http.as_str()));
        Ok(())
    }

    /// Returns true if a node can serve requests: it has caught up with the leader. Retries
    /// for up to one second.
    ///
    /// # Errors
    /// [`Error::Unanswered`] if no node responded.
    pub async fn ready(&self) -> Result<bool, Error> {
        let call = self.call(routes::READYZ, None);
        let (retry, timeout) = (Retry::Always, Duration::from_secs(1));
        match Arc::new(Call { retry, timeout, ..call }).run(self).await {
            Ok(_) => Ok(true),
            Err(Error::Refused(_) | Error::Unanswered { cause: Cause::Problem { .. } }) => {
                Ok(false)
            }
            Err(error) => Err(error),
        }
    }

    /// Returns the state of the cluster as seen by one node.
    pub fn cluster(&self) -> Request<ClusterStatus> {
        self.read_node(routes::GET_CLUSTER)
    }

    /// Returns time series of a queue, or of all queues together, as one node has measured them.
    pub fn history(
        &self,
        queue: Option<&QueueName>,
        query: &HistoryQuery,
    ) -> Request<HistoryDocument> {
        let call = match queue {
            Some(queue) => self.call(routes::GET_QUEUE_HISTORY, Some(queue.as_str())),
            None => self.call(routes::GET_HISTORY, None),
        };
        self.request(Call { query: query_pairs(query), retry: Retry::Always, ..call })
    }

    /// Lists the rate, failures and times of each task type, as the node that answers has measured them.
    pub fn types(&self, query: &TypesQuery) -> Request<TypeList> {
        let call = self.call(routes::LIST_TYPES, None);
        self.request(Call { query: query_pairs(query), retry: Retry::Always, ..call })
    }

    /// Returns a digest of a node's state. Nodes at the same index have the same digest.
    pub fn digest(&self) -> Request<Digest> {
        self.read_node(routes::GET_DIGEST)
    }

    /// Adds a running node. The response arrives once it is a voter.
    pub fn add_node(&self, node: &AddNode) -> Request<ClusterStatus> {
        let call = self.call(routes::ADD_NODE, None);
        self.request(Call { body: Some(json(node)), ..call })
    }

    /// Removes a node permanently.
    pub fn remove_node(&self, node: NodeId) -> Request<()> {
        self.request(self.call(routes::REMOVE_NODE, Some(&node.to_string())))
    }

    /// Transfers leadership to a voter. The response arrives once it is the leader.
    pub fn transfer_leader(&self, to: NodeId) -> Request<ClusterStatus> {
        let call = self.call(routes::TRANSFER_LEADER, None);
        self.request(Call { body: Some(json(&TransferLeader { to })), ..call })
    }

    /// Sets the time of the cluster to the clock of a voter, forward or back.
    pub fn set_time(&self, node: NodeId) -> Request<ClusterStatus> {
        let call = self.call(routes::SET_TIME, None);
        self.request(Call { body: Some(json(&SetTime::new(node))), ..call })
    }

    /// Takes a snapshot on one node.
    pub fn snapshot(&self) -> Request<ClusterStatus> {
        self.request(self.call(routes::TAKE_SNAPSHOT, None))
    }

    /// Records that a [backup](Self::backup) was stored, for the metric of the last one.
    pub fn record_backup(&self, backup: &StoredBackup) -> Request<()> {
        self.write(routes::RECORD_BACKUP, None, backup)
    }

    /// Registers a worker, or changes the settings of a registered one.
    pub fn put_worker(
        &self,
        worker: &WorkerName,
        settings: &WorkerSettings,
    ) -> Request<WorkerDocument> {
        self.write(routes::PUT_WORKER, Some(worker.as_str()), settings)
    }

    /// Returns a worker with its leases.
    pub fn worker(&self, worker: &WorkerName) -> Request<WorkerDocument> {
        self.read(routes::GET_WORKER, Some(worker.as_str()), &())
    }

    /// Returns a page of the workers, sorted by name.
    pub fn workers(&self, page: &PageQuery) -> Request<WorkerList> {
        self.read(routes::LIST_WORKERS, None, page)
    }

    /// Sends a heartbeat, which keeps the worker's session alive.
    pub fn heartbeat(&self, worker: &WorkerName) -> Request<Heartbeat> {
        self.act(routes::HEARTBEAT, worker.as_str())
    }

    /// Stops giving tasks to a worker, registered or not. It keeps its leases.
    pub fn drain_worker(&self, worker: &WorkerName) -> Request<WorkerDocument> {
        self.act(routes::DRAIN_WORKER, worker.as_str())
    }

    /// Leases tasks to a draining worker again.
    pub fn resume_worker(&self, worker: &WorkerName) -> Request<WorkerDocument> {
        self.act(routes::RESUME_WORKER, worker.as_str())
    }

    /// Removes a worker. Its leases expire immediately.
    pub fn delete_worker(&self, worker: &WorkerName) -> Request<()> {
        self.act(routes::DELETE_WORKER, worker.as_str())
    }
}
