//! Records the event stream, with one row for each log entry that has events. The rows are only on
//! disk. The state machine knows only the index from which they are kept.

use std::collections::{BTreeMap, BTreeSet};

use ferry_types::limits::{DUE_PER_ENTRY_MAX, EVENT_TABLES_MAX, EVICTIONS_PER_INSERT_MAX};
use ferry_types::{LogIndex, TaskId};

use super::context::ApplyContext;
use crate::event::EventName;
use crate::machine::stats::totals;
use crate::machine::task::Task;
use crate::row::{EventQueue, EventRow, TaskEvent};
use crate::{Change, Feature};

/// Estimated size of a stored event, and of the name of its queue.
const EVENT_BYTES: u64 = 16;
const QUEUE_BYTES: u64 = 96;

/// Events of the current entry.
#[derive(Debug, Default)]
pub(crate) struct Events {
    events: Vec<TaskEvent>,
    /// Names by queue number. They are copied because a queue may be deleted before the entry ends.
    queues: BTreeMap<u32, String>,
    /// The queue of the last event, whose name is already in `queues`.
    last_queue: u32,
    /// True if `queues` may contain queues without events.
    was_truncated: bool,
}

impl Events {
    pub(crate) fn with_capacity(events: usize) -> Self {
        Self { events: Vec::with_capacity(events), ..Self::default() }
    }

    pub(crate) fn len(&self) -> usize {
        self.events.len()
    }

    /// Reverts the events of a transaction: keeps only the first `len` events, and forgets the
    /// queues that the transaction created.
    pub(crate) fn truncate(&mut self, len: usize, queues: &BTreeSet<u32>) {
        self.events.truncate(len);
        self.queues.retain(|number, _| !queues.contains(number));
        self.last_queue = 0;
        self.was_truncated = true;
    }
}

impl ApplyContext<'_> {
    pub(crate) fn record_event(&mut self, event: TaskEvent) {
        if event.queue != self.events.last_queue {
            self.events.last_queue = event.queue;
            let queues = &self.machine.queues;
            let name =
                || queues.name(event.queue).expect("queues are removed after their tasks").into();
            self.events.queues.entry(event.queue).or_insert_with(name);
        }
        self.events.events.push(event);
    }

    /// Returns the changes that store the events of this entry and delete the oldest rows beyond
    /// the limit (I8). An entry deletes a bounded number of rows.
    pub(crate) fn store_events(&mut self) -> Vec<Change> {
        let Events { events, mut queues, was_truncated, .. } = std::mem::take(&mut self.events);
        if was_truncated {
            let with_events: BTreeSet<u32> = events.iter().map(|event| event.queue).collect();
            queues.retain(|number, _| with_events.contains(number));
        }
        for events in events.chunk_by(|event, next| event.queue == next.queue) {
            self.add_to_totals(events[0].queue, &totals(events));
        }
        let bytes = EVENT_BYTES * events.len() as u64 + QUEUE_BYTES * queues.len() as u64;
        let (index, first_fitting) = (self.index.get(), self.count_event_bytes(bytes));
        let from = &mut self.machine.counters.events_from;
        if *from == 0 {
            // The state was written by a version without an event stream.
            *from = index;
        }
        let first_kept = index.saturating_add(1).saturating_sub(self.limits.events_max);
        let count =
            if *from < first_fitting { DUE_PER_ENTRY_MAX } else { EVICTIONS_PER_INSERT_MAX };
        let mut changes = Vec::new();
        for _ in 0..count {
            if *from >= first_kept.max(first_fitting) {
                break;
            }
            if *from < index {
                changes.push(Change::DeleteEvents(LogIndex::new(*from)));
            }
            *from += 1;
        }
        if !events.is_empty() && *from <= index {
            let queue = |(id, name)| EventQueue { id, name };
            let queues = queues.into_iter().map(queue).collect();
            let at_ms = self.machine.counters.now_ms;
            changes.push(Change::PutEvents(EventRow { index, at_ms, queues, events }));
        }
        changes
    }

    /// Adds the size of this entry's events. Returns the first entry whose events fit into the
    /// limit. The sizes of single rows are not kept, so half of the limit is deleted at a time.
    fn count_event_bytes(&mut self, bytes: u64) -> u64 {
        if !self.machine.has(Feature::TableShares) {
            return 0;
        }
        let counters = &mut self.machine.counters;
        counters.recent_events_bytes += bytes;
        if counters.recent_events_bytes / (EVENT_TABLES_MAX / 2) > self.limits.table_bytes() {
            counters.fitting_events_from = counters.recent_events_from;
            (counters.recent_events_from, counters.recent_events_bytes) = (self.index.get() + 1, 0);
        }
        counters.fitting_events_from
    }
}

pub(crate) fn task_event(id: TaskId, event: EventName, task: &Task) -> TaskEvent {
    TaskEvent {
        task: id.get(),
        queue: task.queue,
        event: event.into(),
        state: task.state().name().into(),
        attempt: task.attempt,
    }
}
