//! Replaces all keys and certificates of a cluster under load, as described in docs/operate/security.md.
//! `FERRY_ROUNDS` sets how often; by default it is once.

use std::fs;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use ferry_tests::{Client, Failure, SecureCluster, ferry_command, rounds, wait};
use ferry_tls::rustls::{self, ClientConnection};
use ferry_tls::{CertificateFiles, Certificates};
use serde_json::json;
use tokio::sync::RwLock;
use tokio::task::JoinSet;

const NODES: [u64; 3] = [1, 2, 3];
const CLIENTS: usize = 6;
/// Nodes reject an old secret within a second. The rest is for slow machines.
const REVOCATION_TIMEOUT: Duration = Duration::from_secs(5);

#[tokio::test(flavor = "multi_thread")]
async fn no_request_fails_while_keys_and_certificates_are_replaced() {
    let _alone = ferry_tests::alone();
    let mut cluster = SecureCluster::start(3).await;
    let create = ["api-keys", "create", "load", "--produce", "mail", "--consume", "mail"];
    let mut secret = secret(&cluster, &create);
    let load = Load::start(&cluster, &secret);
    let mut slowest = Duration::ZERO;
    for _ in 0..rounds(1) {
        slowest = slowest.max(delete_key(&cluster).await);
        let (new, delay) = replace_key(&cluster, &load, &secret).await;
        (secret, slowest) = (new, slowest.max(delay));
        replace_operator_key(&mut cluster, &load).await;
        renew(&mut cluster, &[], "certificates replaced", Notice::Interval).await;
        replace_authority(&mut cluster, &load, &secret).await;
    }
    let calls = load.finish().await;
    println!("{calls} requests succeeded; all nodes rejected old secrets after {slowest:?}");
}

/// Creates an API key and deletes it. Returns the time until all nodes reject it.
async fn delete_key(cluster: &SecureCluster) -> Duration {
    let leaked = secret(cluster, &["api-keys", "create", "leaked", "--read", "*"]);
    for node in NODES {
        cluster.client(node, &leaked).get("/v1/cluster").await.expect(200);
    }
    let begin = Instant::now();
    cluster.run(&NODES, &["api-keys", "delete", "leaked"]).ok();
    wait_for_rejection(cluster, &leaked).await;
    begin.elapsed()
}

/// Replaces the secret of the clients. Returns the new secret, and the time until all nodes reject
/// the old one.
async fn replace_key(cluster: &SecureCluster, load: &Load, old: &str) -> (String, Duration) {
    let new = secret(cluster, &["api-keys", "rotate", "load"]);
    load.use_secret(cluster, &new).await;
    let begin = Instant::now();
    cluster.run(&NODES, &["api-keys", "rotate", "load", "--finish"]).ok();
    wait_for_rejection(cluster, old).await;
    (new, begin.elapsed())
}

async fn replace_operator_key(cluster: &mut SecureCluster, load: &Load) {
    let old = operator_key(cluster);
    renew(cluster, &["--new-operator-key"], "operator key replaced", Notice::Signal).await;
    load.shared.credentials.write().await.operator_key = operator_key(cluster);
    for node in NODES {
        cluster.client(node, &old).get("/v1/api-keys").await.expect(200);
    }
    renew(cluster, &["--finish"], "operator key replaced", Notice::Signal).await;
    for node in NODES {
        let answer = cluster.client(node, &old).get("/v1/api-keys").await;
        answer.expect_problem(401, "unauthorized");
    }
}

async fn replace_authority(cluster: &mut SecureCluster, load: &Load, secret: &str) {
    let folder = cluster.folder();
    let read = |file| fs::read_to_string(folder.join(file)).expect("the file was written");
    let old_authority = read("client/authority.pem");
    for file in ["certificate.pem", "key.pem"] {
        fs::copy(folder.join("node-1").join(file), folder.join(file)).expect("both are files");
    }
    assert!(NODES.iter().all(|&node| accepts_node(cluster, node, &folder)));

    renew(cluster, &["--new-authority"], "certificates replaced", Notice::Signal).await;
    load.use_secret(cluster, secret).await;
    renew(cluster, &[], "certificates replaced", Notice::Signal).await;
    renew(cluster, &["--finish"], "certificates replaced", Notice::Signal).await;
    load.use_secret(cluster, secret).await;
    for node in NODES {
        let url = format!("https://{}", cluster.host(node));
        let client = Client::secure(&url, &old_authority, secret);
        let refused = client.request("GET", "/livez").attempt().await;
        assert_eq!(refused.err(), Some(Failure::NotSent), "node {node} has an old certificate");
        assert!(!accepts_node(cluster, node, &folder), "node {node} accepts an old certificate");
    }
}

/// How nodes notice changed files.
#[derive(PartialEq)]
enum Notice {
    Signal,
    Interval,
}

/// Runs `ferry setup renew`, and waits until all nodes have logged `message`.
async fn renew(cluster: &mut SecureCluster, arguments: &[&str], message: &str, notice: Notice) {
    let mut count = |node| cluster.node(node).log().matches(message).count();
    let before = NODES.map(&mut count);
    cluster.setup(&[&["renew"], arguments].concat()).ok();
    if notice == Notice::Signal {
        NODES.iter().for_each(|&node| cluster.node(node).hang_up());
    }
    wait::until("all nodes to use the files", async || {
        let after = NODES.map(|node| cluster.node(node).log().matches(message).count());
        after.iter().zip(&before).all(|(after, before)| after > before)
    })
    .await;
}

/// Returns true if a node accepts the certificate in `folder` on its port for other nodes.
fn accepts_node(cluster: &SecureCluster, node: u64, folder: &Path) -> bool {
    let files = CertificateFiles {
        certificate: folder.join("certificate.pem"),
        key: folder.join("key.pem"),
        authority: folder.join("client/authority.pem"),
    };
    let certificates = Certificates::load(files).expect("the files are valid");
    let name = format!("127.0.0.{node}").try_into().expect("this is an IP address");
    let mut tls = ClientConnection::new(certificates.to_nodes(), name).expect("the name is valid");
    let mut tcp = TcpStream::connect(cluster.peer_address(node)).expect("the node listens");
    let mut stream = rustls::Stream::new(&mut tls, &mut tcp);
    // The node closes the connection after this invalid handshake, or rejects the certificate.
    let result = stream.write_all(&[0xff; 64]).and_then(|()| stream.read(&mut [0; 64]));
    let error = result.err().and_then(|error| error.downcast::<rustls::Error>().ok());
    !matches!(error, Some(rustls::Error::AlertReceived(_)))
}

async fn wait_for_rejection(cluster: &SecureCluster, secret: &str) {
    for node in NODES {
        let client = cluster.client(node, secret);
        wait::for_value("a node to reject a secret", REVOCATION_TIMEOUT, async || {
            (client.get("/v1/cluster").await.status == 401).then_some(())
        })
        .await;
    }
}

/// Runs a command that prints a secret.
fn secret(cluster: &SecureCluster, arguments: &[&str]) -> String {
    cluster.run(&NODES, arguments).ok().stdout.trim().to_owned()
}

fn operator_key(cluster: &SecureCluster) -> String {
    let key = fs::read_to_string(cluster.folder().join("client/operator.key"));
    key.expect("the file was written").trim().to_owned()
}

/// Clients that enqueue and complete tasks without a pause, and never repeat a request. In
/// addition, `ferry` commands run one after the other with the operator key.
struct Load {
    shared: Arc<Shared>,
    clients: JoinSet<()>,
}

struct Shared {
    /// Clients hold a read lock during their requests.
    credentials: RwLock<Credentials>,
    requests: AtomicU64,
    is_over: AtomicBool,
}

struct Credentials {
    clients: [Client; NODES.len()],
    operator_key: String,
}

impl Load {
    fn start(cluster: &SecureCluster, secret: &str) -> Self {
        let clients = NODES.map(|node| cluster.client(node, secret));
        let credentials = Credentials { clients, operator_key: operator_key(cluster) };
        let shared = Arc::new(Shared {
            credentials: RwLock::new(credentials),
            requests: AtomicU64::new(0),
            is_over: AtomicBool::new(false),
        });
        let mut clients = JoinSet::new();
        for index in 0..CLIENTS {
            clients.spawn(complete_tasks(Arc::clone(&shared), index % NODES.len()));
        }
        let servers = NODES.map(|node| format!("https://{}", cluster.host(node))).join(",");
        let authority = cluster.folder().join("client/authority.pem");
        clients.spawn(run_commands(Arc::clone(&shared), servers, authority));
        Self { shared, clients }
    }

    /// Returns when no client uses its old secret or its old authority any more.
    async fn use_secret(&self, cluster: &SecureCluster, secret: &str) {
        let clients = NODES.map(|node| cluster.client(node, secret));
        self.shared.credentials.write().await.clients = clients;
    }

    /// Returns the number of requests. Panics if one has failed.
    async fn finish(self) -> u64 {
        self.shared.is_over.store(true, Ordering::Relaxed);
        self.clients.join_all().await;
        self.shared.requests.load(Ordering::Relaxed)
    }
}

async fn complete_tasks(shared: Arc<Shared>, index: usize) {
    while !shared.is_over.load(Ordering::Relaxed) {
        let credentials = shared.credentials.read().await;
        let client = &credentials.clients[index];
        client.enqueue("mail", json!({ "payload": 1 })).await;
        let lease = client.dequeue_one("mail", 60_000).await;
        client.settle(&lease.id, "ack", json!({})).await.expect(200);
        shared.requests.fetch_add(3, Ordering::Relaxed);
    }
}

async fn run_commands(shared: Arc<Shared>, servers: String, authority: PathBuf) {
    while !shared.is_over.load(Ordering::Relaxed) {
        let credentials = shared.credentials.read().await;
        let mut command = ferry_command(&["enqueue", "mail", "hello"]);
        command.env("FERRY_SERVER", &servers).env("FERRY_AUTHORITY", &authority);
        command.env("FERRY_API_KEY", &credentials.operator_key);
        let output = tokio::task::spawn_blocking(move || command.output()).await;
        let output = output.expect("this does not panic").expect("the command can be started");
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        shared.requests.fetch_add(1, Ordering::Relaxed);
    }
}
