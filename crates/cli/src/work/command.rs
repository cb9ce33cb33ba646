use std::ffi::OsString;
use std::num::NonZeroUsize;
use std::sync::Arc;
use std::time::Duration;

use clap::Args;
use ferry_api::{Code, WorkerSettings};
use ferry_client::worker::{Outcome, RunningTask, Worker};
use ferry_client::{Client, Error};
use ferry_types::{QueueName, WorkerName};
use tokio::sync::Notify;

use super::program::Program;
use super::progress::Progress;
use crate::arguments::{self, Global};
use crate::failure::{Failure, until_reachable};
use crate::interrupts::Interrupts;

/// Run a command for each task
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  ferry work mail --timeout 5m -- ./send-mail
  ferry work numbers --drain --concurrency 4 -- sh -c 'cat; sleep 1'
  ferry work video --slots 4 --resources cpu_millis=8000,gpu=1 --labels zone=a -- ./encode

The command reads the payload from stdin: a JSON string as plain text, other JSON unchanged, \
binary payloads as bytes. Its environment has FERRY_TASK_ID, FERRY_QUEUE, FERRY_TYPE, \
FERRY_ATTEMPT and FERRY_LEASE. The label `team` is in FERRY_LABEL_TEAM. With --timeout, \
FERRY_DEADLINE is the time at which the command is killed.

Exit code 0 completes the task, and stdout becomes its result. The result is cut to 64 KiB, \
unless it is JSON of at most 1 MiB. Any other exit code fails the \
attempt, and the end of stderr becomes its error. Leases are extended while commands run.

`ferry tasks show` prints the last lines of stdout and stderr, also while the command runs. It also \
prints the progress that the command writes to the file $FERRY_PROGRESS, for example with \
`echo 40 > $FERRY_PROGRESS`.

Press Ctrl-C to stop once the running commands have finished; press it again to abandon them.")]
pub(crate) struct Work {
    /// Queues, in order of preference
    #[arg(required = true, value_name = "QUEUE")]
    queues: Vec<QueueName>,
    /// Command and its arguments
    #[arg(last = true, required = true, value_name = "COMMAND")]
    command: Vec<OsString>,
    /// Number of commands to run at once
    #[arg(long, value_name = "N", default_value = "1")]
    concurrency: NonZeroUsize,
    /// Register as a worker with N slots and run up to N commands at once
    #[arg(
        long,
        value_name = "N",
        conflicts_with_all = ["concurrency", "lease_ms"],
        value_parser = clap::value_parser!(u32).range(1..)
    )]
    slots: Option<u32>,
    /// Resources of the registered worker, separated by commas
    #[arg(
        long,
        value_name = "NAME=AMOUNT",
        value_delimiter = ',',
        value_parser = arguments::resource,
        requires = "slots"
    )]
    resources: Vec<(String, u64)>,
    /// Labels of the registered worker, separated by commas; tasks can select workers by label
    #[arg(
        long,
        value_name = "KEY=VALUE",
        value_delimiter = ',',
        value_parser = arguments::label,
        requires = "slots"
    )]
    labels: Vec<(String, String)>,
    /// Time without a heartbeat after which the registered worker is removed, in milliseconds or
    /// with a unit
    #[arg(
        long,
        value_name = "TIME",
        value_parser = arguments::millis,
        default_value_t = WorkerSettings::default().session_ms,
        requires = "slots"
    )]
    session_ms: u64,
    /// Exit when the queues have no unfinished tasks
    #[arg(long)]
    drain: bool,
    /// Lease duration, such as 30s [default: the task's]
    #[arg(long, value_name = "TIME", value_parser = arguments::millis)]
    lease_ms: Option<u64>,
    /// Kill a command that runs for longer, such as 5m; the attempt fails [default: no limit]
    #[arg(long, value_name = "TIME", value_parser = arguments::duration)]
    timeout: Option<u64>,
    /// Worker name shown on leases; must be unique among registered workers [default with --slots:
    /// host name and process id]
    #[arg(long, value_name = "NAME")]
    worker: Option<WorkerName>,
}

impl Work {
    pub(crate) async fn run(self, global: &Global) -> Result<(), Failure> {
        let client = until_reachable(|| global.bulk_client()).await?;
        warn_of_missing_queues(&client, &self.queues).await;
        let progress = Arc::new(Progress::new(global.output()));
        let listener = progress.clone();
        let mut worker = Worker::new(client, self.queues)
            .concurrency(self.concurrency.get())
            .listener(move |event| listener.handle(&event));
        if let Some(slots) = self.slots {
            let settings = WorkerSettings {
                slots,
                resources: self.resources.into_iter().collect(),
                labels: self.labels.into_iter().collect(),
                session_ms: self.session_ms,
                ..WorkerSettings::default()
            };
            worker = worker.registered(self.worker.unwrap_or_else(default_name), settings);
        } else if let Some(name) = self.worker {
            worker = worker.name(name);
        }
        if let Some(lease) = self.lease_ms {
            worker = worker.lease(Duration::from_millis(lease));
        }
        if self.drain {
            worker = worker.until_empty();
        }
        let program = Arc::new(Program::new(self.command, self.timeout.map(Duration::from_millis)));
        // Stops the worker if the command cannot be started, for example because it does not exist.
        let start_failed = Arc::new(Notify::new());
        let (runner, notify) = (program.clone(), start_failed.clone());
        let handler = move |task: RunningTask| {
            let (program, notify) = (runner.clone(), notify.clone());
            async move {
                let outcome = program.run(&task).await;
                outcome.unwrap_or_else(|| {
                    notify.notify_one();
                    Outcome::Released
                })
            }
        };
        let interrupted = interrupted()?;
        let stop = async {
            tokio::select! {
                () = start_failed.notified() => {}
                () = interrupted => {
                    eprintln!("finishing running tasks; press Ctrl-C again to abandon them");
                }
            }
        };
        let outcome = worker.run(handler, stop).await;
        progress.finish();
        match program.start_error() {
            Some(error) => Err(Failure::new(error)),
            None => Ok(outcome?),
        }
    }
}

/// Names the queues that do not exist. The worker waits for them, which would hide a typo.
async fn warn_of_missing_queues(client: &Client, queues: &[QueueName]) {
    for queue in queues {
        match client.queue(queue).await {
            Ok(_) => {}
            Err(Error::Refused(problem)) if problem.code == Code::QueueNotFound => {
                eprintln!(
                    "ferry: queue {queue} does not exist yet; check its name if no tasks arrive"
                );
            }
            // The worker reports other failures, and retries.
            Err(_) => return,
        }
    }
}

fn default_name() -> WorkerName {
    let host = std::fs::read_to_string("/etc/hostname").unwrap_or_default();
    let name = format!("{}-{}", host.trim(), std::process::id());
    // Some host names are not valid worker names.
    let fallback = || format!("worker-{}", std::process::id()).parse();
    name.parse().or_else(|_| fallback()).expect("letters, a dash and digits are a valid name")
}

/// Returns a future that completes at the first signal. A second Ctrl-C ends the process.
fn interrupted() -> Result<impl Future<Output = ()>, Failure> {
    let mut interrupts = Interrupts::listen()?;
    Ok(async move {
        interrupts.next().await;
        tokio::spawn(async move {
            interrupts.next_ctrl_c().await;
            // The exit code that shells use for a process ended by SIGINT.
            std::process::exit(130);
        });
    })
}
