//! Linearizable reads on any node, with the ReadIndex method (Raft dissertation, section 6.4). The
//! node asks the leader for the commit index, the leader confirms its role with a majority, and the
//! node waits until it has applied that index.

use std::sync::Arc;
use std::time::Duration;

use ferry_types::LogIndex;
use openraft::ReadPolicy;
use tokio::sync::watch;
use tokio::time::{self, Instant};

use crate::ReadError;
use crate::apply::applier::Progress;
use crate::leadership::leader_watch::LeaderWatch;
use crate::peer::PeerClient;
use crate::raft::Raft;
use crate::wire::{Body, Empty};

/// Pause before the next attempt if no leader has confirmed its role.
const RETRY_PAUSE: Duration = Duration::from_millis(10);

/// Time limit for the leader's answer to another node.
const LEADER_TIMEOUT: Duration = Duration::from_secs(1);

/// Determines the index that a linearizable read must wait for. Works only on the leader.
#[derive(Clone)]
pub(crate) struct LeaderReads {
    pub(crate) raft: Raft,
}

impl LeaderReads {
    /// Returns an index that covers all writes acknowledged before the call. `None` if this node
    /// cannot confirm that it is the leader.
    pub(crate) async fn index(&self) -> Option<u64> {
        let (read, _) = self.raft.get_read_log_id(ReadPolicy::ReadIndex).await.ok()?;
        Some(read.index())
    }
}

/// If more entries are missing, a read does not wake for each of them. Otherwise, thousands of reads
/// that wait for an index far ahead would slow down the node.
const FEW_ENTRIES: u64 = 1_000;
/// Interval at which such a read checks the index. Shorter than the time for [`FEW_ENTRIES`].
const MANY_ENTRIES_PAUSE: Duration = Duration::from_millis(50);

/// Makes reads on this node linearizable.
#[derive(Clone)]
pub(crate) struct Reads {
    pub(crate) at_leader: LeaderReads,
    pub(crate) peers: Arc<PeerClient>,
    pub(crate) leader: LeaderWatch,
    pub(crate) progress: watch::Receiver<Progress>,
}

impl Reads {
    /// Waits until this node has applied all writes that were acknowledged before the call.
    pub(crate) async fn linearize(&self, timeout: Duration) -> Result<LogIndex, ReadError> {
        let deadline = Instant::now() + timeout;
        let index = time::timeout_at(deadline, self.read_index()).await;
        let index = index.map_err(|_| ReadError::NoLeader)??;
        self.applied_by(index, deadline).await
    }

    /// Waits until this node has applied the entry at `index`.
    pub(crate) async fn applied(
        &self,
        index: LogIndex,
        timeout: Duration,
    ) -> Result<LogIndex, ReadError> {
        self.applied_by(index, Instant::now() + timeout).await
    }

    async fn applied_by(&self, index: LogIndex, deadline: Instant) -> Result<LogIndex, ReadError> {
        let mut progress = self.progress.clone();
        let reached = async {
            loop {
                let applied = progress.borrow_and_update().index;
                if applied >= index {
                    return Ok(applied);
                }
                let missing = index.get() - applied.get();
                if missing > FEW_ENTRIES {
                    time::sleep(MANY_ENTRIES_PAUSE).await;
                } else if progress.changed().await.is_err() {
                    return Err(ReadError::Stopped);
                }
            }
        };
        let timed_out = |_| Err(ReadError::NotReached { index });
        time::timeout_at(deadline, reached).await.unwrap_or_else(timed_out)
    }

    /// Requests an index from the current leader until it returns one.
    async fn read_index(&self) -> Result<LogIndex, ReadError> {
        let mut leader = self.leader.clone();
        loop {
            let index = if leader.is_this_node() {
                self.at_leader.index().await
            } else {
                self.ask_leader().await
            };
            if let Some(index) = index {
                return Ok(LogIndex::new(index));
            }
            // Ends early if the leader changes. On a stopped node, it would never wait.
            if let Ok(Err(_)) = time::timeout(RETRY_PAUSE, leader.changed()).await {
                return Err(ReadError::Stopped);
            }
        }
    }

    async fn ask_leader(&self) -> Option<u64> {
        let mut leader = self.leader.clone();
        let (id, address) = leader.current()?;
        let request = Body::ReadIndex(Empty {});
        let reply = tokio::select! {
            reply = self.peers.call(id, &address.peer, request, LEADER_TIMEOUT) => reply.ok()?,
            Ok(()) = leader.changed() => return None,
        };
        if let Body::ReadIndexed(reply) = reply { reply.index } else { None }
    }
}
