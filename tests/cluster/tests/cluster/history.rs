//! Each node records time series of the queues and of the elections.

use ferry_tests::{Client, Cluster, ferry, wait};
use serde_json::{Value, json};

const QUEUE: &str = "/v1/queues/mail/history";

/// Returns the known values of a series, for example `/events/enqueued`.
fn known(history: &Value, series: &str) -> Vec<u64> {
    let values = history.pointer(series).and_then(Value::as_array).expect("the series exists");
    assert_eq!(values.len(), 360);
    values.iter().filter_map(Value::as_u64).collect()
}

/// Waits until the node has recorded this number of leases, and returns its history of the queue.
async fn history_after(client: &Client, leases: u64) -> Value {
    wait::for_value("the leases to be recorded", wait::TIMEOUT, async || {
        let history = client.get(QUEUE).await.expect(200);
        let sum = known(&history, "/events/started").iter().sum::<u64>();
        (sum == leases).then_some(history)
    })
    .await
}

#[tokio::test]
async fn surviving_nodes_record_all_tasks_and_the_election() {
    let mut cluster = Cluster::start(3).await;
    let leader = cluster.leader().await;
    let survivors = cluster.others(leader);
    let client = cluster.client(survivors[0]);
    client.put_queue("mail", json!({"max_attempts": 1})).await;
    for id in &survivors {
        let client = cluster.client(*id);
        wait::until("the first values", async || {
            let history = client.get("/v1/history").await.expect(200);
            !known(&history, "/tasks/ready").is_empty()
        })
        .await;
    }

    client.enqueue_many("mail", 50).await;
    for lease in client.dequeue("mail", json!({"max": 20})).await {
        client.settle(&lease.id, "ack", json!({})).await.expect(200);
    }
    cluster.node(leader).kill();
    let next = cluster.leader_other_than(leader).await;
    for lease in client.dequeue("mail", json!({"max": 15})).await {
        client.settle(&lease.id, "ack", json!({})).await.expect(200);
    }
    let failed = client.dequeue_one("mail", 60_000).await;
    client.settle(&failed.id, "nack", json!({"error": "no mailbox"})).await.expect(200);
    client.dequeue_one("mail", 60_000).await;

    cluster.restart(leader).await;

    let mut interruptions = Vec::new();
    for id in survivors {
        let history = history_after(&cluster.client(id), 37).await;
        let sum = |series: &str| known(&history, series).iter().sum::<u64>();
        let last = |series: &str| known(&history, series).last().copied();
        let events = ["enqueued", "started", "completed", "failed", "dead"];
        let sums = events.map(|event| sum(&format!("/events/{event}")));
        assert_eq!(sums, [50, 37, 35, 1, 1], "{history}");
        let states = ["ready", "leased", "dead"].map(|state| last(&format!("/tasks/{state}")));
        assert_eq!(states, [Some(13), Some(1), Some(1)], "{history}");
        assert!(last("/waits/oldest_ready_ms") > Some(0), "{history}");
        let elections = history["elections"].as_array().expect("the elections are a list");
        assert_eq!(elections.last().map(|election| &election["leader"]), Some(&json!(next)));
        interruptions.extend(elections.iter().filter_map(|it| it["without_leader_ms"].as_u64()));
        let all = cluster.client(id).get("/v1/history").await.expect(200);
        assert_eq!(known(&all, "/events/enqueued").iter().sum::<u64>(), 50);
        assert!(known(&all, "/fsyncs/p99_us").iter().any(|micros| *micros > 0));
    }
    wait::until("the restarted node to record events", async || {
        let history = cluster.client(leader).get("/v1/history").await.expect(200);
        let enqueued = known(&history, "/events/enqueued");
        assert_eq!(enqueued.iter().sum::<u64>(), 0, "events of the log were counted again");
        !enqueued.is_empty()
    })
    .await;
    assert!(!interruptions.is_empty(), "no node has measured the time without a leader");
    assert_eq!(client.metric("ferry_queue_completed_total").await, 35.0);
    assert!(client.metric("ferry_queue_oldest_ready_seconds").await > 0.0);
    let text = ferry(client.base(), &["history", "mail"], "").ok().stdout;
    assert!(text.contains("completed") && text.contains('█') && text.contains('▲'), "{text}");
    println!("{text}");
}

#[tokio::test]
async fn invalid_requests_for_the_history_are_rejected() {
    let cluster = Cluster::start(1).await;
    let client = cluster.client(1);
    client.get(QUEUE).await.expect_problem(404, "queue_not_found");
    client.get("/v1/history?step=5s").await.expect_problem(400, "invalid_argument");
    client.get("/v1/history?queue=mail").await.expect_problem(400, "unknown_field");
    let day = client.get("/v1/history?step=1m").await.expect(200);
    assert_eq!(day["events"]["dead"].as_array().map(Vec::len), Some(1_440));
}
