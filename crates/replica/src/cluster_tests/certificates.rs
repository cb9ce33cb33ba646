//! Tests of connections between nodes with certificates. Each node has its own IP address, because
//! certificates are valid for hosts. macOS has no 127.0.0.2.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use ferry_tls::rustls::SignatureScheme;
use ferry_tls::rustls::client::ResolvesClientCert;
use ferry_tls::rustls::pki_types::ServerName;
use ferry_tls::rustls::sign::CertifiedKey;
use ferry_tls::{CertificateFiles, Certificates};
use ferry_types::NodeId;
use tempfile::TempDir;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

use super::{Cluster, TIMEOUT, enqueue, free_address_at, options, run};
use crate::peer::{Connection, Handshake};
use crate::wire::{Body, Purpose, StatusRequest};
use crate::{Bootstrap, Replica, ReplicaOptions};

struct Authority(ferry_test_certificates::Authority);

impl Authority {
    fn new() -> Self {
        Self(ferry_test_certificates::Authority::generate())
    }

    /// Writes a certificate for `host`, and the authorities that its node trusts.
    fn write(&self, dir: &Path, host: &str, trusted: &[&Self]) -> CertificateFiles {
        self.0.write(dir, host);
        let [certificate, key, authority] =
            ["node.pem", "node.key", "ca.pem"].map(|name| dir.join(name));
        let trusted: String = trusted.iter().map(|authority| authority.0.pem()).collect();
        std::fs::write(&authority, trusted).expect("the directory is writable");
        CertificateFiles { certificate, key, authority }
    }

    /// Returns a certificate for `host`.
    fn issue(&self, host: &str) -> Certificates {
        let dir = tempfile::tempdir().expect("a temporary directory");
        Certificates::load(self.write(dir.path(), host, &[self])).expect("the files are valid")
    }
}

fn host(id: NodeId) -> String {
    format!("127.0.0.{id}")
}

/// Starts three nodes with the certificates that `issue` returns for their hosts.
async fn start(issue: impl Fn(&str) -> Certificates) -> Cluster {
    let ids = (1..=3).map(NodeId::new);
    let members: BTreeMap<_, _> = ids.map(|id| (id, free_address_at(&host(id)))).collect();
    let with_certificate = |options: ReplicaOptions| {
        let certificates = Some(issue(&host(options.node)));
        ReplicaOptions { certificates, ..options }
    };
    Cluster::start_at(members, with_certificate).await
}

async fn connect(from: &Handshake, to: &Replica) -> std::io::Result<Connection> {
    Connection::open(from, to.node(), &to.inner.options.address.peer, Purpose::Calls).await
}

async fn rejection(from: &Handshake, to: &Replica) -> String {
    connect(from, to).await.err().expect("the connection is rejected").to_string()
}

fn handshake(node: &Replica) -> Handshake {
    node.inner.reads.peers.handshake.clone()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
async fn only_members_with_their_own_certificates_can_connect() {
    let authority = Authority::new();
    let cluster = start(|host| authority.issue(host)).await;
    let leader = cluster.leader().await;
    let written = leader.propose(enqueue("1"), TIMEOUT).await.expect("the task is enqueued");
    for (replica, _) in cluster.nodes.values() {
        replica.applied(written.index, TIMEOUT).await.expect("the entry is replicated");
    }
    let member = cluster.other_than(leader);
    let genuine = handshake(member);
    connect(&genuine, leader).await.expect("a member with its certificate may connect");

    // All of these know the secrets of the member's handshake.
    let with = |certificates| Handshake { certificates, ..genuine.clone() };
    rejection(&with(None), leader).await;
    let other_authority = Authority::new().issue(&host(member.node()));
    rejection(&with(Some(other_authority)), leader).await;
    let other_host = authority.issue(&host(leader.node()));
    let refused = rejection(&with(Some(other_host)), leader).await;
    assert!(refused.contains("rejects the certificate"), "{refused}");
    cluster.stop().await;
}

#[derive(Debug)]
struct NoCertificate;

impl ResolvesClientCert for NoCertificate {
    fn resolve(&self, _: &[&[u8]], _: &[SignatureScheme]) -> Option<Arc<CertifiedKey>> {
        None
    }

    fn has_certs(&self) -> bool {
        false
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
async fn tls_without_a_certificate_is_not_enough() {
    let authority = Authority::new();
    let cluster = start(|host| authority.issue(host)).await;
    let mut config = (*authority.issue("127.0.0.9").to_nodes()).clone();
    config.client_auth_cert_resolver = Arc::new(NoCertificate);
    let address = &cluster.node(NodeId::new(1)).inner.options.address.peer;
    let stream = TcpStream::connect(address).await.expect("the node listens");
    let host = ServerName::try_from("127.0.0.1").expect("a valid host");
    let connected = TlsConnector::from(Arc::new(config)).connect(host, stream).await;
    // With TLS 1.3, the client learns of the rejection when it reads.
    let mut stream = connected.expect("the certificate of the node is valid");
    let _ = stream.write_all(&[0; 100]).await;
    let read = tokio::time::timeout(TIMEOUT, stream.read_u8()).await.expect("no timeout");
    assert!(read.is_err(), "the node answered");
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
async fn removing_a_node_revokes_its_certificate() {
    let authority = Authority::new();
    let cluster = start(|host| authority.issue(host)).await;
    let leader = cluster.leader().await;
    leader.propose(enqueue("1"), TIMEOUT).await.expect("the task is enqueued");
    let removed = cluster.other_than(leader);
    let removed_handshake = handshake(removed);
    let mut open = connect(&removed_handshake, leader).await.expect("a member may connect");
    leader.remove_node(removed.node(), TIMEOUT).await.expect("the node is removed");

    let refused = rejection(&removed_handshake, leader).await;
    assert!(refused.contains("member"), "{refused}");
    let deadline = tokio::time::Instant::now() + TIMEOUT;
    while open.call(Body::Status(StatusRequest::default()), TIMEOUT).await.is_ok() {
        assert!(tokio::time::Instant::now() < deadline, "an open connection still works");
    }
    cluster.stop().await;
}

/// The key of the removed node may have leaked. Its owner may also use it under another id.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
async fn a_node_without_a_leader_rejects_removed_nodes() {
    let authority = Authority::new();
    let cluster = start(|host| authority.issue(host)).await;
    let leader = cluster.leader().await;
    leader.propose(enqueue("1"), TIMEOUT).await.expect("the task is enqueued");
    let removed = handshake(cluster.other_than(leader));
    leader.remove_node(removed.node, TIMEOUT).await.expect("the node is removed");
    let is_left = |node: &&Replica| ![leader.node(), removed.node].contains(&node.node());
    let left = cluster.nodes.values().map(|(node, _)| node).find(is_left).expect("three nodes");
    left.linearize(TIMEOUT).await.expect("the node has applied the removal");

    leader.shutdown().await;
    let renamed = Handshake { node: NodeId::new(9), ..removed.clone() };
    let deadline = tokio::time::Instant::now() + TIMEOUT;
    // The reason changes when the node notices that it has no leader.
    while !rejection(&renamed, left).await.contains("cannot confirm") {
        assert!(tokio::time::Instant::now() < deadline, "the node still has a leader");
    }
    rejection(&removed, left).await;
    cluster.stop().await;
}

const NEW: NodeId = NodeId::new(4);

/// Starts three nodes and adds a fourth one while one of the others is stopped. Returns the stopped
/// node and its disk.
async fn start_with_new_member(authority: &Authority) -> (Cluster, NodeId, TempDir) {
    let mut cluster = start(|host| authority.issue(host)).await;
    let leader = cluster.leader().await;
    leader.propose(enqueue("1"), TIMEOUT).await.expect("the task is enqueued");
    cluster.linearize().await;
    let away = cluster.other_than(leader).node();
    let away_dir = cluster.stop_node(away).await;
    let (address, dir) = (free_address_at(&host(NEW)), tempfile::tempdir().expect("a directory"));
    let options = ReplicaOptions {
        certificates: Some(authority.issue(&host(NEW))),
        bootstrap: Bootstrap::Join,
        ..options(NEW, address.clone(), &dir, BTreeMap::new())
    };
    let new = run(options).await.expect("the node starts");
    let leader = cluster.leader().await;
    leader.add_node(NEW, address, TIMEOUT).await.expect("the node is added");
    cluster.nodes.insert(NEW, (new, dir));
    (cluster, away, away_dir)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
async fn a_node_that_was_away_follows_a_new_member() {
    let authority = Authority::new();
    let (mut cluster, away, dir) = start_with_new_member(&authority).await;
    let leader = cluster.leader().await;
    leader.transfer_leader(NEW, TIMEOUT).await.expect("the new member leads");
    let with_certificate =
        |options| ReplicaOptions { certificates: Some(authority.issue(&host(away))), ..options };
    cluster.start_node(away, dir, with_certificate).await.expect("the node starts");
    cluster.node(away).linearize(TIMEOUT).await.expect("the node has a leader");
    assert_eq!(cluster.node(away).reachable_leader(), Some(NEW));
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
async fn a_node_without_a_leader_accepts_new_members_that_another_one_confirms() {
    let authority = Authority::new();
    let (mut cluster, away, dir) = start_with_new_member(&authority).await;
    // Two of four voters remain, so there can be no leader.
    let new = handshake(cluster.node(NEW));
    let stopped = cluster.nodes.keys().copied().find(|id| *id != NEW).expect("a first member");
    for node in [stopped, NEW] {
        cluster.node(node).shutdown().await;
    }
    let with_certificate =
        |options| ReplicaOptions { certificates: Some(authority.issue(&host(away))), ..options };
    cluster.start_node(away, dir, with_certificate).await.expect("the node starts");

    let away = cluster.node(away);
    connect(&new, away).await.expect("the other member confirms the new one");
    let other_host = Some(authority.issue("127.0.0.9"));
    let refused = rejection(&Handshake { certificates: other_host, ..new.clone() }, away).await;
    assert!(refused.contains("rejects the certificate"), "{refused}");
    let refused = rejection(&Handshake { node: NodeId::new(9), ..new }, away).await;
    assert!(refused.contains("cannot confirm"), "{refused}");
    cluster.stop().await;
}

/// Replaces the authority in three steps, without a moment at which nodes cannot connect.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
async fn certificates_and_their_authority_can_be_replaced_while_nodes_run() {
    let (old, new) = (Authority::new(), Authority::new());
    let dirs: BTreeMap<String, TempDir> = (1..=3)
        .map(|id| (host(NodeId::new(id)), tempfile::tempdir().expect("a temporary directory")))
        .collect();
    let cluster = start(|host| {
        let files = old.write(dirs[host].path(), host, &[&old]);
        Certificates::load(files).expect("the files are valid")
    })
    .await;
    let leader = cluster.leader().await;
    let before = handshake(cluster.other_than(leader));
    let before = Handshake { certificates: Some(old.issue(&host(before.node))), ..before };
    connect(&before, leader).await.expect("the old certificate is valid");

    let steps = [(&old, &[&old, &new][..]), (&new, &[&old, &new]), (&new, &[&new])];
    // A follower suspects its leader when a connection in the leader's name closes.
    let mut open = Vec::new();
    for (issuer, trusted) in steps {
        for (replica, _) in cluster.nodes.values() {
            let host = host(replica.node());
            issuer.write(dirs[&host].path(), &host, trusted);
            let certificates = handshake(replica).certificates.expect("the node has certificates");
            assert!(certificates.reload().expect("the files are valid"));
            for (other, _) in cluster.nodes.values() {
                for (from, to) in [(replica, other), (other, replica)] {
                    open.push(connect(&handshake(from), to).await.expect("they trust each other"));
                }
            }
        }
    }
    rejection(&before, leader).await;
    leader.propose(enqueue("1"), TIMEOUT).await.expect("the cluster works");
    cluster.stop().await;
}
