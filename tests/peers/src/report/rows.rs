use ferry_bench::{Failover, Outcome, ServerCost};

use super::results::{Results, Value, measurement};
use crate::system::System;
use crate::system::System::Ferry;

pub(super) struct Row {
    pub(super) title: &'static str,
    /// Names of the cases whose values are added.
    cases: &'static [&'static str],
    value: Value,
    /// True for the sum of all rounds, false for their median.
    is_total: bool,
}

pub(super) const RATE: Value = |outcome| Some(measurement(outcome)?.rate);
const P50_MS: Value = |outcome| Some(measurement(outcome)?.latency_us?.p50 as f64 / 1_000.0);
const P99_MS: Value = |outcome| Some(measurement(outcome)?.latency_us?.p99 as f64 / 1_000.0);
const P999_MS: Value = |outcome| Some(measurement(outcome)?.latency_us?.p999 as f64 / 1_000.0);
const CPU_SECONDS: Value = |outcome| Some(server(outcome)?.cpu_seconds_per_1000);
const CLIENT_CPU_SECONDS: Value = |outcome| measurement(outcome)?.client_cpu_seconds_per_1000;
const CONTEXT_SWITCHES: Value = |outcome| Some(server(outcome)?.context_switches_per_task);
const DISK_BYTES: Value = |outcome| server(outcome)?.disk_bytes_per_task_and_node;
const RESIDENT_MIB: Value = |outcome| Some(server(outcome)?.resident_bytes as f64 / 1_048_576.0);
const WAITING_TASK_BYTES: Value =
    |outcome| measurement(outcome)?.resident_bytes_per_waiting_task_and_node;
const LONGEST_GAP_MS: Value = |outcome| Some(failover(outcome)?.longest_gap_ms);
const ACKNOWLEDGED: Value = |outcome| Some(failover(outcome)?.acknowledged as f64);
const MISSING: Value = |outcome| Some(failover(outcome)?.missing as f64);
const DUPLICATED: Value = |outcome| Some(failover(outcome)?.duplicated as f64);

fn server(outcome: &Outcome) -> Option<&ServerCost> {
    measurement(outcome)?.server.as_ref()
}

fn failover(outcome: &Outcome) -> Option<&Failover> {
    match outcome {
        Outcome::Failover(failover) => Some(failover),
        Outcome::Measured(_) => None,
    }
}

const fn row(title: &'static str, cases: &'static [&'static str], value: Value) -> Row {
    Row { title, cases, value, is_total: false }
}

const fn total(title: &'static str, value: Value) -> Row {
    Row { is_total: true, ..row(title, &["failover"], value) }
}

/// The rows in the order of the table.
#[rustfmt::skip]
pub(super) const ROWS: &[Row] = &[
    row("enqueue C = 1, p50 ms", &["enqueue-1"], P50_MS),
    row("enqueue C = 1, tasks/s", &["enqueue-1"], RATE),
    row("enqueue C = 64, tasks/s", &["enqueue-64"], RATE),
    row("enqueue C = 64, p50 ms", &["enqueue-64"], P50_MS),
    row("enqueue C = 64, p99 ms", &["enqueue-64"], P99_MS),
    row("enqueue C = 256, tasks/s", &["enqueue-256"], RATE),
    row("enqueue C = 64 through one client, tasks/s", &["client-enqueue-64"], RATE),
    row("batch or pipeline, C = 16, tasks/s", &["batch"], RATE),
    row("drain C = 64 one at a time, tasks/s", &["drain-64"], RATE),
    row("drain C = 64 through one client, tasks/s", &["client-drain-64"], RATE),
    row("drain C = 16 by 100, tasks/s", &["drain-by-100"], RATE),
    row("drain C = 16 by 100, acks confirmed, tasks/s", &["drain-by-100-awaited"], RATE),
    row("mixed at 1,000 tasks/s, p50 ms", &["mixed"], P50_MS),
    row("mixed at 1,000 tasks/s, p99 ms", &["mixed"], P99_MS),
    row("mixed at 5,000 tasks/s, p50 ms", &["mixed-5000"], P50_MS),
    row("mixed at 5,000 tasks/s, p99 ms", &["mixed-5000"], P99_MS),
    row("mixed at 5,000 tasks/s, p99.9 ms", &["mixed-5000"], P999_MS),
    row("server CPU ms per task, enqueue C = 1", &["enqueue-1"], CPU_SECONDS),
    row("server CPU s per 1,000 tasks, enqueue C = 64", &["enqueue-64"], CPU_SECONDS),
    row("server CPU s per 1,000 tasks, drain C = 64", &["drain-64"], CPU_SECONDS),
    row("client CPU s per 1,000 tasks, enqueue C = 64", &["enqueue-64"], CLIENT_CPU_SECONDS),
    row("context switches per task, enqueue C = 64", &["enqueue-64"], CONTEXT_SWITCHES),
    row("context switches per task, drain C = 64", &["drain-64"], CONTEXT_SWITCHES),
    row("disk bytes per task and node, enqueue and drain C = 64", &["enqueue-64", "drain-64"], DISK_BYTES),
    row("resident MiB of all nodes after enqueue C = 64", &["enqueue-64"], RESIDENT_MIB),
    row("resident bytes per waiting task and node, 200,000 waiting", &["memory"], WAITING_TASK_BYTES),
    row("leader killed: longest gap, ms", &["failover"], LONGEST_GAP_MS),
    total("leader killed: acknowledged tasks", ACKNOWLEDGED),
    total("leader killed: lost tasks", MISSING),
    total("leader killed: duplicated tasks", DUPLICATED),
];

impl Row {
    pub(super) fn value(&self, results: &Results, system: System) -> Option<f64> {
        let of_case = |case: &&str| match self.is_total {
            true => results.sum(system, case, self.value),
            false => results.median(system, case, self.value),
        };
        self.cases.iter().map(of_case).sum()
    }

    /// Returns Ferry's value divided by that of another system.
    pub(super) fn ratio(&self, results: &Results, peer: System) -> Option<f64> {
        let (ferry, peer) = self.value(results, Ferry).zip(self.value(results, peer))?;
        (peer != 0.0).then(|| ferry / peer)
    }

    pub(super) fn is_measured(&self, results: &Results) -> bool {
        System::ALL.iter().any(|&system| self.value(results, system).is_some())
    }
}

#[cfg(test)]
mod tests {
    use super::super::results::tests::outcome;
    use super::*;
    use crate::case::CASES;
    use crate::system::System::{Nats, Rabbitmq};

    fn results(rates: &[(System, &str, f64)]) -> Results {
        let mut results = Results::default();
        for &(system, name, rate) in rates {
            let case = CASES.iter().find(|case| case.name == name).expect("the case exists");
            results.add(1, system, case, Ok(outcome(rate)));
        }
        results
    }

    #[test]
    fn a_sum_of_cases_needs_all_of_them() {
        let row = row("sum", &["batch", "mixed"], RATE);
        let rates = [(Rabbitmq, "batch", 3.0), (Rabbitmq, "mixed", 4.0), (Nats, "batch", 3.0)];
        let results = results(&rates);
        assert_eq!(row.value(&results, Rabbitmq), Some(7.0));
        assert_eq!(row.value(&results, Nats), None);
        assert!(row.is_measured(&results) && !row.is_measured(&Results::default()));
    }

    #[test]
    fn rows_refer_to_existing_cases() {
        for case in ROWS.iter().flat_map(|row| row.cases) {
            assert!(CASES.iter().any(|existing| existing.name == *case), "{case}");
        }
    }
}
