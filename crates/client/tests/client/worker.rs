//! Tests of an unregistered worker against a server that has a few tasks.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use crate::fake_server::{FakeServer, Reply, Seen};
use ferry_api::{AckRequest, Code, DequeueRequest, SettledItem};
use ferry_client::worker::{Event, Outcome, RunningTask, Worker};
use ferry_client::{Client, Error};
use serde_json::json;
use tokio::sync::Notify;

pub(crate) fn client(server: &FakeServer) -> Client {
    Client::builder().server(&server.url).build().expect("the URL is valid")
}

pub(crate) fn worker(server: &FakeServer) -> Worker {
    let queues = vec!["mail".parse().expect("valid")];
    Worker::new(client(server), queues).prefetch(0).wait(Duration::from_millis(20))
}

/// Returns a leased task with this lease duration.
pub(crate) fn leased(number: usize, lease_ms: u64) -> serde_json::Value {
    let at = |millis| ferry_types::Timestamp::from_millis(1_000_000 + millis).to_string();
    json!({
        "id": format!("t{number}"), "queue": "mail", "state": "leased", "priority": 4,
        "attempt": 1, "enqueued_at": at(0), "started_at": at(0), "payload": number, "index": 1,
        "lease": { "id": format!("l{number}.1"), "token": 1, "attempt": 1,
            "expires_at": at(lease_ms) },
    })
}

/// Responds to a dequeue with these tasks and confirms its settlements.
fn dequeued(request: &Seen, tasks: &[serde_json::Value]) -> Reply {
    let request: DequeueRequest = serde_json::from_str(&request.body).expect("a dequeue");
    let settled = request.settle.iter().map(|item| SettledItem {
        lease: item.lease,
        status: 200,
        code: None,
        detail: None,
        task: Some(item.lease.task),
        state: None,
        attempt: Some(1),
        expires_at: None,
        cancelled: None,
    });
    let settled: Vec<SettledItem> = settled.collect();
    Reply::Json(200, json!({ "tasks": tasks, "settled": settled }).to_string())
}

pub(crate) fn queue(unfinished: usize) -> Reply {
    let document = json!({
        "queue": "mail", "settings": {}, "counts": { "ready": unfinished }, "bytes": 0, "rates": {},
    });
    Reply::Json(200, document.to_string())
}

#[tokio::test]
async fn tasks_are_settled_with_the_next_dequeue() {
    let dequeues = AtomicUsize::new(0);
    let server = FakeServer::start(move |_, request| {
        if request.line.starts_with("GET") {
            return queue(0);
        }
        match dequeues.fetch_add(1, Ordering::Relaxed) {
            number @ 0..=2 => dequeued(request, &[leased(number, 60_000)]),
            _ => dequeued(request, &[]),
        }
    });
    let server = server.await;
    let settled = Arc::new(Mutex::new(Vec::new()));
    let log = settled.clone();
    let worker = worker(&server).until_empty().listener(move |event| {
        if let Event::Settled(item) = event {
            log.lock().expect("no panic under the lock").push(item.lease.to_string());
        }
    });
    let handler = |task: RunningTask| async move {
        Outcome::Done(AckRequest { result: task.payload.clone(), ..AckRequest::default() })
    };
    worker.run(handler, std::future::pending()).await.expect("the queue becomes empty");
    assert_eq!(*settled.lock().expect("no panic"), ["l0.1", "l1.1", "l2.1"]);
    let lines: Vec<String> = server.seen().into_iter().map(|seen| seen.line).collect();
    let dequeue = "POST /v1/dequeue";
    assert_eq!(lines, [dequeue, dequeue, dequeue, dequeue, "GET /v1/queues/mail"]);
    assert!(server.seen()[1].body.contains(r#"{"lease":"l0.1","action":"ack","result":0}"#));
}

#[tokio::test]
async fn one_dequeue_settles_and_fills_all_slots() {
    let server = FakeServer::start(|number, request| match number {
        0 => dequeued(request, &(0..100).map(|task| leased(task, 60_000)).collect::<Vec<_>>()),
        1 => dequeued(request, &[]),
        _ => queue(0),
    });
    let server = server.await;
    let handler = |_| async { Outcome::Done(AckRequest::default()) };
    let run = worker(&server).concurrency(100).until_empty().run(handler, std::future::pending());
    run.await.expect("the queue becomes empty");
    let sizes = |seen: &Seen| {
        let request: DequeueRequest = serde_json::from_str(&seen.body).ok()?;
        Some((request.settle.len(), request.max))
    };
    assert_eq!(server.seen().iter().filter_map(sizes).collect::<Vec<_>>(), [(0, 100), (100, 100)]);
}

#[tokio::test]
async fn a_stopped_worker_settles_its_last_task() {
    let server = FakeServer::start(|_, request| {
        if request.line.ends_with("/settle") {
            return Reply::Json(200, r#"{"settled":[]}"#.to_owned());
        }
        dequeued(request, &[leased(7, 60_000)])
    });
    let server = server.await;
    let stop = Arc::new(Notify::new());
    let (started, stopped) = (stop.clone(), stop.clone());
    let handler = move |_| {
        started.notify_one();
        async {
            tokio::task::yield_now().await;
            Outcome::Done(AckRequest::default())
        }
    };
    worker(&server).run(handler, async move { stopped.notified().await }).await.expect("stopped");
    let last = server.seen().pop().expect("a request");
    assert_eq!(last.line, "POST /v1/leases/settle");
    assert!(last.body.contains(r#""lease":"l7.1""#), "{}", last.body);
}

#[tokio::test]
async fn leases_are_extended_while_the_handler_runs() {
    let extended = Arc::new(Notify::new());
    let notify = extended.clone();
    let server = FakeServer::start(move |_, request| {
        if request.line.ends_with("/extend") {
            notify.notify_one();
            let answer = json!({ "task": "t7", "state": "leased", "attempt": 1,
                "expires_at": "2026-01-02T03:04:05Z", "cancelled": false });
            return Reply::Json(200, answer.to_string());
        }
        if request.line.starts_with("GET") {
            return queue(0);
        }
        let settles = request.body.contains("l7.1");
        dequeued(request, if settles { vec![] } else { vec![leased(7, 90)] }.as_slice())
    });
    let server = server.await;
    let handler = move |task: RunningTask| {
        let extended = extended.clone();
        async move {
            task.progress(&40).expect("a number is valid");
            extended.notified().await;
            extended.notified().await;
            task.log("done");
            Outcome::Done(AckRequest::default())
        }
    };
    let run = worker(&server).until_empty().run(handler, std::future::pending());
    run.await.expect("the handler ends after two extensions");
    let extensions = server.seen().iter().filter(|seen| seen.line.ends_with("/extend")).count();
    assert!(extensions >= 2, "only {extensions}");
    let seen = server.seen();
    let reports = |report: &str| seen.iter().filter(|seen| seen.body.contains(report)).count();
    assert_eq!(reports(r#"{"report":{"progress":40}}"#), 1, "only a new report is sent");
    assert_eq!(reports(r#""report":{"progress":40,"log":["done"]}"#), 1, "the ack has a report");
}

#[tokio::test]
async fn the_end_of_a_time_limit_is_noticed_before_the_next_extension_is_due() {
    let requests = [0; 2].map(AtomicUsize::new);
    let server = FakeServer::start(move |_, request| {
        if request.line.starts_with("GET") {
            return queue(0);
        }
        let mut task = leased(7, 60_000);
        task["lease"]["time_limit_ms"] = json!(9_000);
        let is_extension = request.line.ends_with("/extend");
        let answer = json!({ "task": "t7", "state": "leased", "attempt": 1,
            "expires_at": leased(7, 9_500)["lease"]["expires_at"] });
        match (is_extension, requests[usize::from(is_extension)].fetch_add(1, Ordering::Relaxed)) {
            // The other task is a clock: its extension is due just before the fourth of this one.
            (false, 0) => dequeued(request, &[task, leased(8, 35_700)]),
            (false, _) => dequeued(request, &[]),
            // The third one, at the end of the limit, is just in time.
            (true, 0..3) => Reply::Json(200, answer.to_string()),
            (true, _) => Reply::problem(Code::LeaseLost),
        }
    });
    let server = server.await;
    let worker = worker(&server).concurrency(2).until_empty();
    worker.run(|_| std::future::pending(), std::future::pending()).await.expect("it goes on");
    let seen = server.seen();
    let extensions = seen.iter().filter(|seen| seen.line.ends_with("/extend"));
    let are_of_limited: Vec<_> = extensions.map(|seen| seen.line.contains("l7.1")).collect();
    assert_eq!(are_of_limited, [true, true, true, true, false]);
}

#[tokio::test]
async fn losing_the_lease_drops_the_handler() {
    let dequeues = AtomicUsize::new(0);
    let server = FakeServer::start(move |_, request| {
        if request.line.ends_with("/extend") {
            return Reply::problem(Code::LeaseLost);
        }
        if request.line.starts_with("GET") {
            return queue(0);
        }
        match dequeues.fetch_add(1, Ordering::Relaxed) {
            0 => dequeued(request, &[leased(7, 30)]),
            _ => dequeued(request, &[]),
        }
    });
    let server = server.await;
    let lost = Arc::new(AtomicUsize::new(0));
    let counter = lost.clone();
    let worker = worker(&server).until_empty().listener(move |event| {
        if let Event::LeaseLost(_) = event {
            counter.fetch_add(1, Ordering::Relaxed);
        }
    });
    let run = worker.run(|_| std::future::pending(), std::future::pending());
    run.await.expect("the queue becomes empty");
    assert_eq!(lost.load(Ordering::Relaxed), 1);
    assert!(
        server.seen().iter().all(|seen| !seen.body.contains("l7.1")),
        "a lost lease was settled"
    );
}

#[tokio::test]
async fn a_rejected_dequeue_stops_the_worker() {
    let server = FakeServer::start(|_, _| Reply::problem(Code::Forbidden)).await;
    let handler = |_| async { Outcome::Released };
    let error = worker(&server).concurrency(4).run(handler, std::future::pending()).await;
    let Err(Error::Refused(problem)) = error else { panic!("{error:?}") };
    assert_eq!(problem.code, Code::Forbidden);
}

#[tokio::test]
async fn a_worker_waits_for_its_queue_to_be_created() {
    let server = FakeServer::start(|number, request| match number {
        0 => Reply::problem(Code::QueueNotFound),
        1 => dequeued(request, &[leased(7, 60_000)]),
        _ => Reply::Json(200, r#"{"tasks":[],"settled":[]}"#.to_owned()),
    });
    let server = server.await;
    let started = Arc::new(Notify::new());
    let notify = started.clone();
    let handler = move |_| {
        notify.notify_one();
        async { Outcome::Released }
    };
    worker(&server).run(handler, started.notified()).await.expect("the queue exists later");
}

#[tokio::test]
async fn a_worker_that_may_not_count_its_tasks_does_not_wait_for_an_empty_queue() {
    let server = FakeServer::start(|_, request| match request.line.starts_with("GET") {
        true => Reply::problem(Code::Forbidden),
        false => dequeued(request, &[]),
    });
    let server = server.await;
    let handler = |_| async { Outcome::Released };
    let error = worker(&server).until_empty().run(handler, std::future::pending()).await;
    assert!(matches!(error, Err(Error::Refused(_))), "{error:?}");
}

#[tokio::test]
async fn temporary_failures_are_reported_and_retried() {
    let dequeues = AtomicUsize::new(0);
    let server = FakeServer::start(move |_, request| {
        if request.line.starts_with("GET") {
            return queue(0);
        }
        match dequeues.fetch_add(1, Ordering::Relaxed) {
            0 => Reply::problem(Code::NoLeader),
            _ => dequeued(request, &[]),
        }
    });
    let server = server.await;
    let client = Client::builder().server(&server.url).timeout(Duration::ZERO);
    let queues = vec!["mail".parse().expect("valid")];
    let retries = Arc::new(AtomicUsize::new(0));
    let counter = retries.clone();
    let worker = Worker::new(client.build().expect("valid"), queues).until_empty();
    let worker = worker.listener(move |event| {
        if let Event::Retrying(_) = event {
            counter.fetch_add(1, Ordering::Relaxed);
        }
    });
    let handler = |_| async { Outcome::Released };
    worker.run(handler, std::future::pending()).await.expect("the cluster recovers");
    assert_eq!(retries.load(Ordering::Relaxed), 1);
}
