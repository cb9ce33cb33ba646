use std::cell::Cell;
use std::fs::File;
use std::hash::{BuildHasher, RandomState};
use std::io::{self, Write};
use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use clap::builder::{PossibleValuesParser, TypedValueParser};
use ferry_prove::FaultKind::{self, CutOff, Frozen, Killed};
use ferry_prove::{FaultSummary, History, LocalCluster, Server, Subject, Verdict};

use crate::arguments::{self, Global};
use crate::failure::Failure;
use crate::interrupts::Interrupts;
use crate::output::Table;

const PROGRESS_INTERVAL: Duration = Duration::from_secs(5);
const DEFAULT_FAULTS: &[FaultKind] = &[Killed, Frozen, Killed, CutOff, Killed];

/// Check that a cluster loses nothing when its nodes fail
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  ferry prove
  ferry prove --minutes 10 --nodes 5
  sudo ferry prove --faults power-lost,disk-hung,firewalled
  ferry prove --server https://a:7101,https://b:7101,https://c:7101

Starts a temporary cluster, and repeatedly kills, freezes and cuts off its leader under load. Then \
checks everything that the clients have seen, and writes a report with a timeline. Disk, power and \
firewall faults need Linux and root privileges.

With --server or FERRY_SERVER, checks that cluster instead and causes no faults. It enqueues up to \
500 tasks per second in a temporary queue (prove-...).

The exit code is 0 only if every property held and the run had enough tasks and faults.")]
pub(crate) struct Prove {
    /// Duration of the load, in minutes or with a unit
    #[arg(long, value_name = "M", default_value = "1", value_parser = minutes)]
    minutes: Duration,
    /// Number of nodes in the temporary cluster [default: 3]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u8).range(3..=7))]
    nodes: Option<u8>,
    /// Faults to repeat, separated by commas; each happens at least once
    /// [default: killed,frozen,killed,cut-off,killed]
    #[arg(long, value_name = "LIST", value_delimiter = ',', value_parser = fault())]
    faults: Option<Vec<FaultKind>>,
    /// File for the HTML report
    #[arg(long, value_name = "FILE", default_value = "ferry-prove.html")]
    report: PathBuf,
}

fn fault() -> impl TypedValueParser<Value = FaultKind> {
    PossibleValuesParser::new(FaultKind::NAMES).try_map(|name| name.parse::<FaultKind>())
}

/// Longer runs would finish more tasks than a cluster keeps by default.
fn minutes(text: &str) -> Result<Duration, String> {
    let seconds = arguments::seconds(text, 60.0)?;
    let seconds = Some(seconds).filter(|seconds| (0.0..=1_800.0).contains(seconds));
    Ok(Duration::from_secs_f64(seconds.ok_or("must be 0 to 30 minutes")?))
}

impl Prove {
    pub(crate) async fn run(self, global: &Global) -> Result<(), Failure> {
        if global.has_servers() && (self.faults.is_some() || self.nodes.is_some()) {
            return Err(Failure::new(
                "--nodes and --faults need a temporary cluster; remove --server and FERRY_SERVER",
            ));
        }
        self.faults().iter().try_for_each(|fault| fault.check_system()).map_err(failed)?;
        // Created first, so that a wrong path is reported at once.
        let report = File::create(&self.report).map_err(|error| self.cannot_write(&error))?;
        if global.has_servers() {
            let subject = Subject::Existing(servers(global)?);
            let queue = format!("prove-{:x}", RandomState::new().hash_one(0));
            eprintln!(
                "Using the temporary queue {queue}. If the run is aborted, delete it yourself."
            );
            let verdict = self.judge(subject, &queue, report).await?;
            return self.show(&verdict, global);
        }
        let (executable, nodes) = (std::env::current_exe()?, self.nodes.unwrap_or(3));
        eprintln!("Starting a temporary cluster of {nodes} nodes.");
        let cluster = LocalCluster::start(&executable, nodes, self.faults().to_vec()).await;
        let mut cluster = cluster.map_err(failed)?;
        let verdict = self.judge(Subject::Local(&mut cluster), "prove", report).await;
        let has_held = |verdict: &Verdict| {
            verdict.error.is_none() && verdict.properties.iter().all(|it| it.violations.is_empty())
        };
        if !verdict.as_ref().is_ok_and(has_held) {
            eprintln!("The logs and data of the nodes are in {}.", cluster.keep_files().display());
        }
        self.show(&verdict?, global)
    }

    fn faults(&self) -> &[FaultKind] {
        self.faults.as_deref().unwrap_or(DEFAULT_FAULTS)
    }

    /// Runs the load and writes the report. The first interrupt ends the load early.
    async fn judge(
        &self,
        subject: Subject<'_>,
        queue: &str,
        mut report: File,
    ) -> Result<Verdict, Failure> {
        let (mut interrupts, is_interrupted) = (Interrupts::listen()?, Cell::new(false));
        let interrupted_twice = async {
            interrupts.next().await;
            eprintln!("Checking the calls so far. Press Ctrl-C again to quit.");
            is_interrupted.set(true);
            interrupts.next().await;
        };
        let planned = if matches!(subject, Subject::Local(_)) { self.faults().len() } else { 0 };
        let mut next_progress = PROGRESS_INTERVAL;
        let is_over = |history: &History| {
            if history.now() >= next_progress {
                next_progress += PROGRESS_INTERVAL;
                let (now, end) = (history.now().as_secs(), self.minutes.as_secs());
                let (tasks, faults) = (history.acknowledged_enqueues(), history.faults().len());
                eprintln!("{:4} of {end} s: {tasks} tasks, {faults} faults", now.min(end));
            }
            let has_all_faults = history.faults().len() >= planned;
            (history.now() >= self.minutes && has_all_faults) || is_interrupted.get()
        };
        let (verdict, history) = tokio::select! {
            judged = ferry_prove::run(subject, queue, is_over) => judged.map_err(failed)?,
            () = interrupted_twice => return Err(Failure::new("interrupted")),
        };
        let page = ferry_prove::report(&verdict, &history);
        report.write_all(page.as_bytes()).map_err(|error| self.cannot_write(&error))?;
        Ok(verdict)
    }

    fn show(&self, verdict: &Verdict, global: &Global) -> Result<(), Failure> {
        global.output().show(verdict, |verdict| {
            format!("\n{} The report is in {}.\n", text(verdict), self.report.display())
        })?;
        let reason = verdict.error.as_deref().unwrap_or("the run did not pass");
        if verdict.passed { Ok(()) } else { Err(Failure::new(reason)) }
    }

    fn cannot_write(&self, error: &io::Error) -> Failure {
        Failure::new(format!("cannot write {}: {error}", self.report.display()))
    }
}

fn servers(global: &Global) -> Result<Vec<Server>, Failure> {
    let authority = global.authority()?;
    let authorization = global.api_key()?.map(|secret| secret.authorization());
    let server = |(id, url): (u64, &String)| {
        Server::new(id, url, authority.as_deref(), authorization.as_deref()).map_err(failed)
    };
    (1..).zip(global.servers()).map(server).collect()
}

fn text(verdict: &Verdict) -> String {
    let mut faults = Table::new(&["FAULT", "COUNT", "MEDIAN INTERRUPTION", "P90", "LONGEST"]);
    for FaultSummary { kind, count, median_ms, p90_ms, max_ms } in &verdict.faults {
        let mut row = vec![kind.name().to_owned(), count.to_string()];
        row.extend([median_ms, p90_ms, max_ms].map(|millis| format!("{millis} ms")));
        faults.row(row);
    }
    let mut properties = Table::new(&["PROPERTY", "VIOLATIONS"]);
    for property in &verdict.properties {
        properties.row(vec![property.name.to_owned(), property.violations.len().to_string()]);
    }
    let mut parts = vec![
        verdict.totals() + "\n",
        faults.into_text(),
        properties.into_text(),
        verdict.headline(),
    ];
    parts.retain(|part| !part.is_empty());
    parts.join("\n")
}

fn failed(error: ferry_prove::Error) -> Failure {
    Failure::new(error.to_string())
}
