//! Starts a replica: opens the data directory, listens for other nodes, and then starts consensus
//! and the loops.

use std::path::PathBuf;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use ferry_core::Effect;
use ferry_store::{Identity, Log, LogId, OpenedState, State, StateOptions};
use ferry_types::LogIndex;
use openraft::async_runtime::WatchReceiver;
use openraft::{Config, SnapshotPolicy};
use tokio::sync::{mpsc, watch};
use tokio_util::sync::CancellationToken;

use crate::apply::applier::{Applier, Recovery};
use crate::apply::divergence::{CheckedDigests, DivergenceMonitor, StateChecks};
use crate::apply::marker::Marker;
use crate::apply::rejection::Rejection;
use crate::background::{FailStop, Loops};
use crate::leadership::fast_failover::Failover;
use crate::leadership::known_commit::KnownCommit;
use crate::leadership::leader_contact::LeaderContact;
use crate::leadership::leader_watch::LeaderWatch;
use crate::leadership::pulse;
use crate::leadership::silence::Silence;
use crate::leadership::slow_election::SlowElections;
use crate::membership::bootstrap;
use crate::membership::format_level::{ClusterLevel, FormatLevels};
use crate::options::Bootstrap;
use crate::peer::{
    Admissions, Handshake, Listener, NewMembers, PeerClient, PeerService, RequestConnection,
    SnapshotRoom,
};
use crate::propose::brake::Brake;
use crate::propose::clock::SharedClock;
use crate::propose::deadline_timer;
use crate::propose::proposer::{EntryLevel, Proposer};
use crate::propose::survey::{ClockSurvey, Surveys};
use crate::raft::{LogStorage, NetworkFactory, Raft, StateMachine};
use crate::reads::{LeaderReads, Reads};
use crate::replica::Inner;
use crate::snapshotter::{SnapshotReceivers, Snapshotter};
use crate::{ReplicaOptions, StartError, slowness, space};

/// Maximum number of queued reports of closed connections. Further reports are dropped.
const DISCONNECTS_MAX: usize = 64;

/// Maximum number of queued connections for requests. Further callers wait.
const REQUEST_CONNECTIONS_QUEUED_MAX: usize = 64;

/// A started replica, the effects of applied entries, and connections over which other nodes send
/// requests.
pub(crate) type Started<T> =
    (T, mpsc::UnboundedReceiver<Vec<Effect>>, mpsc::Receiver<RequestConnection>);

/// Opens the data directory and joins the cluster.
pub(crate) async fn start(options: ReplicaOptions) -> Result<Started<Inner>, StartError> {
    let (identity, log, opened) = open_data_dir(&options).await?;
    let state = opened.state.clone();
    let fail_stop = FailStop::of_group(ferry_store::group_dir(&options.data_dir));
    let reported = ferry_store::read_committed(&options.data_dir)?;
    let commit = KnownCommit::new(opened.applied.max(log.state().committed), reported);
    let handshake = Handshake {
        cluster: options.cluster.clone(),
        node: options.node,
        identity: identity.clone(),
        levels: Arc::new(offered_levels(&options)),
        commit: commit.clone(),
        certificates: options.certificates.clone(),
        rejections: Arc::default(),
        is_removed: Arc::default(),
        fail_stop: fail_stop.clone(),
    };
    let peers = Arc::new(PeerClient::new(handshake));
    let listen = |source| StartError::Listen { address: options.peer_listen.clone(), source };
    let listener = Listener::bind(&options.peer_listen).await.map_err(listen)?;
    if identity.is_new() {
        bootstrap::check_id_is_unused(&options, &peers.handshake).await?;
    }

    let clock = SharedClock::after_start(&opened.machine);
    let surveys = Surveys::default();
    let (effects, effects_receiver) = mpsc::unbounded_channel();
    let (checks, digests) = StateChecks::new(options.state_check_interval, fail_stop.clone());
    let (is_agreed, agreement) = watch::channel(false);
    let index = |id: Option<LogId>| id.map_or(LogIndex::default(), |id| id.index);
    let rejected = options.rejected_entry.map(|entry| entry.index);
    let mut marker = Marker::open(&options.data_dir, index(log.state().last));
    marker.agree(rejected, index(opened.applied).get())?;
    let mut storage = LogStorage::new(log.clone(), identity, commit);
    storage.hides_committed = rejected > Some(index(opened.applied).get());
    let is_voting = storage.is_voting.subscribe();
    let recovery = Recovery { marker, rejected: rejected.map(|it| (LogIndex::new(it), agreement)) };
    let (applier, apply_thread) =
        Applier::start(opened, clock.clone(), effects, fail_stop.clone(), checks, recovery)
            .map_err(StartError::Thread)?;
    let receivers = SnapshotReceivers::default();
    let elections = Arc::new(SlowElections::new(peers.clone(), options.election.0));
    let network = NetworkFactory {
        peers: peers.clone(),
        append_timeout: options.election.1,
        clock: clock.clone(),
        surveys: surveys.clone(),
        receivers: receivers.clone(),
        acks: Default::default(),
        elections: elections.clone(),
    };
    let raft = Raft::new(
        options.node.get(),
        Arc::new(raft_config(&options)?),
        network,
        storage,
        StateMachine::new(applier.clone(), state.clone(), fail_stop.clone()),
    );
    let raft = raft.await.map_err(|error| StartError::Consensus(error.to_string()))?;

    let (loops, stop) = (Loops::new(fail_stop.clone()), CancellationToken::new());
    let contact = LeaderContact::new();
    let (leader, watch_leader) =
        LeaderWatch::new(raft.clone(), options.election.1, contact.clone(), stop.clone());
    loops.spawn("leader watch", watch_leader);
    let silence = Arc::new(Silence::new(raft.clone(), log.clone(), contact.clone(), &options));
    loops.spawn(
        "slow elections",
        stop.clone().run_until_cancelled_owned(elections.clone().run(raft.clone(), is_voting)),
    );
    let progress = applier.progress();
    if let Some(entry) = options.rejected_entry {
        let (raft, peers, progress) = (raft.clone(), peers.clone(), progress.clone());
        let rejection = Rejection { entry, raft, peers, progress, is_agreed };
        loops.spawn("rejection", stop.clone().run_until_cancelled_owned(rejection.run()));
    }
    let (proposer, propose) = Proposer::new(
        raft.clone(),
        EntryLevel {
            lowest: *options.format_levels.start(),
            progress: progress.clone(),
            is_rejecting: rejected.is_some(),
        },
        clock.clone(),
        options.table_limits,
        options.node,
        Arc::new(Brake::new(state.clone())),
    );
    loops.spawn("proposer", stop.clone().run_until_cancelled_owned(propose));
    let report = slowness::report(log.clone(), proposer.backlog.clone());
    loops.spawn("slowness", stop.clone().run_until_cancelled_owned(report));
    let survey = ClockSurvey {
        raft: raft.clone(),
        peers: peers.clone(),
        leader: leader.clone(),
        clock: clock.clone(),
        surveys,
        election_timeout: options.election.1,
    };
    let at_leader = LeaderReads { raft: raft.clone() };
    let reads = Reads { at_leader, peers, leader, progress };
    let level =
        ClusterLevel { raft: raft.clone(), reads: reads.clone(), proposer: proposer.clone() };
    let inner = Inner {
        options,
        raft,
        reads,
        level,
        proposer,
        applier,
        clock,
        survey,
        elections,
        log,

        state,
        fail_stop,
        loops,
        stop,
        contact,
        space: watch::Sender::default(),
        snapshot_room: SnapshotRoom::default(),
        threads: Mutex::new(vec![apply_thread]),
        silence,
    };
    let (requests, requests_receiver) = mpsc::channel(REQUEST_CONNECTIONS_QUEUED_MAX);
    spawn_leadership_loops(&inner, listener, requests, digests.own.clone());
    spawn_maintenance_loops(&inner, digests, receivers);
    let pulse = pulse::start(&inner).map_err(StartError::Thread)?;
    inner.threads.lock().expect("nothing panics while holding the lock").push(pulse);
    Ok((inner, effects_receiver, requests_receiver))
}

fn offered_levels(options: &ReplicaOptions) -> FormatLevels {
    let (lowest, highest) = options.format_levels.clone().into_inner();
    let level = options.format_level_max.clamp(lowest, highest);
    if level < highest {
        tracing::warn!(level, "format_level_max keeps the format level from rising");
    }
    FormatLevels::new(lowest..=level)
}

/// Starts the loops that serve other nodes, replace a dead leader, move replicated time forward and
/// detect a failure of openraft.
fn spawn_leadership_loops(
    inner: &Inner,
    listener: Listener,
    requests: mpsc::Sender<RequestConnection>,
    digest: watch::Receiver<Option<ferry_core::command::DigestAt>>,
) {
    let Inner { raft, reads, loops, stop, .. } = inner;
    let (disconnects, disconnects_receiver) = mpsc::channel(DISCONNECTS_MAX);
    let service = PeerService {
        handshake: reads.peers.handshake.clone(),
        admissions: Arc::new(Admissions::new(inner.options.request_connections_max)),
        new_members: Arc::new(NewMembers::new(reads.peers.clone())),
        requests,
        raft: raft.clone(),
        reads: reads.at_leader.clone(),
        state: inner.state.clone(),
        contact: inner.contact.clone(),
        clock: inner.clock.clone(),
        surveys: inner.survey.surveys.clone(),
        progress: reads.progress.clone(),
        digest,
        disconnects,
        space: inner.space.subscribe(),
        log: inner.log.clone(),
        elections: inner.elections.clone(),
        silence: inner.silence.clone(),
        snapshot_room: inner.snapshot_room.clone(),
        leader: reads.leader.clone(),
        election_timeout: inner.options.election.1,
        stop: stop.clone(),
    };
    loops.spawn("listener", listener.run(service));
    let failover = Failover {
        raft: raft.clone(),
        log: inner.log.clone(),
        peers: reads.peers.clone(),
        leader: reads.leader.clone(),
        silence: inner.silence.clone(),
    };
    loops.spawn(
        "failover",
        stop.clone().run_until_cancelled_owned(failover.run(disconnects_receiver)),
    );
    let pauses = inner.contact.clone().watch_pauses(inner.options.election.1);
    loops.spawn("pause watch", stop.clone().run_until_cancelled_owned(pauses));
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
    loops.spawn(
        "consensus watch",
        watch_consensus(raft.clone(), inner.fail_stop.clone(), stop.clone()),
    );
}

/// Starts the loops that create the cluster, record the disks of its members, raise its format
/// level, take snapshots and compare the states of the nodes.
fn spawn_maintenance_loops(inner: &Inner, digests: CheckedDigests, receivers: SnapshotReceivers) {
    let Inner { options, raft, reads, loops, stop, .. } = inner;
    if let Bootstrap::Members(members) = options.bootstrap.clone() {
        let (raft, peers, node) = (raft.clone(), reads.peers.clone(), options.node);
        let found = async move { bootstrap::run(raft, node, &peers, members).await };
        loops.spawn("bootstrap", stop.clone().run_until_cancelled_owned(found));
    }
    let record_disks = bootstrap::record_disks(raft.clone(), reads.peers.clone());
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

/// Stops the node if openraft fails.
async fn watch_consensus(raft: Raft, fail_stop: FailStop, stop: CancellationToken) {
    // This channel closes when openraft ends. Unlike `metrics`, it does not change with each entry.
    let mut server = raft.server_metrics();
    let ended = async { while server.changed().await.is_ok() {} };
    if stop.run_until_cancelled(ended).await.is_some()
        && let Err(error) = raft.metrics().borrow_watched().running_state.clone()
        && !matches!(error, openraft::errors::Fatal::Stopped)
    {
        fail_stop.stop(error);
    }
}

/// Opens the identity, the log and the state, and checks that they fit together.
async fn open_data_dir(
    options: &ReplicaOptions,
) -> Result<(Arc<Identity>, Log, OpenedState), StartError> {
    let options = options.clone();
    let open = move || {
        let identity = Identity::open(&options.data_dir, &options.cluster, options.node)?;
        let group = ferry_store::group_dir(&options.data_dir);
        let log_dir = group.join("log");
        identity.check_log(&log_dir)?;
        ferry_store::migrate(&group)?;
        let log = Log::open(&log_dir, options.log)?;
        let state_options = StateOptions {
            memtable_bytes: options.memtable_bytes,
            format_level_max: *options.format_levels.end(),
            ..StateOptions::default()
        };
        let opened = State::open(&group, state_options)?;
        check_no_gap(group, &log, &opened)?;
        // After a power failure the log may end before the state: entries are applied once a
        // majority has synced them, and the state may reach this node's disk first. openraft then
        // purges the log up to the state, so followers need a snapshot of it.
        if log.state().last.or(log.state().purged) < opened.applied {
            opened.state.snapshot()?;
        }
        Ok((Arc::new(identity), log, opened))
    };
    let opened = tokio::task::spawn_blocking(open).await;
    opened.map_err(|error| StartError::Consensus(error.to_string()))?
}

/// Checks that no entries are missing between the state and the log (G10).
fn check_no_gap(path: PathBuf, log: &Log, opened: &OpenedState) -> Result<(), StartError> {
    let purged = log.state().purged;
    if purged <= opened.applied {
        return Ok(());
    }
    let index = |id: Option<LogId>| id.map_or(0, |id| id.index.get());
    Err(StartError::Gap { path, applied: index(opened.applied), purged: index(purged) })
}

fn raft_config(options: &ReplicaOptions) -> Result<Config, StartError> {
    let millis = |duration: Duration| {
        u64::try_from(duration.as_millis()).expect("a timeout in milliseconds fits in a u64")
    };
    let (election_min, election_max) = options.election;
    let config = Config {
        cluster_name: options.cluster.to_string(),
        heartbeat_interval: millis(options.heartbeat),
        election_timeout_min: millis(election_min),
        election_timeout_max: millis(election_max),
        // `Snapshotter` decides when to take snapshots.
        snapshot_policy: SnapshotPolicy::Never,
        max_in_snapshot_log_to_keep: options.log_entries_kept,
        // A learner has caught up when it is at most this many entries behind.
        replication_lag_threshold: 100,
        purge_batch_size: 1,
        max_payload_entries: 256,
        // A follower that returns with an older copy of its disk gets the missing entries again.
        allow_log_reversion: Some(true),
        enable_pre_vote: Some(true),
        enable_leader_restore: Some(false),
        // openraft requires more than twice the leader's lease.
        quorum_loss_probe_interval: Some(2 * millis(election_max) + 1),
        backoff: Some("20ms 40ms 80ms ...500ms".to_owned()),
        ..Config::default()
    };
    config.validate().map_err(|error| StartError::Consensus(error.to_string()))
}
