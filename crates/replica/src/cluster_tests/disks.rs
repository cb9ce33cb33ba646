//! Tests with nodes whose disks are lost, damaged or outdated.

use std::fs;
use std::path::{Path, PathBuf};

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{mpsc, oneshot};
use tokio::time::timeout;

use super::*;

const ADDED: NodeId = NodeId::new(4);

async fn start(options: ReplicaOptions) -> Replica {
    run(options).await.expect("the node starts")
}

/// Returns the options of a node that waits until it is added.
fn joining(address: &NodeAddress, dir: &TempDir) -> ReplicaOptions {
    let bootstrap = Bootstrap::Join;
    ReplicaOptions { bootstrap, ..options(ADDED, address.clone(), dir, BTreeMap::new()) }
}

/// Starts a cluster of one node. Also returns its options, for a restart.
async fn start_alone(dir: &TempDir) -> (Replica, ReplicaOptions) {
    let (id, address) = (NodeId::new(1), free_address());
    let options = options(id, address.clone(), dir, BTreeMap::from([(id, address)]));
    let replica = start(options.clone()).await;
    wait_to_lead(&replica).await;
    (replica, options)
}

async fn wait_to_lead(replica: &Replica) {
    let mut leader = replica.leader();
    let leads = leader.wait_for(Option::is_some);
    timeout(TIMEOUT, leads).await.expect("a leader is elected").expect("the node is running");
}

async fn enqueue_many(leader: &Replica, tasks: usize) {
    for _ in 0..tasks {
        leader.propose(enqueue("1"), TIMEOUT).await.expect("the task is enqueued");
    }
}

/// Waits until a replica stops by itself, and returns the reason.
async fn stopped(replica: &Replica) -> String {
    let mut fatal = replica.fatal();
    let message = timeout(TIMEOUT, fatal.wait_for(Option::is_some)).await;
    message
        .expect("the node stops")
        .expect("the node is running")
        .clone()
        .expect("`wait_for` returned a value")
}

fn copy(from: &Path, to: &Path) {
    fs::create_dir_all(to).expect("create a directory");
    for entry in fs::read_dir(from).expect("list a directory").flatten() {
        let target = to.join(entry.file_name());
        if entry.path().is_dir() {
            copy(&entry.path(), &target);
        } else {
            fs::copy(entry.path(), target).expect("copy a file");
        }
    }
}

/// G1: a node that has lost its disk has lost acknowledged entries. The nodes that reject it here
/// were never connected to it: they know its disk from the membership.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_lost_its_disk_is_rejected() {
    let mut cluster = Cluster::start(3).await;
    let leader = cluster.leader().await.clone();
    let (address, dir) = (free_address(), tempfile::tempdir().expect("a directory"));
    let added = start(joining(&address, &dir)).await;
    leader.add_node(ADDED, address.clone(), TIMEOUT).await.expect("the node is added");
    for (replica, _) in cluster.nodes.values() {
        replica.linearize(TIMEOUT).await.expect("the node has applied the membership");
    }
    added.shutdown().await;
    leader.shutdown().await;
    cluster.nodes.remove(&leader.node());

    let empty = tempfile::tempdir().expect("a directory");
    let wiped = start(joining(&address, &empty)).await;
    let message = stopped(&wiped).await;
    assert!(message.contains("with another disk"), "{message}");
    wiped.shutdown().await;
    cluster.stop().await;
}

/// G1: a node without its log has lost its votes, although it still has its identity.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_lost_its_log_does_not_start() {
    let dir = tempfile::tempdir().expect("a directory");
    let (replica, options) = start_alone(&dir).await;
    enqueue_many(&replica, 1).await;
    close(replica, &dir).await;
    fs::remove_dir_all(dir.path().join("group-1")).expect("remove the group");
    for _ in 0..2 {
        let refusal = Replica::start(options.clone()).await.err().expect("the log is missing");
        let message = refusal.to_string();
        assert!(message.contains("group-1/log is corrupt: the log is missing"), "{message}");
    }
}

/// After a power failure the state may be ahead of the log, whose last entries were not synced. The
/// snapshot must cover the purged part of the log, or followers cannot catch up.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_state_ahead_of_its_log_is_saved_as_a_snapshot() {
    let dir = tempfile::tempdir().expect("a directory");
    let (replica, options) = start_alone(&dir).await;
    enqueue_many(&replica, 10).await;
    replica.snapshot(TIMEOUT).await.expect("the snapshot is taken");
    enqueue_many(&replica, 10).await;
    let (log, synced) = (dir.path().join("group-1/log"), dir.path().join("group-1/synced"));
    copy(&log, &synced);
    enqueue_many(&replica, 10).await;
    let applied = replica.applied_index().get();
    close(replica, &dir).await;
    fs::remove_dir_all(&log).expect("remove the log");
    fs::rename(&synced, &log).expect("restore the synced log");

    let replica = start(options).await;
    wait_for_metric(&replica, "ferry_raft_snapshot_index", applied).await;
    wait_to_lead(&replica).await;
    enqueue_many(&replica, 1).await;
    let tasks =
        replica.view(|_, machine| machine.queue("mail").expect("the queue exists").counts.ready);
    assert_eq!(tasks, 31);
    replica.shutdown().await;
}

/// Bytes after which a connection is assumed to carry a snapshot.
const SNAPSHOT_BYTES_MIN: usize = 512 << 10;

/// Forwards connections to `target`, and returns the address to connect to. Each connection that
/// carries a snapshot is paused until the test uses the sender that `paused` delivers.
async fn slow_network(
    target: String,
    paused: mpsc::UnboundedSender<oneshot::Sender<()>>,
) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port is free");
    let address = listener.local_addr().expect("the listener has an address").to_string();
    tokio::spawn(async move {
        while let Ok((caller, _)) = listener.accept().await {
            let Ok(callee) = TcpStream::connect(&target).await else { continue };
            let ((mut requests, mut answers), (mut replies, mut calls)) =
                (caller.into_split(), callee.into_split());
            tokio::spawn(async move { tokio::io::copy(&mut replies, &mut answers).await });
            let paused = paused.clone();
            tokio::spawn(async move {
                let (mut buffer, mut sent) = (vec![0; 64 << 10], 0);
                while let Ok(bytes @ 1..) = requests.read(&mut buffer).await {
                    let is_small = sent < SNAPSHOT_BYTES_MIN;
                    sent += bytes;
                    if is_small && sent >= SNAPSHOT_BYTES_MIN {
                        let (release, released) = oneshot::channel();
                        // Fails if the test has ended.
                        let _ = paused.send(release);
                        let _ = released.await;
                    }
                    if calls.write_all(&buffer[..bytes]).await.is_err() {
                        return;
                    }
                }
            });
        }
    });
    address
}

/// Starts a cluster whose log no longer contains its first, large entries.
async fn start_with_purged_log() -> Cluster {
    let cluster = Cluster::start(3).await;
    let leader = cluster.leader().await;
    // Snapshots are compressed, so the text must not repeat itself.
    let part = |number: u64| format!("{:016x}", number.wrapping_mul(0x9e37_79b9_7f4a_7c15));
    let large: &'static str = (0..(200 << 10) / 16).map(part).collect::<String>().leak();
    for _ in 0..10 {
        leader.propose(enqueue(large), TIMEOUT).await.expect("the task is enqueued");
    }
    enqueue_many(leader, 150).await;
    leader.snapshot(TIMEOUT).await.expect("the snapshot is taken");
    wait_for_metric(leader, "ferry_raft_purged_index", 20).await;
    cluster
}

/// The leader must keep its log until the receiver of a snapshot has caught up.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_node_catches_up_under_load_with_one_snapshot() {
    let cluster = start_with_purged_log().await;
    let leader = cluster.leader().await.clone();
    let (listens, dir) = (free_address(), tempfile::tempdir().expect("a directory"));
    let (paused, mut snapshots) = mpsc::unbounded_channel();
    let address = NodeAddress { peer: slow_network(listens.peer.clone(), paused).await, ..listens };
    let added =
        start(ReplicaOptions { peer_listen: listens.peer, ..joining(&address, &dir) }).await;
    let adding = tokio::spawn({
        let leader = leader.clone();
        async move { leader.add_node(ADDED, address, 3 * TIMEOUT).await }
    });
    let release =
        timeout(TIMEOUT, snapshots.recv()).await.expect("no timeout").expect("a snapshot");
    // Enough entries to trigger another snapshot, and to purge all entries that the first one
    // contains.
    enqueue_many(&leader, 450).await;
    let loaded = leader.applied_index().get();
    release.send(()).expect("the snapshot is paused");
    tokio::select! {
        added = adding => added.expect("no panic").expect("the node is added"),
        _ = snapshots.recv() => panic!("the log was purged while the snapshot was sent"),
    }
    // The new node no longer needs the log, so the next entry triggers a snapshot if none was taken
    // since.
    enqueue_many(&leader, 1).await;
    wait_for_metric(&leader, "ferry_raft_snapshot_index", loaded).await;
    added.shutdown().await;
    cluster.stop().await;
}

/// G10: a leader whose snapshot is damaged cannot trust its disk.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_with_a_damaged_snapshot_stops() {
    let cluster = start_with_purged_log().await;
    let leader = cluster.leader().await;
    let table = largest_table(&cluster.nodes[&leader.node()].1.path().join("group-1/snapshots"));
    let mut bytes = fs::read(&table).expect("read a table");
    let middle = bytes.len() / 2;
    bytes[middle] ^= 1;
    fs::write(&table, bytes).expect("write a table");
    let (address, dir) = (free_address(), tempfile::tempdir().expect("a directory"));
    let added = start(joining(&address, &dir)).await;
    let adding = leader.add_node(ADDED, address, TIMEOUT);
    let message = tokio::select! {
        message = stopped(leader) => message,
        added = adding => panic!("adding the node ended before the leader stopped: {added:?}"),
    };
    assert!(message.contains("is corrupt"), "{message}");
    added.shutdown().await;
    cluster.stop().await;
}

fn largest_table(snapshots: &Path) -> PathBuf {
    let snapshot = fs::read_dir(snapshots).expect("list snapshots").flatten().next();
    let files = snapshot.expect("a snapshot").path().join("files");
    let tables = fs::read_dir(files).expect("list files").flatten().map(|entry| entry.path());
    tables
        .filter(|path| path.extension().is_some_and(|extension| extension == "sst"))
        .max_by_key(|path| fs::metadata(path).expect("read the size of a table").len())
        .expect("a table")
}
