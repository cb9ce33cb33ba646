//! A leader that hangs is replaced, and does no harm when it resumes.

use std::time::Duration;

use ferry_tests::check::{self, Minimum};
use ferry_tests::{Client, Cluster, FaultKind, Workload, wait};
use serde_json::json;
use tokio::task::{JoinHandle, JoinSet};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_hanging_leader_is_replaced_and_no_task_is_lost() {
    let _alone = ferry_tests::alone();
    let mut cluster = Cluster::start(3).await;
    let leader = cluster.leader().await;
    let load = Workload::new(&cluster, "mail").only_at(&cluster.others(leader));
    let mut load = load.producers(8).workers(8).start();
    load.wait_for_enqueues(200).await;
    let from = load.history().now();
    load.history().fault_begins(FaultKind::Frozen, leader);
    cluster.node(leader).pause();
    cluster.leader_other_than(leader).await;
    load.wait_for_enqueues(300).await;
    let gap = load.history().longest_write_gap(from, load.history().now());
    println!("gap {gap:?}");
    cluster.node(leader).resume();
    cluster.wait_ready(leader).await;
    load.history().fault_ends(leader);
    load.wait_for_enqueues(200).await;

    let tasks = load.finish(&cluster).await;
    let minimum = Minimum { enqueues: 700, acks: 700, faults: (FaultKind::Frozen, 1) };
    check::drained(load.history(), &tasks, minimum);
    check::only_faulty_nodes_fail(load.history());
    assert!(gap < Duration::from_secs(3), "no write for {gap:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_resumed_leader_neither_grants_nor_expires_leases() {
    let mut cluster = Cluster::start(3).await;
    let leader = cluster.leader().await;
    let survivor = cluster.client(cluster.others(leader)[0]);
    let expiring = survivor.enqueue("mail", json!({"payload": "its lease expires"})).await;
    survivor.dequeue_one("mail", 1_000).await;
    survivor.put_queue("idle", json!({})).await;

    cluster.node(leader).pause();
    // The kernel accepts these requests, so the paused leader reads them when it resumes.
    let late = [
        late_dequeue(cluster.client(leader), "mail"),
        late_dequeue(cluster.client(leader), "idle"),
    ];
    cluster.leader_other_than(leader).await;
    let leased = survivor.dequeue_one("mail", 60_000).await;
    assert_eq!((leased.task.as_str(), leased.attempt), (expiring.as_str(), 2));
    survivor.enqueue("idle", json!({"payload": "for the new leader"})).await;
    let idle = survivor.dequeue_one("idle", 60_000).await;

    cluster.node(leader).resume();
    for dequeue in late {
        dequeue.await.expect("a late client does not panic");
    }
    cluster.wait_ready(leader).await;
    wait::holds("the new leases", Duration::from_secs(3), async || {
        for lease in [&leased, &idle] {
            let task = survivor.task(&lease.task).await;
            if task["lease"]["id"] != lease.id.as_str() || task["state"] != "leased" {
                return Err(task.to_string());
            }
        }
        Ok(())
    })
    .await;
    survivor.settle(&leased.id, "ack", json!({})).await.expect(200);
    survivor.settle(&idle.id, "ack", json!({})).await.expect(200);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_resumed_leader_does_not_serve_outdated_reads() {
    let mut cluster = Cluster::start(3).await;
    let leader = cluster.leader().await;
    let survivor = cluster.client(cluster.others(leader)[0]);
    let id = survivor.enqueue("mail", json!({"payload": 1})).await;
    let lease = survivor.dequeue_one("mail", 600_000).await;
    cluster.node(leader).pause();
    cluster.leader_other_than(leader).await;
    survivor.settle(&lease.id, "ack", json!({})).await.expect(200);

    // Reads that begin after the ack must see it.
    let mut late = JoinSet::new();
    for suffix in ["", "?forward=false"].repeat(4) {
        let (client, path) = (cluster.client(leader), format!("/v1/tasks/{id}{suffix}"));
        late.spawn(async move {
            let request = client.request("GET", &path).timeout(Duration::from_secs(30));
            request.attempt().await
        });
    }
    cluster.node(leader).resume();
    let mut answered = 0;
    while let Some(read) = late.join_next().await {
        let read = read.expect("a late client does not panic");
        if let Ok(answer) = read
            && answer.status == 200
        {
            assert_eq!(answer.body["state"], "succeeded", "the read is outdated");
            answered += 1;
        }
    }
    assert!(answered > 0, "no read was answered");
}

/// Sends a dequeue to a paused node. The node may reject it or not answer, but it must not return a
/// task.
fn late_dequeue(client: Client, queue: &'static str) -> JoinHandle<()> {
    tokio::spawn(async move {
        let path = format!("/v1/queues/{queue}/dequeue");
        let request = client.request("POST", &path).json(&json!({"max": 1, "worker": "late"}));
        let answer = request.timeout(Duration::from_secs(30)).attempt().await;
        if let Ok(answer) = answer
            && answer.status == 200
        {
            assert_eq!(answer.body["tasks"], json!([]), "the late client got a task");
        }
    })
}
