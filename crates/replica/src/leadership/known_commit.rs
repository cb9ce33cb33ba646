//! Keeps a node with an older copy of its disk from electing a leader that lacks a confirmed write
//! (G1).
//!
//! Such a node has forgotten entries that it confirmed, so its own log is no measure for candidates.
//! In each handshake, members therefore tell each other the last entry that they know to be
//! committed. A node supports no candidate without that entry, including itself. While all disks
//! are intact, such a candidate cannot win anyway, so the rule never costs an election.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard};

use ferry_store::{Log, LogId, Vote};
use ferry_types::NodeId;
use tokio::sync::watch;

use crate::background::{FailStop, run_blocking};
use crate::wire::LogIdMessage;

/// Reason to stop. Raft rules it out, unless other nodes have forgotten what they confirmed.
pub(crate) const LOST_WRITES: &str = "the leader lacks writes that this node has confirmed, probably \
    because another node was restored from an older copy of its disk; see \"Old copies of a disk\" \
    in docs/operate/cluster.md";

/// The last entries that this node and the other members know to be committed.
#[derive(Clone, Default)]
pub(crate) struct KnownCommit {
    own: Arc<Mutex<Option<LogId>>>,
    reported: watch::Sender<Option<LogId>>,
    /// The end of the log with which each candidate was last refused, so that this is logged once.
    refused: Arc<Mutex<BTreeMap<NodeId, Option<LogId>>>>,
}

impl KnownCommit {
    pub(crate) fn new(own: Option<LogId>, reported: Option<LogId>) -> Self {
        Self {
            own: Arc::new(Mutex::new(own)),
            reported: watch::Sender::new(reported),
            ..Self::default()
        }
    }

    /// Returns the entry to report to other members.
    pub(crate) fn last(&self) -> Option<LogIdMessage> {
        (*self.own()).max(*self.reported.borrow()).map(Into::into)
    }

    pub(crate) fn record_own(&self, id: LogId) {
        let mut own = self.own();
        *own = Some(id).max(*own);
    }

    pub(crate) fn record_reported(&self, id: Option<LogIdMessage>) {
        let id = id.map(LogId::from);
        self.reported.send_if_modified(|reported| {
            let is_later = id > *reported;
            *reported = id.max(*reported);
            is_later
        });
    }

    /// Returns true if a node whose log ends at `last` may become the leader.
    pub(crate) fn allows_candidate(&self, candidate: Vote, last: Option<LogIdMessage>) -> bool {
        let (node, last) = (candidate.node, last.map(LogId::from));
        let missing = self.reported.borrow().filter(|id| Some(*id) > last);
        let mut refused = self.refused.lock().expect("nothing panics while holding the lock");
        if let Some(committed) = missing.filter(|_| refused.insert(node, last) != Some(last)) {
            tracing::info!(%node, %committed, "a node lacks committed entries and cannot be elected");
        }
        missing.is_none()
    }

    /// Returns true if a leader has committed another entry in the place of this node's last
    /// committed one. `entries` are some of the leader's entries, which it has committed up to
    /// `committed`.
    pub(crate) fn contradicts(
        &self,
        committed: LogId,
        mut entries: impl Iterator<Item = LogId>,
    ) -> bool {
        let Some(own) = *self.own() else { return false };
        match committed.index <= own.index {
            true => committed > own,
            false => entries.any(|id| id.index == own.index && id != own),
        }
    }

    /// Returns true if a later leader has committed an entry.
    pub(crate) fn is_deposed(&self, leader: Vote) -> bool {
        self.reported.borrow().is_some_and(|id| (id.term, id.node) > (leader.term, leader.node))
    }

    /// Writes reported entries that the log lacks to the disk, so that the rule outlasts a restart.
    pub(crate) async fn store(self, log: Log, data_dir: PathBuf, fail_stop: FailStop) {
        let mut reported = self.reported.subscribe();
        let mut stored = None;
        loop {
            let id = *reported.borrow_and_update();
            if let Some(id) = id.filter(|id| Some(*id) > log.state().last.max(stored)) {
                let data_dir = data_dir.clone();
                match run_blocking(move || ferry_store::write_committed(&data_dir, id)).await {
                    Ok(()) => stored = Some(id),
                    Err(error) => return fail_stop.stop(error),
                }
            }
            // Cannot fail, because `self` owns the sender.
            let _ = reported.changed().await;
        }
    }

    fn own(&self) -> MutexGuard<'_, Option<LogId>> {
        self.own.lock().expect("nothing panics while holding the lock")
    }
}

#[cfg(test)]
mod tests {
    use ferry_types::{LogIndex, NodeId};

    use super::*;

    fn id(term: u64, index: u64) -> Option<LogIdMessage> {
        Some(LogId { term, node: NodeId::new(1), index: LogIndex::new(index) }.into())
    }

    #[test]
    fn only_nodes_with_the_reported_entry_may_lead() {
        let (known, node) = (KnownCommit::default(), NodeId::new(1));
        let vote = |term| Vote { term, node, committed: true };
        assert!(known.allows_candidate(vote(1), None));
        known.record_reported(id(3, 50));
        known.record_reported(id(2, 40));
        let logs = [None, id(2, 90), id(3, 49), id(3, 50), id(4, 51)];
        let allowed = logs.map(|last| known.allows_candidate(vote(9), last));
        assert_eq!(allowed, [false, false, false, true, true]);
        assert!(known.is_deposed(vote(2)) && !known.is_deposed(vote(3)));
    }
}
