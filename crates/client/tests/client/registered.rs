//! Tests of the connections of a registered worker.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use ferry_api::{Code, WorkerSettings};
use ferry_client::Client;
use ferry_client::tasks::BoxError;
use ferry_client::worker::{Event, Outcome, Worker};
use serde_json::json;
use tokio::runtime::Builder;
use tokio::sync::Notify;

use crate::fake_server::{FakeServer, Reply, Seen};

/// Responds as a cluster does to a registered worker, but closes its stream immediately.
fn respond(request: &Seen) -> Reply {
    let worker = json!({"worker": "w", "session": 7, "queues": ["mail"], "slots": 1,
        "session_ms": 10_000, "draining": false, "load": {"slots": 0}, "leases": []});
    let queue = json!({"queue": "mail", "settings": {"assign": "best_fit"}, "counts": {},
        "bytes": 0, "rates": {}});
    match request.line.as_str() {
        "GET /v1/queues/mail" => Reply::Json(200, queue.to_string()),
        "GET /v1/workers/w/assignments" => Reply::Json(200, String::new()),
        "DELETE /v1/workers/w" => Reply::Json(204, String::new()),
        "POST /v1/workers/w/heartbeat" => Reply::problem(Code::WorkerNotFound),
        _ => Reply::Json(200, worker.to_string()),
    }
}

fn lines(server: &FakeServer, line: &str) -> usize {
    server.seen().iter().filter(|seen| seen.line == line).count()
}

#[tokio::test]
async fn short_connections_are_reported_as_a_name_conflict() {
    let server = FakeServer::start(|_, request| respond(request)).await;
    let client = Client::builder().server(&server.url).build().expect("the URL is valid");
    let (reported, count) = (Arc::new(Notify::new()), Arc::new(AtomicUsize::new(0)));
    let (notify, counter) = (reported.clone(), count.clone());
    let queues = vec!["mail".parse().expect("valid")];
    let worker = Worker::new(client, queues)
        .registered("w".parse().expect("valid"), WorkerSettings::default())
        .listener(move |event| {
            if let Event::NameConflict(name) = event {
                assert_eq!(name.as_str(), "w");
                counter.fetch_add(1, Ordering::Relaxed);
                notify.notify_one();
            }
        });
    let run = worker.run(|_| async { Outcome::Released }, async move { reported.notified().await });
    run.await.expect("the worker stops");
    assert_eq!(count.load(Ordering::Relaxed), 1);
    assert_eq!(lines(&server, "GET /v1/workers/w/assignments"), 5);
    let first: Vec<String> = server.seen().into_iter().map(|seen| seen.line).take(4).collect();
    let expected = [
        "GET /v1/workers/w",
        "GET /v1/queues/mail",
        "PUT /v1/workers/w",
        "GET /v1/workers/w/assignments",
    ];
    assert_eq!(first, expected, "the worker registers before it opens the stream");
    assert_eq!(lines(&server, "DELETE /v1/workers/w"), 1);
}

#[test]
fn a_heartbeat_needs_no_blocking_thread_of_the_runtime() -> Result<(), BoxError> {
    let runtime = Builder::new_current_thread().enable_all().max_blocking_threads(1).build()?;
    let (_busy, ended) = std::sync::mpsc::channel::<()>();
    runtime.spawn_blocking(move || ended.recv());
    runtime.block_on(async {
        let server = FakeServer::start(|_, request| respond(request)).await;
        let client = Client::builder().server(server.url.replace("127.0.0.1", "localhost"));
        let answer = client.build()?.heartbeat(&"w".parse()?).await;
        assert_eq!(lines(&server, "POST /v1/workers/w/heartbeat"), 1, "{answer:?}");
        Ok(())
    })
}
