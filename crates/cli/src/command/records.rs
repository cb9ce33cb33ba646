//! The choice about the records of dead tasks, and the report of those that were skipped.

use std::collections::BTreeMap;

use clap::{Args, ValueEnum};
use ferry_api::{OldRecords, Skipped};
use ferry_types::TaskId;

use crate::output;

#[derive(Clone, Copy, Debug, Default, Args)]
pub(super) struct RecordsOption {
    /// What becomes of the recorded steps of tasks whose failure handler has run [default: such tasks
    /// stay dead]
    #[arg(long, value_name = "CHOICE")]
    records: Option<Choice>,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum Choice {
    /// Continue with them; for a handler that only reports
    Keep,
    /// Run from the start with new keys; for a handler that undoes the steps
    Discard,
}

impl RecordsOption {
    pub(super) fn choice(self) -> Option<OldRecords> {
        self.records.map(|choice| match choice {
            Choice::Keep => OldRecords::Keep,
            Choice::Discard => OldRecords::Discard,
        })
    }
}

/// Explanations in the order of [`Skipped::reasons`].
const REASONS: [&str; 7] = [
    "of failure handlers; to include them, select them by --type with `ferry tasks`",
    "whose failure a handler or a parent has dealt with; see --records, or retry one to learn more",
    "whose state does not allow the change",
    "without a record of that step; a retry without --from runs it",
    "whose own queue is full",
    "whose queue the API key may not use",
    "whose input came from a workflow",
];

/// Returns a further line for each reason why tasks were skipped.
pub(super) fn skipped(counts: Option<Skipped>) -> String {
    skipped_with(counts, &BTreeMap::new())
}

/// Like [`skipped`], with some tasks for each reason.
pub(super) fn skipped_with(
    counts: Option<Skipped>,
    examples: &BTreeMap<String, Vec<TaskId>>,
) -> String {
    let line = |((name, count), reason): ((&str, u64), &str)| {
        let ids = examples.get(name).map(|ids| format!("\n  {}", some_of(ids, count)));
        (count > 0).then(|| {
            format!("\nskipped {} {reason}{}", output::tasks(count), ids.unwrap_or_default())
        })
    };
    counts.unwrap_or_default().reasons().into_iter().zip(REASONS).filter_map(line).collect()
}

/// Lists the first of `count` tasks.
pub(super) fn some_of(ids: &[TaskId], count: u64) -> String {
    let more = (count > ids.len() as u64).then(|| "...".to_owned());
    ids.iter().map(ToString::to_string).chain(more).collect::<Vec<_>>().join(", ")
}
