//! The application of `sealed.py`.

use std::io::ErrorKind;
use std::path::PathBuf;
use std::time::Duration;

use ferry_client::ValueStore;
use ferry_client::tasks::{App, BoxError, Context, Declare, Options, Schedule, Task};
use serde_json::{Value, json};

use crate::jobs::variable;

const ECHO: Task<Value, Value> = Task::new("echo");
const LOCKED: Task<PathBuf> = Task::new("locked");
const INFLATE: Task<usize, Value> = Task::new("inflate");
const GROW: Task<usize, String> = Task::new("grow");
const BLAME: Task<String, Option<String>> = Task::new("blame");
const FAIL: Task<String> = Task::new("fail");
const SAGA: Task<String, Value> = Task::new("saga");

struct Folder(PathBuf);

impl Folder {
    fn path(&self, name: &str) -> Result<PathBuf, BoxError> {
        if self.0.join("down").exists() {
            Err("the store is down".into())
        } else {
            Ok(self.0.join(name))
        }
    }
}

impl ValueStore for Folder {
    fn keeps(&self) -> Option<Duration> {
        variable("KEEPS").map(Duration::from_secs_f64)
    }

    async fn put(&self, name: &str, data: Vec<u8>) -> Result<(), BoxError> {
        Ok(tokio::fs::write(self.path(name)?, data).await?)
    }

    async fn get(&self, name: &str) -> Result<Option<Vec<u8>>, BoxError> {
        match tokio::fs::read(self.path(name)?).await {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
            read => Ok(Some(read?)),
        }
    }
}

pub(crate) async fn main(queue: &str, arguments: &[&str]) -> Result<(), BoxError> {
    tracing_subscriber::fmt().with_writer(std::io::stderr).init();
    let app = app(queue)?;
    let input =
        || serde_json::Deserializer::from_reader(std::io::stdin().lock()).into_iter::<Value>();
    match *arguments {
        ["work"] => app.worker().slots(16).run().await?,
        ["deploy"] => _ = app.declare(Declare::Changes, true).await?,
        ["call", name] => {
            let key = variable("KEY");
            let options = key.iter().fold(Options::new(), Options::idempotency_key);
            for value in input().collect::<Result<Vec<_>, _>>()? {
                let step = Task::<Value>::named(name).step(value).options(options.clone());
                println!("{}", app.enqueue(step).await?.id());
            }
        }
        ["signal", job] => {
            let value = input().next().transpose()?;
            app.job::<()>(job.parse()?).signal("go", value).await?;
        }
        ["result", job] => match app.job::<Value>(job.parse()?).result().await {
            Ok(result) => println!("{}", json!({"result": result})),
            Err(error) => println!("{}", json!({"error": error.to_string()})),
        },
        ["watch", job] => {
            let job = app.job::<Value>(job.parse()?);
            let (mut watch, mut chunks) = (job.watch(), Vec::new());
            while let Some(event) = watch.next().await? {
                chunks.extend(event.chunk.map(|it| it.value));
            }
            let progress = job.status().await?.report.and_then(|it| it.progress);
            println!("{}", json!({"chunks": chunks, "progress": progress}));
        }
        _ => return Err("expected work, deploy, call, signal, result or watch".into()),
    }
    Ok(())
}

fn app(queue: &str) -> Result<App, BoxError> {
    let once = || Options::new().max_attempts(1);
    let mut app = App::builder(queue, ())
        .task(ECHO.run(async |_, value| Ok::<_, BoxError>(value)))
        .task(LOCKED.run(locked).options(Options::new().locks(&["printer"])))
        .task(INFLATE.run(inflate).options(once()))
        .task(GROW.run(grow).options(once()))
        .task(BLAME.run(blame).options(once()))
        .task(FAIL.run(fail).options(once()).on_failure(failed))
        .task(SAGA.run(saga).options(once()));
    if let Some(folder) = variable("STORE") {
        app = app.store(Folder(folder));
    }
    if let Some(secret) = variable::<String>("SCHEDULE") {
        app = app.schedule("yearly", Schedule::cron("0 0 29 2 *"), ECHO.step(secret.into()));
    }
    Ok(app.build()?)
}

fn effect(task: &Context, name: &str, value: &Value) {
    let (id, queue) = (task.id, &task.queue);
    println!(
        "{}",
        json!({"kind": "effect", "id": id, "name": name, "queue": queue, "value": value})
    );
}

async fn locked(task: Context, gate: PathBuf) -> Result<(), BoxError> {
    effect(&task, "locked", &Value::Null);
    while !gate.exists() {
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    Ok(())
}

async fn inflate(task: Context, size: usize) -> Result<Value, BoxError> {
    let text = task.run("make", |_| grow(task.clone(), size)).await?;
    Ok(task.call("echo", ECHO.step(text.into())).await?)
}

async fn grow(task: Context, size: usize) -> Result<String, BoxError> {
    effect(&task, "grow", &Value::Null);
    Ok("x".repeat(size))
}

async fn blame(task: Context, secret: String) -> Result<Option<String>, BoxError> {
    Ok(task.call("child", FAIL.step(secret)).await.err().and_then(|it| it.error))
}

async fn fail(task: Context, secret: String) -> Result<(), BoxError> {
    Ok(task.run("burn", async |_| Err::<(), _>(secret)).await?)
}

async fn failed(task: Context, secret: String) -> Result<(), BoxError> {
    effect(&task, "handler", &json!([secret, task.failure().map(|it| &it.last_error)]));
    Ok(())
}

async fn say(task: Context, name: &str, value: Value) -> Result<Value, BoxError> {
    let work = |_| async {
        effect(&task, &format!("{name} {value}"), &Value::Null);
        Ok::<_, BoxError>(value.clone())
    };
    Ok(task.run(name, work).await?)
}

async fn saga(task: Context, secret: String) -> Result<Value, BoxError> {
    task.progress(&secret)?;
    task.emit(&secret)?;
    task.log(&secret);
    let first = say(task.clone(), "first", json!(secret)).await?;
    let items = [format!("{secret}-a"), format!("{secret}-b")];
    let items = task.map("each", items, |branch, it| say(branch, "item", it.into())).await?;
    let risky = |_| async {
        effect(&task, "risky", &Value::Null);
        Err::<(), _>(secret.clone())
    };
    let has_message = task.run("risky", risky).await.is_err_and(|it| it.message.contains(&secret));
    let child = task.call("child", ECHO.step(json!(secret))).await?;
    let signal = task.wait(&["go"]).await?;
    Ok(json!([first, items, has_message, child, say(task, "last", signal.value).await?]))
}
