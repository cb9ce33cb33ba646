use ferry_bench::{Failover, Findings, Measurement, Outcome, Pause, Percentiles, ThreadCost};
use serde::Serialize;

use crate::output::{Table, cell};

/// Results of all runs. With `--json`, they are printed as one document.
#[derive(Debug, Default, Serialize)]
pub(super) struct Report {
    version: &'static str,
    /// Number of processors of this machine.
    processors: usize,
    http2: bool,
    #[serde(rename = "measurements")]
    rows: Vec<Row>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    failovers: Vec<Failover>,
}

#[derive(Debug, Serialize)]
struct Row {
    #[serde(flatten)]
    measurement: Measurement,
    /// Busiest first.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    leader_threads: Vec<ThreadCost>,
}

impl Report {
    pub(super) fn new(http2: bool) -> Self {
        Self {
            version: env!("CARGO_PKG_VERSION"),
            processors: std::thread::available_parallelism().map_or(1, usize::from),
            http2,
            ..Self::default()
        }
    }

    pub(super) fn add(&mut self, findings: Findings) {
        let row =
            |measurement| Row { measurement, leader_threads: findings.leader_threads.clone() };
        match findings.outcome {
            Outcome::Measured(measurements) => self.rows.extend(measurements.into_iter().map(row)),
            Outcome::Failover(failover) => self.failovers.push(failover),
        }
    }

    pub(super) fn measurements(&self) -> Vec<Measurement> {
        self.rows.iter().map(|row| row.measurement.clone()).collect()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.rows.is_empty() && self.failovers.is_empty()
    }

    /// Returns an error message if requests failed, or tasks were lost or delivered more than once.
    pub(super) fn check(&self) -> Result<(), String> {
        let counts = [
            ("failed requests", self.rows.iter().map(|row| row.measurement.errors).sum::<u64>()),
            ("lost tasks", self.failovers.iter().map(|run| run.missing).sum()),
            ("duplicated tasks", self.failovers.iter().map(|run| run.duplicated).sum()),
        ];
        let problems = counts.iter().filter(|(_, count)| *count > 0);
        let problems: Vec<_> = problems.map(|(what, count)| format!("{what}: {count}")).collect();
        if problems.is_empty() { Ok(()) } else { Err(problems.join(", ")) }
    }

    pub(super) fn text(&self) -> String {
        let measurements = self.measurements();
        let samples = measurements.iter().flat_map(|run| {
            run.error_samples.iter().map(move |error| format!("{} failed: {error}\n", run.scenario))
        });
        let mut parts = vec![
            performance_table(&measurements),
            usage_table(&measurements),
            thread_table(&self.rows),
            failover_table(&self.failovers),
            samples.collect(),
        ];
        parts.extend(measurements.iter().filter_map(|run| run.pauses.as_deref()).map(pause_table));
        parts.retain(|part| !part.is_empty());
        parts.join("\n")
    }
}

const RUN_HEADINGS: [&str; 4] = ["SCENARIO", "CLIENTS", "BATCH", "WAITING"];

/// Returns the cells that identify a run in each table.
fn run_cells(measurement: &Measurement) -> Vec<String> {
    let Measurement { scenario, concurrency, batch, waiting, .. } = measurement;
    vec![scenario.clone(), concurrency.to_string(), batch.to_string(), cell(*waiting)]
}

fn performance_table(measurements: &[Measurement]) -> String {
    let headings = ["TASKS", "TASKS/S", "P50 MS", "P99 MS", "P99.9 MS", "MAX MS", "ERRORS"];
    let mut table = Table::new(&[&RUN_HEADINGS[..], &headings].concat());
    for measurement in measurements {
        let latency = |us: fn(&Percentiles) -> u64| {
            let latency = measurement.latency_us.as_ref();
            cell(latency.map(|latency| format!("{:.3}", us(latency) as f64 / 1_000.0)))
        };
        let mut row = run_cells(measurement);
        row.extend([
            measurement.tasks.to_string(),
            format!("{:.0}", measurement.rate),
            latency(|latency| latency.p50),
            latency(|latency| latency.p99),
            latency(|latency| latency.p999),
            latency(|latency| latency.max),
            measurement.errors.to_string(),
        ]);
        table.row(row);
    }
    table.into_text()
}

fn usage_table(measurements: &[Measurement]) -> String {
    let headings = [
        "SERVER CPU S/1000 TASKS",
        "CLIENT CPU S/1000 TASKS",
        "CONTEXT SWITCHES/TASK",
        "DISK BYTES/TASK/NODE",
        "RESIDENT MIB",
        "BYTES/WAITING TASK/NODE",
    ];
    let mut table = Table::new(&[&RUN_HEADINGS[..], &headings].concat());
    for measurement in measurements {
        let server = measurement.server.as_ref();
        let disk = server.and_then(|cost| cost.disk_bytes_per_task_and_node);
        let waiting = measurement.resident_bytes_per_waiting_task_and_node;
        let mut row = run_cells(measurement);
        row.extend([
            cell(server.map(|cost| format!("{:.4}", cost.cpu_seconds_per_1000))),
            cell(measurement.client_cpu_seconds_per_1000.map(|cpu| format!("{cpu:.4}"))),
            cell(server.map(|cost| format!("{:.2}", cost.context_switches_per_task))),
            cell(disk.map(|bytes| format!("{bytes:.0}"))),
            cell(server.map(|cost| cost.resident_bytes >> 20)),
            cell(waiting.map(|bytes| format!("{bytes:.0}"))),
        ]);
        table.row(row);
    }
    table.into_text()
}

fn thread_table(rows: &[Row]) -> String {
    let headings = ["BUSIEST THREAD OF THE LEADER", "CPU S/1000 TASKS", "% OF A CORE"];
    let mut table = Table::new(&[&RUN_HEADINGS[..], &headings].concat());
    for Row { measurement, leader_threads } in rows {
        let Some(thread) = leader_threads.first() else { continue };
        let cores = thread.cpu_seconds_per_1000 * measurement.rate / 1_000.0;
        let mut row = run_cells(measurement);
        row.extend([
            thread.name.clone(),
            format!("{:.4}", thread.cpu_seconds_per_1000),
            format!("{:.0}", cores * 100.0),
        ]);
        table.row(row);
    }
    table.into_text()
}

fn pause_table(pauses: &[Pause]) -> String {
    if pauses.is_empty() {
        return "No task took longer than 10 ms.\n".to_owned();
    }
    let mut table = Table::new(&["START S", "LONGEST MS", "TASKS", "CAUSE"]);
    for Pause { at_seconds, longest_ms, tasks, causes } in pauses {
        let cause = match causes.is_empty() {
            true => "unknown; the machine may have been busy".to_owned(),
            false => Vec::from_iter(causes.iter().cloned()).join(", "),
        };
        table.row(vec![
            format!("{at_seconds:.3}"),
            format!("{longest_ms:.1}"),
            tasks.to_string(),
            cause,
        ]);
    }
    table.into_text()
}

fn failover_table(failovers: &[Failover]) -> String {
    let mut table = Table::new(&[
        "SCENARIO",
        "CLIENTS",
        "ROUND",
        "DOWNTIME MS",
        "ACKNOWLEDGED",
        "LOST",
        "DUPLICATED",
        "RETRIED",
    ]);
    for failover in failovers {
        let row = |round: String, downtime_ms: f64| {
            let concurrency = failover.concurrency.to_string();
            vec!["failover".to_owned(), concurrency, round, format!("{downtime_ms:.0}")]
        };
        for (index, round) in failover.rounds.iter().enumerate() {
            let mut row = row((index + 1).to_string(), round.longest_gap_ms);
            let counts = [round.acknowledged, round.missing, round.duplicated, round.retried];
            row.extend(counts.map(|count| count.to_string()));
            table.row(row);
        }
        table.row(row("median".to_owned(), failover.median_gap_ms));
    }
    table.into_text()
}
