//! Notices on a follower that the [pulse](super::pulse) of its leader has stopped.

use std::collections::BTreeSet;
use std::sync::{Mutex, MutexGuard};
use std::time::Duration;

use ferry_store::Log;
use ferry_types::NodeId;
use openraft::async_runtime::WatchReceiver;
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, sleep_until};

use super::leader_contact::LeaderContact;
use super::rhythm::{Peak, Rhythm};
use crate::ReplicaOptions;
use crate::raft::Raft;
use crate::wire::Pulse;

/// An election costs this many fsyncs, so a shorter silence is not worth one.
const ELECTION_FSYNCS: u32 = 4;
/// If a timer is later, this node may have stood still itself.
const LATENESS_MAX: Duration = Duration::from_millis(25);
const CAUTION_HALF_LIFE: Duration = Duration::from_secs(20 * 60);

pub(crate) struct Silence {
    raft: Raft,
    log: Log,
    pub(super) contact: LeaderContact,
    starts_elections: bool,
    /// The shortest silence after which a node is lost.
    pub(super) least: Duration,
    /// The silence after which Raft's timers have started an election.
    pub(super) most: Duration,
    /// The voters that the leader has lost.
    pub(crate) lost: watch::Sender<BTreeSet<NodeId>>,
    pulsed: Notify,
    state: Mutex<State>,
}

struct State {
    /// The last leader with a pulse, and its term.
    pulses: Option<((NodeId, u64), Rhythm)>,
    holds_elections: bool,
    /// The patience that needless elections have taught.
    caution: Peak,
    needless_elections: u64,
}

impl Silence {
    pub(crate) fn new(
        raft: Raft,
        log: Log,
        contact: LeaderContact,
        options: &ReplicaOptions,
    ) -> Self {
        let state = State {
            pulses: None,
            holds_elections: false,
            caution: Peak::new(CAUTION_HALF_LIFE),
            needless_elections: 0,
        };
        Self {
            raft,
            log,
            contact,
            starts_elections: options.leader_silence.is_some(),
            least: options.leader_silence.unwrap_or(options.election.1),
            most: 2 * options.election.1,
            lost: watch::Sender::default(),
            pulsed: Notify::new(),
            state: Mutex::new(state),
        }
    }

    pub(crate) fn record(&self, caller: NodeId, pulse: Pulse) {
        let Some(leader) = self.leader().filter(|(id, _)| *id == caller) else { return };
        match &mut self.state().pulses {
            Some((known, rhythm)) if *known == leader => rhythm.beat(Instant::now()),
            other => *other = Some((leader, Rhythm::new(Instant::now(), self.least))),
        }
        self.state().holds_elections = pulse.holds_elections;
        self.contact.record_pulse();
        self.pulsed.notify_one();
        let others = pulse.lost.into_iter().filter(|id| id != self.raft.node_id());
        self.publish(others.map(NodeId::new).collect());
    }

    pub(super) fn publish(&self, lost: BTreeSet<NodeId>) {
        self.lost.send_if_modified(|known| std::mem::replace(known, lost) != *known);
    }

    /// Returns the sender and the time of the last pulse.
    pub(super) fn last_pulse(&self) -> Option<(NodeId, Instant)> {
        self.state().pulses.map(|((id, _), rhythm)| (id, rhythm.last))
    }

    /// Returns true if the leader's pulse makes up for late heartbeats.
    pub(super) fn vouches_for_leader(&self) -> bool {
        let leader = self.leader().filter(|_| self.starts_elections);
        let state = self.state();
        let pulses = state.pulses.filter(|(known, _)| Some(*known) == leader);
        state.holds_elections && pulses.is_some_and(|(_, it)| it.last.elapsed() < self.most / 2)
    }

    /// Waits until the leader has been silent for too long. Returns it, and that silence.
    pub(super) async fn wait(&self) -> (NodeId, Duration) {
        loop {
            let Some((leader, heard, patience)) = self.expectation() else {
                self.pulsed.notified().await;
                continue;
            };
            let is_silent = || self.expectation().is_some_and(|it| (it.0, it.1) == (leader, heard));
            sleep_until(heard + patience * 3 / 4).await;
            if is_silent() {
                let due = Instant::now() + patience / 4;
                sleep_until(due).await;
                if is_silent() && due.elapsed() < LATENESS_MAX {
                    self.contact.record_disconnect();
                    return (leader, patience);
                }
            }
        }
    }

    /// Makes this node wait longer next time, after it has given up a leader that was alive.
    pub(super) fn regret(&self, patience: Duration) {
        let mut state = self.state();
        state.caution.raise(self.most.min(2 * patience), Instant::now());
        state.needless_elections += 1;
    }

    pub(crate) fn needless_elections(&self) -> u64 {
        self.state().needless_elections
    }

    /// Returns the leader, when it was last heard, and the patience with it. `None` if only Raft's
    /// timers apply.
    fn expectation(&self) -> Option<(NodeId, Instant, Duration)> {
        let leader = self.leader().filter(|_| self.starts_elections)?;
        let heard = self.contact.last_sign().filter(|it| it.elapsed() < self.most)?;
        let fsyncs = ELECTION_FSYNCS * self.log.last_fsync().max(self.log.disk_wait());
        let state = self.state();
        let (_, rhythm) = state.pulses.filter(|(known, _)| *known == leader)?;
        let patience = rhythm.patience()?.max(fsyncs).max(state.caution.at(Instant::now()));
        (patience < self.most).then_some((leader.0, heard.into(), patience))
    }

    fn leader(&self) -> Option<(NodeId, u64)> {
        let metrics = self.raft.server_metrics();
        let server = metrics.borrow_watched();
        Some((NodeId::new(server.current_leader?), server.vote.leader_id.term))
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().expect("nothing panics while holding the lock")
    }
}
