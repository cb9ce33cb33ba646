//! Keeps the records that a worker adds to a dead letter from counting in the queues that the task
//! came from, unless the worker may write there.
//!
//! The stored name begins with a list of these queues, so it outlasts moves, exports and imports.
//! In place of a long list, `!QUEUE` stands for all but that queue.

use ferry_api::{RecordDocument, RecordKind};
use ferry_core::command::Record;
use ferry_types::limits::{RECORD_NAME_BYTES_MAX, RECORD_SCOPE_PREFIX};

/// `queues` are possible origins of a task that is now in `current`.
pub(super) fn exclude(records: &mut [Record], queues: &[&str], current: &str) {
    let list = match queues.join(",") {
        list if list.len() <= RECORD_NAME_BYTES_MAX => list,
        _ => format!("!{current}"),
    };
    for record in records {
        // A command can be checked twice.
        let (_, name) = RecordDocument::split_name(&record.name);
        record.name = format!("{RECORD_SCOPE_PREFIX}{list} {name}");
    }
}

/// Returns the records that the workers of a queue see, with their positions.
pub(crate) fn filter_records(
    mut records: Vec<(usize, RecordDocument)>,
    queue: &str,
) -> Vec<(usize, RecordDocument)> {
    let means_queue =
        |item: &str| item.strip_prefix('!').map_or(item == queue, |only| only != queue);
    records.retain_mut(|(_, record)| {
        let (excluded, name) = RecordDocument::split_name(&record.name);
        // Waits count the signals, so none may be missing.
        if excluded.is_empty() || record.kind == RecordKind::Signal {
            return true;
        }
        let counts = !excluded.into_iter().any(means_queue);
        record.name = name.into();
        counts
    });
    records
}
