//! Records the history of each task and the events of the last entry.

use ferry_core::row::TaskEvent;
use ferry_core::{EventName, HistoryView, StateName};
use ferry_types::{LogIndex, NodeId, Timestamp, WorkerName};

use super::Reference;

impl Reference {
    /// Adds an event to those of the entry and to the task's history. The history omits frequent
    /// events.
    pub(crate) fn record_event(&mut self, id: u64, event: EventName, worker: Option<String>) {
        let (index, now, node) = (self.index, self.now, self.node);
        let task = self.task_mut(id);
        let row = &task.row;
        let events = TaskEvent {
            task: id,
            queue: row.queue,
            event: event.into(),
            state: row.state,
            attempt: row.attempt,
        };
        let has_failed = [EventName::Nacked, EventName::LeaseExpired].contains(&event);
        let error = row.last_error.clone().filter(|_| has_failed);
        if ![EventName::Extended, EventName::DependencyEnded].contains(&event) {
            task.history.push(HistoryView {
                index: LogIndex::new(index),
                at: Timestamp::from_millis(now),
                event,
                state: row.state(),
                attempt: row.attempt,
                node: Some(NodeId::new(node)),
                worker: worker.map(WorkerName::from_stored),
                error,
            });
        }
        self.events.push(events);
    }

    /// Ends the lease, if there is one, and changes the state.
    pub(crate) fn change_state(&mut self, id: u64, event: EventName, state: StateName) {
        let index = self.index;
        if self.task(id).is(StateName::Leased) && state != StateName::Dead {
            self.unleased.insert(id);
        }
        let row = &mut self.task_mut(id).row;
        let worker = row.worker.take();
        if row.state() == StateName::Leased && state != StateName::Succeeded {
            row.keeps_key = row.options.key.is_some() && state != StateName::Dead;
        }
        if let Some(token) = row.token.filter(|_| state != StateName::Succeeded) {
            row.past_leases.get_or_insert_default().tokens.push(token);
        }
        let is_declined = row.past_leases.as_ref().is_some_and(|it| it.declined_token == row.token);
        let has_failed = matches!(event, EventName::Nacked | EventName::LeaseExpired);
        if row.has_report && has_failed && !is_declined {
            row.past_leases.get_or_insert_default().is_report_final = true;
        }
        if let Some(past) = row.past_leases.as_mut().filter(|past| past.tokens.len() > 25) {
            past.tokens.remove(0);
        }
        row.state = state.into();
        row.index = index;
        row.token = None;
        row.expires_at_ms = None;
        row.leased_for_ms = None;
        (row.is_ahead, row.outlasts_limit) = (false, false);
        self.record_event(id, event, worker);
        self.update_turns();
    }
}

/// Returns the event that leads to a final state other than dead.
pub(crate) fn finishing_event(state: StateName) -> EventName {
    if state == StateName::Succeeded {
        EventName::Acked
    } else if state == StateName::Expired {
        EventName::Expired
    } else {
        EventName::Cancelled
    }
}
