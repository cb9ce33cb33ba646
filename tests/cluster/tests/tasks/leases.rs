//! A task has one lease at a time, and can only be settled with this lease.

use std::time::{Duration, Instant};

use ferry_tests::wait;
use ferry_tests::{Cluster, millis};
use serde_json::json;

#[tokio::test]
async fn a_repeated_ack_returns_the_same_answer() {
    let mut cluster = Cluster::start(3).await;
    let id = cluster.client(1).enqueue("mail", json!({"payload": 1})).await;
    let lease = cluster.client(2).dequeue_one("mail", 30_000).await;
    let first = cluster.client(3).settle(&lease.id, "ack", json!({"result": 42})).await.expect(200);
    assert_eq!(first["task"], id.as_str());
    assert_eq!((&first["state"], &first["attempt"]), (&json!("succeeded"), &json!(1)));
    for node in cluster.ids() {
        let client = cluster.client(node);
        let again = client.settle(&lease.id, "ack", json!({"result": 42})).await.expect(200);
        assert_eq!(again, first);
    }
    let client = cluster.kill_leader().await;
    let again = client.settle(&lease.id, "ack", json!({"result": 42})).await.expect(200);
    assert_eq!(again, first);
    assert_eq!(client.task(&id).await["result"], 42);
}

#[tokio::test]
async fn reports_survive_the_leader_and_the_end_of_the_task() {
    let mut cluster = Cluster::start(3).await;
    let client = cluster.client(1);
    let id = client.enqueue("mail", json!({"payload": 1})).await;
    let lease = client.dequeue_one("mail", 600_000).await;
    let report = json!({"progress": {"done": 3, "of": 7}, "log": ["one", "two"]});
    client.settle(&lease.id, "extend", json!({"report": report})).await.expect(200);
    let large = json!({"report": {"progress": "x".repeat(2_000)}});
    let problem = client.settle(&lease.id, "extend", large).await;
    assert_eq!(problem.expect_problem(400, "invalid_argument")["field"], "report.progress");

    let client = cluster.kill_leader().await;
    let running = client.task(&id).await["report"].clone();
    assert_eq!((&running["progress"], &running["log"]), (&report["progress"], &report["log"]));
    assert_eq!(running["attempt"], 1);
    client.settle(&lease.id, "extend", json!({})).await.expect(200);
    assert_eq!(client.task(&id).await["report"], running, "an extension without a report");

    let last = json!({"lease": lease.id, "action": "ack", "report": {"log": ["three"]}});
    client.post("/v1/leases/settle", json!({"settle": [last]})).await.expect(200);
    let task = client.task(&id).await;
    assert_eq!(task["state"], "succeeded");
    assert_eq!(task["report"]["log"], json!(["three"]));
    assert_eq!(task["report"]["progress"], json!(null), "the last report replaces the others");
}

#[tokio::test]
async fn a_stale_lease_is_rejected_and_changes_nothing() {
    let mut cluster = Cluster::start(3).await;
    let client = cluster.client(1);
    let id = client.enqueue("mail", json!({"payload": 1})).await;
    let stale = client.dequeue_one("mail", 300).await;
    let fresh = client.dequeue_one("mail", 600_000).await;
    assert!(fresh.token > stale.token);
    assert_eq!(fresh.attempt, 2);
    let client = cluster.kill_leader().await;
    for action in ["ack", "nack", "extend", "release"] {
        let problem = client.settle(&stale.id, action, json!({})).await;
        let problem = problem.expect_problem(409, "lease_lost");
        assert_eq!(problem["state"], "leased", "{action}");
        assert_eq!(problem["attempt"], 2, "{action}");
    }
    assert_eq!(client.state(&id).await, "leased");
    client.settle(&fresh.id, "ack", json!({})).await.expect(200);
    let problem = client.settle(&stale.id, "ack", json!({})).await;
    assert_eq!(problem.expect_problem(409, "lease_lost")["state"], "succeeded");
}

#[tokio::test]
async fn an_expired_lease_returns_the_task_and_cannot_be_settled() {
    let cluster = Cluster::start(1).await;
    let client = cluster.client(1);
    let id = client.enqueue("mail", json!({"payload": 1})).await;
    let lease = client.dequeue_one("mail", 200).await;
    client.wait_for_state(&id, "ready").await;
    client.settle(&lease.id, "ack", json!({})).await.expect_problem(409, "lease_lost");
}

#[tokio::test]
async fn a_task_is_delivered_again_soon_after_its_lease_expires() {
    let cluster = Cluster::start(3).await;
    let client = cluster.client(1);
    client.enqueue("mail", json!({"payload": 1})).await;
    let first = client.dequeue_one("mail", 500).await;
    let second = client.dequeue_one("mail", 1_000).await;
    let granted = second.expires_ms - 1_000;
    assert!(granted >= first.expires_ms, "the task was leased again before the deadline");
    let late = granted - first.expires_ms;
    assert!(late <= 1_000, "the task was leased again {late} ms after the deadline");
}

#[tokio::test]
async fn lost_workers_use_no_attempts_but_have_their_own_limit() {
    let mut cluster = Cluster::start(3).await;
    let mut client = cluster.client(1);
    let task = json!({"payload": 1, "max_attempts": 1, "max_lost_leases": 2});
    let id = client.enqueue("mail", task).await;
    client.dequeue_one("mail", 200).await;
    client.wait_for_state(&id, "ready").await;
    client = cluster.kill_leader().await;
    assert_eq!(client.task(&id).await["lost_leases"], 1);
    assert_eq!(client.dequeue_one("mail", 200).await.attempt, 2);
    client.wait_for_state(&id, "dead").await;
    assert_eq!(client.task(&id).await["lost_leases"], 2);
}

#[tokio::test]
async fn an_attempt_fails_at_its_time_limit() {
    let mut cluster = Cluster::start(3).await;
    let mut client = cluster.client(1);
    let task = json!({"payload": 1, "max_attempts": 1, "time_limit_ms": 2_000});
    let id = client.enqueue("mail", task).await;
    let lease = client.dequeue_one("mail", 60_000).await;
    client = cluster.kill_leader().await;
    let answer = wait::for_value("the lease to end", wait::TIMEOUT, async || {
        let answer = client.settle(&lease.id, "extend", json!({"lease_ms": 60_000})).await;
        (answer.status != 200).then_some(answer)
    });
    answer.await.expect_problem(409, "lease_lost");
    let task = client.task(&id).await;
    let ended = (&task["state"], &task["last_error"], task.get("lost_leases"));
    assert_eq!(ended, (&json!("dead"), &json!("time limit exceeded"), None));
}

#[tokio::test]
async fn a_lease_can_be_extended_any_number_of_times() {
    let cluster = Cluster::start(1).await;
    let client = cluster.client(1);
    let id = client.enqueue("mail", json!({"payload": 1})).await;
    let lease = client.dequeue_one("mail", 1_000).await;
    let mut last = lease.expires_ms;
    wait::holds("the lease", Duration::from_secs(3), async || {
        let answer = client.settle(&lease.id, "extend", json!({"lease_ms": 1_000})).await;
        if answer.status != 200 {
            return Err(answer.text);
        }
        let expires = millis(&answer.body["expires_at"]);
        if expires < last || answer.body["cancelled"] != false {
            return Err(format!("{} after {last}", answer.text));
        }
        last = expires;
        Ok(())
    })
    .await;
    assert_eq!(client.task(&id).await["attempt"], 1);
    let long =
        client.settle(&lease.id, "extend", json!({"lease_ms": 43_200_000})).await.expect(200);
    assert!(millis(&long["expires_at"]) > last + 43_000_000);
}

#[tokio::test]
async fn a_release_uses_no_attempt() {
    let cluster = Cluster::start(1).await;
    let client = cluster.client(1);
    let id = client.enqueue("mail", json!({"payload": 1, "max_attempts": 1})).await;
    for _ in 0..3 {
        let lease = client.dequeue_one("mail", 30_000).await;
        assert_eq!(lease.attempt, 1);
        let released = client.settle(&lease.id, "release", json!({})).await.expect(200);
        assert_eq!((&released["state"], &released["attempt"]), (&json!("ready"), &json!(0)));
    }
    assert_eq!(client.state(&id).await, "ready");
}

#[tokio::test]
async fn a_task_that_is_released_for_later_returns_under_the_next_leader() {
    let mut cluster = Cluster::start(3).await;
    let client = cluster.client(1);
    let id = client.enqueue("mail", json!({"payload": 1})).await;
    let lease = client.dequeue_one("mail", 600_000).await;
    let start = Instant::now();
    let released = client.settle(&lease.id, "release", json!({"delay_ms": 2_000})).await;
    let expected = json!({"task": id, "state": "scheduled", "attempt": 0});
    assert_eq!(released.expect(200), expected);
    let client = cluster.kill_leader().await;
    let lease = client.dequeue_one("mail", 600_000).await;
    assert!(start.elapsed() >= Duration::from_millis(1_500), "{:?}", start.elapsed());
    assert_eq!((lease.task, lease.attempt), (id, 1));
}

#[tokio::test]
async fn a_batch_of_settlements_is_answered_in_order() {
    let cluster = Cluster::start(1).await;
    let client = cluster.client(1);
    client.enqueue_many("mail", 4).await;
    let leases = client.dequeue("mail", json!({"max": 4, "lease_ms": 30_000})).await;
    let [one, two, three, four] = &leases[..] else {
        panic!("expected four leases, got {leases:?}")
    };
    let body = json!({"settle": [
        {"lease": one.id, "action": "ack", "result": "r"},
        {"lease": format!("{}9", two.id), "action": "ack"},
        {"lease": two.id, "action": "nack", "error": "no", "delay_ms": 0},
        {"lease": three.id, "action": "release"},
        {"lease": four.id, "action": "extend", "lease_ms": 60_000},
        {"lease": "l999999.1", "action": "ack"},
    ]});
    let answer = client.post("/v1/leases/settle", body).await.expect(200);
    let settled = answer["settled"].as_array().expect("the answer is a list");
    let statuses: Vec<_> = settled.iter().filter_map(|item| item["status"].as_u64()).collect();
    assert_eq!(statuses, [200, 409, 200, 200, 200, 404], "{answer}");
    assert_eq!(settled[1]["code"], "lease_lost");
    assert_eq!(settled[5]["code"], "lease_not_found");
    assert_eq!(settled[0]["lease"], one.id.as_str());
    assert!(settled[4]["expires_at"].is_string(), "{answer}");
    assert_eq!(client.count("mail", "succeeded").await, 1);
    assert_eq!(client.count("mail", "ready").await, 2);
    assert_eq!(client.count("mail", "leased").await, 1);
}

#[tokio::test]
async fn a_dequeue_can_settle_leases() {
    let cluster = Cluster::start(3).await;
    let client = cluster.client(2);
    client.enqueue_many("mail", 3).await;
    let mut settle = json!([]);
    for number in 0..3 {
        let body = json!({"max": 1, "worker": "w", "settle": settle});
        let answer = client.post("/v1/queues/mail/dequeue", body).await.expect(200);
        let task = &answer["tasks"][0];
        assert_eq!(task["payload"], number);
        if number > 0 {
            assert_eq!(answer["settled"][0]["status"], 200, "{answer}");
        }
        settle = json!([{"lease": task["lease"]["id"], "action": "ack"}]);
    }
    let body = json!({"max": 1, "wait_ms": 200, "settle": settle});
    let last = client.post("/v1/queues/mail/dequeue", body).await.expect(200);
    assert_eq!(last["tasks"], json!([]));
    assert_eq!(last["settled"][0]["status"], 200, "{last}");
    assert_eq!(client.count("mail", "succeeded").await, 3);
}
