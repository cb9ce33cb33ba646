use std::io::{self, BufRead, IsTerminal};
use std::ops::RangeInclusive;
use std::time::Duration;

use clap::{Args, ValueEnum};
use ferry_api::{
    EnqueuedTask, EnqueuedTasks, NewTask, OnConflict, OnDependencyFailure, Unique, UniqueUntil,
};
use ferry_client::Request;
use ferry_types::{IdempotencyKey, QueueName, TaskId, Timestamp};
use indicatif::{ProgressBar, ProgressDrawTarget, ProgressStyle};
use tokio::sync::{mpsc, watch};
use tokio::time::timeout;

use crate::arguments::{self, Global};
use crate::document::{Document, fetch};
use crate::failure::{Failure, OUTCOME_UNKNOWN};
use crate::interrupts::Interrupts;
use crate::{output, payload};

/// Maximum number of tasks in a request.
const BATCH_TASKS_MAX: usize = 500;
/// A request that has reached this size takes no further task. Nodes accept bodies four times as
/// large, so that the last task always fits.
const BATCH_BYTES_MAX: usize = 1 << 20;
/// Maximum number of lines that are read ahead while a request is in flight.
const LINES_AHEAD_MAX: usize = 4 * BATCH_TASKS_MAX;

/// Time after which a request is reported as slow.
const SLOW_RESPONSE: Duration = Duration::from_secs(1);
/// Time in which a signal arrives that another process of the same pipeline has already received.
const SIGNAL_DELAY: Duration = Duration::from_millis(20);
const INTERRUPTED: &str = "interrupted";

/// Enqueue a task, or one task per line of stdin
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  ferry enqueue mail '{\"to\": \"ann\"}' --priority 9
  ferry enqueue mail hello --delay-ms 60000 --label team=blue
  ferry enqueue mail hello --key ann --lock smtp --unique welcome-ann
  ferry enqueue index '{}' --unique ann --on-conflict replace --delay-ms 5s --max-delay-ms 1m
  ferry enqueue report '{}' --depends-on t1 --depends-on t2
  seq 100000 | ferry enqueue numbers -

Text that is not JSON is sent as a JSON string. Empty lines are skipped.")]
pub(crate) struct Enqueue {
    /// Queue name
    queue: QueueName,
    /// Payload; - reads one payload per line from stdin, the default if stdin is not a terminal
    payload: Option<String>,
    #[command(flatten)]
    options: TaskOptions,
    /// Idempotency key: commands with the same key enqueue the task only once
    #[arg(long, value_name = "KEY")]
    idempotency_key: Option<IdempotencyKey>,
}

#[derive(Debug, Args)]
struct TaskOptions {
    /// Priority, from 0 (lowest) to 9 (highest) [default: 4]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u8).range(0..=9))]
    priority: Option<u8>,
    /// Delay before the task is due, such as 30s
    #[arg(long, value_name = "TIME", value_parser = arguments::millis, conflicts_with = "run_at")]
    delay_ms: Option<u64>,
    /// Time at which the task is due, for example 2026-01-31T12:00:00Z
    #[arg(long, value_name = "TIME", value_parser = arguments::timestamp)]
    run_at: Option<Timestamp>,
    /// Task type
    #[arg(long = "type", value_name = "TYPE")]
    task_type: Option<String>,
    /// Label; repeatable
    #[arg(long = "label", value_name = "KEY=VALUE", value_parser = arguments::label)]
    labels: Vec<(String, String)>,
    /// Resource that the task occupies on its worker; repeatable
    #[arg(long = "resource", value_name = "NAME=AMOUNT", value_parser = arguments::resource)]
    resources: Vec<(String, u64)>,
    /// Label that the worker must have; repeatable
    #[arg(long = "select", value_name = "KEY=VALUE", value_parser = arguments::label)]
    selector: Vec<(String, String)>,
    /// Failed attempts before the task is dead; 0 means unlimited [default: the queue's]
    #[arg(long, value_name = "N")]
    max_attempts: Option<u32>,
    /// Lost leases before the task is dead; 0 means unlimited [default: the queue's]
    #[arg(long, value_name = "N")]
    max_lost_leases: Option<u32>,
    /// Maximum duration of an attempt, such as 10m [default: the queue's]
    #[arg(long, value_name = "TIME", value_parser = arguments::millis)]
    time_limit_ms: Option<u64>,
    /// Lease duration, such as 30s [default: the queue's]
    #[arg(long, value_name = "TIME", value_parser = arguments::millis)]
    lease_ms: Option<u64>,
    /// Time to live, such as 30s, counted from when the task is due [default: the queue's]
    #[arg(long, value_name = "TIME", value_parser = arguments::millis)]
    ttl_ms: Option<u64>,
    /// Key: tasks with the same key run one at a time, in order; in a fair queue, keys take turns
    #[arg(long, value_name = "KEY")]
    key: Option<String>,
    /// Lock held while the task runs; only one task across all queues can hold it; repeatable
    #[arg(long = "lock", value_name = "NAME")]
    locks: Vec<String>,
    /// Unique key: the queue rejects other tasks with this key until this one succeeds, expires or
    /// is cancelled
    #[arg(long, value_name = "KEY")]
    unique: Option<String>,
    /// Reserve the unique key for this time, such as 30s [default: see --unique]
    #[arg(long, value_name = "TIME", value_parser = arguments::millis, requires = "unique")]
    unique_ms: Option<u64>,
    /// Reject the command if another task owns the unique key, return that task, or replace its
    /// payload, priority and time; a leased or dead task cannot be replaced
    #[arg(long, value_name = "CHOICE", requires = "unique", default_value = "reject")]
    on_conflict: OnConflictChoice,
    /// Maximum delay since the first enqueue of a task that is replaced, such as 1m
    #[arg(long, value_name = "TIME", value_parser = arguments::millis, requires = "unique")]
    max_delay_ms: Option<u64>,
    /// Task that must succeed first; repeatable
    #[arg(long, value_name = "TASK")]
    depends_on: Vec<TaskId>,
    /// Run the task even if a dependency fails [default: cancel it]
    #[arg(long, requires = "depends_on")]
    run_on_dependency_failure: bool,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum OnConflictChoice {
    Reject,
    Return,
    Replace,
}

/// A line of stdin.
struct Line {
    /// Counted from 1, including empty lines.
    number: u64,
    text: io::Result<Vec<u8>>,
}

/// The tasks of a request.
struct Batch {
    tasks: Vec<NewTask>,
    last_line: u64,
}

impl Enqueue {
    pub(crate) async fn run(self, global: &Global) -> Result<(), Failure> {
        match &self.payload {
            Some(text) if text != "-" => self.enqueue_one(text, global).await,
            None if io::stdin().is_terminal() => {
                Err(Failure::new("missing payload; use - to read one payload per line from stdin"))
            }
            Some(_) | None if self.idempotency_key.is_some() => {
                Err(Failure::new("--idempotency-key cannot be used when reading from stdin"))
            }
            Some(_) | None if self.options.unique.is_some() => {
                Err(Failure::new("--unique cannot be used when reading from stdin"))
            }
            Some(_) | None => self.enqueue_lines(global).await,
        }
    }

    async fn enqueue_one(&self, text: &str, global: &Global) -> Result<(), Failure> {
        let client = global.client()?;
        let mut request = client.enqueue(&self.queue, self.options.task(text.as_bytes()));
        if let Some(key) = &self.idempotency_key {
            request = request.key(key.clone());
        }
        let task = fetch(request).await?;
        if task.existed {
            eprintln!("the task already exists");
        }
        global.output().show(&task, |task| task.id.to_string())
    }

    /// Sends lines in batches. A request contains the lines that arrived during the previous one.
    async fn enqueue_lines(&self, global: &Global) -> Result<(), Failure> {
        let (client, output) = (global.bulk_client().await?, global.output());
        let mut stop = stop_signal()?;
        let mut lines = read_lines();
        let bar = progress_bar();
        let mut sent = 0..=0;
        let outcome = loop {
            let batch = tokio::select! {
                biased;
                () = stopped(&mut stop) => break Err(Failure::new(INTERRUPTED)),
                batch = self.next_batch(&mut lines) => batch,
            };
            let Batch { tasks, last_line } = match batch {
                Some(Ok(batch)) => batch,
                Some(Err(error)) => {
                    break Err(Failure::new(format!("cannot read stdin: {error}")));
                }
                // Ctrl-C also ends the program that writes to stdin.
                None if timeout(SIGNAL_DELAY, stopped(&mut stop)).await.is_ok() => {
                    break Err(Failure::new(INTERRUPTED));
                }
                None => break Ok(()),
            };
            sent = *sent.end()..=last_line;
            let request = client.enqueue_many(&self.queue, tasks).timeout(global.bulk_timeout());
            match response(request, &mut stop, &bar).await {
                Ok(response) => {
                    sent = last_line..=last_line;
                    bar.inc(response.tasks.len() as u64);
                    if output.json {
                        let tasks = response.items::<EnqueuedTask>("tasks")?;
                        tasks.iter().try_for_each(|task| output.document(task))?;
                    }
                }
                Err(failure) => break Err(failure),
            }
        };
        bar.finish_and_clear();
        eprintln!("enqueued {} in {}", output::tasks(bar.position()), self.queue);
        if let Err(failure) = &outcome {
            self.explain_how_to_continue(&sent, failure.exit_code() == OUTCOME_UNKNOWN);
        }
        outcome
    }

    /// `sent` starts with the last line whose task is stored, and ends with the last line that was
    /// sent.
    fn explain_how_to_continue(&self, sent: &RangeInclusive<u64>, is_outcome_unknown: bool) {
        let next = sent.start() + 1;
        if is_outcome_unknown {
            let (last, queue) = (sent.end(), &self.queue);
            eprintln!("the tasks of lines {next} to {last} may be stored as well");
            eprintln!("check this with `ferry tasks --queue {queue} --newest`");
        } else {
            eprintln!("to continue, repeat the command from line {next}: tail -n +{next} FILE");
        }
    }

    /// Waits for a line and adds the lines that are already available. Returns `None` at the end of
    /// stdin.
    async fn next_batch(&self, lines: &mut mpsc::Receiver<Line>) -> Option<io::Result<Batch>> {
        let mut next = Some(lines.recv().await?);
        let (mut batch, mut bytes) = (Batch { tasks: Vec::new(), last_line: 0 }, 0);
        while let Some(Line { number, text }) = next.take() {
            match text {
                Ok(text) => {
                    bytes += text.len();
                    batch.tasks.push(self.options.task(&text));
                    batch.last_line = number;
                }
                Err(error) => return Some(Err(error)),
            }
            if batch.tasks.len() < BATCH_TASKS_MAX && bytes < BATCH_BYTES_MAX {
                next = lines.try_recv().ok();
            }
        }
        Some(Ok(batch))
    }
}

/// Waits for the response to an enqueue. If it takes long, Ctrl-C ends the wait.
async fn response(
    request: Request<EnqueuedTasks>,
    stop: &mut watch::Receiver<bool>,
    bar: &ProgressBar,
) -> Result<Document<EnqueuedTasks>, Failure> {
    let mut request = Box::pin(fetch(request));
    if let Ok(response) = timeout(SLOW_RESPONSE, &mut request).await {
        return Ok(response?);
    }
    bar.suspend(|| eprintln!("ferry: the cluster does not respond; retrying"));
    tokio::select! {
        response = request => Ok(response?),
        () = stopped(stop) => Err(Failure::OutcomeUnknown(INTERRUPTED)),
    }
}

/// Receives the first SIGINT or SIGTERM.
fn stop_signal() -> Result<watch::Receiver<bool>, Failure> {
    let mut interrupts = Interrupts::listen()?;
    let (sender, receiver) = watch::channel(false);
    tokio::spawn(async move {
        interrupts.next().await;
        sender.send_replace(true);
    });
    Ok(receiver)
}

async fn stopped(stop: &mut watch::Receiver<bool>) {
    // Fails only if the sender was dropped, which happens after the signal.
    let _ = stop.wait_for(|is_stopped| *is_stopped).await;
}

impl TaskOptions {
    fn task(&self, payload: &[u8]) -> NewTask {
        NewTask {
            priority: self.priority,
            run_at: self.run_at,
            delay_ms: self.delay_ms,
            max_attempts: self.max_attempts,
            max_lost_leases: self.max_lost_leases,
            time_limit_ms: self.time_limit_ms,
            lease_ms: self.lease_ms,
            ttl_ms: self.ttl_ms,
            task_type: self.task_type.clone(),
            labels: self.labels.iter().cloned().collect(),
            resources: self.resources.iter().cloned().collect(),
            selector: self.selector.iter().cloned().collect(),
            key: self.key.clone(),
            locks: self.locks.clone(),
            unique: self.unique.clone().map(|key| {
                let until = self.unique_ms.map_or(UniqueUntil::Done, UniqueUntil::Millis);
                let on_conflict = match self.on_conflict {
                    OnConflictChoice::Reject => OnConflict::Reject,
                    OnConflictChoice::Return => OnConflict::Return,
                    OnConflictChoice::Replace => OnConflict::Replace,
                };
                Unique { key, until, on_conflict, max_delay_ms: self.max_delay_ms }
            }),
            depends_on: self.depends_on.clone(),
            on_dependency_failure: match self.run_on_dependency_failure {
                true => OnDependencyFailure::Run,
                false => OnDependencyFailure::Cancel,
            },
            ..payload::task(payload)
        }
    }
}

/// Reads the non-empty lines of stdin. Uses a thread, because stdin cannot be read asynchronously.
fn read_lines() -> mpsc::Receiver<Line> {
    let (sender, receiver) = mpsc::channel(LINES_AHEAD_MAX);
    std::thread::spawn(move || {
        for (number, text) in (1..).zip(io::stdin().lock().split(b'\n')) {
            let text = text.map(|text| text.strip_suffix(b"\r").unwrap_or(&text).to_vec());
            let is_last = text.is_err();
            let is_empty = text.as_ref().is_ok_and(Vec::is_empty);
            // The receiver is dropped when the command fails.
            if !is_empty && sender.blocking_send(Line { number, text }).is_err() || is_last {
                return;
            }
        }
    });
    receiver
}

/// Returns a progress bar, which is only drawn if stderr is a terminal.
fn progress_bar() -> ProgressBar {
    let bar = ProgressBar::with_draw_target(None, ProgressDrawTarget::stderr_with_hz(10));
    let style = ProgressStyle::with_template("{spinner} {human_pos} tasks, {per_sec}");
    bar.set_style(style.expect("the template is valid"));
    bar.enable_steady_tick(Duration::from_millis(100));
    bar
}
