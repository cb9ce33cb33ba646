//! Clients that occupy connections, memory or time must not disturb others.
//!
//! Each test runs a steady load alone, beside an attack on a program that only reads, and beside
//! the same attack on the leader. It prints the delays of the three phases. The second shows the
//! cost of the attackers, which use the same machine. `FERRY_ATTACK_SECONDS` sets the length of
//! each phase; by default it is short.

use std::net::SocketAddr;
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use ferry_tests::{Client, Cluster, wait};
use nix::sys::resource::{Resource, getrlimit, setrlimit};
use serde_json::json;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpSocket, TcpStream};
use tokio::runtime;
use tokio::sync::oneshot;
use tokio::task::JoinSet;
use tokio::time::timeout;

const MEMORY_GROWTH_MAX: u64 = 512 << 20;
/// Concurrent clients of the steady load, and the pause of each after a request.
const CLIENTS: usize = 8;
const PAUSE: Duration = Duration::from_millis(4);
/// Time until an attacker begins again after the node has closed its connection.
const ATTACK_PAUSE: Duration = Duration::from_millis(100);

#[tokio::test(flavor = "multi_thread")]
async fn slow_connections_do_not_disturb_others() {
    let _alone = ferry_tests::alone();
    withstand(
        Cluster::start(3).await,
        "5,000 connections that send a byte a second",
        5_000,
        |address| async move {
            let Some(mut stream) = connect(address).await else { return };
            for byte in b"POST /v1/dequeue HTTP/1.1\r\nhost: localhost\r\n" {
                if stream.write_all(&[*byte]).await.is_err() {
                    return;
                }
                wait::work(Duration::from_secs(1)).await;
            }
        },
    )
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn incomplete_bodies_do_not_disturb_others() {
    let _alone = ferry_tests::alone();
    const BODY: usize = 512 << 10;
    withstand(
        Cluster::start(3).await,
        "2,000 bodies that lack their last byte",
        2_000,
        |address| async move {
            let Some(mut stream) = connect(address).await else { return };
            let head = format!(
                "POST /v1/queues/attack/tasks HTTP/1.1\r\nhost: localhost\r\n\
             content-type: application/json\r\ncontent-length: {BODY}\r\n\r\n"
            );
            let body = vec![b' '; BODY - 1];
            if stream.write_all(head.as_bytes()).await.is_err()
                || stream.write_all(&body).await.is_err()
            {
                return;
            }
            // Returns when the node answers or closes the connection.
            let _ = stream.read(&mut [0; 1_024]).await;
        },
    )
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn long_queries_do_not_disturb_others() {
    let _alone = ferry_tests::alone();
    withstand(
        Cluster::start(3).await,
        "200 requests a second with the longest query",
        20,
        |address| async move {
            let query = "k".repeat(8_000);
            let request = format!(
                "GET /v1/tasks?key={query} HTTP/1.1\r\nhost: localhost\r\nconnection: close\r\n\r\n"
            );
            let Some(mut stream) = connect(address).await else { return };
            if stream.write_all(request.as_bytes()).await.is_ok() {
                let _ = stream.read_to_end(&mut Vec::new()).await;
            }
        },
    )
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn idle_http2_connections_do_not_disturb_others() {
    let _alone = ferry_tests::alone();
    withstand(Cluster::start(3).await, "500 idle HTTP/2 connections", 500, |address| async move {
        let Some(mut stream) = connect(address).await else { return };
        // The preface and an empty SETTINGS frame.
        let hello = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0";
        if stream.write_all(hello).await.is_ok() {
            let _ = stream.read_to_end(&mut Vec::new()).await;
        }
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_client_with_very_many_requests_does_not_disturb_others() {
    let _alone = ferry_tests::alone();
    // The attacker can open 4,000 connections with 2,000 waiting dequeues.
    let cluster = Cluster::builder(3).setting("connections_max", 8_000);
    let cluster = cluster.setting("waiters_max", 4_000).start().await;
    let name = "as many connections, waits and streams of one client as possible";
    withstand(cluster, name, 5_000, |address| async move {
        let body = r#"{"queues": ["attack"], "wait_ms": 60000}"#;
        let dequeue = format!(
            "POST /v1/dequeue HTTP/1.1\r\nhost: localhost\r\ncontent-type: application/json\r\n\
             content-length: {}\r\n\r\n{body}",
            body.len()
        );
        // The node processes the second request when there are too many waiting dequeues.
        let stream = "GET /v1/events?queue=attack HTTP/1.1\r\nhost: localhost\r\n\r\n";
        let Some(mut connection) = connect(address).await else { return };
        if connection.write_all(format!("{dequeue}{stream}").as_bytes()).await.is_ok() {
            let _ = connection.read_to_end(&mut Vec::new()).await;
        }
    })
    .await;
}

/// Measures a steady load alone, and beside `attackers` copies of an attack.
async fn withstand<F: Future<Output = ()> + Send + 'static>(
    mut cluster: Cluster,
    name: &str,
    attackers: u32,
    attack: impl Fn(SocketAddr) -> F + Copy + Send + Sync + 'static,
) {
    raise_open_file_limit();
    let leader = cluster.leader().await;
    let client = cluster.client(leader);
    client.put_queue("mail", json!({})).await;
    client.put_queue("attack", json!({})).await;
    let phase = phase_length();
    let alone = steady_load(&client, phase).await;

    let (reader, address) = read_only_server();
    let attackers_of_reader = Background::attack(address, attackers, attack);
    let beside_attackers = steady_load(&client, phase).await;
    attackers_of_reader.stop();
    reader.stop();

    let (term, pid) = (term(&client).await, cluster.node(leader).pid());
    let memory_before = resident_bytes(pid);
    let address = client.base().trim_start_matches("http://").parse().expect("an address");
    let attackers = Background::attack(address, attackers, attack);
    let probe = tokio::spawn(slowest_health_check(client.clone(), phase));
    let during = steady_load(&client, phase).await;
    let health_check = probe.await.expect("health checks do not panic");
    let growth = resident_bytes(pid).saturating_sub(memory_before);
    attackers.stop();

    println!(
        "{name}: 99 % of the requests took at most {alone:?} alone, {beside_attackers:?} beside \
         the attackers and {during:?} during the attack; health check {health_check:?}; memory \
         grew by {} MiB",
        growth >> 20
    );
    assert!(growth <= MEMORY_GROWTH_MAX, "memory grew by {} MiB", growth >> 20);
    assert_eq!(self::term(&client).await, term, "there was an election");
}

/// A thread that runs until it is stopped. Attackers have their own, so that the other clients do
/// not wait for them.
struct Background {
    stop: oneshot::Sender<()>,
    thread: JoinHandle<()>,
}

impl Background {
    fn run(work: impl Future<Output = ()> + Send + 'static) -> Self {
        let (stop, stopped) = oneshot::channel();
        let runtime = runtime::Builder::new_current_thread().enable_all().build();
        let runtime = runtime.expect("a runtime can be created");
        let thread = thread::spawn(move || {
            runtime.block_on(async {
                tokio::select! {
                    () = work => {}
                    _ = stopped => {}
                }
            });
        });
        Self { stop, thread }
    }

    /// Runs copies of an attack, each again when it ends. They begin within a second, as attackers
    /// on different machines would not act in step.
    fn attack<F: Future<Output = ()> + Send + 'static>(
        address: SocketAddr,
        attackers: u32,
        attack: impl Fn(SocketAddr) -> F + Copy + Send + Sync + 'static,
    ) -> Self {
        Self::run(async move {
            let mut attacks = JoinSet::<()>::new();
            for number in 0..attackers {
                attacks.spawn(async move {
                    wait::work(Duration::from_secs(1) * number / attackers).await;
                    loop {
                        attack(address).await;
                        wait::work(ATTACK_PAUSE).await;
                    }
                });
            }
            attacks.join_all().await;
        })
    }

    fn stop(self) {
        let _ = self.stop.send(());
        self.thread.join().expect("the thread does not panic");
    }
}

/// Starts a server that only reads, and closes a connection if the request asks for it.
fn read_only_server() -> (Background, SocketAddr) {
    let listener = std::net::TcpListener::bind("127.0.0.1:0").expect("a port is free");
    listener.set_nonblocking(true).expect("the socket is open");
    let address = listener.local_addr().expect("the socket is bound");
    let serve = async move {
        let listener = TcpListener::from_std(listener).expect("the socket is open");
        while let Ok((mut stream, _)) = listener.accept().await {
            tokio::spawn(async move {
                let mut bytes = [0; 16 << 10];
                while let Ok(count @ 1..) = stream.read(&mut bytes).await {
                    if bytes[..count].ends_with(b"close\r\n\r\n") {
                        return;
                    }
                }
            });
        }
    };
    (Background::run(serve), address)
}

/// Connects from an address that the other clients do not use.
async fn connect(address: SocketAddr) -> Option<TcpStream> {
    let socket = TcpSocket::new_v4().ok()?;
    socket.bind(([127, 0, 0, 2], 0).into()).ok()?;
    socket.connect(address).await.ok()
}

/// Enqueues and completes tasks for the given time. Returns the 99th percentile of the delays.
async fn steady_load(client: &Client, length: Duration) -> Duration {
    let until = Instant::now() + length;
    let mut clients = JoinSet::new();
    for _ in 0..CLIENTS {
        let client = client.clone();
        clients.spawn(async move {
            let mut delays = Vec::new();
            while Instant::now() < until {
                let started = Instant::now();
                client.enqueue("mail", json!({"payload": 1})).await;
                delays.push(started.elapsed());
                for lease in client.dequeue("mail", json!({})).await {
                    client.settle(&lease.id, "ack", json!({})).await.expect(200);
                }
                wait::work(PAUSE).await;
            }
            delays
        });
    }
    let mut delays: Vec<Duration> = clients.join_all().await.into_iter().flatten().collect();
    delays.sort();
    delays[delays.len() * 99 / 100]
}

/// Calls `/livez` on new connections, and returns the longest time that it took.
async fn slowest_health_check(client: Client, length: Duration) -> Duration {
    let until = Instant::now() + length;
    let mut slowest = Duration::ZERO;
    while Instant::now() < until {
        let started = Instant::now();
        let check = client.request("GET", "/livez").header("connection", "close").send();
        timeout(Duration::from_secs(10), check).await.expect("the node answers").expect(200);
        slowest = slowest.max(started.elapsed());
        wait::work(Duration::from_millis(50)).await;
    }
    slowest
}

async fn term(client: &Client) -> u64 {
    let status = client.get("/v1/cluster").await.expect(200);
    status["term"].as_u64().expect("the status contains the term")
}

fn phase_length() -> Duration {
    let seconds = std::env::var("FERRY_ATTACK_SECONDS").map_or(Ok(3), |text| text.parse());
    Duration::from_secs(seconds.expect("FERRY_ATTACK_SECONDS is a number"))
}

fn resident_bytes(pid: u32) -> u64 {
    let status = std::fs::read_to_string(format!("/proc/{pid}/status")).expect("the node runs");
    let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:"));
    let kilobytes = line.and_then(|line| line.trim().trim_end_matches(" kB").parse::<u64>().ok());
    kilobytes.expect("the kernel reports the resident memory") << 10
}

fn raise_open_file_limit() {
    let (_, hard) = getrlimit(Resource::RLIMIT_NOFILE).expect("the limit is readable");
    setrlimit(Resource::RLIMIT_NOFILE, hard, hard).expect("the soft limit can be raised");
}
