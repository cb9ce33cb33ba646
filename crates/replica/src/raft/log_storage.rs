//! Implements openraft's log storage with the log of `ferry-store`.

use std::fmt::Debug;
use std::io;
use std::ops::{Bound, RangeBounds};
use std::sync::Arc;

use ferry_store::{Identity, Log, LogEntry, Payload};
use openraft::alias::{EntryOf, LogIdOf, VoteOf};
use openraft::storage::{IOFlushed, LogState, RaftLogStorage};
use openraft::{OptionalSend, RaftLogReader};
use tokio::sync::{oneshot, watch};

use super::convert;
use super::types::Config;
use crate::background::run_blocking;
use crate::leadership::known_commit::{KnownCommit, LOST_WRITES};

/// Maximum size of the entries in one append to a follower, in bytes. openraft itself limits only
/// their number.
const APPEND_BYTES_MAX: usize = 1 << 20;

#[derive(Clone)]
pub(crate) struct LogStorage {
    log: Log,
    identity: Arc<Identity>,
    commit: KnownCommit,
    /// openraft applies committed entries before other nodes can be asked. It must not do so if
    /// their agreement is needed.
    pub(crate) hides_committed: bool,
    /// True while a vote waits for the disk.
    pub(crate) is_voting: watch::Sender<bool>,
}

impl LogStorage {
    pub(crate) fn new(log: Log, identity: Arc<Identity>, commit: KnownCommit) -> Self {
        Self { log, identity, commit, hides_committed: false, is_voting: watch::Sender::default() }
    }

    async fn read(
        &self,
        from: u64,
        to: u64,
        bytes_max: Option<usize>,
    ) -> io::Result<Vec<EntryOf<Config>>> {
        let entries = if self.log.is_cached_from(from) {
            self.log.read(from, to, bytes_max).map_err(io::Error::other)?
        } else {
            let log = self.log.clone();
            run_blocking(move || log.read(from, to, bytes_max)).await?
        };
        entries.into_iter().map(convert::entry).collect()
    }
}

/// Returns a callback for the log, and a future that completes when the log calls it.
fn flushed() -> (ferry_store::Flushed, impl Future<Output = io::Result<()>>) {
    let (done, flushed) = oneshot::channel();
    let callback = Box::new(move |result| {
        // The receiver is dropped only when openraft stops.
        let _ = done.send(result);
    });
    let wait = async move {
        flushed.await.unwrap_or_else(|_| Err(io::Error::other("the log has stopped")))
    };
    (callback, wait)
}

impl RaftLogReader<Config> for LogStorage {
    async fn try_get_log_entries<RB>(&mut self, range: RB) -> io::Result<Vec<EntryOf<Config>>>
    where
        RB: RangeBounds<u64> + Clone + Debug + OptionalSend,
    {
        let from = match range.start_bound() {
            Bound::Included(from) => *from,
            Bound::Excluded(before) => before + 1,
            Bound::Unbounded => 0,
        };
        let to = match range.end_bound() {
            Bound::Included(last) => last + 1,
            Bound::Excluded(to) => *to,
            Bound::Unbounded => u64::MAX,
        };
        self.read(from, to, None).await
    }

    async fn limited_get_log_entries(
        &mut self,
        start: u64,
        end: u64,
    ) -> io::Result<Vec<EntryOf<Config>>> {
        self.read(start, end, Some(APPEND_BYTES_MAX)).await
    }

    async fn read_vote(&mut self) -> io::Result<Option<VoteOf<Config>>> {
        Ok(self.log.state().vote.map(convert::vote))
    }
}

impl RaftLogStorage<Config> for LogStorage {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> io::Result<LogState<Config>> {
        let state = self.log.state();
        Ok(LogState {
            last_purged_log_id: state.purged.map(convert::log_id),
            last_log_id: state.last.or(state.purged).map(convert::log_id),
        })
    }

    async fn get_log_reader(&mut self) -> Self {
        self.clone()
    }

    /// Completes when the vote is on disk. Consensus stands still meanwhile, so it does not wait for
    /// the mere note that the candidate has won. That precedes the winner's entries in the log.
    async fn save_vote(&mut self, vote: &VoteOf<Config>) -> io::Result<()> {
        let identity = self.identity.clone();
        run_blocking(move || identity.record_vote()).await?;
        let (done, flushed) = flushed();
        let saved = self.log.state().vote.map(convert::vote);
        self.log.save_vote(convert::stored_vote(vote), done).map_err(io::Error::other)?;
        if saved.is_some_and(|saved| saved.leader_id == vote.leader_id) {
            return Ok(());
        }
        self.is_voting.send_replace(true);
        flushed.await?;
        self.is_voting.send_replace(false);
        Ok(())
    }

    /// Does not wait for the disk. If the record is lost, entries are applied again after a
    /// restart.
    async fn save_committed(&mut self, committed: Option<LogIdOf<Config>>) -> io::Result<()> {
        let Some(committed) = committed else { return Ok(()) };
        let committed = convert::stored_log_id(&committed);
        self.commit.record_own(committed);
        self.log.save_committed(committed).map_err(io::Error::other)
    }

    async fn read_committed(&mut self) -> io::Result<Option<LogIdOf<Config>>> {
        Ok(self.log.state().committed.filter(|_| !self.hides_committed).map(convert::log_id))
    }

    async fn append<I>(&mut self, entries: I, callback: IOFlushed<Config>) -> io::Result<()>
    where
        I: IntoIterator<Item = EntryOf<Config>> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let entries: Vec<LogEntry> = entries.into_iter().map(convert::stored_entry).collect();
        for entry in &entries {
            // Raft uses the latest membership in the log, even if it is not committed.
            if let Payload::Membership(membership) = &entry.payload {
                let (identity, membership) = (self.identity.clone(), membership.clone());
                run_blocking(move || identity.record_members(&membership)).await?;
            }
        }
        let done = Box::new(|result| callback.io_completed(result));
        self.log.append(entries, done).map_err(io::Error::other)
    }

    async fn truncate_after(&mut self, last: Option<LogIdOf<Config>>) -> io::Result<()> {
        let (done, flushed) = flushed();
        let last = last.as_ref().map(convert::stored_log_id);
        if self.log.state().committed.map(|id| id.index) > last.map(|id| id.index) {
            return Err(io::Error::other(LOST_WRITES));
        }
        self.log.truncate_after(last, done).map_err(io::Error::other)?;
        flushed.await
    }

    /// Does not wait for the disk. If the record is lost, the entries are purged again.
    async fn purge(&mut self, upto: LogIdOf<Config>) -> io::Result<()> {
        self.log.purge(convert::stored_log_id(&upto), Box::new(drop)).map_err(io::Error::other)
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use ferry_store::LogOptions;
    use ferry_types::NodeId;

    use super::*;

    /// A node that forgets a vote can help to elect two leaders. Random faults rarely reveal this.
    #[tokio::test]
    async fn a_vote_is_confirmed_only_when_it_is_on_disk() {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let cluster = "test".parse().expect("the name is valid");
        let identity = Identity::open(dir.path(), &cluster, NodeId::new(1)).expect("it is empty");
        identity.record_vote().expect("the disk works");
        let open = || Log::open(&dir.path().join("log"), LogOptions::default()).expect("no damage");
        let mut storage = LogStorage::new(open(), identity.into(), KnownCommit::default());
        let (unblock, blocked) = std::sync::mpsc::channel::<()>();
        let block_writer = Box::new(move |_| _ = blocked.recv());
        storage.log.append(Vec::new(), block_writer).expect("the disk works");

        let vote = openraft::Vote::new(7, 2);
        let mut saving = Box::pin(storage.save_vote(&vote));
        let early = tokio::time::timeout(Duration::from_millis(200), &mut saving).await;
        assert!(early.is_err(), "the vote was confirmed while the disk was busy");
        drop(unblock);
        saving.await.expect("the disk works");
        drop(storage);
        assert_eq!(open().state().vote, Some(convert::stored_vote(&vote)));
    }
}
