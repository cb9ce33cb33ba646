//! Replays `tests/vectors/retries.json` in a capture.

use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use ferry_client::api::RetryPolicy;
use ferry_client::tasks::{App, Capture, Context, Options, QueueOptions, Task, TaskError};
use serde::Deserialize;

const OBEY: Task<Vec<String>> = Task::new("obey");

#[derive(Deserialize)]
struct Vectors {
    cases: Vec<Case>,
}

#[derive(Deserialize)]
struct Case {
    name: String,
    queue: Settings,
    task: Settings,
    attempts: Vec<String>,
    delays_ms: Vec<u128>,
    end: String,
    numbers: Vec<u32>,
    last_attempt: u32,
}

#[derive(Deserialize)]
struct Settings {
    max_attempts: Option<u32>,
    retry: Option<RetryPolicy>,
}

#[derive(Default)]
struct Seen {
    capture: OnceLock<Capture>,
    /// The number of each attempt, true for the last one, and its time.
    attempts: Mutex<Vec<(u32, bool, u128)>>,
    handled: Mutex<Vec<u32>>,
}

async fn obey(task: Context<Arc<Seen>>, script: Vec<String>) -> Result<(), TaskError> {
    let elapsed = task.state().capture.get().expect("it runs in the capture").elapsed();
    let mut attempts = task.state().attempts.lock().expect("no panic");
    attempts.push((task.attempt, task.is_last_attempt(), elapsed.as_millis()));
    let delay = Duration::from_secs(90);
    Err(match script[attempts.len() - 1].as_str() {
        "succeed" => return Ok(()),
        "fail" => TaskError::new("failed"),
        "give up" => TaskError::non_retryable("failed"),
        "retry after 90 s" => TaskError::retry_after(delay, "failed"),
        "snooze 90 s" => TaskError::snooze(delay),
        other => panic!("{other} is unknown"),
    })
}

async fn handle(task: Context<Arc<Seen>>, _: Vec<String>) -> Result<(), TaskError> {
    task.state().handled.lock().expect("no panic").extend(task.failure().map(|it| it.attempt));
    Ok(())
}

#[tokio::test]
async fn a_capture_retries_as_the_cases_say() {
    let text = include_str!("../../../../tests/vectors/retries.json");
    for case in serde_json::from_str::<Vectors>(text).expect("the vectors are valid").cases {
        let queue = case
            .queue
            .max_attempts
            .into_iter()
            .fold(QueueOptions::new(), QueueOptions::max_attempts);
        let own = case.task.max_attempts.into_iter().fold(Options::new(), Options::max_attempts);
        let seen = Arc::<Seen>::default();
        let (app, capture) = App::builder("q", seen.clone())
            .declare_queue("q", case.queue.retry.into_iter().fold(queue, QueueOptions::retry))
            .task(
                OBEY.run(obey)
                    .options(case.task.retry.into_iter().fold(own, Options::retry))
                    .on_failure(handle),
            )
            .capture()
            .expect("the application is valid");
        let capture = seen.capture.get_or_init(|| capture.with_retries());
        let job = app.enqueue(OBEY.step(case.attempts)).await.expect("the step is valid");
        let is_dead = case.end == "dead";
        assert_eq!(capture.run().await.is_err(), is_dead, "{}", case.name);
        capture.run().await.expect("the handler succeeds");

        assert_eq!(job.status().await.expect("it is captured").state.to_string(), case.end);
        let time = |at: usize| case.delays_ms[..at].iter().sum();
        let numbers = case.numbers.iter().enumerate();
        let expected: Vec<_> =
            numbers.map(|(at, it)| (*it, *it == case.last_attempt, time(at))).collect();
        assert_eq!(*seen.attempts.lock().expect("no panic"), expected, "{}", case.name);
        let handled = Vec::from_iter(case.numbers.last().copied().filter(|_| is_dead));
        assert_eq!(*seen.handled.lock().expect("no panic"), handled, "{}", case.name);
    }
}

#[tokio::test]
async fn a_job_that_fails_for_ever_ends_the_run() {
    let failing = Task::<()>::new("failing").run(async |_, ()| Err(TaskError::new("always")));
    let app = App::builder("q", ()).task(failing.options(Options::new().max_attempts(0)));
    let (app, capture) = app.capture().expect("the application is valid");
    app.enqueue(Task::<()>::new("failing").step(())).await.expect("the step is valid");
    assert_eq!(capture.with_retries().run().await.expect_err("it fails").to_string(), "always");
}
