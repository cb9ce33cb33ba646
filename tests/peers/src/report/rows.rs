use ferry_bench::{Failover, Outcome, ServerCost};

use super::results::{Observation, Results, Value, measurement};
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
pub(super) const P99_MS: Value =
    |outcome| Some(measurement(outcome)?.latency_us?.p99 as f64 / 1_000.0);
const P999_MS: Value = |outcome| Some(measurement(outcome)?.latency_us?.p999 as f64 / 1_000.0);
const MAX_MS: Value = |outcome| Some(measurement(outcome)?.latency_us?.max as f64 / 1_000.0);
pub(super) const ROUND_TRIP_MS: Value = |outcome| outcome.round_trip_ms;
pub(super) const CPU_MICROSECONDS: Value = |outcome| Some(CPU_SECONDS(outcome)? * 1_000.0);
const BUSIEST_THREAD_MICROSECONDS: Value =
    |outcome| Some(outcome.findings.leader_threads.first()?.cpu_seconds_per_1000 * 1_000.0);
const CPU_SECONDS: Value = |outcome| Some(server(outcome)?.cpu_seconds_per_1000);
const CLIENT_CPU_SECONDS: Value = |outcome| measurement(outcome)?.client_cpu_seconds_per_1000;
const CONTEXT_SWITCHES: Value = |outcome| Some(server(outcome)?.context_switches_per_task);
pub(super) const DISK_BYTES: Value = |outcome| server(outcome)?.disk_bytes_per_task_and_node;
const RESIDENT_MIB: Value = |outcome| Some(server(outcome)?.resident_bytes as f64 / 1_048_576.0);
const WAITING_TASK_BYTES: Value =
    |outcome| measurement(outcome)?.resident_bytes_per_waiting_task_and_node;
pub(super) const LONGEST_GAP_MS: Value = |outcome| Some(failover(outcome)?.longest_gap_ms);
const ACKNOWLEDGED: Value = |outcome| Some(failover(outcome)?.acknowledged as f64);
const MISSING: Value = |outcome| Some(failover(outcome)?.missing as f64);
const DUPLICATED: Value = |outcome| Some(failover(outcome)?.duplicated as f64);

fn server(outcome: &Observation) -> Option<&ServerCost> {
    measurement(outcome)?.server.as_ref()
}

fn failover(outcome: &Observation) -> Option<&Failover> {
    match &outcome.findings.outcome {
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
    row("enqueue C = 1 through one client, tasks/s", &["client-enqueue-1"], RATE),
    row("enqueue C = 64 through one client, tasks/s", &["client-enqueue-64"], RATE),
    row("enqueue C = 256 through one client, tasks/s", &["client-enqueue-256"], RATE),
    row("enqueue C = 1,024 through one client, tasks/s", &["client-enqueue-1024"], RATE),
    row("batch or pipeline, C = 16, tasks/s", &["batch"], RATE),
    row("batch or pipeline of 500, C = 16, tasks/s", &["batch-500"], RATE),
    row("batch or pipeline of 500, C = 16 through one client, tasks/s", &["client-batch-500"], RATE),
    row("batch C = 64, tasks/s", &["batch-64"], RATE),
    row("drain C = 64 one at a time, tasks/s", &["drain-64"], RATE),
    row("drain C = 64 through one client, tasks/s", &["client-drain-64"], RATE),
    row("drain C = 16 by 100, tasks/s", &["drain-by-100"], RATE),
    row("drain C = 16 by 100, acks confirmed, tasks/s", &["drain-by-100-awaited"], RATE),
    row("mixed at 1,000 tasks/s, p50 ms", &["mixed"], P50_MS),
    row("mixed at 1,000 tasks/s, p99 ms", &["mixed"], P99_MS),
    row("mixed at 1,000 tasks/s after a large drain, p99 ms", &["after-drain"], P99_MS),
    row("mixed at 1,000 tasks/s after a large drain, max ms", &["after-drain"], MAX_MS),
    row("mixed at 2,500 tasks/s, p50 ms", &["mixed-2500"], P50_MS),
    row("mixed at 2,500 tasks/s, p99 ms", &["mixed-2500"], P99_MS),
    row("mixed at 5,000 tasks/s, p50 ms", &["mixed-5000"], P50_MS),
    row("mixed at 5,000 tasks/s, p99 ms", &["mixed-5000"], P99_MS),
    row("mixed at 5,000 tasks/s, p99.9 ms", &["mixed-5000"], P999_MS),
    row("jobs: drain C = 64 one at a time, tasks/s", &["job-drain-64"], RATE),
    row("jobs: enqueue C = 64, tasks/s", &["job-enqueue-64"], RATE),
    row("jobs with TLS and an API key: enqueue C = 64, tasks/s", &["tls-job-enqueue-64"], RATE),
    row("customers' jobs: enqueue C = 64, tasks/s", &["customer-enqueue-64"], RATE),
    row("peers share 8 connections: enqueue C = 64, tasks/s", &["pooled-enqueue-64"], RATE),
    row("peers share 8 connections: enqueue C = 256, tasks/s", &["pooled-enqueue-256"], RATE),
    row("spread over three nodes: enqueue C = 64, tasks/s", &["spread-enqueue-64"], RATE),
    row("four threads: enqueue C = 64, tasks/s", &["threads-enqueue-64"], RATE),
    row("16 KiB: enqueue C = 64, tasks/s", &["16k-enqueue-64"], RATE),
    row("16 KiB: batch or pipeline, C = 4, tasks/s", &["16k-batch"], RATE),
    row("16 KiB: drain C = 64 one at a time, tasks/s", &["16k-drain-64"], RATE),
    row("five nodes: enqueue C = 64, tasks/s", &["five-enqueue-64"], RATE),
    row("five nodes: enqueue C = 64 through one client, tasks/s", &["five-client-enqueue-64"], RATE),
    row("five nodes: batch or pipeline, C = 16, tasks/s", &["five-batch"], RATE),
    row("five nodes: drain C = 64 one at a time, tasks/s", &["five-drain-64"], RATE),
    row("1 ms between nodes: enqueue C = 1 through one client, tasks/s", &["1ms-client-enqueue-1"], RATE),
    row("1 ms between nodes: enqueue C = 64 through one client, tasks/s", &["1ms-client-enqueue-64"], RATE),
    row("1 ms between nodes: enqueue C = 1,024 through one client, tasks/s", &["1ms-client-enqueue-1024"], RATE),
    row("1 ms between nodes: batch C = 16, tasks/s", &["1ms-batch"], RATE),
    row("1 ms between nodes: batch C = 64, tasks/s", &["1ms-batch-64"], RATE),
    row("1 ms between nodes: measured round trip with one producer, ms", &["1ms-client-enqueue-1"], ROUND_TRIP_MS),
    row("1 ms between nodes: measured round trip with batch C = 64, ms", &["1ms-batch-64"], ROUND_TRIP_MS),
    row("20 ms between nodes: enqueue C = 1 through one client, tasks/s", &["20ms-client-enqueue-1"], RATE),
    row("20 ms between nodes: enqueue C = 64 through one client, tasks/s", &["20ms-client-enqueue-64"], RATE),
    row("20 ms between nodes: enqueue C = 1,024 through one client, tasks/s", &["20ms-client-enqueue-1024"], RATE),
    row("20 ms between nodes: batch C = 16, tasks/s", &["20ms-batch"], RATE),
    row("20 ms between nodes: batch C = 64, tasks/s", &["20ms-batch-64"], RATE),
    row("20 ms between nodes: measured round trip with one producer, ms", &["20ms-client-enqueue-1"], ROUND_TRIP_MS),
    row("20 ms between nodes: measured round trip with batch C = 64, ms", &["20ms-batch-64"], ROUND_TRIP_MS),
    row("server CPU ms per task, enqueue C = 1", &["enqueue-1"], CPU_SECONDS),
    row("server CPU s per 1,000 tasks, enqueue C = 64", &["enqueue-64"], CPU_SECONDS),
    row("server CPU s per 1,000 tasks, enqueue C = 64 through one client", &["client-enqueue-64"], CPU_SECONDS),
    row("server CPU s per 1,000 tasks, enqueue C = 64 spread over three nodes", &["spread-enqueue-64"], CPU_SECONDS),
    row("server CPU s per 1,000 tasks, batch or pipeline, C = 16", &["batch"], CPU_SECONDS),
    row("server CPU s per 1,000 tasks, drain C = 64", &["drain-64"], CPU_SECONDS),
    row("leader's busiest thread, us per task, enqueue C = 64", &["enqueue-64"], BUSIEST_THREAD_MICROSECONDS),
    row("leader's busiest thread, us per task, enqueue C = 64 through one client", &["client-enqueue-64"], BUSIEST_THREAD_MICROSECONDS),
    row("leader's busiest thread, us per task, batch C = 16", &["batch"], BUSIEST_THREAD_MICROSECONDS),
    row("leader's busiest thread, us per task, drain C = 64 one at a time", &["drain-64"], BUSIEST_THREAD_MICROSECONDS),
    row("leader's busiest thread, us per task, drain C = 64 through one client", &["client-drain-64"], BUSIEST_THREAD_MICROSECONDS),
    row("leader's busiest thread, us per task, drain C = 16 by 100", &["drain-by-100"], BUSIEST_THREAD_MICROSECONDS),
    row("client CPU s per 1,000 tasks, enqueue C = 64", &["enqueue-64"], CLIENT_CPU_SECONDS),
    row("context switches per task, enqueue C = 64", &["enqueue-64"], CONTEXT_SWITCHES),
    row("context switches per task, drain C = 64", &["drain-64"], CONTEXT_SWITCHES),
    row("disk bytes per task and node, enqueue and drain C = 64", &["enqueue-64", "drain-64"], DISK_BYTES),
    row("disk bytes per task and node, 1,000 waiting", &["backlog-1000"], DISK_BYTES),
    row("disk bytes per task and node, 5,000,000 waiting", &["backlog-5m"], DISK_BYTES),
    row("resident MiB of all nodes after enqueue C = 64", &["enqueue-64"], RESIDENT_MIB),
    row("resident bytes per waiting task and node, 200,000 waiting", &["memory"], WAITING_TASK_BYTES),
    row("resident bytes per waiting task and node, 5,000,000 waiting", &["backlog-5m"], WAITING_TASK_BYTES),
    row("leader killed: longest gap, ms", &["failover"], LONGEST_GAP_MS),
    row("leader frozen: longest gap, ms", &["frozen"], LONGEST_GAP_MS),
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
    use std::collections::BTreeSet;

    use super::super::results::tests::outcome;
    use super::*;
    use crate::case::Case;
    use crate::case::tests::named;
    use crate::system::System::{Nats, Rabbitmq};

    fn results(rates: &[(System, &str, f64)]) -> Results {
        let mut results = Results::default();
        for &(system, name, rate) in rates {
            results.add(1, system, named(name), Ok(outcome(rate)));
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
    fn the_rows_show_exactly_the_existing_cases() {
        let shown: BTreeSet<_> = ROWS.iter().flat_map(|row| row.cases).copied().collect();
        assert_eq!(shown, Case::all().map(|case| case.name).collect());
    }
}
