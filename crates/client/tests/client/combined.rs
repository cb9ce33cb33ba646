//! Concurrent writes share requests, but not their outcomes.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use ferry_api::{AckRequest, Code, NewTask, Problem, Settled, WritesRequest};
use ferry_client::{Client, Error, Request};
use ferry_types::limits::ENTRY_BYTES_MAX;
use serde_json::{Value, json};
use tokio::task::JoinSet;

use crate::fake_server::{FakeServer, Reply, dead_url};

fn client(server: &FakeServer) -> Client {
    Client::builder().server(&server.url).build().expect("the URL is valid")
}

fn ack(client: &Client, task: u64) -> Request<Settled> {
    client.ack(format!("l{task}.1").parse().expect("the id is valid"), &AckRequest::default())
}

fn settled(task: &str) -> Value {
    json!({"task": task, "state": "succeeded", "attempt": 1})
}

#[tokio::test]
async fn concurrent_writes_share_a_request_and_keep_their_keys_in_a_retry() {
    let server = FakeServer::start(|number, _| {
        let lost = json!({"status": 409, "body": Problem::new(Code::LeaseLost, "too late")});
        let results = json!({"results": [{"status": 200, "body": settled("t1")}, lost]});
        if number == 0 { Reply::Close } else { Reply::Json(200, results.to_string()) }
    });
    let server = server.await;
    // The second URL is tried without a pause.
    let client = Client::builder().servers([&server.url; 2]).build().expect("the URL is valid");
    let (first, second) = tokio::join!(biased; ack(&client, 1).send(), ack(&client, 2).send());
    assert_eq!(first.expect("the first write is accepted").task.get(), 1);
    assert!(matches!(second, Err(Error::Refused(problem)) if problem.code == Code::LeaseLost));
    let [sent, repeated] = &server.seen()[..] else { panic!("{:?}", server.seen()) };
    assert_eq!((&*sent.line, &sent.key, &sent.body), ("POST /v1/writes", &None, &repeated.body));
    let WritesRequest { writes } = serde_json::from_str(&sent.body).expect("the body is valid");
    let prefix = writes[0].idempotency_key.strip_suffix("#0").expect("the keys are numbered");
    assert_eq!(writes[1].idempotency_key, format!("{prefix}#1"));
}

#[tokio::test]
async fn four_requests_wait_for_a_slow_node_and_further_writes_are_not_written() {
    let (received, mut is_received) = tokio::sync::mpsc::unbounded_channel();
    let server = FakeServer::start(move |_, _| {
        received.send(()).expect("the test is waiting");
        Reply::Hang
    });
    let server = server.await;
    let (client, mut hanging) = (client(&server), JoinSet::new());
    for task in 1..=4 {
        hanging.spawn(ack(&client, task).send());
        is_received.recv().await;
    }
    let fifth = ack(&client, 5).timeout(Duration::from_millis(10)).await;
    assert!(matches!(fifth, Err(Error::NotWritten { .. })), "{fifth:?}");
    assert_eq!(server.seen().len(), 4);
}

#[tokio::test]
async fn many_writes_are_divided_into_requests_that_fit_in_a_log_entry() {
    let (received, mut sizes) = tokio::sync::mpsc::unbounded_channel();
    let server = FakeServer::start(move |_, seen| {
        received.send(seen.body.len()).expect("the test is waiting");
        Reply::Hang
    });
    let server = server.await;
    let (client, mut hanging) = (client(&server), JoinSet::new());
    let (queue, payload) = ("mail".parse().expect("the name is valid"), "x".repeat(250));
    for _ in 0..3_000 {
        let task = NewTask::json(ferry_api::raw_json(&payload).expect("a string is JSON"));
        hanging.spawn(client.enqueue(&queue, task).send());
    }
    for _ in 0..4 {
        let bytes = sizes.recv().await.expect("the server is running");
        assert!(bytes <= ENTRY_BYTES_MAX, "a request has {bytes} bytes");
    }
}

#[tokio::test]
async fn an_unknown_outcome_names_the_key_that_was_sent() {
    let server = FakeServer::start(|_, _| Reply::Close).await;
    let client = client(&server);
    let once = |task| ack(&client, task).timeout(Duration::from_millis(40));
    let own = once(1).key("own".parse().expect("the key is valid"));
    let (own, generated) = tokio::join!(biased; own.send(), once(2).send());
    let key = |outcome| match outcome {
        Err(Error::Unknown { key: Some(key), .. }) => key.to_string(),
        other => panic!("{other:?}"),
    };
    let sent = serde_json::from_str(&server.seen()[0].body);
    let WritesRequest { writes } = sent.expect("the body is valid");
    let sent: Vec<_> = writes.into_iter().map(|write| write.idempotency_key).collect();
    assert_eq!(sent, [key(own), key(generated)]);
    assert_eq!(sent[0], "own");
}

#[tokio::test]
async fn a_task_has_its_payload_although_the_node_does_not_repeat_it() {
    let task = json!({
        "id": "t1", "queue": "q", "state": "ready", "priority": 5, "attempt": 0,
        "enqueued_at": "2026-01-01T00:00:00.000Z", "index": 1,
    });
    let server = FakeServer::start(move |_, _| Reply::Json(201, task.to_string())).await;
    let (client, queue) = (client(&server), "q".parse().expect("the name is valid"));
    let enqueue = || client.enqueue(&queue, NewTask::bytes(b"abc"));
    assert_eq!(enqueue().await.expect("accepted").payload_bytes(), Some(b"abc".into()));
    enqueue().send_with_json().await.expect("accepted");
    let preferences: Vec<_> = server.seen().into_iter().map(|seen| seen.prefer).collect();
    assert_eq!(preferences, [Some("return=minimal".into()), None]);
}

#[tokio::test]
async fn writes_follow_the_leader() {
    let leader = Arc::new(AtomicU64::new(2));
    let start = |id| {
        let leader = leader.clone();
        FakeServer::start(move |_, request| match request.line.as_str() {
            "GET /livez" => Reply::FromNode(id, "{}".into()),
            _ => Reply::FromNode(leader.load(Ordering::Relaxed), settled("t1").to_string()),
        })
    };
    let nodes = [start(1).await, start(2).await];
    let urls = [nodes[0].url.clone(), dead_url().await, nodes[1].url.clone()];
    let client = Client::builder().servers(urls).build().expect("the URLs are valid");
    for (id, node) in [(2, &nodes[1]), (1, &nodes[0])] {
        leader.store(id, Ordering::Relaxed);
        let writes = || node.seen().iter().filter(|seen| seen.key.is_some()).count();
        let before = writes();
        let follow = async {
            while writes() < before + 100 {
                ack(&client, 1).await.expect("accepted");
            }
        };
        tokio::time::timeout(Duration::from_secs(30), follow).await.expect("the leader is found");
    }
    let probes = |node: &FakeServer| node.seen().iter().filter(|seen| seen.key.is_none()).count();
    assert_eq!(nodes.each_ref().map(probes), [2, 2]);
}

#[tokio::test]
async fn missing_results_make_all_outcomes_unknown() {
    let results = json!({"results": [{"status": 200, "body": settled("t1")}]});
    let server = FakeServer::start(move |_, _| Reply::Json(200, results.to_string())).await;
    let client = client(&server);
    let once = |task| ack(&client, task).timeout(Duration::ZERO).send();
    let outcomes = tokio::join!(once(1), once(2));
    assert!(matches!(outcomes, (Err(Error::Unknown { .. }), Err(Error::Unknown { .. }))));
}

#[tokio::test]
async fn forbidden_writes_are_repeated_with_a_new_api_key() {
    let server = FakeServer::start(|_, request| {
        let result = match request.authorization.as_ref().is_some_and(|key| key.contains("new")) {
            true => json!({"status": 200, "body": settled("t1")}),
            false => json!({"status": 403, "body": Problem::new(Code::Forbidden, "old key")}),
        };
        Reply::Json(200, json!({"results": [result, result]}).to_string())
    });
    let server = server.await;
    let file = tempfile::NamedTempFile::new().expect("the temporary folder is writable");
    std::fs::write(&file, "old".repeat(12)).expect("the file is writable");
    let client = Client::builder().server(&server.url).api_key_file(file.path()).build();
    let client = client.expect("the settings are valid");
    std::fs::write(&file, "new".repeat(12)).expect("the file is writable");
    tokio::try_join!(ack(&client, 1).send(), ack(&client, 2).send()).expect("the new key is used");
}

#[tokio::test]
async fn combined_writes_stay_unknown_if_their_retry_lacks_a_permission() {
    let retries: [fn() -> Reply; 2] = [
        || Reply::problem(Code::Unauthorized),
        || {
            let result = json!({"status": 403, "body": Problem::new(Code::Forbidden, "changed")});
            Reply::Json(200, json!({"results": [result, result]}).to_string())
        },
    ];
    for retry in retries {
        let script = move |number, _: &_| if number == 0 { Reply::Close } else { retry() };
        let server = FakeServer::start(script).await;
        // The second URL is tried without a pause.
        let client = Client::builder().servers([&server.url; 2]).build().expect("the URL is valid");
        let outcomes = tokio::join!(ack(&client, 1).send(), ack(&client, 2).send());
        let are_unknown =
            matches!(outcomes, (Err(Error::Unknown { .. }), Err(Error::Unknown { .. })));
        assert!(are_unknown, "{outcomes:?}");
        assert!(server.seen().iter().all(|seen| seen.line == "POST /v1/writes"));
    }
}
