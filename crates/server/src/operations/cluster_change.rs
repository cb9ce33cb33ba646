//! Changes to the members, the leader or the time of the cluster. The replica makes them without a
//! command, so they have no idempotency keys.

use ferry_core::command::RecordChange;
use ferry_core::{Command, Proposal};
use ferry_replica::{AdminError, ClockReading, Replica, Role};
use ferry_types::{NodeAddress, NodeId};

use super::leader_router::{LeaderRouter, RequestKind};
use crate::access;
use crate::request::ApiRequest;
use crate::response::{ApiError, Exit};
use crate::state::Services;

pub(crate) enum ClusterChange {
    AddNode(NodeId, NodeAddress),
    RemoveNode(NodeId),
    TransferLeader(NodeId),
    SetTime(ClockReading),
}

/// Makes a change, or forwards the request to the leader. Returns false if nothing had to change.
///
/// `build` runs only on the leader, and again for each attempt.
pub(crate) async fn change_cluster<F: Future<Output = Result<ClusterChange, ApiError>>>(
    services: &Services,
    request: &ApiRequest,
    build: impl Fn() -> F,
) -> Result<bool, Exit> {
    let replica = &services.replica;
    let mut router = LeaderRouter::new(services, request, RequestKind::Admin);
    loop {
        router.route().await?;
        let change = build().await?;
        let has_effect = match change {
            ClusterChange::AddNode(id, _) => {
                !matches!(role(replica, id).await, Some(Role::Leader | Role::Follower))
            }
            ClusterChange::RemoveNode(id) => role(replica, id).await.is_some(),
            ClusterChange::TransferLeader(to) => role(replica, to).await == Some(Role::Follower),
            ClusterChange::SetTime(_) => true,
        };
        if has_effect && !record_change(services, request, &mut router).await {
            continue;
        }
        let patience = router.remaining();
        let result = match change {
            ClusterChange::AddNode(id, address) => replica.add_node(id, address, patience).await,
            ClusterChange::RemoveNode(id) => replica.remove_node(id, patience).await,
            ClusterChange::TransferLeader(to) => replica.transfer_leader(to, patience).await,
            ClusterChange::SetTime(clock) => replica.set_time(clock, patience).await,
        };
        match result {
            Ok(()) => return Ok(has_effect),
            Err(AdminError::NotLeader { .. }) => router.pause().await,
            Err(error) => return Err(error.into()),
        }
    }
}

/// Returns `None` if the node is not a member of the cluster.
async fn role(replica: &Replica, id: NodeId) -> Option<Role> {
    let nodes = replica.status().await.nodes;
    nodes.iter().find(|node| node.id == id).map(|node| node.role)
}

/// Adds a request to the audit log whose change does not use a command. Call this before the change,
/// because this node may not be the leader afterwards. Returns false if the leader has to be
/// determined again.
async fn record_change(
    services: &Services,
    request: &ApiRequest,
    router: &mut LeaderRouter<'_>,
) -> bool {
    let command = Command::RecordChange(RecordChange {});
    let audit = access::audit(services, request, &command);
    let proposal = Proposal { command: Some(command), idempotency: None, audit, lookup: None };
    let is_recorded = services.replica.propose(proposal, router.remaining()).await.is_ok();
    if !is_recorded {
        router.pause().await;
    }
    is_recorded
}
