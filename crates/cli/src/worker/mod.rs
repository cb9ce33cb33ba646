//! The options, loop, signals and messages that `ferry work` and `ferry push` share.

mod progress;
pub(crate) mod signals;

use std::sync::Arc;
use std::time::Duration;

use clap::Args;
use ferry_api::Code;
use ferry_client::worker::{Outcome, RunningTask, Worker};
use ferry_client::{Client, Error};
use ferry_types::QueueName;
use tokio::sync::watch;

use crate::arguments::{self, Global};
use crate::failure::{Failure, until_reachable};
pub(crate) use progress::Progress;
use signals::Stage;

/// Time between the looks of a draining worker at the pauses of its queues.
const PAUSE_CHECK_INTERVAL: Duration = Duration::from_secs(2);

#[derive(Debug, Args)]
pub(crate) struct WorkerOptions {
    /// Queues, in order of preference
    #[arg(required = true, value_name = "QUEUE")]
    queues: Vec<QueueName>,
    /// Exit when the queues have no unfinished tasks
    #[arg(long)]
    pub(crate) drain: bool,
    /// Lease duration, such as 30s [default: the task's]
    #[arg(long, value_name = "DURATION", value_parser = arguments::millis)]
    lease_ms: Option<u64>,
    /// Number of further tasks to lease while all slots are busy [default: up to 200, while tasks are
    /// short]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u16).range(0..=1_000))]
    prefetch: Option<u16>,
    /// Print only warnings, failed tasks and the final count
    #[arg(long, short)]
    quiet: bool,
}

impl WorkerOptions {
    pub(crate) fn progress(&self, global: &Global) -> Arc<Progress> {
        Arc::new(Progress::new(global.output(), self.quiet))
    }

    /// Waits for the cluster, and returns a worker that reports to `progress`.
    pub(crate) async fn connect(
        self,
        global: &Global,
        progress: Arc<Progress>,
        concurrency: usize,
    ) -> Result<Worker, Failure> {
        let client = until_reachable(|| global.bulk_client()).await?;
        warn_of_missing_queues(&client, &self.queues).await?;
        progress.start(&self.queues, concurrency as u64);
        if self.drain {
            tokio::spawn(name_pauses(client.clone(), self.queues.clone(), Arc::clone(&progress)));
        }
        let mut worker = Worker::new(client, self.queues)
            .concurrency(concurrency)
            .listener(move |event| progress.handle(&event));
        if let Some(lease) = self.lease_ms {
            worker = worker.lease(Duration::from_millis(lease));
        }
        if let Some(tasks) = self.prefetch {
            worker = worker.prefetch(tasks.into());
        }
        Ok(if self.drain { worker.until_empty() } else { worker })
    }
}

/// A worker with its signals and messages.
pub(crate) struct Run<'a> {
    pub(crate) worker: Worker,
    pub(crate) progress: &'a Progress,
    pub(crate) stage: watch::Receiver<Stage>,
    /// The effect of a second Ctrl-C, for a message.
    pub(crate) abort: &'static str,
}

impl Run<'_> {
    /// Runs until a signal arrives or `failed` completes. After an abort, it exits the process.
    pub(crate) async fn until_stopped<F: Future<Output = Outcome> + Send + 'static>(
        self,
        handler: impl Fn(RunningTask) -> F + Send + Sync + 'static,
        failed: impl Future<Output = ()>,
        clean_up: impl FnOnce(),
    ) -> Result<(), Failure> {
        let Self { worker, progress, stage, abort } = self;
        let stop = async {
            let mut stage = stage.clone();
            tokio::select! {
                () = failed => {}
                _ = stage.changed() => {}
            }
            if *stage.borrow() == Stage::Finishing {
                progress.line(&format!("finishing running tasks; press Ctrl-C again to {abort}"));
            }
        };
        let gave_up = async {
            signals::aborted(&stage).await;
            tokio::time::sleep(signals::RELEASE_TIME).await;
        };
        let outcome = tokio::select! {
            outcome = worker.run(handler, stop) => outcome,
            () = gave_up => Ok(()),
            never = progress.summarize() => match never {},
        };
        clean_up();
        progress.finish();
        if let Some(code) = stage.borrow().exit_code() {
            std::process::exit(code);
        }
        Ok(outcome?)
    }
}

/// Names the pauses that keep queues from becoming empty, each time that they change.
async fn name_pauses(client: Client, queues: Vec<QueueName>, progress: Arc<Progress>) {
    let mut known = vec![None; queues.len()];
    loop {
        tokio::time::sleep(PAUSE_CHECK_INTERVAL).await;
        for (name, known) in queues.iter().zip(&mut known) {
            let Ok(queue) = client.queue(name).await else { continue };
            let advice = match queue.paused_keys.first() {
                _ if queue.counts.ready == 0 => None,
                _ if queue.paused => Some(format!("{name} is paused, so --drain waits for `ferry queues resume {name}`")),
                key => key.map(|key| format!("the key {key} is paused in {name}, so --drain waits for its tasks; `ferry queues keys {name}` lists them")),
            };
            if std::mem::replace(known, advice.clone()) != advice {
                advice.iter().for_each(|line| progress.message(line));
            }
        }
    }
}

/// Names the queues that do not exist. The worker waits for them, which would hide a typo.
///
/// # Errors
/// The cluster refuses the API key.
async fn warn_of_missing_queues(client: &Client, queues: &[QueueName]) -> Result<(), Error> {
    for queue in queues {
        match client.queue(queue).await {
            Ok(_) => {}
            Err(Error::Refused(problem)) if problem.code == Code::QueueNotFound => {
                eprintln!(
                    "ferry: queue {queue} does not exist yet; check its name if no tasks arrive"
                );
            }
            Err(Error::Refused(problem)) if problem.status == 401 => {
                return Err(Error::Refused(problem));
            }
            // The worker reports other failures, and retries.
            Err(_) => break,
        }
    }
    Ok(())
}
