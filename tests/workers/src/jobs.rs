//! The application of `jobs.py` in Rust.

use std::io::{self, ErrorKind};
use std::path::Path;
use std::str::FromStr;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use ferry_client::tasks::{
    App, AppBuilder, BoxError, Context, Declare, JobEvent, Options, QueueOptions, Run, Schedule,
    Task, TaskError, Worker, WorkerHandle,
};
use serde_json::value::RawValue;
use serde_json::{Value, json};

use crate::follow::{FOLLOW, follow, undo_runs};

pub(crate) type State = Arc<OnceLock<WorkerHandle>>;
pub(crate) type Outcome = Result<Value, BoxError>;

const ECHO: Task<Value, Value> = Task::new("echo");
const OBEY: Task<Value, Value> = Task::new("obey");
const SIDE: Task<Value, Value> = Task::new("side");
const BULK: Task<Value, Value> = Task::new("bulk");
const SAGA: Task<Value, Value> = Task::new("saga");
const UNDO: Task<Value> = Task::new("undo");
const HOUR: Duration = Duration::from_secs(3600);

pub(crate) async fn main(queue: &str, arguments: &[&str]) -> Result<(), BoxError> {
    tracing_subscriber::fmt().with_writer(io::stderr).with_ansi(false).init();
    let state = State::default();
    let app = with_declarations(tasks(queue, state.clone()), queue).build()?;
    let step = match arguments {
        ["work", slots] => {
            let worker = with_options(app.worker().slots(slots.parse()?), queue);
            state.get_or_init(|| worker.handle());
            return Ok(worker.on(report_event).run().await?);
        }
        ["deploy"] => return Ok(app.declare(Declare::Changes, true).await.map(drop)?),
        ["enqueue", order] => OBEY.step(order.parse()?),
        ["workflow", order] => {
            ECHO.step(order.parse()?).then(OBEY).then(ECHO).on_failure(UNDO.step(json!("all")))
        }
        ["signal", id, unique] => {
            let by_id = app.job::<Value>(id.parse()?).signal("go", 1).await?;
            println!("{by_id} {}", app.signal(FOLLOW, unique, "go", 2).await?);
            return Ok(());
        }
        ["watch", id, after] => {
            return crate::follow::print_events(
                app.job::<Value>(id.parse()?).watch().after(*after),
            )
            .await;
        }
        _ => return Err("expected work, deploy, enqueue, signal, watch or workflow".into()),
    };
    println!("{}", app.enqueue(step).await?.id());
    Ok(())
}

pub(crate) fn variable<T: FromStr>(name: &str) -> Option<T> {
    std::env::var(name).ok()?.parse().ok()
}

fn tasks(queue: &str, state: State) -> AppBuilder<State> {
    let in_side_queue = Options::new().queue(&format!("{queue}-side"));
    let once =
        variable::<u32>("ONCE").map_or_else(Options::new, |it| Options::new().max_attempts(it));
    let mut app = App::builder(queue, state)
        .around(report_attempt)
        .task(ECHO.run(|_, value| async { Outcome::Ok(value) }))
        .task(
            OBEY.run(obey).options(once).retry_on(|error| error.is::<io::Error>()).on_failure(undo),
        )
        .task(FOLLOW.run(follow))
        .task(UNDO.run(undo));
    if variable::<u32>("SAGA").is_some() {
        app = app.task(SAGA.run(follow).undo(undo_runs));
    }
    if variable::<u32>("SIDE_SLOTS").or(variable("SIDE_SHARED")).is_some() {
        app = app.task(SIDE.run(obey).options(in_side_queue.clone()));
    }
    if let Some(wait) = variable("BATCH_WAIT").map(Duration::from_secs_f64) {
        app = app.task(BULK.run_batch(3, wait, bulk).options(in_side_queue));
    }
    app
}

fn with_declarations(mut app: AppBuilder<State>, queue: &str) -> AppBuilder<State> {
    let declared: Value = variable("DECLARED").unwrap_or_default();
    let number = |name: &str| declared[name].as_u64();
    if let Some((limit, lease)) = number("limit").zip(number("lease")) {
        let settings = QueueOptions::new().max_concurrency(limit).lease(Duration::from_secs(lease));
        app = app.declare_queue(queue, settings);
    }
    if let Some(burst) = number("burst") {
        let rates = QueueOptions::new().rate(100.0).burst(burst).key_rate(100.0).key_burst(burst);
        app = app.declare_queue(queue, rates);
    }
    let priority = number("priority").and_then(|it| it.try_into().ok()).unwrap_or(4);
    let options = Options::new().priority(priority);
    for (name, schedule) in declared["schedules"].as_object().into_iter().flatten() {
        let when = Schedule::cron(schedule[0].as_str().unwrap_or_default());
        app = app.schedule(name, when, ECHO.step(schedule[1].clone()).options(options.clone()));
    }
    app
}

fn with_options(mut worker: Worker, queue: &str) -> Worker {
    if let Some(name) = variable::<String>("NAME") {
        worker = worker.name(&name);
    }
    if let Some(seconds) = variable("GRACE") {
        worker = worker.grace(Duration::from_secs_f64(seconds));
    }
    if let Some(seconds) = variable("SESSION") {
        worker = worker.session(Duration::from_secs_f64(seconds));
    }
    if let Some(slots) = variable("SIDE_SLOTS") {
        worker = worker.queue_slots(&format!("{queue}-side"), slots);
    }
    if let Some(jobs) = variable("PREFETCH") {
        worker = worker.prefetch(jobs);
    }
    if let Some(address) = variable("HEALTH") {
        worker = worker.health(address);
    }
    let mode = match variable::<String>("DECLARE").as_deref() {
        Some("always") => Declare::Always,
        Some("never") => Declare::Never,
        _ => Declare::Changes,
    };
    worker.declare(mode).prune_schedules(variable::<String>("PRUNE").is_some())
}

pub(crate) async fn obey(task: Context<State>, order: Value) -> Outcome {
    let text = order["text"].as_str().unwrap_or_default();
    let error = || io::Error::new(ErrorKind::ConnectionReset, text);
    match order["do"].as_str().unwrap_or_default() {
        "fail" => return Err(error().into()),
        "fail otherwise" => return Err(text.into()),
        "give up" => return Err(TaskError::non_retryable(text).into()),
        "give up unless" if !Path::new(text).exists() => {
            return Err(TaskError::non_retryable(text).into());
        }
        "retry later" => return Err(TaskError::retry_after(HOUR, error()).into()),
        "snooze" => return Err(TaskError::snooze(HOUR).into()),
        "crash" => panic!("{text}"),
        "abort" => std::process::exit(1),
        "enqueue" => {
            for successor in serde_json::from_str::<Vec<Value>>(text)? {
                task.app().enqueue(OBEY.step(successor)).await?;
            }
        }
        "enqueue many" => {
            let step = |_| OBEY.step(json!({"do": "", "text": ""}));
            task.app().enqueue_many((0..text.parse::<u32>()?).map(step)).await?;
        }
        "return too much" => return Ok(json!("x".repeat(1 << 20))),
        "set slots" => {
            let worker = task.state().get().ok_or("the worker is not running")?;
            worker.set_slots(text.parse()?, order["queue"].as_str())?;
        }
        "block" => {
            while !Path::new(text).exists() {
                std::thread::sleep(Duration::from_millis(10));
            }
        }
        "wait" => {
            while !Path::new(text).exists() {
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
        }
        _ => {}
    }
    Ok(json!(text))
}

async fn bulk(tasks: Vec<Context<State>>, orders: Vec<Value>) -> Result<Vec<Outcome>, BoxError> {
    let ids: Vec<_> = tasks.iter().map(|task| task.id).collect();
    println!("{}", json!({"kind": "batch", "ids": ids}));
    let mut outcomes = Vec::new();
    for (task, order) in tasks.into_iter().zip(orders).filter(|it| it.1["do"] != "omit") {
        let raises = order["raises"] == true;
        match obey(task, order).await {
            Err(error) if raises => return Err(error),
            outcome => outcomes.push(outcome),
        }
    }
    Ok(outcomes)
}

async fn undo(task: Context<State>, input: Value) -> Result<(), BoxError> {
    let failure = task.failure().ok_or("no job has failed")?;
    if input["text"] == "the handler fails once" && task.attempt == 1 {
        return Err("the handler has failed".into());
    }
    let report = json!({
        "kind": "failure", "id": failure.id, "name": failure.task_type, "input": input,
        "expired": failure.expired, "attempt": failure.attempt, "error": failure.last_error,
    });
    println!("{report}");
    Ok(())
}

async fn report_attempt(task: Context, run: Run) -> Result<Box<RawValue>, TaskError> {
    let last = task.is_last_attempt();
    println!("{}", json!({"kind": "before", "id": task.id, "input": task.input(), "last": last}));
    let result = run.await?;
    if result.get().len() < 1000 {
        println!("{}", json!({"kind": "after", "id": task.id, "result": result}));
    }
    Ok(result)
}

fn report_event(event: &JobEvent) {
    let report = json!({
        "kind": "event", "id": event.task.id, "name": format!("{:?}", event.name).to_lowercase(),
        "error": event.error, "result": event.result, "seconds": event.duration.as_secs_f64(),
    });
    println!("{report}");
    assert_ne!(report["result"], "the listener fails");
}
