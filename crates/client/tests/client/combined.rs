//! Concurrent writes share requests, but not their outcomes.

use std::time::Duration;

use ferry_api::{AckRequest, Code, Problem, Settled, WritesRequest};
use ferry_client::{Client, Error, Request};
use serde_json::{Value, json};

use crate::fake_server::{FakeServer, Reply};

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
    assert_ne!(writes[0].idempotency_key, writes[1].idempotency_key);
}

#[tokio::test]
async fn a_write_that_times_out_behind_another_is_not_written() {
    let (received, mut is_received) = tokio::sync::mpsc::unbounded_channel();
    let server = FakeServer::start(move |_, _| {
        received.send(()).expect("the test is waiting");
        Reply::Hang
    });
    let server = server.await;
    let client = client(&server);
    let _hanging = tokio::spawn(ack(&client, 1).send());
    is_received.recv().await;
    let second = ack(&client, 2).timeout(Duration::from_millis(10)).await;
    assert!(matches!(second, Err(Error::NotWritten { .. })), "{second:?}");
    assert_eq!(server.seen().len(), 1);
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
