//! The report: test conditions, and a table of medians that compares the systems.

mod chart;
mod conditions;
mod document;
mod results;
mod rows;
mod summary;

use std::collections::BTreeSet;

use crate::case::Case;
use crate::system::System;
pub(crate) use chart::chart;
pub(crate) use conditions::conditions;
pub(crate) use document::replace_in_document;
use results::error_count;
pub(crate) use results::{Observation, Results};
use rows::{CPU_MICROSECONDS, DISK_BYTES, LONGEST_GAP_MS, P99_MS, RATE, ROUND_TRIP_MS, ROWS};
pub(crate) use summary::{SUMMARY, summary};

/// Returns the comparison as a Markdown table, followed by notes on missing values and errors.
pub(crate) fn table(results: &Results, systems: &[System]) -> String {
    let has_ferry = systems.contains(&System::Ferry);
    let is_peer = |system: &System| has_ferry && *system != System::Ferry;
    let peers: Vec<_> = systems.iter().copied().filter(is_peer).collect();
    let mut headings = vec![String::new()];
    headings.extend(systems.iter().map(|system| system.title().to_owned()));
    headings.extend(peers.iter().map(|peer| format!("Ferry / {}", peer.title())));
    let mut text = markdown_row(&headings);
    text += &format!("|---|{}\n", "---:|".repeat(systems.len() + peers.len()));
    for row in ROWS.iter().filter(|row| row.is_measured(results)) {
        let mut cells = vec![row.title.to_owned()];
        cells.extend(systems.iter().map(|&system| cell(row.value(results, system), number)));
        let ratio = |&peer: &System| cell(row.ratio(results, peer), number);
        cells.extend(peers.iter().map(ratio));
        text += &markdown_row(&cells);
    }
    let notes = notes(results, systems);
    if !notes.is_empty() {
        text.push('\n');
        notes.iter().for_each(|note| text += &format!("- {note}\n"));
    }
    text
}

/// Returns the main values of a single run as one line.
pub(crate) fn headline(observation: &Observation) -> String {
    let values = [
        (RATE, "tasks/s"),
        (CPU_MICROSECONDS, "us of server CPU"),
        (DISK_BYTES, "disk bytes"),
        (P99_MS, "ms p99"),
        (ROUND_TRIP_MS, "ms round trip"),
        (LONGEST_GAP_MS, "ms gap"),
    ];
    let texts = values.map(|(value, unit)| Some(format!("{} {unit}", number(value(observation)?))));
    Vec::from_iter(texts.into_iter().flatten()).join(", ")
}

fn markdown_row(cells: &[String]) -> String {
    format!("| {} |\n", cells.join(" | "))
}

fn cell(value: Option<f64>, format: impl FnOnce(f64) -> String) -> String {
    value.map_or_else(|| "–".to_owned(), format)
}

/// Explains missing values and lists failed requests.
fn notes(results: &Results, systems: &[System]) -> BTreeSet<String> {
    let mut notes = BTreeSet::new();
    for (system, case) in systems.iter().flat_map(|system| Case::all().map(move |c| (system, c))) {
        let (title, name) = (system.title(), case.name);
        if let Some(failure) = results.failure(*system, name) {
            notes.insert(format!("{title}, {name}: {failure}"));
        }
        let errors = results.sum(*system, name, error_count).unwrap_or(0.0);
        if errors > 0.0 {
            notes.insert(format!("{title}, {name}: failed requests: {errors}"));
        }
    }
    notes
}

/// Formats a number with two significant digits, and with thousands separators.
fn number(exact: f64) -> String {
    let rounded = format!("{exact:.1e}");
    let value: f64 = rounded.parse().unwrap_or(exact);
    if value < 10.0 && exact.fract() != 0.0 {
        let exponent = rounded.split_once('e').and_then(|it| it.1.parse().ok()).unwrap_or(0_i8);
        return format!("{value:.*}", usize::from(exponent.unsigned_abs()) + 1);
    }
    let digits = format!("{value:.0}").into_bytes();
    let groups: Vec<_> = digits.rchunks(3).rev().map(String::from_utf8_lossy).collect();
    groups.join(",")
}

#[cfg(test)]
mod tests {
    use ferry_bench::RequestError;

    use super::results::tests::outcome;
    use super::*;
    use crate::case::tests::named;

    #[test]
    fn numbers_have_two_significant_digits() {
        let texts = [0.0, 0.0221, 0.997, 4.336, 9.97, 43.36, 1_234.5, 1_234_567.0].map(number);
        assert_eq!(texts, ["0", "0.022", "1.0", "4.3", "10", "43", "1,200", "1,200,000"]);
    }

    #[test]
    fn the_table_has_medians_ratios_and_notes() {
        let systems = [System::Ferry, System::Rabbitmq, System::Nats];
        let batch = named("batch");
        let mut results = Results::default();
        for (round, rate) in [(1, 90_000.0), (2, 100_000.0), (3, 110_000.0)] {
            results.add(round, System::Ferry, batch, Ok(outcome(rate)));
            results.add(round, System::Rabbitmq, batch, Ok(outcome(rate / 6.4)));
        }
        results.add(1, System::Nats, batch, Err(RequestError::new("no leader")));
        let text = table(&results, &systems);
        let lines: Vec<_> = text.lines().collect();
        assert_eq!(
            lines[2],
            "| batch or pipeline, C = 16, tasks/s | 100,000 | 16,000 | – | 6.4 | – |"
        );
        let columns = |line: &str| line.matches('|').count();
        assert!(lines[..3].iter().all(|line| columns(line) == 7), "{text}");
        assert_eq!(
            lines[4..],
            [
                "- Ferry, batch: failed requests: 3",
                "- NATS, sync always, batch: not measured: no leader",
                "- RabbitMQ, batch: failed requests: 3",
            ]
        );
    }
}
