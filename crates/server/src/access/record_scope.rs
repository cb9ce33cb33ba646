//! Keeps the records that a worker adds to a dead letter from counting in the queues that the task
//! came from, unless the worker may write there.
//!
//! The stored name begins with a list of these queues, so it outlasts moves, exports and imports.
//! In place of a long list, `>QUEUE` stands for all whose dead letters reach that queue.

use std::collections::BTreeSet;

use ferry_api::RecordDocument;
use ferry_core::Machine;
use ferry_core::command::{Record, RecordKind};
use ferry_types::limits::{RECORD_NAME_BYTES_MAX, RECORD_SCOPE_PREFIX};

/// `queues` are possible origins of a task whose last death was in `last`.
pub(super) fn exclude(records: &mut [Record], queues: &[&str], last: &str) {
    let list = match queues.join(",") {
        list if list.len() <= RECORD_NAME_BYTES_MAX => list,
        _ if queues.contains(&last) => format!("{last},>{last}"),
        _ => format!(">{last}"),
    };
    for record in records {
        // A command can be checked twice.
        let (_, name) = RecordDocument::split_name(&record.name);
        record.name = format!("{RECORD_SCOPE_PREFIX}{list} {name}");
    }
}

/// All items of such lists that mean one queue.
pub(crate) struct RecordScope(BTreeSet<String>);

impl RecordScope {
    pub(crate) fn of(machine: &Machine, queue: &str) -> Self {
        let (mut items, mut from) = (BTreeSet::from([queue.to_owned()]), queue);
        while let Some(to) =
            machine.queue_settings(from).and_then(|it| it.dead_letter_queue.as_deref())
            && to != queue
            && items.insert(format!(">{to}"))
        {
            from = to;
        }
        Self(items)
    }

    /// Changes the records to those that the workers of the queue see.
    pub(crate) fn filter(&self, records: &mut Vec<Record>) {
        records.retain_mut(|record| {
            let (excluded, name) = RecordDocument::split_name(&record.name);
            // Waits count the signals, so none may be missing.
            if excluded.is_empty() || record.kind() == RecordKind::Signal {
                return true;
            }
            let counts = !excluded.iter().any(|it| self.0.contains(*it));
            record.name = name.into();
            counts
        });
    }
}
