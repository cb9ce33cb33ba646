//! The program of `conftest.py` in Rust.

mod calls;
mod copies;
mod deploy;
mod durable;
mod follow;
mod interpreter;
mod jobs;
mod sealed;
mod shop;

use std::error::Error;
use std::path::Path;
use std::time::Duration;

use ferry_client::api::{AckRequest, NackRequest, NewTask, WorkerSettings, raw_json};
use ferry_client::worker::{Outcome, RunningTask, Worker};
use ferry_client::{Client, ClientBuilder};
use serde_json::value::RawValue;
use serde_json::{Value, json};
use tokio::signal::unix::{SignalKind, signal};

fn main() -> Result<(), Box<dyn Error + Send + Sync>> {
    if std::env::args().nth(1).is_some_and(|it| it == "fork") { copies::main() } else { run() }
}

#[tokio::main(flavor = "current_thread")]
async fn run() -> Result<(), Box<dyn Error + Send + Sync>> {
    let timeout = std::env::var("TIMEOUT").map_or(Ok(30.0), |seconds| seconds.parse())?;
    let client = ClientBuilder::from_env()?.timeout(Duration::from_secs_f64(timeout)).build()?;
    let queue = std::env::var("QUEUE")?;
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    match arguments.iter().map(String::as_str).collect::<Vec<_>>()[..] {
        ["jobs", ref rest @ ..] => jobs::main(&queue, rest).await?,
        ["sealed", ref rest @ ..] => sealed::main(&queue, rest).await?,
        ["durable"] => durable::main(&queue).await?,
        ["shop", "work", slots] => shop::main(&queue, slots.parse()?).await?,
        ["interpret", command] => interpreter::main(command).await?,
        ["work", slots] => {
            let mut terminated = signal(SignalKind::terminate())?;
            let name = std::env::var("NAME")?.parse()?;
            let settings = WorkerSettings { slots: slots.parse()?, ..Default::default() };
            let worker =
                Worker::new(client.clone(), vec![queue.parse()?]).registered(name, settings);
            let stop = async {
                terminated.recv().await;
            };
            worker.run(move |task| handle(client.clone(), task), stop).await?;
        }
        ["enqueue", input] => {
            let task = format!(r#"{{"type":"echo","payload":{{"args":[{input}]}}}}"#);
            let task: NewTask = serde_json::from_str(&task)?;
            println!("{}", client.enqueue(&queue.parse()?, task).await?.id);
        }
        ["call", ref calls @ ..] => {
            for call in calls {
                calls::make(&client, &queue.parse()?, call).await;
            }
        }
        ["listen"] => {
            let next = || std::io::stdin().lines().next();
            while let Some(call) = tokio::task::spawn_blocking(next).await? {
                calls::make(&client, &queue.parse()?, &call?).await;
            }
        }
        ["workflow"] => {
            let step = |name: &str, payload: Value, earlier: &[&str]| json!({"ref": name, "queue": queue, "type": "echo", "payload": payload, "depends_on": earlier});
            let tasks = [
                step("0-a", json!("a"), &[]),
                step("1-a", json!({"args": [], "kwargs": {}, "input": 0}), &["0-a"]),
                step("2-b", json!("b"), &[]),
                step("3-all", json!({"args": [], "kwargs": {}, "inputs": [1, 2]}), &["1-a", "2-b"]),
            ];
            let workflow = json!({"keep_results": true, "tasks": tasks}).to_string();
            let submitted =
                client.submit_workflow_with_options(&serde_json::from_str(&workflow)?).await?;
            println!("{}", submitted.tasks[3].id);
        }
        _ => {
            return Err(
                "expected jobs, sealed, durable, interpret, work, enqueue, call, listen or workflow".into(),
            );
        }
    }
    Ok(())
}

/// Reports the end of a handler, also if the worker drops it.
struct Running(RunningTask);

impl Drop for Running {
    fn drop(&mut self) {
        println!("ended {}", self.0.id);
    }
}

async fn handle(client: Client, task: RunningTask) -> Outcome {
    if !matches!(task.task_type.as_deref(), Some("echo" | "obey")) {
        return deploy::handle(&client, &task).await;
    }
    println!("started {}", task.id);
    let _running = Running(task.clone());
    let input: Box<RawValue> = task.input(&client).await.expect("any input fits");
    if task.task_type.as_deref() == Some("echo") {
        return Outcome::Done(AckRequest { result: Some(input), ..Default::default() });
    }
    let order: Value = serde_json::from_str(input.get()).expect("an order is an object");
    let text = order["text"].as_str().unwrap_or_default();
    let failed = |dead| {
        Outcome::Failed(NackRequest { error: Some(text.to_owned()), dead, ..Default::default() })
    };
    let result = match order["do"].as_str().unwrap_or_default() {
        "fail" => return failed(false),
        "give up" => return failed(true),
        "crash" => panic!("{text}"),
        "abort" => std::process::exit(1),
        "snooze" => return task.snooze(Duration::from_secs(3600)),
        "return too much" => json!("x".repeat(1 << 20)),
        "return too deep" => (0..70).fold(json!(0), |inner, _| json!([inner])),
        _ => {
            task.progress("waiting").expect("the progress is small");
            while !Path::new(text).exists() {
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
            json!("done")
        }
    };
    Outcome::Done(AckRequest { result: raw_json(&result).ok(), ..Default::default() })
}
