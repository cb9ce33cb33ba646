use std::path::PathBuf;
use std::sync::Arc;

use clap::{ArgGroup, Args, value_parser};
use ferry_client::worker::{Outcome, RunningTask};
use ferry_push::{Options, Pusher};
use ferry_types::WorkerName;

use super::duration;
use crate::arguments::Global;
use crate::failure::Failure;
use crate::secret;
use crate::worker::{Run, WorkerOptions, signals};

/// Send each task to a URL
#[derive(Debug, Args)]
#[command(
    group = ArgGroup::new("signature").required(true),
    mut_arg("queues", |queues| queues.required(false).required_unless_present("new_secret")),
    after_help = "Examples:
  ferry push --new-secret > push.key
  ferry push mail --url http://127.0.0.1:3000/jobs --secret-file push.key
  ferry push mail sms --url 'http://127.0.0.1:3000/{queue}/{type}' --raw --unsigned --dead-on 422

Each request is a POST of the task as JSON, with the signature of Standard Webhooks. Any 2xx status \
completes the task, and a JSON body becomes its result. Leases are extended while requests run.

While the target cannot be reached, tasks wait and keep their attempts. A 502 or 503 counts as \
a lost lease; see --decline-for. Any other status fails the attempt. A target in trouble gets fewer requests.

Press Ctrl-C to stop once the running requests have finished. Press it again to close their \
connections, which counts as lost leases."
)]
pub(crate) struct Push {
    /// URL of the target; its path may contain {queue} and {type}
    #[arg(
        long,
        env = "FERRY_PUSH_URL",
        hide_env_values = true,
        required_unless_present = "new_secret"
    )]
    url: Option<String>,
    /// File with the secret that signs requests, or with two while it is replaced
    #[arg(long, value_name = "FILE", group = "signature")]
    secret_file: Option<PathBuf>,
    /// Send no signature
    #[arg(long, group = "signature")]
    unsigned: bool,
    /// Print a new secret and exit
    #[arg(long, group = "signature", conflicts_with = "queues")]
    new_secret: bool,
    /// File with more headers, one `Name: value` per line
    #[arg(long, value_name = "FILE")]
    headers_file: Option<PathBuf>,
    /// Certificates in PEM format of the authority that signs that of the target [default: the
    /// authorities of the system]
    #[arg(long, value_name = "FILE")]
    target_authority: Option<PathBuf>,
    /// Send only the payload
    #[arg(long)]
    raw: bool,
    /// With --raw, also send failure tasks; {type} in the URL tells them apart [default: leave them to
    /// other workers]
    #[arg(long, requires = "raw")]
    failure_tasks: bool,
    /// Fail an attempt whose response has no Ferry-Action, which the handlers of the libraries send
    #[arg(long)]
    require_action: bool,
    /// Also serve sealed queues; the target must open and seal the values with its own keys
    #[arg(long)]
    pub(crate) sealed: bool,
    /// Maximum number of requests at once
    #[arg(long, value_name = "N", default_value_t = 10, value_parser = value_parser!(u16).range(1..=10_000))]
    concurrency: u16,
    /// Time after which a request without a response fails its attempt
    #[arg(long, value_name = "DURATION", default_value = "10m", value_parser = duration::<1>)]
    timeout: u64,
    /// Statuses that make a task dead at once, separated by commas
    #[arg(long, value_name = "STATUS", value_delimiter = ',', value_parser = value_parser!(u16).range(300..=599))]
    dead_on: Vec<u16>,
    /// Time for which 502 and 503 count as lost leases, not as failed attempts
    #[arg(long, value_name = "DURATION", default_value = "1h", value_parser = duration::<0>)]
    decline_for: u64,
    /// Longest pause between two tasks while the target keeps failing
    #[arg(long, value_name = "DURATION", default_value = "30s", value_parser = duration::<1>)]
    max_pause: u64,
    /// Worker name shown on leases
    #[arg(long, value_name = "NAME")]
    worker: Option<WorkerName>,
    #[command(flatten)]
    options: WorkerOptions,
}

impl Push {
    pub(crate) async fn run(self, global: &Global) -> Result<(), Failure> {
        if self.new_secret {
            return secret::print(&ferry_push::new_secret().map_err(Failure::new)?);
        }
        let mut options = Options::default();
        options.secret_file = self.secret_file;
        options.headers_file = self.headers_file;
        options.authority = self.target_authority;
        (options.is_raw, options.takes_failure_tasks) = (self.raw, self.failure_tasks || !self.raw);
        options.takes_sealed_tasks = self.sealed;
        options.requires_action = self.require_action;
        options.drains = self.options.drain;
        options.concurrency = self.concurrency.into();
        options.dead_on = self.dead_on;
        options.timeout_ms = self.timeout;
        options.decline_ms = self.decline_for;
        options.pause_max_ms = self.max_pause;
        let progress = self.options.progress(global);
        let messages = progress.clone();
        let pusher =
            Pusher::new(&self.url.unwrap_or_default(), options, move |line| messages.message(line));
        let pusher = Arc::new(pusher.map_err(Failure::new)?);
        // Each request needs a socket. If the limit stays low, the target only seems unreachable.
        let _ = ferry_system::files::raise_limit();

        let mut worker = self
            .options
            .connect(global, progress.clone(), self.concurrency.into())
            .await?
            .throttle(pusher.slots());
        if let Some(name) = self.worker {
            worker = worker.name(name);
        }
        let stage = signals::listen(|| {})?;
        let run = Run {
            worker,
            progress: &progress,
            stage: stage.clone(),
            abort: "close their connections",
        };
        let sender = pusher.clone();
        let handler = move |task: RunningTask| {
            let (pusher, stage) = (sender.clone(), stage.clone());
            async move {
                if stage.borrow().exit_code().is_some() {
                    return Outcome::Released;
                }
                tokio::select! {
                    biased;
                    () = signals::aborted(&stage) => task.give_up(),
                    outcome = Box::pin(pusher.deliver(&task)) => outcome,
                }
            }
        };
        run.until_stopped(handler, async { match pusher.maintain().await {} }, || {}).await
    }
}
