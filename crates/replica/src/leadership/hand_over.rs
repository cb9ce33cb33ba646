//! Planned leadership transfers.

use std::time::{Duration, Instant};

use ferry_types::NodeId;
use openraft::async_runtime::WatchReceiver;

use super::detector::Event;
use crate::{AdminError, Replica, Role};

/// Time that a leader waits until its successor is elected.
const HAND_OVER_TIMEOUT: Duration = Duration::from_secs(1);

impl Replica {
    /// Transfers leadership to a voter once it has caught up, and waits until this node learns that
    /// the voter leads. Only the leader can do this.
    ///
    /// # Errors
    /// See [`AdminError`].
    pub async fn transfer_leader(&self, to: NodeId, timeout: Duration) -> Result<(), AdminError> {
        let raft = &self.inner.raft;
        let server = raft.server_metrics().borrow_watched().clone();
        if server.current_leader != Some(server.id) {
            return Err(AdminError::NotLeader { leader: server.current_leader.map(NodeId::new) });
        }
        if !server.membership_config.voter_ids().any(|voter| voter == to.get()) {
            return Err(AdminError::NodeNotFound { id: to });
        }
        if to.get() == server.id {
            return Ok(());
        }
        // The leader accepts no writes during a transfer, and a voter that lags cannot be elected.
        let start = Instant::now();
        let caught_up = tokio::time::timeout(timeout / 2, self.wait_for_catch_up(to)).await;
        caught_up.map_err(|_| AdminError::NotCaughtUp { id: to })??;
        self.transfer_now(to, timeout.saturating_sub(start.elapsed())).await?;
        // The status names only a leader that a majority has confirmed.
        let _ = self.inner.reads.linearize(timeout.saturating_sub(start.elapsed())).await;
        Ok(())
    }

    /// Waits until a voter lags by less than an election timeout.
    pub(crate) async fn wait_for_catch_up(&self, voter: NodeId) -> Result<(), AdminError> {
        let mut metrics = self.inner.raft.metrics();
        let (mut round_start, mut goal) = (Instant::now(), metrics.borrow_watched().last_log_index);
        loop {
            let now = metrics.borrow_watched().clone();
            let leader = now.current_leader.map(NodeId::new);
            let matching = now.replication.ok_or(AdminError::NotLeader { leader })?;
            if matching.get(&voter.get()).copied().flatten().map(|id| id.index) < goal {
                metrics.changed().await.map_err(|_| AdminError::Stopped)?;
            } else if round_start.elapsed()
                < self.inner.options.election.0 + 2 * self.inner.log.last_fsync()
            {
                return Ok(());
            } else {
                (round_start, goal) = (Instant::now(), now.last_log_index);
            }
        }
    }

    async fn transfer_now(&self, to: NodeId, timeout: Duration) -> Result<(), AdminError> {
        self.inner.monitor.report(Event::Transfer);
        self.inner
            .raft
            .trigger()
            .transfer_leader(to.get())
            .await
            .map_err(|_| AdminError::Stopped)?;
        let mut leader = self.leader();
        let leads = leader.wait_for(|now| now.as_ref().is_some_and(|(id, _)| *id == to));
        match tokio::time::timeout(timeout, leads).await {
            Ok(Ok(_)) => Ok(()),
            Ok(Err(_)) => Err(AdminError::Stopped),
            Err(_) => Err(AdminError::OutcomeUnknown),
        }
    }

    /// If this node is the leader, transfers leadership to the reachable voter with the longest
    /// log. This avoids waiting for an election.
    pub async fn hand_over(&self) {
        self.hand_over_if_faster(Duration::MAX).await;
    }

    /// Like [`hand_over`](Self::hand_over), but only to a voter whose writes take less than `limit`.
    pub(crate) async fn hand_over_if_faster(&self, limit: Duration) {
        if !self.inner.reads.leader.is_this_node() {
            return;
        }
        let nodes = self.status().await.nodes;
        let successor = nodes
            .iter()
            .filter(|node| node.role == Role::Follower && node.reachable && node.fsync < limit)
            .max_by_key(|node| node.last_log_index);
        let Some(successor) = successor else { return };
        // A successor waits only for an election timeout until it has all entries.
        let _ =
            tokio::time::timeout(HAND_OVER_TIMEOUT / 2, self.wait_for_catch_up(successor.id)).await;
        match self.transfer_now(successor.id, HAND_OVER_TIMEOUT).await {
            Ok(()) => tracing::info!(to = %successor.id, "leadership transferred"),
            Err(AdminError::OutcomeUnknown) => {
                tracing::info!(to = %successor.id, "leadership transfer not confirmed yet");
            }
            Err(error) => tracing::warn!(%error, "leadership not transferred"),
        }
    }
}
