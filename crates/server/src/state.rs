//! State shared by all requests.
//!
//! [`ProcessState`] exists as soon as the HTTP port is open. [`Services`] are added when the
//! replica has started. Requests that need them wait until then.

use std::ops::Deref;
use std::sync::Arc;
use std::time::{Duration, Instant};

use ferry_api::Code;
use ferry_replica::{Membership, Replica};
use ferry_store::StoreError;
use ferry_types::{LogIndex, NodeId};
use hyper::header::HeaderValue;
use tokio::sync::SetOnce;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

use crate::config::Config;
use crate::credentials::{Credentials, OperatorKeys};
use crate::forwarder::Forwarder;
use crate::hosts::Hosts;
use crate::key_catch_up::CatchUp;
use crate::memory::Memory;
use crate::observability::History;
use crate::observability::metrics::HttpMetrics;
use crate::observability::resources::ResourceMonitor;
use crate::request::ApiRequest;
use crate::response::ApiError;
use crate::retried::RetriedDequeues;
use crate::rollbacks::Applications;
use crate::schedules::FiringMetrics;
use crate::shares::{Share, Shares};
use crate::time_slices::TimeSlices;
use crate::waiters::Waiters;
use crate::workers::Workers;

/// State that is available even before the replica has started.
pub(crate) struct ProcessState {
    pub(crate) node: NodeId,
    /// The node's id as a value of `Ferry-Node`.
    pub(crate) node_header: HeaderValue,
    pub(crate) hosts: Hosts,
    pub(crate) credentials: Arc<Credentials>,
    pub(crate) started_at: Instant,
    /// Cancelled when the node stops. It then ends all waits, but still answers what it receives.
    pub(crate) stopping: CancellationToken,
    pub(crate) metrics: HttpMetrics,
    pub(crate) memory: Arc<Memory>,
    pub(crate) time_slices: Arc<TimeSlices>,
    services: SetOnce<Services>,
}

impl ProcessState {
    pub(crate) fn new(
        node: NodeId,
        hosts: Hosts,
        credentials: Credentials,
        memory: Memory,
    ) -> Arc<Self> {
        Arc::new(Self {
            node,
            node_header: HeaderValue::from(node.get()),
            hosts,
            credentials: Arc::new(credentials),
            started_at: Instant::now(),
            stopping: CancellationToken::new(),
            metrics: HttpMetrics::default(),
            memory: Arc::new(memory),
            time_slices: Arc::default(),
            services: SetOnce::new(),
        })
    }

    /// Makes the services available to requests.
    pub(crate) fn set_services(&self, services: Services) {
        let is_first = self.services.set(services).is_ok();
        assert!(is_first, "the services were set twice");
    }

    /// Returns the services if the replica has started.
    pub(crate) fn try_services(&self) -> Option<&Services> {
        self.services.get()
    }

    pub(crate) fn is_ready(&self) -> bool {
        !self.stopping.is_cancelled()
            && self.try_services().is_some_and(|it| it.replica.is_current())
    }

    /// Waits up to `patience` for the services.
    ///
    /// # Errors
    /// The node is still starting.
    pub(crate) async fn services(&self, patience: Duration) -> Result<&Services, ApiError> {
        if let Some(services) = self.try_services() {
            return Ok(services);
        }
        timeout(patience, self.services.wait()).await.map_err(|_| {
            let detail = "the node is still starting; try again";
            ApiError::new(Code::NoLeader, detail).retry_after_ms(1_000)
        })
    }
}

/// The parts of a running node that handlers use. Cheap to clone.
#[derive(Clone)]
pub(crate) struct Services(Arc<NodeServices>);

/// The shared data behind [`Services`], which dereferences to it.
pub(crate) struct NodeServices {
    pub(crate) config: Config,
    pub(crate) replica: Replica,
    pub(crate) memory: Arc<Memory>,
    pub(crate) resources: Arc<ResourceMonitor>,
    pub(crate) waiters: Arc<Waiters>,
    /// Shares of assignment streams and of requests that wait for results.
    pub(crate) long_requests: Arc<Shares>,
    pub(crate) retried_dequeues: RetriedDequeues,
    pub(crate) event_streams: Arc<Shares>,
    /// Shares of the reads of event streams.
    pub(crate) event_reads: Arc<Shares>,
    /// Shares of the combined writes in progress.
    pub(crate) combined_writes: Arc<Shares>,
    pub(crate) workers: Arc<Workers>,
    pub(crate) applications: Applications,
    pub(crate) firings: Arc<FiringMetrics>,
    pub(crate) history: Arc<History>,
    pub(crate) forwarder: Forwarder,
    pub(crate) catch_up: CatchUp,
    pub(crate) operator_keys: Arc<OperatorKeys>,
    /// Cancelled when the node begins to shut down.
    pub(crate) stopping: CancellationToken,
}

impl NodeServices {
    /// Takes 1 from the share of the client that sent a request.
    ///
    /// # Errors
    /// The client has too many of them.
    pub(crate) fn reserve(
        shares: &Arc<Shares>,
        request: &ApiRequest,
    ) -> Result<Option<Share>, ApiError> {
        let Some(client) = &request.client else { return Ok(None) };
        let share = shares.try_take(client).map(Some);
        share.ok_or_else(|| ApiError::share_used("streams and waiting requests"))
    }

    /// Returns the time for which a request may wait for a leader.
    ///
    /// # Errors
    /// This node is probably cut off from the leader or not a member of the cluster, so the client
    /// should try another node at once.
    pub(crate) fn election_time_left(&self) -> Result<Duration, ApiError> {
        self.check_membership()?;
        if self.stopping.is_cancelled() && !self.replica.is_current() {
            return Err(ApiError::shutting_down());
        }
        let left = self.replica.election_time_left();
        if left.is_zero() { Err(ApiError::no_leader()) } else { Ok(left) }
    }

    /// # Errors
    /// This node is not a member of the cluster.
    pub(crate) fn check_membership(&self) -> Result<(), ApiError> {
        let detail = match self.replica.membership() {
            Membership::Member => return Ok(()),
            Membership::Waiting => {
                "this node is not a member yet; run `ferry cluster add` on a member of the cluster"
            }
            Membership::Joining(progress) => return Err(ApiError::receiving_snapshot(progress)),
            Membership::Removed => "this node was removed from the cluster; stop it",
        };
        Err(ApiError::new(Code::NoLeader, detail).retry_after_ms(1_000))
    }
}

impl From<NodeServices> for Services {
    fn from(services: NodeServices) -> Self {
        Self(Arc::new(services))
    }
}

impl Deref for Services {
    type Target = NodeServices;

    fn deref(&self) -> &NodeServices {
        &self.0
    }
}

/// Reads the rows that belong to the state at `index`, which can be slightly ahead of the disk.
pub(crate) async fn read_disk<T: Send + 'static>(
    services: &Services,
    request: &ApiRequest,
    index: LogIndex,
    read: impl FnOnce(&Replica) -> Result<T, StoreError> + Send + 'static,
) -> Result<T, ApiError> {
    let replica = services.replica.clone();
    replica.applied(index, request.timeout).await?;
    // If the disk fails, the node stops anyway.
    let result = tokio::task::spawn_blocking(move || read(&replica)).await;
    result.ok().and_then(Result::ok).ok_or_else(ApiError::shutting_down)
}
