//! Answers heartbeats without waiting for the disk.
//!
//! openraft answers a heartbeat only after the fsync of all earlier entries, so a leader would take
//! followers with slow disks for lost. But the answer only repeats what an earlier one has said.

use std::sync::{Arc, Mutex, MutexGuard};

use ferry_store::Log;
use openraft::alias::{LogIdOf, VoteOf};
use openraft::raft::AppendEntriesRequest;

use crate::raft::{Config, convert};

/// A leader, and the last of its entries that consensus has confirmed as durable.
type Confirmed = Option<(VoteOf<Config>, Option<LogIdOf<Config>>)>;

#[derive(Clone)]
pub(crate) struct Heartbeats {
    log: Log,
    confirmed: Arc<Mutex<Confirmed>>,
}

impl Heartbeats {
    pub(crate) fn new(log: Log) -> Self {
        Self { log, confirmed: Arc::default() }
    }

    /// Records an append that consensus has accepted.
    pub(super) fn record(&self, leader: VoteOf<Config>, matching: Option<LogIdOf<Config>>) {
        let mut confirmed = self.confirmed();
        if *confirmed < Some((leader, matching)) {
            *confirmed = Some((leader, matching));
        }
    }

    /// Returns true if the request is a heartbeat that may be accepted at once.
    pub(super) fn accepts(&self, request: &AppendEntriesRequest<Config>) -> bool {
        let confirmed = self.confirmed().filter(|(leader, _)| *leader == request.vote);
        // The log has a vote before any candidate does, so no later leader can have this node's.
        let vote = self.log.state().vote.map(convert::vote);
        request.entries.is_empty()
            && request.prev_log_id <= confirmed.and_then(|(_, matching)| matching)
            && vote.is_some_and(|vote| vote.leader_id == request.vote.leader_id)
    }

    fn confirmed(&self) -> MutexGuard<'_, Confirmed> {
        self.confirmed.lock().expect("nothing panics while holding the lock")
    }
}
