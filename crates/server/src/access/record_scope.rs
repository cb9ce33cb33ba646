//! Keeps the records that a worker adds to a dead letter from counting in the queues that the task
//! came from, unless the worker may write there.
//!
//! The stored name begins with a list of these queues, so it outlasts moves, exports and imports.

use ferry_api::RecordDocument;
use ferry_core::command::{Record, RecordKind};
use ferry_types::QueueName;
use ferry_types::limits::RECORD_SCOPE_PREFIX;

pub(super) fn exclude(record: &mut Record, queues: &[&str]) {
    // A command can be checked twice.
    let (_, name) = RecordDocument::split_name(&record.name);
    record.name = format!("{RECORD_SCOPE_PREFIX}{} {name}", queues.join(","));
}

/// Changes the records to those that the workers of a queue see.
pub(crate) fn show_records_in(queue: &QueueName, records: &mut Vec<Record>) {
    records.retain_mut(|record| {
        let (excluded, name) = RecordDocument::split_name(&record.name);
        // Waits count the signals, so none may be missing.
        if excluded.is_empty() || record.kind() == RecordKind::Signal {
            return true;
        }
        record.name = name.into();
        !excluded.contains(queue)
    });
}
