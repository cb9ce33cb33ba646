//! Keeps the log short by taking snapshots, after which openraft purges the log. Unfinished tasks
//! never delay this (G11).

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use ferry_store::{Log, State};
use ferry_types::{LogIndex, NodeId};
use openraft::RaftMetrics;
use openraft::async_runtime::WatchReceiver;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

use crate::Space;
use crate::apply::applier::{Applier, Progress};
use crate::background::run_blocking;
use crate::raft::{Config, Raft};

/// Time between purges while disk space is low. Followers can be this far behind without needing a
/// snapshot.
const SHORTAGE_INTERVAL: Duration = Duration::from_secs(5);

/// Takes a snapshot when `entries` entries, or entries with a total of `bytes` bytes, were applied
/// since the previous one. openraft keeps the last `entries_kept` entries. If entries are large,
/// only those since the previous snapshot are kept.
///
/// While a follower still needs the log since the previous snapshot, the next snapshot is delayed,
/// until this part of the log has a tenth of the size of that snapshot. For a follower that has just
/// got one, it is delayed until that part is `bytes` bytes larger than the snapshot.
#[derive(Clone)]
pub(crate) struct Snapshotter {
    pub(crate) raft: Raft,
    pub(crate) applier: Applier,
    pub(crate) state: State,
    pub(crate) receivers: SnapshotReceivers,
    pub(crate) entries: u64,
    pub(crate) bytes: u64,
    pub(crate) entries_kept: u64,
}

impl Snapshotter {
    pub(crate) async fn run(self, stop: CancellationToken) {
        let mut progress = self.applier.progress();
        // Entries since the last snapshot that were applied before the start also count.
        let snapshot = self.raft.metrics().borrow_watched().snapshot.map_or(0, |id| id.index);
        let mut last = Progress { index: LogIndex::new(snapshot), ..*progress.borrow() };
        loop {
            let snapshot_bytes = self.state.current_snapshot().map_or(0, |it| it.bytes());
            let bytes_max = self.bytes + snapshot_bytes;
            let is_large = |now: &Progress| now.bytes - last.bytes >= self.bytes;
            let due = progress.wait_for(|now| {
                let entries = now.index.get().saturating_sub(last.index.get());
                let kept = if is_large(now) { entries.saturating_sub(1) } else { u64::MAX };
                let purged = now.index.get().saturating_sub(self.entries_kept.min(kept));
                (is_large(now) || entries >= self.entries)
                    && (now.bytes - last.bytes >= snapshot_bytes / 10
                        || !self.has_follower_before(purged))
                    && (now.bytes - last.bytes >= bytes_max
                        || !self.receivers.need(purged, &self.raft))
            });
            let reached = tokio::select! {
                () = stop.cancelled() => return,
                due = due => due.map(|progress| *progress),
            };
            let Ok(now) = reached else { return };
            if is_large(&now) && self.raft.trigger().purge_log(last.index.get()).await.is_err() {
                return;
            }
            last = now;
            self.receivers.clear();
            if self.raft.trigger().snapshot().await.is_err() {
                return;
            }
        }
    }

    /// Purges the full segments of the log while disk space is low. Without new tasks, no regular
    /// snapshot may ever be due.
    pub(crate) async fn shorten_log(
        self,
        log: Log,
        mut space: watch::Receiver<Space>,
    ) -> Option<()> {
        loop {
            let is_low = space.borrow().is_low();
            log.keep_spares(!is_low);
            if !is_low {
                space.wait_for(Space::is_low).await.ok()?;
                continue;
            }
            let end = log.end_of_full_segments();
            sleep(SHORTAGE_INTERVAL).await;
            let (state, is_very_low) = (self.state.clone(), space.borrow().is_very_low());
            if let Some(end) = end
                && !self.receivers.need(end, &self.raft)
                && (is_very_low || !self.has_follower_before(end))
                && run_blocking(move || Ok(state.can_take_snapshot())).await.ok()?
            {
                self.raft.trigger().snapshot().await.ok()?;
                let is_taken =
                    |it: &RaftMetrics<Config>| it.snapshot.is_some_and(|id| id.index >= end);
                // Otherwise the purge ends at the previous snapshot.
                let _ = timeout(
                    SHORTAGE_INTERVAL,
                    self.raft.wait(None).metrics(is_taken, "a snapshot"),
                )
                .await;
                self.raft.trigger().purge_log(end).await.ok()?;
            }
        }
    }

    fn has_follower_before(&self, index: u64) -> bool {
        let matching = self.raft.metrics().borrow_watched().replication.clone().unwrap_or_default();
        matching.values().any(|last| last.is_none_or(|last| last.index < index))
    }
}

/// Followers that are receiving a snapshot, or have installed one and are still catching up. If the
/// log since that snapshot were purged, they would need another snapshot, and possibly never catch
/// up.
#[derive(Clone, Default)]
pub(crate) struct SnapshotReceivers(Arc<Mutex<BTreeSet<NodeId>>>);

impl SnapshotReceivers {
    /// Adds `node`. It is removed again if the returned transfer is dropped before the snapshot is
    /// installed.
    pub(crate) fn add(&self, node: NodeId) -> SnapshotTransfer {
        self.nodes().insert(node);
        SnapshotTransfer { receivers: self.clone(), node, is_installed: false }
    }

    /// Returns true if a receiver still needs entries up to `index`.
    fn need(&self, index: u64, raft: &Raft) -> bool {
        let mut nodes = self.nodes();
        if nodes.is_empty() {
            return false;
        }
        let metrics = raft.metrics();
        let metrics = metrics.borrow_watched();
        let Some(matching) = &metrics.replication else {
            // This node is no longer the leader.
            nodes.clear();
            return false;
        };
        nodes.retain(|node| {
            let matching = matching.get(&node.get());
            matching.is_some_and(|last| last.as_ref().is_none_or(|last| last.index < index))
        });
        !nodes.is_empty()
    }

    /// Removes all receivers. After the next snapshot, the log that they need may be purged.
    fn clear(&self) {
        self.nodes().clear();
    }

    fn nodes(&self) -> MutexGuard<'_, BTreeSet<NodeId>> {
        self.0.lock().expect("nothing panics while holding the lock")
    }
}

/// A snapshot that is being sent.
pub(crate) struct SnapshotTransfer {
    receivers: SnapshotReceivers,
    node: NodeId,
    is_installed: bool,
}

impl SnapshotTransfer {
    pub(crate) fn installed(mut self) {
        self.is_installed = true;
    }
}

impl Drop for SnapshotTransfer {
    fn drop(&mut self) {
        if !self.is_installed {
            self.receivers.nodes().remove(&self.node);
        }
    }
}
