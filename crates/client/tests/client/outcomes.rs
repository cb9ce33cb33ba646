//! Tests of retries and of the outcomes that the client reports.

use std::time::Duration;

use crate::fake_server::{FakeServer, Reply, dead_url};
use ferry_api::{AddNode, Code, NewTask, PageQuery, TasksQuery};
use ferry_client::{Cause, Client, Error};
use ferry_types::{NodeId, QueueName};

const TASK: &str = r#"{"id":"t7","queue":"mail","state":"ready","priority":4,"attempt":0,"enqueued_at":"2026-01-02T03:04:05.678Z","payload":1,"index":12}"#;

fn client(urls: &[&str]) -> Client {
    let builder = Client::builder().servers(urls.iter().copied());
    builder
        .timeout(Duration::from_millis(1_500))
        .try_timeout(Duration::from_millis(100))
        .build()
        .expect("the URLs are valid")
}

fn mail() -> QueueName {
    "mail".parse().expect("valid")
}

fn task() -> NewTask {
    NewTask::bytes(b"x")
}

#[tokio::test]
async fn a_dead_server_is_skipped() {
    let dead = dead_url().await;
    let server = FakeServer::start(|_, _| Reply::Json(201, TASK.to_owned())).await;
    let client = client(&[&dead, &server.url]);
    for _ in 0..2 {
        let task = client.enqueue(&mail(), task()).await.expect("the second server accepts it");
        assert_eq!(task.id.to_string(), "t7");
    }
    let seen = server.seen();
    assert_eq!(seen[0].line, "POST /v1/queues/mail/tasks");
    assert_ne!(seen[0].key, seen[1].key, "each write has a key of its own");
}

#[tokio::test]
async fn a_write_with_an_unknown_outcome_is_retried_with_the_same_key() {
    for fault in [|| Reply::Close, || Reply::problem(Code::OutcomeUnknown), || Reply::Hang] {
        let server = FakeServer::start(move |number, _| match number {
            0 => fault(),
            _ => Reply::Json(201, TASK.to_owned()),
        });
        let server = server.await;
        let client = Client::builder().server(&server.url).try_timeout(Duration::from_millis(50));
        let client = client.build().expect("valid");
        client.enqueue(&mail(), task()).await.expect("the retry succeeds");
        let seen = server.seen();
        assert_eq!(seen.len(), 2);
        assert!(seen[0].key.is_some());
        assert_eq!((&seen[0].key, &seen[0].body), (&seen[1].key, &seen[1].body));
    }
}

#[tokio::test]
async fn writes_that_no_node_accepted_are_reported_as_not_written() {
    for code in [Code::NoLeader, Code::ShuttingDown, Code::TooManyConnections] {
        let server = FakeServer::start(move |_, _| Reply::problem(code)).await;
        let error = client(&[&server.url]).enqueue(&mail(), task()).await.expect_err("rejected");
        let Error::NotWritten { cause: Cause::Problem { problem, .. } } = error else {
            panic!("{code}: {error:?}");
        };
        assert_eq!(problem.code, code);
        assert!(server.seen().len() > 1, "{code} was not retried");
    }
    let error = client(&[&dead_url().await]).enqueue(&mail(), task()).await.expect_err("dead");
    assert!(matches!(error, Error::NotWritten { cause: Cause::Unreachable { .. } }), "{error:?}");
}

#[tokio::test]
async fn requests_fail_early_if_no_server_accepts_a_connection() {
    let (first, second) = (dead_url().await, dead_url().await);
    let builder = Client::builder().servers([&first, &second]).timeout(Duration::from_secs(600));
    let client = builder.connect_timeout(Duration::from_millis(100)).build().expect("valid");
    let queues =
        tokio::time::timeout(Duration::from_secs(60), client.queues(&PageQuery::default()));
    let error = queues.await.expect("the request fails early").expect_err("dead");
    let Some(Cause::Unreachable { url, message }) = error.last_failure() else {
        panic!("{error:?}");
    };
    assert_eq!((url, message.as_str()), (&first, "connection refused"));
}

#[tokio::test]
async fn a_write_that_may_be_applied_stays_unknown() {
    let server = FakeServer::start(|number, _| match number {
        0 => Reply::Close,
        _ => Reply::problem(Code::NoLeader),
    });
    let server = server.await;
    let key: ferry_types::IdempotencyKey = "order-7".parse().expect("valid");
    let call = client(&[&server.url]).enqueue(&mail(), task()).key(key.clone());
    let error = call.await.expect_err("no response");
    let Error::Unknown { key: Some(reported), .. } = &error else { panic!("{error:?}") };
    assert_eq!(reported, &key);
    assert!(error.to_string().contains("order-7"), "{error}");
    assert!(server.seen().iter().all(|seen| seen.key.as_deref() == Some("order-7")));
}

#[tokio::test]
async fn only_a_rejection_by_the_state_machine_ends_an_unknown_outcome() {
    for (code, is_unknown) in [
        (Code::Unauthorized, true),
        (Code::Forbidden, true),
        (Code::TaskNotFound, true),
        (Code::UnknownField, true),
        (Code::DiskFull, true),
        (Code::TooManyWaiters, true),
        (Code::QueueFull, false),
        (Code::LeaseLost, false),
    ] {
        let server = FakeServer::start(move |number, _| match number {
            0 => Reply::Close,
            _ => Reply::problem(code),
        });
        let server = server.await;
        let client = Client::builder().server(&server.url).build().expect("the URL is valid");
        let problem = match client.enqueue(&mail(), task()).await {
            Err(Error::Unknown { key: Some(_), cause: Cause::Problem { problem, .. } })
                if is_unknown =>
            {
                problem
            }
            Err(Error::Refused(problem)) if !is_unknown => problem,
            other => panic!("{code}: {other:?}"),
        };
        assert_eq!((problem.code, server.seen().len()), (code, 2));
    }
}

#[tokio::test]
async fn rejections_are_not_retried() {
    for code in [Code::QueueFull, Code::InvalidArgument, Code::LeaseLost, Code::DiskFull] {
        let server = FakeServer::start(move |_, _| Reply::problem(code)).await;
        let error = client(&[&server.url]).enqueue(&mail(), task()).await.expect_err("rejected");
        assert!(matches!(&error, Error::Refused(problem) if problem.code == code), "{error:?}");
        assert_eq!(error.to_string(), "rejected by the test");
        assert_eq!(server.seen().len(), 1, "{code} was retried");
    }
}

#[tokio::test]
async fn a_node_change_that_may_be_applied_is_not_retried() {
    let node = AddNode { id: NodeId::new(4), http: "h".to_owned(), peer: "p".to_owned() };
    let server = FakeServer::start(|number, _| match number {
        0 => Reply::problem(Code::NoLeader),
        _ => Reply::Close,
    });
    let server = server.await;
    let error = client(&[&server.url]).add_node(&node).await.expect_err("no response");
    assert!(matches!(error, Error::Unknown { key: None, .. }), "{error:?}");
    assert_eq!(server.seen().len(), 2);
    assert_eq!(server.seen()[0].key, None);
}

#[tokio::test]
async fn reads_are_retried() {
    let list = r#"{"queues":[]}"#;
    let server = FakeServer::start(move |number, _| match number {
        0 | 1 => Reply::Close,
        _ => Reply::Json(200, list.to_owned()),
    });
    let server = server.await;
    let client = client(&[&server.url]);
    assert!(client.queues(&PageQuery::default()).await.expect("the retry").queues.is_empty());
    let query = TasksQuery { queue: Some(mail()), limit: Some(5), ..TasksQuery::default() };
    let error = client.tasks(&query).await.expect_err("not a list of tasks");
    assert!(matches!(error, Error::Unanswered { cause: Cause::Malformed { .. } }), "{error:?}");
    let last = server.seen().pop().expect("a request");
    assert_eq!((last.line.as_str(), last.key), ("GET /v1/tasks?limit=5&queue=mail", None));
}

#[tokio::test]
async fn a_write_with_an_invalid_response_has_an_unknown_outcome() {
    let server = FakeServer::start(|_, _| Reply::Json(502, "<html>".to_owned())).await;
    let error =
        client(&[&server.url]).delete_queue(&mail(), true).await.expect_err("an invalid response");
    let Error::Unknown { cause: Cause::Malformed { message, .. }, .. } = error else {
        panic!("{error:?}");
    };
    assert!(message.contains("502"), "{message}");
    assert_eq!(server.seen()[0].line, "DELETE /v1/queues/mail?force=true");
}

#[tokio::test]
async fn learned_servers_replace_a_dead_one() {
    let other = FakeServer::start(|_, _| Reply::Json(201, TASK.to_owned())).await;
    let url = other.url.clone();
    let configured = FakeServer::start(move |number, _| match number {
        0 => Reply::Json(
            200,
            format!(
                r#"{{"cluster_id":"c","leader":2,"term":1,"nodes":[{{"id":2,"http":"{url}","peer":"p","role":"leader","reachable":true}}]}}"#
            ),
        ),
        _ => Reply::Close,
    });
    let configured = configured.await;
    let client = client(&[&configured.url]);
    client.learn_servers().await.expect("the configured server responds");
    drop(configured);
    client.enqueue(&mail(), task()).await.expect("the learned server accepts it");
    assert_eq!(other.seen().len(), 1);
}

#[tokio::test]
async fn a_node_that_is_not_ready_is_not_an_error() {
    let server = FakeServer::start(|number, _| match number {
        0 => Reply::Json(200, "{}".to_owned()),
        _ => Reply::problem(Code::NoLeader),
    });
    let server = server.await;
    let client = client(&[&server.url]);
    assert!(client.ready().await.expect("a response"));
    assert!(!client.ready().await.expect("a response"));
}
