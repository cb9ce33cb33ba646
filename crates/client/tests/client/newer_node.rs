//! Tests of requests, streams and workers against a node that sends unknown fields and values.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use ferry_api::{AckRequest, Code, TaskChange, TaskState, WorkerSettings};
use ferry_client::worker::{Event, Outcome, Worker};
use ferry_client::{Client, Error};
use ferry_types::{LogIndex, TaskId};
use serde_json::{Value, json};
use tokio::sync::Notify;

use crate::fake_server::{FakeServer, Reply};

const AT: &str = "2026-01-31T12:00:00.000Z";

/// Returns a task whose lease of 30 ms has to be extended at once.
fn task() -> Value {
    json!({"id": "t1", "queue": "mail", "state": "future", "priority": 4, "attempt": 1,
        "enqueued_at": AT, "index": 1, "payload": 1, "retry": {"future": 1},
        "lease": {"id": "l1.1", "token": 1, "attempt": 1, "expires_at": "2026-01-31T12:00:00.030Z"}})
}

fn ok(json: &Value) -> Reply {
    Reply::Json(200, json.to_string())
}

fn unknown_problem(status: u16) -> Reply {
    let problem = json!({"type": "urn:ferry:problem:future", "title": "future", "status": status,
        "detail": "rejected by the test", "code": "future", "state": "future"});
    Reply::Json(status, problem.to_string())
}

fn client(server: &FakeServer) -> Client {
    Client::builder().server(&server.url).build().expect("the URL is valid")
}

fn worker(server: &FakeServer) -> Worker {
    Worker::new(client(server), vec!["mail".parse().expect("valid")]).prefetch(0)
}

fn count(server: &FakeServer, line: &str) -> usize {
    server.seen().iter().filter(|seen| seen.line == line).count()
}

#[tokio::test]
async fn unknown_parts_of_a_response_are_kept_in_its_json() {
    let server = FakeServer::start(|_, _| ok(&task())).await;
    let request = client(&server).task(TaskId::new(1));
    let (read, json) = request.send_with_json().await.expect("the task is understood");
    assert_eq!(read.state, TaskState::Blocked);
    assert_eq!(json.get(), task().to_string());
}

#[tokio::test]
async fn an_unknown_code_of_a_client_error_is_a_rejection() {
    let server = FakeServer::start(|_, _| unknown_problem(409)).await;
    let error = client(&server).cancel(TaskId::new(1)).await.expect_err("a rejection");
    assert!(matches!(&error, Error::Refused(problem) if problem.code == Code::Unrecognized));
    assert_eq!(server.seen().len(), 1);
}

#[tokio::test]
async fn an_unknown_code_of_a_server_error_leaves_the_outcome_unknown() {
    let server = FakeServer::start(|_, _| unknown_problem(500)).await;
    let request = client(&server).cancel(TaskId::new(1)).timeout(Duration::from_millis(40));
    let error = request.await.expect_err("a failure");
    assert!(matches!(error, Error::Unknown { key: Some(_), .. }), "{error:?}");
}

#[tokio::test]
async fn the_assignment_stream_skips_unknown_items_but_not_invalid_tasks() {
    let mut invalid = task();
    invalid["attempt"] = json!("one");
    let lines = format!("{}\n[1]\n\n{}\n{invalid}\n", json!({"revoked": "l1.1"}), task());
    let server = FakeServer::start(move |_, _| Reply::Json(200, lines.clone())).await;
    let name = "w".parse().expect("valid");
    let mut stream = client(&server).assignments(&name).await.expect("the stream opens");
    let task = stream.next().await.expect("the stream continues").expect("a task");
    assert_eq!(task.id, TaskId::new(1));
    stream.next().await.expect_err("the task is invalid");
}

#[tokio::test]
async fn the_event_stream_skips_unknown_events_and_changes() {
    let other = json!({"queue": "mail", "change": "paused"});
    let change =
        json!({"task": "t1", "queue": "mail", "change": "future", "state": "future", "attempt": 0});
    let data = [
        json!({"future": 1}),
        json!({"index": 3, "at": AT, "changes": [other]}),
        json!({"index": 4, "at": AT, "changes": [other, change]}),
        json!({"future": 2}),
    ];
    let mut text = "event: future\nid: x\ndata: not JSON\ndata: at all\n\n".to_owned();
    text.extend((2..).zip(&data).map(|(id, data)| format!("id: {id}\ndata: {data}\n\n")));
    let server = FakeServer::start(move |_, _| Reply::Json(200, text.clone())).await;

    let mut events = client(&server).events(None, None).await.expect("the stream opens");
    let event = events.next().await.expect("the stream continues").expect("an event");
    let changes = event.changes.iter().map(|change| change.change);
    assert_eq!(Vec::from_iter(changes), [TaskChange::Changed]);
    assert_eq!(events.last_index(), Some(LogIndex::new(4)));
    assert_eq!(events.next().await.expect("the stream ends"), None);
    assert_eq!(events.last_index(), Some(LogIndex::new(5)));

    let mut events = client(&server).events(None, None).await.expect("the stream opens");
    for (index, data) in (2..).zip(data) {
        let json = events.next_json().await.expect("the stream continues").expect("an event");
        assert_eq!(json.get(), data.to_string());
        assert_eq!(events.last_index(), Some(LogIndex::new(index)));
    }
}

#[tokio::test]
async fn unknown_codes_stop_neither_a_worker_nor_its_handler() {
    let (extended, acked) = (Arc::new(Notify::new()), Arc::new(Notify::new()));
    let (on_extend, on_ack) = (extended.clone(), acked.clone());
    let server = FakeServer::start(move |number, request| match number {
        0 => unknown_problem(409),
        1 => ok(&json!({"tasks": [task()]})),
        _ if request.line.ends_with("/extend") => {
            if number > 2 {
                on_extend.notify_one();
            }
            unknown_problem(429)
        }
        _ => {
            if request.body.contains(r#""ack""#) {
                on_ack.notify_one();
            }
            ok(&json!({"tasks": []}))
        }
    })
    .await;
    let handler = move |_| {
        let extended = extended.clone();
        async move {
            extended.notified().await;
            Outcome::Done(AckRequest::default())
        }
    };
    let worker = worker(&server).listener(|event| assert!(!matches!(event, Event::LeaseLost(_))));
    worker.run(handler, acked.notified()).await.expect("the worker runs until it is stopped");
}

#[tokio::test]
async fn a_queue_with_unfinished_tasks_in_an_unknown_state_is_not_empty() {
    let surveys = AtomicUsize::new(0);
    let server = FakeServer::start(move |_, request| {
        if request.line != "GET /v1/queues/mail" {
            return ok(&json!({"tasks": []}));
        }
        let bytes = if surveys.fetch_add(1, Ordering::Relaxed) == 0 { 10 } else { 0 };
        ok(&json!({"queue": "mail", "settings": {}, "counts": {"future": 1}, "bytes": bytes}))
    })
    .await;
    let worker = worker(&server).until_empty();
    let run = worker.run(|_| async { Outcome::Released }, std::future::pending());
    run.await.expect("the worker stops");
    assert_eq!(count(&server, "GET /v1/queues/mail"), 2);
}

#[tokio::test]
async fn a_registered_worker_dequeues_under_an_unknown_policy_and_can_stop() {
    let settled = Arc::new(Notify::new());
    let on_settle = settled.clone();
    let server = FakeServer::start(move |_, request| match request.line.as_str() {
        "GET /v1/queues/mail" => ok(&json!({"queue": "mail", "counts": {}, "bytes": 0,
            "settings": {"assign": {"future": 1}, "future": 1}})),
        "GET /v1/workers/w/assignments" => Reply::Hang,
        "POST /v1/dequeue" => ok(&json!({"tasks": [task()]})),
        "POST /v1/leases/settle" => {
            on_settle.notify_one();
            unknown_problem(409)
        }
        _ => ok(&json!({"worker": "w", "session": 7, "queues": [], "slots": 1,
            "session_ms": 10_000, "draining": false, "load": {"slots": 0}})),
    })
    .await;
    let worker = worker(&server).registered("w".parse().expect("valid"), WorkerSettings::default());
    let run = worker.run(|_| async { Outcome::Released }, settled.notified());
    run.await.expect("the worker stops");
    assert_eq!(count(&server, "POST /v1/leases/settle"), 1);
}

#[tokio::test]
async fn the_unknown_settings_of_a_queue_are_written_back() {
    let queue = json!({"queue": "mail", "settings": {"future": 7}, "counts": {}, "bytes": 0});
    let server = FakeServer::start(move |_, _| ok(&queue)).await;
    let (client, name) = (client(&server), "mail".parse().expect("valid"));
    let settings = client.queue(&name).await.expect("the queue is understood").settings;
    client.put_queue(&name, &settings).await.expect("the queue is understood");
    assert!(server.seen()[1].body.contains(r#""future":7"#));
}
