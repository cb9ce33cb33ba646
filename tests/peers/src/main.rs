//! Runs the scenarios of `ferry-bench` against Ferry, RabbitMQ and NATS on this machine, and writes
//! a table that compares them.
//!
//! 1. One system runs at a time. Clients connect to the leader and use the fastest mode of their
//!    protocol. All systems get the same connections, and the same requests in flight.
//! 2. The protocols are implemented here. The usual client libraries need several times the CPU
//!    time, which would slow down the servers on the same machine.
//! 3. Values are medians of several rounds, in which the systems take turns. Another build of Ferry
//!    can take part as a baseline, and `floor` shows what the machine allows.
//! 4. All server processes are killed when this process ends.

mod case;
mod connection;
mod ferry;
mod floor;
mod nats;
mod nodes;
mod rabbitmq;
mod report;
mod runner;
mod selection;
mod system;

use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

use clap::Parser;
use clap::builder::PossibleValuesParser;
use ferry_bench::RequestError;

use case::{Case, Size};
use runner::Runner;
use selection::{Session, Suite};
use system::System;

/// Compares Ferry with RabbitMQ and NATS
#[derive(Debug, Parser)]
#[command(name = "ferry-bench-peers", version, max_term_width = 100, args_override_self = true)]
struct Arguments {
    /// Number of times that each system is started and measured; the table shows the medians
    #[arg(long, value_name = "N", default_value = "5", value_parser = clap::value_parser!(u32).range(1..=100))]
    rounds: u32,
    /// Duration of each measurement, in seconds; those of long queues have a fixed duration
    #[arg(long, value_name = "S", default_value = "3", value_parser = clap::value_parser!(u64).range(1..=600))]
    seconds: u64,
    /// Reduce the fixed durations and numbers of tasks to this share, for a quick look
    #[arg(long, value_name = "N", default_value = "100", value_parser = clap::value_parser!(u32).range(1..=100))]
    percent: u32,
    /// Set of scenarios, each with the systems that it needs [default: peers, unless scenarios are named]
    #[arg(long, value_enum, requires_if("summary", "baseline"))]
    suite: Option<Suite>,
    /// Systems to measure [default: all]
    #[arg(long, value_name = "SYSTEM,...", value_delimiter = ',', value_enum)]
    systems: Vec<System>,
    /// Scenarios to run [default: all of the suite]
    #[arg(long, value_name = "SCENARIO,...", value_delimiter = ',', value_parser = PossibleValuesParser::new(Case::all().map(|case| case.name)))]
    scenarios: Vec<String>,
    /// Write the results of all runs to this file, as JSON
    #[arg(long, value_name = "FILE")]
    json: Option<PathBuf>,
    /// Replace the results in this Markdown file, if the whole suite `peers` is measured
    #[arg(long, value_name = "FILE")]
    document: Option<PathBuf>,
    /// Write a chart to this SVG file, if the whole suite `peers` is measured
    #[arg(long, value_name = "FILE")]
    chart: Option<PathBuf>,
    /// Ferry executable
    #[arg(long, value_name = "FILE")]
    ferry: PathBuf,
    /// Commit from which Ferry was built, shown in the results
    #[arg(long, value_name = "COMMIT")]
    revision: Option<String>,
    /// Ferry executable to compare with
    #[arg(
        long = "baseline-executable",
        value_name = "FILE",
        required_if_eq("systems", "baseline")
    )]
    baseline: Option<PathBuf>,
    /// Commit from which the baseline was built, shown in the results
    #[arg(long, value_name = "COMMIT")]
    baseline_revision: Option<String>,
    /// Directory of the RabbitMQ executables
    #[arg(long, value_name = "DIR", default_value = "/usr/lib/rabbitmq/bin")]
    rabbitmq: PathBuf,
    /// NATS executable
    #[arg(long, value_name = "FILE", default_value = "nats-server")]
    nats: PathBuf,
    /// Directory for the data of the servers
    #[arg(long, value_name = "DIR")]
    folder: PathBuf,
    /// First of eleven consecutive ports for RabbitMQ and NATS
    #[arg(long, value_name = "PORT", default_value = "29500", value_parser = clap::value_parser!(u16).range(1_024..=65_000))]
    first_port: u16,
}

impl Arguments {
    fn size(&self) -> Size {
        Size { duration: Duration::from_secs(self.seconds), percent: self.percent }
    }

    fn sessions(&self) -> Vec<Session> {
        let is_selected = |system: &System| {
            let exists = *system != System::Baseline || self.baseline.is_some();
            exists && (self.systems.is_empty() || self.systems.contains(system))
        };
        let systems: Vec<_> = System::ALL.into_iter().filter(is_selected).collect();
        let suite = self.suite.or(self.scenarios.is_empty().then_some(Suite::Peers));
        selection::sessions(suite, &systems, &self.scenarios)
    }

    /// Returns the systems that run at least one case.
    fn systems(&self) -> Vec<System> {
        let sessions = self.sessions();
        let runs = |system: &System| sessions.iter().any(|session| session.system == *system);
        System::ALL.into_iter().filter(runs).collect()
    }

    fn ferry_executable(&self, system: System) -> &Path {
        self.baseline.as_ref().filter(|_| system == System::Baseline).unwrap_or(&self.ferry)
    }

    fn is_complete(&self) -> bool {
        let has_all = self.systems.is_empty() && self.scenarios.is_empty() && self.percent == 100;
        has_all && self.suite.is_none_or(|suite| suite == Suite::Peers)
    }
}

// Single-threaded, because the kernel kills the servers when the thread that started them ends.
#[tokio::main(flavor = "current_thread")]
async fn main() -> ExitCode {
    let arguments = Arguments::parse();
    let outcome = tokio::select! {
        outcome = compare(&arguments) => outcome,
        _ = tokio::signal::ctrl_c() => Err(RequestError::new("interrupted")),
    };
    match outcome {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("bench-peers: {error}");
            ExitCode::FAILURE
        }
    }
}

async fn compare(arguments: &Arguments) -> Result<(), RequestError> {
    if arguments.sessions().is_empty() {
        return Err(RequestError::new("none of these systems runs one of these scenarios"));
    }
    let conditions = report::conditions(arguments);
    let results = Runner::run(arguments).await;
    let table = report::table(&results, &arguments.systems());
    println!("{conditions}\n{table}");
    if arguments.suite == Some(Suite::Summary) {
        println!("{}", report::summary(&results));
    }
    if let Some(path) = &arguments.json {
        let runs = serde_json::to_string_pretty(&results).map_err(RequestError::new)?;
        write(path, &(runs + "\n"))?;
    }
    if let Some(path) = arguments.chart.as_ref().filter(|_| arguments.is_complete()) {
        write(path, &report::chart(&results))?;
    }
    match &arguments.document {
        Some(path) if !arguments.is_complete() => {
            let path = path.display();
            eprintln!("bench-peers: {path} not changed, because the comparison is incomplete");
            Ok(())
        }
        Some(path) => {
            let table = report::table(&results, &System::PUBLISHED);
            report::replace_in_document(path, &format!("{conditions}\n{table}"))
        }
        None => Ok(()),
    }
}

fn write(path: &Path, text: &str) -> Result<(), RequestError> {
    let written = std::fs::write(path, text);
    written.map_err(|error| RequestError::new(format!("{}: {error}", path.display())))
}
