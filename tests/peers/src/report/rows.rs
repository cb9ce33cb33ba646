use ferry_bench::{Failover, Outcome, ServerCost};

use super::results::{Results, Value, measurement};
use crate::system::System;
use crate::system::System::{Ferry, Nats, NatsDefault, Rabbitmq};

pub(super) struct Row {
    pub(super) title: &'static str,
    /// Names of the cases whose values are added.
    cases: &'static [&'static str],
    value: Value,
    /// True for the sum of all rounds, false for their median.
    is_total: bool,
    pub(super) goals: &'static [Goal],
}

/// A performance goal for Ferry.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Goal {
    /// Minimum ratio of Ferry's value to the value of another system.
    AtLeast(f64, System),
    /// Maximum ratio of Ferry's value to the value of another system.
    AtMost(f64, System),
    /// Maximum value for Ferry.
    Within(f64),
}

use Goal::{AtLeast, AtMost, Within};

/// Bytes that each node may write per task over its life: six times its payload of 256 bytes.
const DISK_BYTES_MAX: f64 = 6.0 * 256.0;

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

const fn row(
    title: &'static str,
    cases: &'static [&'static str],
    value: Value,
    goals: &'static [Goal],
) -> Row {
    Row { title, cases, value, is_total: false, goals }
}

const fn total(title: &'static str, value: Value, goals: &'static [Goal]) -> Row {
    Row { is_total: true, ..row(title, &["failover"], value, goals) }
}

/// The rows in the order of the table.
#[rustfmt::skip]
pub(super) const ROWS: &[Row] = &[
    row("enqueue C = 1, p50 ms", &["enqueue-1"], P50_MS, &[AtMost(0.5, Rabbitmq)]),
    row("enqueue C = 1, tasks/s", &["enqueue-1"], RATE, &[]),
    row("enqueue C = 64, tasks/s", &["enqueue-64"], RATE, &[AtLeast(2.8, Rabbitmq), AtLeast(10.0, Nats)]),
    row("enqueue C = 64, p50 ms", &["enqueue-64"], P50_MS, &[]),
    row("enqueue C = 64, p99 ms", &["enqueue-64"], P99_MS, &[]),
    row("enqueue C = 256, tasks/s", &["enqueue-256"], RATE, &[AtLeast(2.8, Rabbitmq), AtLeast(10.0, Nats)]),
    row("enqueue C = 64 through one client, tasks/s", &["client-enqueue-64"], RATE, &[AtLeast(0.8, NatsDefault)]),
    row("batch or pipeline, C = 16, tasks/s", &["batch"], RATE, &[AtLeast(5.0, Rabbitmq)]),
    row("drain C = 64 one at a time, tasks/s", &["drain-64"], RATE, &[AtLeast(2.5, Rabbitmq), AtLeast(1.2, NatsDefault)]),
    row("drain C = 64 through one client, tasks/s", &["client-drain-64"], RATE, &[AtLeast(1.0, NatsDefault)]),
    row("drain C = 16 by 100, tasks/s", &["drain-by-100"], RATE, &[AtLeast(3.0, Rabbitmq)]),
    row("drain C = 16 by 100, acks confirmed, tasks/s", &["drain-by-100-awaited"], RATE, &[AtLeast(4.0, Nats), AtLeast(4.0, NatsDefault)]),
    row("mixed at 1,000 tasks/s, p50 ms", &["mixed"], P50_MS, &[AtMost(0.8, Rabbitmq)]),
    row("mixed at 1,000 tasks/s, p99 ms", &["mixed"], P99_MS, &[]),
    row("mixed at 5,000 tasks/s, p50 ms", &["mixed-5000"], P50_MS, &[]),
    row("mixed at 5,000 tasks/s, p99 ms", &["mixed-5000"], P99_MS, &[Within(6.0)]),
    row("mixed at 5,000 tasks/s, p99.9 ms", &["mixed-5000"], P999_MS, &[Within(12.0)]),
    row("server CPU ms per task, enqueue C = 1", &["enqueue-1"], CPU_SECONDS, &[Within(0.5)]),
    row("server CPU s per 1,000 tasks, enqueue C = 64", &["enqueue-64"], CPU_SECONDS, &[AtMost(0.5, Rabbitmq)]),
    row("server CPU s per 1,000 tasks, drain C = 64", &["drain-64"], CPU_SECONDS, &[AtMost(0.5, Rabbitmq)]),
    row("client CPU s per 1,000 tasks, enqueue C = 64", &["enqueue-64"], CLIENT_CPU_SECONDS, &[]),
    row("context switches per task, enqueue C = 64", &["enqueue-64"], CONTEXT_SWITCHES, &[Within(1.0)]),
    row("context switches per task, drain C = 64", &["drain-64"], CONTEXT_SWITCHES, &[]),
    row("disk bytes per task and node, enqueue and drain C = 64", &["enqueue-64", "drain-64"], DISK_BYTES, &[Within(DISK_BYTES_MAX)]),
    row("resident MiB of all nodes after enqueue C = 64", &["enqueue-64"], RESIDENT_MIB, &[]),
    row("resident bytes per waiting task and node, 200,000 waiting", &["memory"], WAITING_TASK_BYTES, &[Within(150.0)]),
    row("leader killed: longest gap, ms", &["failover"], LONGEST_GAP_MS,
        &[Within(150.0), AtMost(1.0, Rabbitmq), AtMost(1.0, Nats), AtMost(1.0, NatsDefault)]),
    total("leader killed: acknowledged tasks", ACKNOWLEDGED, &[]),
    total("leader killed: lost tasks", MISSING, &[Within(0.0)]),
    total("leader killed: duplicated tasks", DUPLICATED, &[Within(0.0)]),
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

impl Goal {
    /// Describes the goal and whether it is met.
    pub(super) fn judge(self, row: &Row, results: &Results) -> String {
        let (goal, is_met) = match self {
            AtLeast(min, peer) => (
                format!("≥ {min} × {}", peer.title()),
                row.ratio(results, peer).map(|ratio| ratio >= min),
            ),
            AtMost(max, peer) => (
                format!("≤ {max} × {}", peer.title()),
                row.ratio(results, peer).map(|ratio| ratio <= max),
            ),
            Within(max) => (format!("≤ {max}"), row.value(results, Ferry).map(|it| it <= max)),
        };
        match is_met {
            Some(true) => format!("{goal}: met"),
            Some(false) => format!("{goal}: **missed**"),
            None => format!("{goal}: not measured"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::results::tests::outcome;
    use super::*;
    use crate::case::CASES;

    fn results(rates: &[(System, &str, f64)]) -> Results {
        let mut results = Results::default();
        for &(system, name, rate) in rates {
            let case = CASES.iter().find(|case| case.name == name).expect("the case exists");
            results.add(1, system, case, Ok(outcome(rate)));
        }
        results
    }

    #[test]
    fn goals_are_met_missed_or_not_measured() {
        let row = row("rate", &["batch"], RATE, &[]);
        let results = results(&[(Ferry, "batch", 500.0), (Rabbitmq, "batch", 100.0)]);
        let judge = |goal: Goal| goal.judge(&row, &results);
        assert_eq!(judge(AtLeast(5.0, Rabbitmq)), "≥ 5 × RabbitMQ: met");
        assert_eq!(judge(AtLeast(5.1, Rabbitmq)), "≥ 5.1 × RabbitMQ: **missed**");
        assert_eq!(judge(AtMost(0.5, Rabbitmq)), "≤ 0.5 × RabbitMQ: **missed**");
        assert_eq!(judge(AtMost(0.5, NatsDefault)), "≤ 0.5 × NATS, default: not measured");
        assert_eq!(judge(Within(500.0)), "≤ 500: met");
    }

    #[test]
    fn a_sum_of_cases_needs_all_of_them() {
        let row = row("sum", &["batch", "mixed"], RATE, &[]);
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
