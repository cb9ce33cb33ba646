//! The public interface of the replica, for proposing commands and reading the state. Further
//! methods are in [`leadership`](crate::leadership), [`membership`](crate::membership),
//! [`time`](crate::time), [`freshness`](crate::freshness), [`apply`](crate::apply) and [`metrics`](crate::metrics).

use std::collections::BTreeSet;
use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use ferry_core::{Command, Feature, Machine, Proposal};
use ferry_store::{Log, State};
use ferry_types::{LogIndex, NodeAddress, NodeId};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use crate::apply::applier::Applier;
use crate::background::{FailStop, Loops};
use crate::leadership::disk_watch;
use crate::leadership::monitor::Monitor;
use crate::membership::format_level::ClusterLevel;
use crate::peer::SnapshotRoom;
use crate::propose::clock::SharedClock;
use crate::propose::proposer::Proposer;
use crate::propose::survey::ClockSurvey;
use crate::raft::{Raft, Role};
use crate::reads::Reads;

use crate::start::Started;
use crate::{
    AdminError, Answer, Backlog, ProposeError, ReadError, ReplicaOptions, Space, StartError, start,
};

/// Number of election timeouts in which nodes that can communicate elect a leader, even if several
/// attempts fail.
const ELECTION_TIMEOUTS_MAX: u32 = 4;
/// Number of fsyncs that they may need in addition.
const ELECTION_FSYNCS_MAX: u32 = 10;

/// A request for a snapshot is repeated, because openraft ignores it while it takes an older one.
const SNAPSHOT_REQUEST_INTERVAL: Duration = Duration::from_millis(200);

/// This node's replica of its Raft group. Cheap to clone.
#[derive(Clone)]
pub struct Replica {
    pub(crate) inner: Arc<Inner>,
}

pub(crate) struct Inner {
    pub(crate) options: ReplicaOptions,
    pub(crate) raft: Raft,
    pub(crate) role: watch::Sender<Role>,
    pub(crate) reads: Reads,
    pub(crate) level: ClusterLevel,
    pub(crate) proposer: Proposer,
    pub(crate) applier: Applier,
    pub(crate) clock: SharedClock,
    pub(crate) survey: ClockSurvey,
    pub(crate) log: Log,
    pub(crate) state: State,
    pub(crate) fail_stop: FailStop,
    pub(crate) loops: Loops,
    pub(crate) stop: CancellationToken,
    pub(crate) monitor: Arc<Monitor>,
    pub(crate) space: watch::Sender<Space>,
    pub(crate) snapshot_room: SnapshotRoom,
    /// The threads that apply entries, watch the disk and send pulses.
    pub(crate) threads: Mutex<Vec<JoinHandle<()>>>,
}

impl Drop for Inner {
    fn drop(&mut self) {
        self.stop.cancel();
    }
}

impl Replica {
    /// Opens the data directory and joins the cluster.
    ///
    /// On every node, the first receiver yields the effects of each applied batch. It is unbounded
    /// and must be drained. The second one yields the connections over which other nodes send
    /// requests of clients. See [`connect_for_requests`](Self::connect_for_requests).
    ///
    /// # Errors
    /// See [`StartError`].
    pub fn start(
        options: ReplicaOptions,
    ) -> Pin<Box<dyn Future<Output = Result<Started<Self>, StartError>> + Send>> {
        // Boxed here, so that openraft's futures are compiled in this crate and not in every
        // caller.
        Box::pin(async move {
            let (inner, effects, requests) = start::start(options).await?;
            let replica = Self { inner: Arc::new(inner) };
            disk_watch::start(&replica).map_err(StartError::Thread)?;
            Ok((replica, effects, requests))
        })
    }

    pub fn node(&self) -> NodeId {
        self.inner.options.node
    }

    /// Proposes a command and waits until this node has applied it. Only the leader accepts
    /// proposals.
    ///
    /// `timeout` bounds the wait, not the command: the command may still commit afterwards, even if
    /// the future is dropped.
    ///
    /// # Errors
    /// - `NotLeader`, `Overloaded`, `Feature`: nothing was written.
    /// - `OutcomeUnknown`, `Stopped`: the command may still commit; repeat it with the same
    ///   idempotency key.
    pub async fn propose(
        &self,
        mut proposal: Proposal,
        timeout: Duration,
    ) -> Result<Answer, ProposeError> {
        self.fit_to_level(&mut proposal).await;
        self.may_propose(proposal.command.as_ref().and_then(Command::feature)).await?;
        // These often name archived tasks. Any other command is first proposed without them.
        if matches!(proposal.command, Some(Command::Import(_) | Command::ChangeTasks(_))) {
            Box::pin(self.look_up(&mut proposal, tokio::time::Instant::now() + timeout)).await?;
        }
        let mut result = Err(ProposeError::Stopped);
        self.inner
            .proposer
            .propose(self, [Ok(proposal)].into_iter(), timeout, |it| result = it)
            .await;
        result
    }

    /// Like [`propose`](Self::propose), for independent commands. They share an entry if they fit in
    /// one. `take` gets each result, in order, so that the caller need not keep all of them at once.
    pub async fn propose_all(
        &self,
        mut proposals: Vec<Proposal>,
        timeout: Duration,
        take: impl FnMut(Result<Answer, ProposeError>),
    ) {
        for proposal in &mut proposals {
            self.fit_to_level(proposal).await;
        }
        let feature = |proposal: &Proposal| proposal.command.as_ref().and_then(Command::feature);
        let mut checks = Vec::new();
        for needed in proposals.iter().map(feature) {
            if checks.iter().all(|(checked, _)| *checked != needed) {
                checks.push((needed, self.may_propose(needed).await));
            }
        }
        checks.retain(|(_, check)| check.is_err());
        let check = |proposal| {
            let refusal = checks.iter().find(|(checked, _)| *checked == feature(&proposal));
            refusal.map_or(Ok(()), |(_, refusal)| refusal.clone()).map(|()| proposal)
        };
        self.inner.proposer.propose(self, proposals.into_iter().map(check), timeout, take).await;
    }

    /// Returns the proposals that wait for their results.
    pub fn backlog(&self) -> &Backlog {
        &self.inner.proposer.backlog
    }

    /// Returns the time that a new proposal would wait for earlier ones.
    pub fn predicted_wait(&self) -> Duration {
        self.backlog().wait(|| self.inner.log.last_fsync())
    }

    /// During an upgrade, drops the new content that a command can do without.
    async fn fit_to_level(&self, proposal: &mut Proposal) {
        if self.format_level() < *ferry_core::FORMAT_LEVELS.end()
            && let Some(command) = &mut proposal.command
            && let Some(feature) = command.feature()
            && Box::pin(self.check_feature(feature)).await.is_err()
        {
            command.drop_new_defaults();
        }
    }

    async fn may_propose(&self, feature: Option<Feature>) -> Result<(), ProposeError> {
        if !self.inner.reads.leader.is_this_node() {
            let leader = self.leader().borrow().as_ref().map(|(id, _)| *id);
            return Err(ProposeError::NotLeader { leader });
        }
        if let Some(feature) = feature {
            Box::pin(self.inner.level.require(feature)).await?;
        }
        Ok(())
    }

    /// Returns a receiver for the current leader. It contains `None` while this node knows no
    /// leader.
    pub fn leader(&self) -> watch::Receiver<Option<(NodeId, NodeAddress)>> {
        self.inner.reads.leader.receiver()
    }

    /// Returns the leader if a majority has confirmed it within two election timeouts. Otherwise there
    /// may be a newer leader that this node does not know.
    pub fn reachable_leader(&self) -> Option<NodeId> {
        let Reads { leader, freshness, .. } = &self.inner.reads;
        let id = self.leader().borrow().as_ref().map(|(id, _)| *id);
        id.filter(|_| leader.is_this_node() || freshness.has_confirmed_leader())
    }

    pub fn voters(&self) -> BTreeSet<NodeId> {
        self.inner.role.borrow().membership_config.voter_ids().map(NodeId::new).collect()
    }

    /// Returns the time for which it is worth waiting for a leader. It is zero if no majority has
    /// confirmed one for several election timeouts, because the other nodes have probably elected
    /// one without this node.
    pub fn election_time_left(&self) -> Duration {
        let Inner { log, options, reads, monitor, .. } = &*self.inner;
        let fsync = log.last_fsync().max(log.disk_wait());
        let limit = ELECTION_TIMEOUTS_MAX * options.election.1 + ELECTION_FSYNCS_MAX * fsync;
        let waited = monitor.detector().fresh_start(Instant::now()).elapsed();
        let waited = waited.min(reads.freshness.since_confirmation().unwrap_or(waited));
        if reads.leader.is_this_node() { limit } else { limit.saturating_sub(waited) }
    }

    /// Waits until this node has applied all writes that were acknowledged before the call, and
    /// returns the applied index. Reads afterwards are linearizable.
    ///
    /// # Errors
    /// `NoLeader` or `NotReached` if this takes longer than `timeout`; `Stopped` if the node stops.
    pub async fn linearize(&self, timeout: Duration) -> Result<LogIndex, ReadError> {
        self.inner.reads.linearize(timeout).await
    }

    /// Waits until this node has applied the entry at `index`, and returns the applied index.
    ///
    /// # Errors
    /// `NotReached` if this takes longer than `timeout`; `Stopped` if the node stops.
    pub async fn applied(&self, index: LogIndex, timeout: Duration) -> Result<LogIndex, ReadError> {
        self.inner.reads.applied(index, timeout).await
    }

    /// Like [`applied`](Self::applied), without a time limit.
    ///
    /// # Errors
    /// `Stopped` if the node stops.
    pub async fn reached(&self, index: LogIndex) -> Result<LogIndex, ReadError> {
        self.inner.reads.reached(index).await
    }

    /// Returns the index of the last entry that this node has applied and stored.
    pub fn applied_index(&self) -> LogIndex {
        self.inner.reads.progress.borrow().index
    }

    /// Calls `read` with the state machine and its log index. No entry is applied during the call,
    /// so `read` must be fast. Wait with [`applied`](Self::applied) for that index before reading
    /// payloads or results.
    pub fn view<R>(&self, read: impl FnOnce(LogIndex, &Machine) -> R) -> R {
        self.inner.applier.view(|state| {
            let index = state.applied.map_or(LogIndex::default(), |id| id.index);
            read(index, &state.machine)
        })
    }

    /// Takes a snapshot of the applied state, which allows the log to be purged. Works on any node.
    ///
    /// # Errors
    /// `OutcomeUnknown` if this takes longer than `timeout`; the snapshot continues in the
    /// background. `Stopped` if the node stops.
    pub async fn snapshot(&self, timeout: Duration) -> Result<(), AdminError> {
        let index = self.view(|index, _| index);
        let raft = &self.inner.raft;
        let is_taken = |metrics: &openraft::RaftMetrics<_>| {
            metrics.snapshot.map(|id: openraft::alias::LogIdOf<crate::raft::Config>| id.index)
                >= Some(index.get())
        };
        let take = async {
            let wait = raft.wait(None);
            loop {
                raft.trigger().snapshot().await.map_err(|_| AdminError::Stopped)?;
                let taken = wait.metrics(is_taken, "a snapshot");
                if let Ok(Ok(_)) = tokio::time::timeout(SNAPSHOT_REQUEST_INTERVAL, taken).await {
                    return Ok(());
                }
            }
        };
        tokio::time::timeout(timeout, take).await.unwrap_or(Err(AdminError::OutcomeUnknown))
    }

    /// Returns a receiver for the reason why the node cannot continue, for example a failed disk.
    /// As soon as it contains a reason, the process must report it and exit (G10).
    pub fn fatal(&self) -> watch::Receiver<Option<String>> {
        self.inner.fail_stop.reason()
    }

    /// Stops the replica. Returns when all loops and threads have ended.
    pub async fn shutdown(&self) {
        // An error means that openraft has already stopped.
        let _ = self.inner.raft.shutdown().await;
        self.inner.stop.cancel();
        self.inner.loops.join().await;
        self.inner.applier.stop();
        let threads = std::mem::take(
            &mut *self.inner.threads.lock().expect("nothing panics while holding the lock"),
        );
        let join = || threads.into_iter().all(|thread| thread.join().is_ok());
        if !tokio::task::spawn_blocking(join).await.unwrap_or(false) {
            tracing::error!("a thread panicked while the node was stopping");
        }
        if let Err(error) = self.inner.state.flush() {
            tracing::warn!(%error, "the state was not flushed; no data is lost, but the next start takes longer");
        }
    }
}
