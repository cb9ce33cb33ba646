//! Task events, histories and failures.

use std::collections::BTreeMap;

use ferry_api as api;
use ferry_core::row::TimeOffset;
use ferry_core::row::{EventRow, TaskEvent};
use ferry_core::{EventName, FailureView, HistoryView};
use ferry_types::{LogIndex, QueueName, TaskId, Timestamp};

use super::task_state;

fn task_change(event: EventName) -> api::TaskChange {
    match event {
        EventName::Unknown => unreachable!("the state machine names every event"),
        EventName::Enqueued => api::TaskChange::Enqueued,
        EventName::Due => api::TaskChange::Due,
        EventName::Leased => api::TaskChange::Leased,
        EventName::Extended => api::TaskChange::Extended,
        EventName::Released => api::TaskChange::Released,
        EventName::Acked => api::TaskChange::Acked,
        EventName::Nacked => api::TaskChange::Nacked,
        EventName::LeaseExpired => api::TaskChange::LeaseExpired,
        EventName::Cancelled => api::TaskChange::Cancelled,
        EventName::Expired => api::TaskChange::Expired,
        EventName::Retried => api::TaskChange::Retried,
        EventName::RunNow => api::TaskChange::RunNow,
        EventName::Redriven => api::TaskChange::Redriven,
        EventName::Unblocked => api::TaskChange::Unblocked,
        EventName::Removed => api::TaskChange::Removed,
        EventName::DependencyEnded => api::TaskChange::DependencyEnded,
        EventName::Changed => api::TaskChange::Changed,
    }
}

pub(crate) fn history_document(events: Vec<HistoryView>, offset: TimeOffset) -> api::TaskHistory {
    let item = |event: HistoryView| api::HistoryItem {
        index: event.index,
        at: offset.real(event.at),
        change: task_change(event.event),
        state: task_state(event.state),
        attempt: event.attempt,
        node: event.node,
        worker: event.worker,
        error: event.error,
    };
    api::TaskHistory { history: events.into_iter().map(item).collect(), reports: Vec::new() }
}

pub(crate) fn failure_document(view: FailureView, offset: TimeOffset) -> api::FailureDocument {
    api::FailureDocument {
        failure: Some(view.id),
        queue: view.queue,
        task_type: view.task_type,
        error: if view.is_sum { "other errors".into() } else { view.error },
        other: view.is_sum,
        last_error: view.last_error,
        count: view.count,
        dead: Some(view.dead),
        retrying: Some(view.retrying),
        first_at: offset.real(view.first_at),
        last_at: offset.real(view.last_at),
        last_task: view.last_task,
    }
}

/// Returns the events of a log entry in the queues for which `is_included` returns true. Returns
/// `None` if there are none. The row comes from `Replica::events`, so its time is real.
pub(crate) fn event_document(
    row: &EventRow,
    is_included: impl Fn(&QueueName) -> bool,
) -> Option<api::EventDocument> {
    let queues = row.queues.iter().map(|queue| (queue.id, QueueName::from_stored(&*queue.name)));
    let queues: BTreeMap<u32, QueueName> = queues.filter(|(_, name)| is_included(name)).collect();
    let change = |event: &TaskEvent| {
        Some(api::EventChange {
            task: TaskId::new(event.task),
            queue: queues.get(&event.queue)?.clone(),
            change: task_change(event.event()),
            state: task_state(event.state()),
            attempt: event.attempt,
        })
    };
    let changes: Vec<_> = row.events.iter().filter_map(change).collect();
    (!changes.is_empty()).then(|| api::EventDocument {
        index: LogIndex::new(row.index),
        at: Timestamp::from_millis(row.at_ms),
        changes,
    })
}
