//! A program written against release 0da5c6b0.

mod enums;
mod methods;
mod names;
mod structs;

use std::collections::BTreeMap;
use std::error::Error as StdError;
use std::fmt::{Debug, Display};
use std::hash::Hash;
use std::str::FromStr;
use std::time::Duration;

use ferry_client::api::*;
use ferry_client::types::*;
use ferry_client::worker::{Event, Outcome, Worker};
use ferry_client::{Answer, Assignments, Cause, Client, ClientBuilder, Error, Keys, Request};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::value::RawValue;

type Failure = Box<dyn StdError>;

const _: [&str; 6] = [
    Code::NoLeader.as_str(),
    NodeRole::Leader.as_str(),
    PurgedState::Dead.as_str(),
    TaskChange::Acked.as_str(),
    TaskState::Dead.as_str(),
    WorkflowState::Failed.as_str(),
];

#[tokio::test]
async fn enqueues_a_task_and_matches_an_error() -> Result<(), Failure> {
    let node = crate::node().await;
    let client = Client::builder().server(&node.url).servers([&node.url]).build()?;
    let task =
        NewTask { payload: Some(raw_json("hello")?), priority: Some(9), ..Default::default() };
    let request = client.enqueue(&"mail".parse()?, task).key(Keys::default().fresh());
    let task = request.timeout(Duration::from_secs(30)).traceparent("parent").send().await?;
    assert_eq!(task.id, TaskId::new(1));

    let redrive = RedriveRequest {
        filter: DeadFilter { error: Some("timeout".into()), ..Default::default() },
        ..Default::default()
    };
    match client.redrive(&"other".parse()?, &redrive).await {
        Err(Error::Refused(problem)) => assert_eq!(problem.code, Code::QueueNotFound),
        other => panic!("{other:?}"),
    }
    Ok(())
}

#[tokio::test]
async fn runs_a_worker() -> Result<(), Failure> {
    let node = crate::node().await;
    let client = Client::builder().server(&node.url).build()?;
    let worker = Worker::new(client, vec!["mail".parse()?]).until_empty().listener(|event| {
        if let Event::Handled(task, outcome) = event {
            assert!(matches!(outcome, Outcome::Done(_)), "{}", task.id);
        }
    });
    let run = worker.run(
        |task| async move {
            Outcome::Done(AckRequest { result: task.payload.clone(), ..Default::default() })
        },
        std::future::pending(),
    );
    run.await?;
    assert!(node.seen().iter().any(|request| request.body.contains(r#""result":"hello""#)));
    Ok(())
}

#[expect(dead_code, reason = "it only has to compile")]
async fn other_calls(client: Client, name: WorkerName) -> Result<(), Failure> {
    let () = client.learn_servers().await?;
    let _: bool = client.ready().await?;
    let _: Option<TaskDocument> = client.assignments(&name).await?.next().await?;
    let _: Settled = <Settled as Answer>::read(&bytes::Bytes::new())?;
    let _: &serde_json::Value = &openapi::document()["paths"];
    let _: Problem = Problem::new(Code::NoLeader, "detail");
    let _: Problem = InvalidField::new("field", "detail").into();
    let _: Action = Outcome::Released.into();
    let _: (QueueName, String) = (String::from("mail").try_into()?, name.into());
    Ok(())
}
