//! Tests with several replicas in one process, on real disks and sockets.

use std::collections::BTreeMap;
use std::fs;
use std::net::{IpAddr, SocketAddr};
use std::os::unix::fs::MetadataExt;
use std::time::Duration;

use bytes::Bytes;
use ferry_core::command::{
    Ack, Action, Dequeue, Enqueue, NewTask, Settle, Settlement, TableLimits,
};
use ferry_core::{Command, FORMAT_LEVELS, Proposal, Reply};
use ferry_types::{NodeAddress, NodeId};
use socket2::{Domain, Socket, Type};
use tempfile::TempDir;

use crate::{Answer, Bootstrap, ProposeError, Replica, ReplicaOptions, StartError};

mod certificates;
mod deadlines;
mod disks;
mod failover;
mod forged;
mod format_level;
mod hanging_disk;
mod late_answers;
mod malformed;
mod membership;
pub(crate) mod rejected_entry;
mod request_connections;
mod state_checks;

pub(crate) const TIMEOUT: Duration = Duration::from_secs(10);

pub(crate) struct Cluster {
    nodes: BTreeMap<NodeId, (Replica, TempDir)>,
    members: BTreeMap<NodeId, NodeAddress>,
}

impl Cluster {
    pub(crate) async fn start(size: u64) -> Self {
        Self::start_with(size, |options| options).await
    }

    /// Starts nodes with options that `change` may modify.
    async fn start_with(size: u64, change: impl Fn(ReplicaOptions) -> ReplicaOptions) -> Self {
        let members = (1..=size).map(|id| (NodeId::new(id), free_address())).collect();
        Self::start_at(members, change).await
    }

    /// Starts nodes at the given addresses, with options that `change` may modify.
    async fn start_at(
        members: BTreeMap<NodeId, NodeAddress>,
        change: impl Fn(ReplicaOptions) -> ReplicaOptions,
    ) -> Self {
        let mut nodes = BTreeMap::new();
        for (id, address) in &members {
            let dir = tempfile::tempdir().expect("a temporary directory");
            let options = options(*id, address.clone(), &dir, members.clone());
            nodes.insert(*id, (run(change(options)).await.expect("the node starts"), dir));
        }
        Self { nodes, members }
    }

    /// Stops a node and returns its data directory. The node remains a member of the cluster.
    async fn stop_node(&mut self, id: NodeId) -> TempDir {
        let (node, dir) = self.nodes.remove(&id).expect("a node of the cluster");
        node.hand_over().await;
        close(node, &dir).await;
        dir
    }

    /// Restarts a node with options that `change` may modify.
    async fn start_node(
        &mut self,
        id: NodeId,
        dir: TempDir,
        change: impl FnOnce(ReplicaOptions) -> ReplicaOptions,
    ) -> Result<(), StartError> {
        let options = options(id, self.members[&id].clone(), &dir, self.members.clone());
        self.nodes.insert(id, (run(change(options)).await?, dir));
        Ok(())
    }

    /// Stops all nodes, so that no thread outlives the test.
    pub(crate) async fn stop(self) {
        for (replica, _dir) in self.nodes.values() {
            replica.shutdown().await;
        }
    }

    fn node(&self, id: NodeId) -> &Replica {
        &self.nodes[&id].0
    }

    /// Waits until all nodes have applied the confirmed writes.
    async fn linearize(&self) {
        for (node, _) in self.nodes.values() {
            node.linearize(TIMEOUT).await.expect("the node has a leader");
        }
    }

    pub(crate) fn other_than(&self, node: &Replica) -> &Replica {
        let mut others = self.nodes.values().filter(|(other, _)| other.node() != node.node());
        &others.next().expect("another node").0
    }

    pub(crate) async fn leader(&self) -> &Replica {
        let (any, _) = self.nodes.values().next().expect("a node");
        let mut leader = any.leader();
        let leads = leader
            .wait_for(|leader| leader.as_ref().is_some_and(|(id, _)| self.nodes.contains_key(id)));
        let id = tokio::time::timeout(TIMEOUT, leads)
            .await
            .expect("a leader is elected")
            .expect("the node is running")
            .as_ref()
            .expect("`wait_for` returned a value")
            .0;
        // The leader may notice last, because it waits for the confirmation of a majority.
        let mut own = self.node(id).leader();
        let leads = own.wait_for(|leader| leader.as_ref().is_some_and(|(leader, _)| *leader == id));
        tokio::time::timeout(TIMEOUT, leads)
            .await
            .expect("the leader is confirmed")
            .expect("the node is running");
        self.node(id)
    }
}

/// Starts a node and discards its effects.
async fn run(options: ReplicaOptions) -> Result<Replica, StartError> {
    // The nodes of all tests share one process, which starts with a limit of 256 files on macOS.
    ferry_system::files::raise_limit().expect("the soft limit can be raised");
    let (replica, mut effects, _) = Replica::start(options).await?;
    tokio::spawn(async move { while effects.recv().await.is_some() {} });
    Ok(replica)
}

/// Returns a file below `path` that this process has open.
fn open_file(path: &std::path::Path) -> Option<std::path::PathBuf> {
    if let Ok(entries) = fs::read_dir(path) {
        return entries.flatten().find_map(|entry| open_file(&entry.path()));
    }
    // macOS reports another device for descriptors.
    let identity = |file: fs::Metadata| (file.ino(), file.created().ok());
    let wanted = identity(fs::metadata(path).ok()?);
    let descriptors = fs::read_dir("/dev/fd").expect("the system lists the open files").flatten();
    let mut files = descriptors.filter_map(|it| fs::metadata(it.path()).ok());
    files.any(|file| file.is_file() && identity(file) == wanted).then(|| path.to_owned())
}

/// Stops a node, and waits until this process can open its data directory again. Tasks of openraft
/// and a running digest may use the files for a moment after the shutdown.
async fn close(node: Replica, dir: &TempDir) {
    node.shutdown().await;
    drop(node);
    let deadline = tokio::time::Instant::now() + TIMEOUT;
    while let Some(file) = open_file(dir.path()) {
        assert!(tokio::time::Instant::now() < deadline, "{} stays open", file.display());
        tokio::task::yield_now().await;
    }
}

fn free_address() -> NodeAddress {
    free_address_at("127.0.0.1")
}

fn free_address_at(host: &str) -> NodeAddress {
    let socket = Socket::new(Domain::IPV4, Type::STREAM, None).expect("a socket can be created");
    socket.set_reuse_address(true).expect("the option is supported");
    let host: IpAddr = host.parse().expect("an IP address");
    socket.bind(&SocketAddr::new(host, 0).into()).expect("a port is free");
    let address = socket.local_addr().expect("the socket has an address");
    let peer = address.as_socket().expect("an IP address").to_string();
    // A node can listen on the port, but no other socket gets it while this one exists. On macOS,
    // this socket would also lock out the node.
    if cfg!(target_os = "linux") {
        std::mem::forget(socket);
    }
    NodeAddress { http: format!("http://{peer}"), peer }
}

fn options(
    node: NodeId,
    address: NodeAddress,
    dir: &TempDir,
    members: BTreeMap<NodeId, NodeAddress>,
) -> ReplicaOptions {
    ReplicaOptions {
        cluster: "test".parse().expect("the name is valid"),
        node,
        peer_listen: address.peer.clone(),
        certificates: None,
        request_connections_max: 100,
        address,
        data_dir: dir.path().to_owned(),
        bootstrap: Bootstrap::Members(members),
        heartbeat: Duration::from_millis(100),
        // Most tests rely on their first leader, which must outlast a stall of a busy machine.
        leader_silence: None,
        election: (Duration::from_secs(2), Duration::from_secs(3)),
        snapshot_entries: 200,
        snapshot_bytes: 64 << 20,
        log_entries_kept: 100,
        log: crate::LogOptions::default(),
        memtable_bytes: crate::StateOptions::default().memtable_bytes,
        state_check_interval: Duration::from_secs(3_600),
        format_levels: FORMAT_LEVELS,
        format_level_max: u32::MAX,
        rejected_entry: None,
        table_limits: TableLimits {
            table_bytes_max: 0,
            idempotency_keys_max: 1_000,
            finished_tasks_max: 1_000,
            events_max: 1_000,
            memory_retention_ms: None,
        },
    }
}

fn enqueue(payload: &'static str) -> Proposal {
    let task = NewTask {
        payload: Bytes::from_static(payload.as_bytes()),
        priority: 4,
        ..NewTask::default()
    };
    let enqueue = Enqueue {
        queue: "mail".to_owned(),
        tasks: vec![task],
        create_queue: true,
        if_annotation: None,
    };
    Proposal::from(Command::Enqueue(enqueue))
}

fn dequeue() -> Proposal {
    let dequeue = Dequeue { queues: vec!["mail".to_owned()], max: 10, ..Dequeue::default() };
    Proposal::from(Command::Dequeue(dequeue))
}

fn leases(answer: &Answer) -> Vec<ferry_core::reply::Lease> {
    match &answer.outcome.result {
        Ok(Reply::Dequeued(dequeued)) => dequeued.leases.clone(),
        other => panic!("not leases: {other:?}"),
    }
}

/// Waits until a metric has reached `least`. Fails after [`TIMEOUT`].
async fn wait_for_metric(replica: &Replica, name: &str, least: u64) {
    let value = || {
        let metric = replica.metrics().into_iter().find(|(known, ..)| *known == name);
        metric.map(|(.., value)| value).expect("the metric exists")
    };
    let deadline = tokio::time::Instant::now() + TIMEOUT;
    while value() < least as f64 {
        assert!(tokio::time::Instant::now() < deadline, "{name} stays below {least}");
        tokio::task::yield_now().await;
    }
}

/// G1, G2: a task and its payload pass through the whole cluster.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_task_is_enqueued_leased_and_acked() {
    let cluster = Cluster::start(3).await;
    let leader = cluster.leader().await;
    leader.propose(enqueue("\"hello\""), TIMEOUT).await.expect("the task is enqueued");
    let leased = leader.propose(dequeue(), TIMEOUT).await.expect("the tasks are leased");
    assert_eq!(leased.leased[0].payload, "\"hello\"");
    let lease = leases(&leased)[0];
    let action = Some(Action::Ack(Ack { result: Bytes::from_static(b"1"), ..Ack::default() }));
    let item = Settlement { task: lease.task, token: lease.token, action, report: None };
    let settle = Command::Settle(Settle { items: vec![item] });
    let settled = Proposal::from(settle);
    let settled = leader.propose(settled, TIMEOUT).await.expect("the lease is settled");
    for (replica, _) in cluster.nodes.values() {
        replica.linearize(TIMEOUT).await.expect("the read succeeds");
        let succeeded = replica.view(|index, machine| {
            assert!(index >= settled.index);
            machine.queue("mail").expect("the queue exists").counts.succeeded
        });
        assert_eq!(succeeded, 1, "node {}", replica.node());
    }
    cluster.stop().await;
}

/// G9, G12: a follower rejects a proposal without writing it, and names the leader.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_follower_rejects_proposals_and_names_the_leader() {
    let cluster = Cluster::start(3).await;
    let leader = cluster.leader().await.node();
    let (follower, _) = cluster
        .nodes
        .values()
        .find(|(node, _)| node.node() != leader)
        .expect("there are two followers");
    let seen = follower.leader();
    let known =
        seen.clone().wait_for(Option::is_some).await.expect("the node is running").is_some();
    assert!(known);
    let refused =
        follower.propose(enqueue("1"), TIMEOUT).await.expect_err("a follower rejects proposals");
    assert_eq!(refused, ProposeError::NotLeader { leader: Some(leader) });
    cluster.stop().await;
}

/// G9: a leader that is stopped transfers its leadership, and the cluster continues.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stopping_leader_hands_over() {
    let mut cluster = Cluster::start(3).await;
    let leader = cluster.leader().await.clone();
    leader.propose(enqueue("1"), TIMEOUT).await.expect("the task is enqueued");
    leader.hand_over().await;
    leader.shutdown().await;
    cluster.nodes.remove(&leader.node());
    let next = cluster.leader().await;
    let leased = next.propose(dequeue(), TIMEOUT).await.expect("the tasks are leased");
    assert_eq!(leases(&leased).len(), 1);
    cluster.stop().await;
}

/// G11: the log is purged although a task remains leased.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leased_task_does_not_prevent_a_purge() {
    let cluster = Cluster::start(3).await;
    let leader = cluster.leader().await;
    leader.propose(enqueue("1"), TIMEOUT).await.expect("the task is enqueued");
    leader.propose(dequeue(), TIMEOUT).await.expect("the tasks are leased");
    for _ in 0..300 {
        leader.propose(enqueue("2"), TIMEOUT).await.expect("the task is enqueued");
    }
    leader.snapshot(TIMEOUT).await.expect("the snapshot is taken");
    wait_for_metric(leader, "ferry_raft_purged_index", 150).await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_snapshot_can_be_requested_during_another_one() {
    let cluster = Cluster::start(1).await;
    let leader = cluster.leader().await;
    let request = async |writes| {
        for _ in 0..writes {
            leader.propose(enqueue("1"), TIMEOUT).await.expect("the task is enqueued");
        }
        leader.snapshot(TIMEOUT).await.expect("the snapshot is taken");
    };
    for writes in 2..12 {
        tokio::join!(request(1), request(writes));
    }
    cluster.stop().await;
}
