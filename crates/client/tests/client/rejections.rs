//! Tests of a worker whose requests a node rejects because of a result, a report or a nack.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};

use ferry_api::{AckRequest, Code, NackRequest, WorkerSettings, raw_json};
use ferry_client::worker::{Outcome, RunningTask};
use serde_json::{Value, json};
use tokio::sync::Notify;

use crate::fake_server::{FakeServer, Reply, Seen};
use crate::worker::{leased, queue, worker};

/// Starts a node with four tasks that rejects each request with the text `invalid`. Returns it with
/// the settlements that it has accepted.
async fn strict_node() -> (FakeServer, Arc<Mutex<Vec<Value>>>) {
    let accepted = Arc::new(Mutex::new(Vec::new()));
    let (log, is_first) = (accepted.clone(), AtomicBool::new(true));
    let respond = move |line: &str, body: &Value| {
        if body.to_string().contains("invalid") {
            return Reply::problem(Code::MalformedJson);
        }
        let mut log = log.lock().expect("no panic under the lock");
        log.extend(body["settle"].as_array().into_iter().flatten().cloned());
        let response = match line {
            "GET /v1/queues/mail" => return queue(4 - log.len()),
            "GET /v1/workers/w/assignments" => return Reply::Hang,
            "POST /v1/workers/w/heartbeat" => return Reply::problem(Code::WorkerNotFound),
            "DELETE /v1/workers/w" => return Reply::Json(204, String::new()),
            "POST /v1/dequeue" if is_first.swap(false, Ordering::Relaxed) => {
                json!({"tasks": (1..=4).map(|task| leased(task, 60_000)).collect::<Vec<_>>()})
            }
            "POST /v1/dequeue" => json!({"tasks": []}),
            "POST /v1/leases/settle" => json!({"settled": []}),
            _ => json!({"worker": "w", "session": 7, "queues": ["mail"], "slots": 4,
                "session_ms": 10_000, "draining": false, "load": {"slots": 0}, "leases": []}),
        };
        Reply::Json(200, response.to_string())
    };
    let server = FakeServer::start(move |_, request: &Seen| {
        let body: Value = serde_json::from_str(&request.body).unwrap_or_default();
        let Some(writes) = body["writes"].as_array() else { return respond(&request.line, &body) };
        let result = |write: &Value| {
            let line = format!("POST {}", write["path"].as_str().expect("a write has a path"));
            let Reply::Json(status, body) = respond(&line, &write["body"]) else {
                panic!("{line} has no response")
            };
            json!({"status": status, "body": body.parse::<Value>().expect("the body is JSON")})
        };
        let results: Vec<_> = writes.iter().map(result).collect();
        Reply::Json(200, json!({"results": results}).to_string())
    });
    (server.await, accepted)
}

async fn handle(task: RunningTask) -> Outcome {
    let result = match task.id.to_string().as_str() {
        "t1" => "invalid".to_owned(),
        "t2" => "x".repeat(5 << 20),
        "t3" => {
            task.log("invalid");
            "three".to_owned()
        }
        _ => "four".to_owned(),
    };
    Outcome::Done(AckRequest { result: raw_json(&result).ok(), ..AckRequest::default() })
}

#[tokio::test]
async fn a_rejected_result_fails_only_its_own_task() {
    for is_registered in [false, true] {
        let (server, accepted) = strict_node().await;
        let mut worker = worker(&server).concurrency(4).until_empty();
        if is_registered {
            let settings = WorkerSettings { slots: 4, ..WorkerSettings::default() };
            worker = worker.registered("w".parse().expect("valid"), settings);
        }
        worker.run(handle, std::future::pending()).await.expect("the worker goes on");
        let mut accepted = accepted.lock().expect("no panic under the lock").clone();
        accepted.sort_by_key(|settlement| settlement["lease"].to_string());
        let dead =
            |lease, error| json!({"lease": lease, "action": "nack", "error": error, "dead": true});
        let too_large =
            "the result is too large: it has 5242882 bytes as JSON, and the limit is 1048576";
        let expected = [
            dead("l1.1", "the cluster rejected the result: rejected by the test"),
            dead("l2.1", too_large),
            json!({"lease": "l3.1", "action": "ack", "result": "three"}),
            json!({"lease": "l4.1", "action": "ack", "result": "four"}),
        ];
        assert_eq!(accepted, expected);
    }
}

#[tokio::test]
async fn a_rejected_report_does_not_end_the_lease() {
    let extended = Arc::new(Notify::new());
    let notify = extended.clone();
    let server = FakeServer::start(move |number, request| match number {
        0 => Reply::Json(200, json!({"tasks": [leased(7, 90)]}).to_string()),
        _ if request.body.contains("invalid") => Reply::problem(Code::MalformedJson),
        _ if request.line.ends_with("/extend") => {
            notify.notify_one();
            Reply::problem(Code::LeaseLost)
        }
        _ => queue(0),
    });
    let server = server.await;
    let handler = |task: RunningTask| {
        task.log("invalid");
        std::future::pending()
    };
    tokio::select! {
        biased;
        () = extended.notified() => {}
        ended = worker(&server).run(handler, std::future::pending()) => panic!("{ended:?}"),
    }
    let seen = server.seen();
    assert!(seen[1].body.contains("invalid") && seen[2].line.ends_with("/extend"));
}

#[tokio::test]
async fn a_rejected_nack_is_sent_without_its_options() {
    let server = FakeServer::start(|number, request| match request.line.as_str() {
        _ if number == 0 => Reply::Json(200, json!({"tasks": [leased(7, 60_000)]}).to_string()),
        _ if request.body.contains("delay_ms") => Reply::problem(Code::InvalidArgument),
        "POST /v1/dequeue" => Reply::Json(200, json!({"tasks": []}).to_string()),
        "POST /v1/leases/settle" => Reply::Json(200, json!({"settled": []}).to_string()),
        _ => queue(0),
    });
    let server = server.await;
    let handler = |_| async {
        let (error, min_delay_ms) = (Some("busy".into()), Some(u64::MAX));
        Outcome::Failed(NackRequest { error, min_delay_ms, ..NackRequest::default() })
    };
    let run = worker(&server).until_empty().run(handler, std::future::pending());
    run.await.expect("the worker goes on");
    let nack = r#"{"lease":"l7.1","action":"nack","error":"busy"}"#;
    assert!(server.seen().iter().any(|seen| seen.body.contains(nack)));
}
