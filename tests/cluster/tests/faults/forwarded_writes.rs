//! A follower adds an idempotency key to the writes that it forwards, and repeats them after a
//! leader change, even if it has become the leader. `FERRY_ROUNDS` sets the number of kills.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use ferry_tests::{Client, Cluster, Lease, rounds, wait};
use serde_json::json;
use tokio::task::JoinSet;

use crate::security::borders::{SECRET, put_key};

/// Number of producers that use each follower. The number of workers is the same.
const CLIENTS: usize = 24;
/// Longer than any run, so that a lease that no worker received does not expire before the check.
const LEASE_MS: u64 = 3_600_000;

/// The tasks that were enqueued, leased and nacked, according to the answers that the clients
/// received. `payloads` contains the payload of each task id.
#[derive(Default)]
struct Answers {
    payloads: BTreeMap<String, String>,
    leased: BTreeSet<String>,
    nacked: BTreeSet<String>,
}

#[derive(Default)]
struct Shared {
    stop: AtomicBool,
    answers: AtomicUsize,
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_forwarded_write_without_a_key_is_applied_once() {
    let mut cluster = Cluster::start(3).await;
    cluster.client(1).put_queue("mail", json!({})).await;
    let mut received = Answers::default();
    for round in 1..=rounds(4) {
        let leader = cluster.leader().await;
        let shared = Arc::new(Shared::default());
        let mut clients = JoinSet::new();
        for survivor in cluster.others(leader) {
            for number in 0..CLIENTS {
                let name = format!("{round}-{survivor}-{number}");
                let client = cluster.client(survivor);
                clients.spawn(produce(client.clone(), name, Arc::clone(&shared)));
                clients.spawn(consume(client, Arc::clone(&shared)));
            }
        }
        await_answers(&shared, 300).await;
        cluster.node(leader).kill();
        cluster.leader_other_than(leader).await;
        await_answers(&shared, 300).await;
        shared.stop.store(true, Ordering::Relaxed);
        for one in clients.join_all().await {
            received.payloads.extend(one.payloads);
            received.leased.extend(one.leased);
            received.nacked.extend(one.nacked);
        }
        cluster.restart(leader).await;
    }
    check_tasks(&cluster, &received).await;
}

#[tokio::test]
async fn writes_that_share_a_connection_keep_their_credentials_and_outcomes() {
    let mut cluster = Cluster::builder(3).setting("log", "info,ferry_server=debug").start().await;
    let follower = cluster.others(cluster.leader().await)[0];
    let client = cluster.client(follower);
    put_key(&client, json!({"produce": ["own"]})).await;
    wait::until("the connection to open", async || {
        client.enqueue("first", json!({"payload": 1})).await;
        cluster.node(follower).log().contains("share a connection")
    })
    .await;
    // The queue, the use of the API key, the priority, and the expected status.
    let cases = [
        ("own", true, 1, 201),
        ("other", true, 1, 403),
        ("other", false, 1, 201),
        ("own", true, 99, 400),
    ];
    let mut writes = JoinSet::new();
    for (number, (queue, has_key, priority, status)) in (0..200).zip(cases.into_iter().cycle()) {
        let mut request = client.request("POST", &format!("/v1/queues/{queue}/tasks"));
        if has_key {
            request = request.header("authorization", &format!("Bearer {SECRET}"));
        }
        let sending = request.json(&json!({"payload": number, "priority": priority})).send();
        writes.spawn(async move {
            let body = sending.await.expect(status);
            assert!(status != 201 || body["payload"] == number, "{number} got {body}");
        });
    }
    writes.join_all().await;
    assert_eq!(
        (client.count("own", "ready").await, client.count("other", "ready").await),
        (50, 50)
    );
}

/// Enqueues tasks with unique payloads until the test stops the clients.
async fn produce(client: Client, name: String, shared: Arc<Shared>) -> Answers {
    let mut received = Answers::default();
    while !shared.stop.load(Ordering::Relaxed) {
        let payload = format!("{name}-{}", received.payloads.len());
        let answer = client.post("/v1/queues/mail/tasks", json!({"payload": payload})).await;
        let task = answer.expect(201)["id"].as_str().map(str::to_owned);
        received.payloads.insert(task.expect("a task has an id"), payload);
        shared.answers.fetch_add(1, Ordering::Relaxed);
    }
    received
}

/// Dequeues tasks until the test stops the clients. Keeps every second lease, and nacks the others
/// with a delay that is longer than the test.
async fn consume(client: Client, shared: Arc<Shared>) -> Answers {
    let mut received = Answers::default();
    while !shared.stop.load(Ordering::Relaxed) {
        let body = json!({"max": 2, "wait_ms": 200, "lease_ms": LEASE_MS});
        let answer = client.post("/v1/queues/mail/dequeue", body).await.expect(200);
        for task in answer["tasks"].as_array().expect("the field is a list") {
            let lease = Lease::parse(task);
            assert_eq!(lease.attempt, 1, "{task} was leased before");
            if received.leased.len() % 2 == 1 {
                let delay = json!({"delay_ms": LEASE_MS});
                client.settle(&lease.id, "nack", delay).await.expect(200);
                received.nacked.insert(lease.task.clone());
            }
            let is_new = received.leased.insert(lease.task);
            assert!(is_new, "{task} was leased twice");
        }
        shared.answers.fetch_add(1, Ordering::Relaxed);
    }
    received
}

async fn await_answers(shared: &Shared, more: usize) {
    let wanted = shared.answers.load(Ordering::Relaxed) + more;
    wait::until("the clients to be answered", async || {
        shared.answers.load(Ordering::Relaxed) >= wanted
    })
    .await;
}

/// Checks that every task was reported to a producer, and every lease to a worker.
async fn check_tasks(cluster: &Cluster, received: &Answers) {
    let tasks = cluster.client(1).all_pages("/v1/tasks", "tasks", "").await;
    assert!(
        tasks.len() > 1_000 && received.nacked.len() > 100,
        "too few tasks were enqueued or nacked"
    );
    let mut unreported = Vec::new();
    let mut orphaned = Vec::new();
    for task in &tasks {
        let id = task["id"].as_str().expect("a task has an id");
        let payload = task["payload"].as_str();
        if received.payloads.get(id).map(String::as_str) != payload {
            unreported.push(task);
        }
        let is_expected = match task["state"].as_str() {
            Some("ready") => !received.leased.contains(id),
            Some("leased") => received.leased.contains(id) && !received.nacked.contains(id),
            Some("retrying") => received.nacked.contains(id),
            _ => false,
        };
        if !is_expected {
            orphaned.push(task);
        }
    }
    assert!(
        unreported.is_empty(),
        "{} tasks were not reported to a producer: {unreported:?}",
        unreported.len()
    );
    assert!(orphaned.is_empty(), "{} tasks in an unexpected state: {orphaned:?}", orphaned.len());
    assert_eq!(tasks.len(), received.payloads.len(), "an acknowledged task is missing");
}
