use std::time::Duration;

use ferry_api::{QueueDocument, StateCounts};

use crate::document::Document;
use crate::output::{self, Table, cell};

/// The heading of a state, and the function that returns its count.
type Column = (&'static str, fn(&StateCounts) -> u64);

/// Returns the columns for the counts of these queues. States without any task have no column.
pub(crate) fn count_columns<'a>(
    counts: impl Iterator<Item = &'a StateCounts> + Clone,
) -> Vec<Column> {
    let states: [Column; 9] = [
        ("READY", |counts| counts.ready),
        ("LEASED", |counts| counts.leased),
        ("RETRYING", |counts| counts.retrying),
        ("DEAD", |counts| counts.dead),
        ("SCHEDULED", |counts| counts.scheduled),
        ("BLOCKED", |counts| counts.blocked),
        ("SUCCEEDED", |counts| counts.succeeded),
        ("CANCELLED", |counts| counts.cancelled),
        ("EXPIRED", |counts| counts.expired),
    ];
    // The first four are shown in any case, so that scripts and eyes find them in the same place.
    let is_shown =
        |(n, (_, count)): &(usize, Column)| *n < 4 || counts.clone().any(|it| count(it) > 0);
    states.into_iter().enumerate().filter(is_shown).map(|(_, state)| state).collect()
}

/// Formats queues as a table.
pub(super) fn table(queues: &[Document<QueueDocument>]) -> String {
    let shown = count_columns(queues.iter().map(|queue| &queue.counts));
    let headings = shown.iter().map(|(heading, _)| *heading);
    let headings: Vec<&str> =
        ["QUEUE"].into_iter().chain(headings).chain(["OLDEST READY", "WAITS FOR"]).collect();
    let mut table = Table::new(&headings);
    for queue in queues {
        let counts = shown.iter().map(|(_, count)| count(&queue.counts).to_string());
        let age = queue.oldest_ready_age_ms.map(|age| output::age(Duration::from_millis(age)));
        let waits_for = queue.waits_for.as_ref().map(|waits_for| waits_for.message.as_str());
        let row = [queue.queue.to_string()].into_iter().chain(counts);
        table.row(row.chain([cell(age), cell(waits_for)]).collect());
    }
    table.into_text()
}
