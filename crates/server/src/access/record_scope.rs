//! Keeps the records that a worker adds to a dead letter from counting in other queues.
//!
//! Their stored names begin with a prefix, which only the workers of that queue do not see. For all
//! others they are unknown steps, also after an export and an import.

use ferry_core::command::{Record, RecordKind};
use ferry_types::QueueName;
use ferry_types::limits::RECORD_SCOPE_PREFIX;

fn prefix(queue: &QueueName) -> String {
    format!("{RECORD_SCOPE_PREFIX}{queue} ")
}

pub(super) fn confine(record: &mut Record, queue: &QueueName) {
    let prefix = prefix(queue);
    // A command can be checked twice.
    if !record.name.starts_with(&prefix) || record.name == prefix {
        record.name.insert_str(0, &prefix);
    }
}

/// Changes the records to those that the workers of a queue see.
pub(crate) fn show_records_in(queue: &QueueName, records: &mut Vec<Record>) {
    let prefix = prefix(queue);
    records.retain_mut(|record| {
        if let Some(name) = record.name.strip_prefix(&prefix) {
            record.name = name.into();
        }
        // Under any name, a decision would use up a signal.
        record.kind() != RecordKind::Decision || !record.name.starts_with(RECORD_SCOPE_PREFIX)
    });
}
