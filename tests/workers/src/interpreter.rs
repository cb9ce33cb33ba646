//! The program of `tests/applications/interpreter.py` in Rust.

use std::collections::BTreeMap;
use std::io;
use std::time::Duration;

use ferry_client::tasks::{App, AppBuilder, BoxError, Context, Options, Task, TaskError};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::jobs::variable;

const JOB: Task<Job, Output> = Task::new("job");

tokio::task_local!(static TAG: &'static str);

#[derive(Deserialize)]
struct Choices {
    home: String,
    queue: String,
    batch: String,
    hook: String,
    size: u32,
    slots: u32,
    prefetch: u32,
    time_limit: u64,
    jobs: Vec<Job>,
}

#[derive(Clone, Deserialize, Serialize)]
struct Job {
    n: u32,
    result: String,
    error: String,
    hangs: bool,
    ms: u64,
}

#[derive(Deserialize, Serialize)]
#[serde(untagged)]
enum Output {
    Json(Value),
    Unfit(BTreeMap<(), ()>),
}

type Outcome = Result<Output, BoxError>;

pub(crate) async fn main(command: &str) -> Result<(), BoxError> {
    tracing_subscriber::fmt().with_writer(io::stderr).with_ansi(false).init();
    let choices: Choices = serde_json::from_str(&std::env::var("APP")?)?;
    let app = declare(&choices).build()?;
    if command == "work" {
        let worker = app.worker().name(&std::env::var("NAME")?);
        return Ok(worker.slots(choices.slots).prefetch(choices.prefetch).run().await?);
    }
    let (captured, capture) = declare(&choices).capture()?;
    let (mut ids, mut plain) = (Vec::new(), Vec::new());
    for job in &choices.jobs {
        plain.push([1, 2].map(|attempt| plain_call(&choices, job, attempt)));
        ids.push(app.enqueue(JOB.step(job.clone())).await?.id());
        captured.enqueue(JOB.step(job.clone())).await?;
        let _ = capture.run().await;
    }
    println!("{}", json!({"ids": ids, "plain": plain, "captured": capture.jobs()}));
    Ok(())
}

/// The state of the application is its kind of batch.
fn declare(choices: &Choices) -> AppBuilder<String> {
    let task = if variable::<String>("OLD").is_some() { Task::new("old") } else { JOB };
    let definition = match choices.batch.as_str() {
        "no" => task.run(|task, job| async { call(vec![task], vec![job]).await?.remove(0) }),
        _ => task.run_batch(choices.size, Duration::from_millis(100), call),
    };
    let mut options = Options::new().queue(&choices.queue);
    if choices.time_limit > 0 {
        options = options.time_limit(Duration::from_secs(choices.time_limit));
    }
    let app = App::builder(&choices.home, choices.batch.clone())
        .task(Task::<()>::new("other").run(|_, ()| async { io::Result::Ok(()) }))
        .task(definition.options(options).retry_on(|error| error.is::<io::Error>()));
    if choices.hook == "no" { app } else { app.around(|_, run| TAG.scope("hook", run)) }
}

async fn call(tasks: Vec<Context<String>>, jobs: Vec<Job>) -> Result<Vec<Outcome>, BoxError> {
    let pairs: Vec<_> = jobs.iter().zip(&tasks).collect();
    let is_worker = tasks[0].app().client().is_ok();
    if is_worker {
        println!("{:?}", Vec::from_iter(pairs.iter().map(|(job, task)| [job.n, task.attempt])));
        let hangs = pairs.iter().any(|(job, task)| job.hangs && task.attempt == 1);
        tokio::time::sleep(Duration::from_millis(if hangs { 600_000 } else { jobs[0].ms })).await;
    }
    let (batch, mut outcomes) = (tasks[0].state(), Vec::new());
    for (job, task) in pairs {
        task.progress(&job.n)?;
        if job.n % 2 == 1 {
            task.emit(&json!([job.n, task.attempt]))?;
        }
        task.log(format!("job {}", job.n));
        let outcome = outcome_of(job, task.attempt);
        outcomes.push(if batch == "each" { outcome } else { Ok(outcome?) });
    }
    Ok(outcomes)
}

fn outcome_of(job: &Job, attempt: u32) -> Outcome {
    let error = format!("error {}", job.n);
    match (job.error.as_str(), attempt, job.result.as_str()) {
        ("once", 1, _) | ("always", ..) => Err(io::Error::other(error).into()),
        ("final", ..) => Err(TaskError::non_retryable(error).into()),
        ("excluded", ..) => Err(error.into()),
        (.., "nothing") => Ok(Output::Json(Value::Null)),
        (.., "unfit") => Ok(Output::Unfit([((), ())].into())),
        (.., "huge") => Ok(Output::Json("x".repeat(1 << 20).into())),
        _ => Ok(Output::Json(json!([job.n, TAG.try_with(|tag| *tag).ok()]))),
    }
}

fn plain_call(choices: &Choices, job: &Job, attempt: u32) -> Value {
    let report = json!({"progress": job.n, "log": [format!("job {}", job.n)]});
    let call = || outcome_of(job, attempt);
    match if choices.hook == "no" { call() } else { TAG.sync_scope("hook", call) } {
        Ok(result) => {
            json!({"report": report, "result": (job.result == "value").then_some(result)})
        }
        Err(error) => json!({"report": report, "error": error.to_string()}),
    }
}
