use std::fs::File;
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use clap::Args;
use clap::builder::RangedU64ValueParser;
use ferry_bench::{
    Bench as Runner, Ferry, Options, Plan, Progress, RequestError, Scenario, Shape, SharedClient,
    Target, Transport, Workload,
};
use ferry_client::Client;
use ferry_types::limits;
use indicatif::{ProgressBar, ProgressDrawTarget, ProgressStyle};

use super::report::Report;
use super::runs::{Run, ScenarioName, runs};
use crate::arguments::{self, Global};
use crate::failure::Failure;
use crate::interrupts::Interrupts;

/// Measure throughput, latency and resource usage
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  ferry bench --cluster                              all standard scenarios on a temporary cluster
  ferry bench enqueue --concurrency 1,16,64,256
  ferry bench drain --batch 100 --seconds 30
  ferry bench enqueue drain --client
  ferry bench enqueue --shape job --spread
  ferry bench pauses --rate 5000 --seconds 60
  ferry bench failover backlog --cluster
  ferry bench enqueue --plot enqueue.svg --json > enqueue.json
  ferry bench drain --queue '{\"fair\": true}' --task '{\"key\": \"k{\x1b[0mn}\"}'
  ferry bench drain --batch 100 --queue '{\"assign\": \"best_fit\"}'

Measures the cluster at --server, or a temporary one with --cluster. Requests go to the leader, \
except with --spread. \
Tasks are enqueued in temporary queues (bench-...), which are deleted afterwards.

If --queue sets an assignment policy, drain uses registered workers with --batch slots each.

Resource usage is only shown if all nodes run on this machine. Results vary between machines and \
over time: compare only runs made on the same machine at about the same time.")]
pub(crate) struct Bench {
    /// Scenarios to run [default: enqueue, batch, drain with batches of 1 and 100, mixed]
    #[arg(value_enum, value_name = "SCENARIO")]
    scenarios: Vec<ScenarioName>,
    /// Number of producers or workers (of each in mixed and backlog); one run for each value
    #[arg(long, value_name = "N,...", value_delimiter = ',', value_parser = positive(4_096))]
    concurrency: Vec<u64>,
    /// Tasks per request in batch and drain [default: 100 for batch, 1 for drain]
    #[arg(long, value_name = "N", value_parser = positive(limits::TASKS_PER_REQUEST_MAX as u64))]
    batch: Option<u64>,
    /// Duration of each measurement, in seconds or with a unit
    #[arg(long, value_name = "S", default_value = "10", value_parser = seconds)]
    seconds: Duration,
    /// Duration of the warm-up before each measurement, in seconds or with a unit
    #[arg(long, value_name = "S", default_value = "2", value_parser = seconds)]
    warmup: Duration,
    /// Payload size, in bytes or with a unit
    #[arg(long, value_name = "SIZE", default_value = "256", value_parser = payload_bytes)]
    payload_bytes: u64,
    /// Number of tasks to enqueue before drain [default: enough for the whole measurement]
    #[arg(long, value_name = "N", value_parser = positive(100_000_000))]
    tasks: Option<u64>,
    /// Rate in mixed and pauses, in tasks per second or such as 600/m
    #[arg(long, value_name = "RATE", default_value = "1000", value_parser = rate)]
    rate: f64,
    /// Number of waiting tasks in backlog; one run for each value
    #[arg(
        long,
        value_name = "N,...",
        value_delimiter = ',',
        default_value = "1000,100000,5000000",
        value_parser = positive(100_000_000)
    )]
    waiting: Vec<u64>,
    /// Number of times that failover kills the leader
    #[arg(long, value_name = "N", default_value = "5", value_parser = positive(1_000))]
    rounds: u64,
    /// Settings of the queues, as in PUT /v1/queues/{queue}
    #[arg(long, value_name = "JSON")]
    queue: Option<String>,
    // The escape sequence, here and above, keeps clap from replacing {n} with a line break.
    #[arg(
        long,
        value_name = "JSON",
        help = "Fields of every task except the payload; {\x1b[0mn} in a string becomes a number from 0 \
                to 999"
    )]
    task: Option<String>,
    /// Options of the tasks: plain (none), job (type, attempts and retry policy), or customer (a
    /// job with its own key, unique key and labels)
    #[arg(long, default_value = "plain", conflicts_with = "task")]
    shape: Shape,
    /// Spread the connections over all nodes, as a load balancer does
    #[arg(long, conflicts_with = "client")]
    spread: bool,
    /// Send all requests through one Rust client, as an application does
    #[arg(long, conflicts_with_all = ["http2", "queue", "task"])]
    client: bool,
    /// Use HTTP/2, with up to 256 producers or workers on one connection
    #[arg(long)]
    http2: bool,
    /// Write a chart of latency percentiles and rates to an SVG file
    #[arg(long, value_name = "FILE")]
    plot: Option<PathBuf>,
    /// Start a temporary cluster of three nodes and measure it
    #[arg(long)]
    cluster: bool,
}

fn positive(max: u64) -> RangedU64ValueParser {
    clap::value_parser!(u64).range(1..=max)
}

fn payload_bytes(text: &str) -> Result<u64, String> {
    // The payload is sent as a JSON string, whose quotes take two bytes.
    let max = limits::PAYLOAD_BYTES_MAX as u64 - 2;
    let bytes = Some(arguments::size(text)?).filter(|bytes| *bytes <= max);
    bytes.ok_or_else(|| format!("must be at most {max} bytes"))
}

fn seconds(text: &str) -> Result<Duration, String> {
    let seconds = arguments::seconds(text, 1.0)?;
    let seconds = Some(seconds).filter(|seconds| (0.0..=86_400.0).contains(seconds));
    Ok(Duration::from_secs_f64(seconds.ok_or("must be 0 to 86400 seconds")?))
}

fn rate(text: &str) -> Result<f64, String> {
    let rate = Some(arguments::rate(text)?.per_second).filter(|rate| *rate >= 0.1);
    rate.ok_or_else(|| "must be at least 0.1 tasks per second".to_owned())
}

impl Bench {
    pub(crate) async fn run(self, global: &Global) -> Result<(), Failure> {
        if self.seconds.is_zero() {
            return Err(Failure::new("--seconds must be greater than 0"));
        }
        if self.scenarios.contains(&ScenarioName::Failover) && !self.cluster {
            return Err(Failure::new("failover kills nodes and therefore requires --cluster"));
        }
        let needs_connections =
            |name| matches!(name, &ScenarioName::Backlog | &ScenarioName::Failover);
        if self.client && self.scenarios.iter().any(needs_connections) {
            return Err(Failure::new(
                "backlog and failover need separate connections; run them without --client",
            ));
        }
        // Created before the measurements, so that a wrong path is reported at once.
        let plot = self.plot.as_deref().map(create).transpose()?;
        let workload =
            Workload::new(self.queue.as_deref(), self.task.as_deref()).map_err(failed)?;
        let workload = workload.with_shape(self.shape).with_spread(self.spread);
        let cluster = Arc::new(self.target(global).await?.with_workload(workload));
        if !self.client {
            return self.report(Runner::new(cluster), plot, global).await;
        }
        let settings = if self.cluster { Client::builder() } else { global.credentials()? };
        let client = SharedClient::new(cluster, settings).await.map_err(failed)?;
        self.report(Runner::new(Arc::new(client)), plot, global).await
    }

    /// Runs the scenarios and prints their results.
    async fn report(
        &self,
        bench: Runner<impl Target>,
        plot: Option<File>,
        global: &Global,
    ) -> Result<(), Failure> {
        let mut report = Report::new(self.http2);
        // After a signal, queues and temporary clusters must be removed before the process exits.
        let mut interrupts = Interrupts::listen()?;
        let outcome = tokio::select! {
            outcome = self.measure(&bench, &mut report) => outcome,
            () = interrupts.next() => Err(Failure::new("interrupted")),
        };
        if outcome.is_err() {
            // The original error matters more than a queue that could not be deleted.
            let _ = bench.delete_queues().await;
        }
        if !report.is_empty() {
            global.output().show(&report, Report::text)?;
        }
        if let (Some(path), Some(mut file)) = (&self.plot, plot) {
            let written = file.write_all(ferry_bench::plot(&report.measurements()).as_bytes());
            written.map_err(|error| cannot_write(path, &error))?;
        }
        outcome.and_then(|()| report.check().map_err(Failure::new))
    }

    async fn target(&self, global: &Global) -> Result<Ferry, Failure> {
        if !self.cluster {
            let (authority, api_key) = (global.authority()?, global.api_key()?);
            let servers = global.servers();
            let transport =
                Transport::new(servers, self.http2, authority.as_deref(), api_key.as_ref());
            return Ferry::connect(servers, transport.map_err(failed)?).await.map_err(failed);
        }
        let executable = std::env::current_exe().map_err(|error| failed(RequestError::new(error)));
        Ferry::start(&executable?, self.http2).await.map_err(failed)
    }

    async fn measure(
        &self,
        bench: &Runner<impl Target>,
        report: &mut Report,
    ) -> Result<(), Failure> {
        let concurrency: Vec<_> = self.concurrency.iter().map(|&count| to_usize(count)).collect();
        for run in runs(&self.scenarios, &concurrency, self.batch.map(to_usize)) {
            for plan in self.plans(run) {
                let bar = RunProgress::new(run.to_string(), plan.duration);
                let show = |progress| bar.show(progress);
                let findings = bench.measure(run.scenario, &plan, &Options::default(), &show).await;
                report.add(findings.map_err(failed)?);
                bench.delete_queues().await.map_err(failed)?;
            }
        }
        Ok(())
    }

    /// Returns one plan for each value of `--waiting` in backlog, and a single one otherwise.
    fn plans(&self, run: Run) -> Vec<Plan> {
        let plan = Plan {
            concurrency: run.concurrency,
            batch: run.batch,
            rate: self.rate,
            warmup: self.warmup,
            duration: self.seconds,
            payload_bytes: to_usize(self.payload_bytes),
            tasks: self.tasks,
            rounds: to_usize(self.rounds),
            ..Plan::default()
        };
        match run.scenario {
            Scenario::Backlog => {
                self.waiting.iter().map(|&waiting| Plan { waiting, ..plan }).collect()
            }
            Scenario::Enqueue
            | Scenario::Batch
            | Scenario::Drain
            | Scenario::Mixed
            | Scenario::Pauses
            | Scenario::Failover => vec![plan],
        }
    }
}

/// Progress bar of a run on stderr. Nothing is drawn if stderr is not a terminal.
struct RunProgress {
    bar: ProgressBar,
    duration: Duration,
}

impl RunProgress {
    fn new(name: String, duration: Duration) -> Self {
        let bar = ProgressBar::with_draw_target(Some(1), ProgressDrawTarget::stderr_with_hz(5));
        let style = ProgressStyle::with_template("{prefix:24} {bar:30} {msg}");
        bar.set_style(style.expect("the template is valid"));
        bar.set_prefix(name);
        Self { bar, duration }
    }

    fn show(&self, progress: Progress) {
        let millis = |time: Duration| u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
        let (position, length, message) = match progress {
            Progress::Filling { done, total } => {
                (done, total, format!("enqueuing tasks: {done} of {total}"))
            }
            Progress::Killing { done, total } => {
                (done as u64, total as u64, format!("round {} of {total}", done + 1))
            }
            Progress::WarmingUp => (0, 1, "warming up".to_owned()),
            Progress::Measuring { elapsed, tasks } => {
                (millis(elapsed), millis(self.duration), format!("measuring: {tasks} tasks"))
            }
        };
        self.bar.set_length(length);
        self.bar.set_position(position);
        self.bar.set_message(message);
    }
}

impl Drop for RunProgress {
    fn drop(&mut self) {
        self.bar.finish_and_clear();
    }
}

fn create(path: &Path) -> Result<File, Failure> {
    File::create(path).map_err(|error| cannot_write(path, &error))
}

fn cannot_write(path: &Path, error: &io::Error) -> Failure {
    Failure::new(format!("cannot write {}: {error}", path.display()))
}

fn failed(error: RequestError) -> Failure {
    Failure::new(error.to_string())
}

fn to_usize(number: u64) -> usize {
    usize::try_from(number).expect("the value parsers reject large numbers")
}
