//! The leader assigns tasks to registered workers, which receive them over a stream.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use ferry_tests::{AssignmentStream, Client, Cluster, Lease, wait};
use serde_json::json;

/// Opens the assignment stream of a worker. Repeats the request while there is no leader.
async fn open_stream(client: &Client, worker: &str, accept: &str) -> AssignmentStream {
    let path = format!("/v1/workers/{worker}/assignments");
    let stream = wait::for_value("a stream", wait::TIMEOUT, async || {
        client.request("GET", &path).header("accept", accept).assignments().await
    });
    let stream = stream.await;
    assert_eq!(stream.has_events(), accept == EVENTS);
    stream
}

const EVENTS: &str = "text/event-stream";
const LINES: &str = "application/x-ndjson";

/// Reads leases from a stream until `leases` contains `count` of them.
async fn read_leases(
    stream: &mut AssignmentStream,
    leases: &mut BTreeMap<String, Lease>,
    count: usize,
) {
    while leases.len() < count {
        let lease = stream.lease().await;
        let previous = leases.insert(lease.id.clone(), lease);
        assert_eq!(previous, None, "a stream must not repeat a lease");
    }
}

#[tokio::test]
async fn an_assignment_stream_neither_loses_nor_repeats_leases_across_a_leader_change() {
    const TASKS: usize = 60;
    const SLOTS: usize = 4;
    let mut cluster = Cluster::start(3).await;
    let leader = cluster.leader().await;
    let client = cluster.client(cluster.others(leader)[0]);
    client.put_queue("q", json!({"assign": "least_loaded", "lease_ms": 600_000})).await;
    let settings = json!({"queues": ["q"], "slots": SLOTS, "session_ms": 600_000});
    client.put("/v1/workers/w", settings).await.expect(201);
    let ids: BTreeSet<String> = client.enqueue_many("q", TASKS).await.into_iter().collect();
    let mut stream = open_stream(&client, "w", LINES).await;
    let (mut leases, mut done) = (BTreeMap::new(), BTreeSet::new());
    while done.len() < TASKS {
        let expected = SLOTS.min(TASKS - done.len());
        read_leases(&mut stream, &mut leases, expected).await;
        if done.len() == TASKS / 2 {
            let worker = client.get("/v1/workers/w").await.expect(200);
            assert_eq!(worker["load"], json!({"slots": SLOTS, "resources": {}}), "{worker}");
            assert_eq!(worker["leases"].as_array().map(Vec::len), Some(SLOTS), "{worker}");
            cluster.node(leader).kill();
            assert_eq!(stream.next().await, None, "the stream must end with its leader");
            stream = open_stream(&client, "w", EVENTS).await;
            // A new stream begins with the leases that the worker already holds.
            let mut repeated = BTreeMap::new();
            read_leases(&mut stream, &mut repeated, expected).await;
            assert_eq!(repeated, leases);
        }
        let (_, lease) = leases.pop_first().expect("every slot is in use");
        assert_eq!(lease.attempt, 1, "{lease:?}");
        client.settle(&lease.id, "ack", json!({})).await.expect(200);
        assert!(done.insert(lease.task.clone()), "{} was done twice", lease.task);
    }
    assert_eq!(done, ids);
}

/// Dequeues this many tasks as a worker, and returns the ids of their leases.
async fn dequeue(client: &Client, worker: &str, count: usize, lease_ms: u64) -> BTreeSet<String> {
    let mut leases = BTreeSet::new();
    while leases.len() < count {
        let request = json!({"worker": worker, "max": 40, "wait_ms": 5_000, "lease_ms": lease_ms});
        let taken = client.post("/v1/queues/mail/dequeue", request).await.expect(200);
        let taken =
            taken["tasks"].as_array().expect("the field is a list").iter().map(Lease::parse);
        leases.extend(taken.map(|lease| lease.id));
    }
    leases
}

#[tokio::test]
async fn a_slow_stream_contains_only_leases_of_its_own_worker() {
    const TASKS: usize = 400;
    let cluster = Cluster::start(1).await;
    let client = cluster.client(1);
    client.put_queue("mail", json!({"assign": "least_loaded", "max_attempts": 0})).await;
    let settings = json!({"queues": ["mail"], "slots": TASKS, "session_ms": 60_000});
    client.put("/v1/workers/slow", settings.clone()).await.expect(201);
    // The tasks do not fit in the buffers, so most of them are sent after their leases have ended.
    let payload = "x".repeat(100_000);
    let tasks = vec![json!({"payload": payload}); 40];
    for _ in 0..TASKS / tasks.len() {
        client.post("/v1/queues/mail/tasks", json!({"tasks": tasks})).await.expect(201);
    }
    let slow_leases = dequeue(&client, "slow", TASKS, 5_000).await;
    let mut slow = open_stream(&client, "slow", LINES).await;
    client.post("/v1/workers/slow/drain", json!({})).await.expect(200);
    client.put("/v1/workers/quick", settings).await.expect(201);
    dequeue(&client, "quick", TASKS, 60_000).await;
    client.delete("/v1/workers/slow").await.expect(204);
    while let Some(task) = slow.next().await {
        let lease = Lease::parse(&task);
        assert!(slow_leases.contains(&lease.id), "{} belongs to another worker", lease.id);
    }
}

#[tokio::test]
async fn assignments_respect_a_rate_limit() {
    let cluster = Cluster::start(1).await;
    let client = cluster.client(1);
    let rate = json!({"per_second": 4, "burst": 1});
    client.put_queue("mail", json!({"assign": "least_loaded", "rate": rate})).await;
    let settings = json!({"queues": ["mail"], "slots": 10, "session_ms": 60_000});
    client.put("/v1/workers/w1", settings).await.expect(201);
    let ids = client.enqueue_many("mail", 6).await;
    // There are no other writes, so the leader must assign the tasks when the rate limit allows it.
    let (begin, mut assignments) = (Instant::now(), open_stream(&client, "w1", LINES).await);
    for id in ids {
        assert_eq!(assignments.lease().await.task, id);
    }
    let took = begin.elapsed();
    let due = Duration::from_millis(5 * 250);
    assert!(took > due.mul_f64(0.8) && took < due + Duration::from_secs(2), "it took {took:?}");
}

#[tokio::test]
async fn a_hanging_worker_gets_no_more_tasks() {
    const TASKS: usize = 20;
    let cluster = Cluster::start(1).await;
    let client = cluster.client(1);
    let policy = json!({"assign": "least_loaded", "lease_ms": 1_000, "max_lost_leases": 3});
    client.put_queue("mail", policy).await;
    let settings = json!({"queues": ["mail"], "slots": 2, "session_ms": 1_000});
    for worker in ["hung", "healthy"] {
        client.put(&format!("/v1/workers/{worker}"), settings.clone()).await.expect(201);
    }
    let mut hung = open_stream(&client, "hung", LINES).await;
    client.enqueue_many("mail", 2).await;
    for _ in 0..2 {
        assert_eq!(hung.lease().await.attempt, 1);
    }
    let mut healthy = open_stream(&client, "healthy", LINES).await;
    client.enqueue_many("mail", TASKS - 2).await;
    for _ in 0..TASKS {
        let lease = healthy.lease().await;
        client.settle(&lease.id, "ack", json!({})).await.expect(200);
    }
    assert_eq!(client.count("mail", "succeeded").await, TASKS as u64);
    assert_eq!(hung.next().await, None, "the stream must end");
    wait::until("the session to end", async || client.get("/v1/workers/hung").await.status == 404)
        .await;
}

#[tokio::test]
async fn a_stream_repeats_a_lease_with_the_time_limit_that_has_not_begun() {
    let cluster = Cluster::start(1).await;
    let client = cluster.client(1);
    client.put_queue("q", json!({"time_limit_ms": 60_000, "lease_ms": 600_000})).await;
    let settings = json!({"queues": ["q"], "slots": 1, "session_ms": 600_000});
    client.put("/v1/workers/w", settings).await.expect(201);
    client.enqueue_many("q", 1).await;
    let dequeue = json!({"worker": "w", "ahead": true});
    let leased = client.post("/v1/queues/q/dequeue", dequeue).await.expect(200);
    let lease = &leased["tasks"][0]["lease"];
    assert_eq!(lease["time_limit_ms"], 60_000);
    let repeated = async || open_stream(&client, "w", LINES).await.next().await.expect("a task");
    assert_eq!(&repeated().await["lease"], lease);
    let id = lease["id"].as_str().expect("a lease has an id");
    client.settle(id, "extend", json!({"running_ms": 0})).await.expect(200);
    assert_eq!(repeated().await["lease"].get("time_limit_ms"), None);
}
