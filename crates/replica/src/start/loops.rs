//! Starts the loops that need the whole replica.

use std::sync::Arc;

use openraft::async_runtime::WatchReceiver;
use tokio::sync::{mpsc, watch};
use tokio_util::sync::CancellationToken;

use crate::apply::divergence::{CheckedDigests, DivergenceMonitor};
use crate::background::FailStop;
use crate::leadership::monitor::Monitor;
use crate::membership::bootstrap;
use crate::options::Bootstrap;
use crate::peer::{Admissions, Listener, NewMembers, PeerService, RequestConnection};
use crate::propose::deadline_timer;
use crate::raft::{Raft, Role};
use crate::replica::Inner;
use crate::snapshotter::{SnapshotReceivers, Snapshotter};
use crate::wire::Intake;
use crate::{freshness, space};

/// Starts the loops that serve other nodes, learn how current this one is, move replicated time forward and
/// detect a failure of openraft.
pub(super) fn spawn_leadership_loops(
    inner: &Inner,
    listener: Listener,
    requests: mpsc::Sender<RequestConnection>,
    digest: watch::Receiver<Option<ferry_core::command::DigestAt>>,
) {
    let Inner { raft, reads, loops, stop, .. } = inner;
    let service = PeerService {
        handshake: reads.peers.handshake.clone(),
        admissions: Arc::new(Admissions::new(inner.options.request_connections_max)),
        new_members: Arc::new(NewMembers::new(reads.peers.clone())),
        requests,
        raft: raft.clone(),
        reads: reads.at_leader.clone(),
        state: inner.state.clone(),
        monitor: inner.monitor.clone(),
        freshness: reads.freshness.clone(),
        clock: inner.clock.clone(),
        surveys: inner.survey.surveys.clone(),
        progress: reads.progress.clone(),
        digest,
        space: inner.space.subscribe(),
        log: inner.log.clone(),
        activity: inner.applier.activity().clone(),
        snapshot_room: inner.snapshot_room.clone(),
        intake: Intake::default(),
        stop: stop.clone(),
    };
    loops.spawn("listener", listener.run(service));
    let keep_fresh = freshness::run(reads.clone(), inner.options.heartbeat);
    loops.spawn("freshness", stop.clone().run_until_cancelled_owned(keep_fresh));
    let (data_dir, commit) = (inner.options.data_dir.clone(), reads.peers.handshake.commit.clone());
    let store_commit = commit.store(inner.log.clone(), data_dir, inner.fail_stop.clone());
    loops.spawn("known commit", stop.clone().run_until_cancelled_owned(store_commit));
    loops.spawn("clock survey", stop.clone().run_until_cancelled_owned(inner.survey.clone().run()));
    let deadline_timer = deadline_timer::run(
        inner.applier.clone(),
        inner.clock.clone(),
        inner.proposer.clone(),
        reads.leader.clone(),
        stop.clone(),
    );
    loops.spawn("deadline timer", deadline_timer);
    let (role, monitor) = (inner.role.clone(), inner.monitor.clone());
    let watch = watch_consensus(raft.clone(), role, monitor, inner.fail_stop.clone(), stop.clone());
    loops.spawn("consensus watch", watch);
}

/// Starts the loops that create the cluster, record the disks of its members, raise its format
/// level, take snapshots and compare the states of the nodes.
pub(super) fn spawn_maintenance_loops(
    inner: &Inner,
    digests: CheckedDigests,
    receivers: SnapshotReceivers,
) {
    let Inner { options, raft, reads, loops, stop, .. } = inner;
    if let Bootstrap::Members(members) = options.bootstrap.clone() {
        let (raft, peers, node) = (raft.clone(), reads.peers.clone(), options.node);
        let found = async move { bootstrap::run(raft, node, &peers, members).await };
        loops.spawn("bootstrap", stop.clone().run_until_cancelled_owned(found));
    }
    let record_disks =
        bootstrap::record_disks(raft.clone(), inner.role.subscribe(), reads.peers.clone());
    loops.spawn("disk record", stop.clone().run_until_cancelled_owned(record_disks));
    let complete = crate::membership::changes::complete_interrupted(raft.clone());
    loops.spawn("member change", stop.clone().run_until_cancelled_owned(complete));
    loops.spawn("format level", stop.clone().run_until_cancelled_owned(inner.level.clone().run()));
    let snapshotter = Snapshotter {
        raft: raft.clone(),
        applier: inner.applier.clone(),
        state: inner.state.clone(),
        receivers,
        entries: options.snapshot_entries,
        bytes: options.snapshot_bytes,
        entries_kept: options.log_entries_kept,
    };
    let reclaim = space::reclaim(
        inner.state.clone(),
        inner.space.subscribe(),
        inner.fail_stop.clone(),
        stop.clone(),
    );
    loops.spawn("reclaim", reclaim);
    let free_space = snapshotter.clone().shorten_log(inner.log.clone(), inner.space.subscribe());
    loops.spawn("free space", stop.clone().run_until_cancelled_owned(free_space));
    loops.spawn("snapshot", snapshotter.run(stop.clone()));
    let divergence = DivergenceMonitor {
        raft: raft.clone(),
        peers: reads.peers.clone(),
        leader: reads.leader.clone(),
        proposer: inner.proposer.clone(),
        state: inner.state.clone(),
        digests,
        fail_stop: inner.fail_stop.clone(),
    };
    loops.spawn("divergence", divergence.run(stop.clone()));
}

/// Publishes the role of this node, and stops the node if openraft fails.
async fn watch_consensus(
    raft: Raft,
    role: watch::Sender<Role>,
    monitor: Arc<Monitor>,
    fail_stop: FailStop,
    stop: CancellationToken,
) {
    // This channel closes when openraft ends.
    let mut server = raft.server_metrics();
    let ended = async {
        loop {
            let new = Role { last_leader_contact: None, ..server.borrow_and_update().clone() };
            if new != *role.borrow() {
                monitor.report_role(&new);
                role.send_replace(new);
            }
            if server.changed().await.is_err() {
                break;
            }
        }
    };
    if stop.run_until_cancelled(ended).await.is_some()
        && let Err(error) = raft.metrics().borrow_watched().running_state.clone()
        && !matches!(error, openraft::errors::Fatal::Stopped)
    {
        fail_stop.stop(error);
    }
}
