//! A short table with six figures of Ferry, each relative to one reference.

use super::results::{Results, Value};
use super::rows::{CPU_MICROSECONDS, DISK_BYTES, P99_MS, RATE};
use super::{cell, markdown_row, number};
use crate::system::System::{self, Baseline, Ferry, NatsDefault, Rabbitmq};

pub(crate) struct Line {
    title: &'static str,
    value: Value,
    /// The case that Ferry runs.
    case: &'static str,
    reference: (System, &'static str),
}

const fn line(title: &'static str, value: Value, case: &'static str, against: System) -> Line {
    Line { title, value, case, reference: (against, case) }
}

#[rustfmt::skip]
pub(crate) const SUMMARY: [Line; 6] = [
    line("server CPU us per task, 64 producers through one client", CPU_MICROSECONDS, "client-enqueue-64", Baseline),
    line("tasks/s, 64 producers through one client", RATE, "client-enqueue-64", NatsDefault),
    line("server CPU us per task, batches of 100 into a growing queue", CPU_MICROSECONDS, "batch", Baseline),
    line("server CPU us per task, 64 producers with a connection each", CPU_MICROSECONDS, "enqueue-64", Baseline),
    Line {
        title: "disk bytes per task and node, 5 million waiting against 1,000",
        value: DISK_BYTES,
        case: "backlog-5m",
        reference: (Baseline, "backlog-1000"),
    },
    line("p99 ms at 1,000 tasks/s after a large drain", P99_MS, "after-drain", Rabbitmq),
];

impl Line {
    pub(crate) fn needs(&self, system: System, case: &str) -> bool {
        [(Ferry, self.case), self.reference].contains(&(system, case))
    }
}

/// Returns the summary as a Markdown table.
pub(crate) fn summary(results: &Results) -> String {
    let mut text =
        "|  | Ferry | against | its value | ratio |\n|---|---:|---|---:|---:|\n".to_owned();
    for Line { title, value, case, reference: (system, reference_case) } in SUMMARY {
        let ferry = results.median(Ferry, case, value);
        let reference = results.median(system, reference_case, value);
        let ratio = ferry.zip(reference).map(|(ferry, reference)| ferry / reference);
        text += &markdown_row(&[
            title.to_owned(),
            cell(ferry, number),
            system.title().to_owned(),
            cell(reference, number),
            cell(ratio, number),
        ]);
    }
    text
}

#[cfg(test)]
mod tests {
    use super::super::results::tests::outcome;
    use super::*;
    use crate::case::tests::named;

    #[test]
    fn a_line_divides_the_value_of_ferry_by_that_of_its_reference() {
        let mut results = Results::default();
        for (system, rate) in [(Ferry, 30_000.0), (Baseline, 1.0), (NatsDefault, 40_000.0)] {
            results.add(1, system, named("client-enqueue-64"), Ok(outcome(rate)));
        }
        let text = summary(&results);
        assert!(text.contains("one client | 30,000 | NATS, default | 40,000 | 0.75 |\n"), "{text}");
        assert!(text.ends_with("large drain | – | RabbitMQ | – | – |\n"), "{text}");
    }
}
