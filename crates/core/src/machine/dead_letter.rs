//! A dead letter is a task that has died and moved to a dead-letter queue. There it is an ordinary
//! task. **For everything that knew it in its old queue it is dead**, whatever the workers of the
//! dead-letter queue do, until an operator moves it out again.
//!
//! | who | asks |
//! |---|---|
//! | its schedule and its dependants | [`Machine::outcome`] |
//! | requests for its result | [`Machine::death`] |
//! | its group of failures, and the permissions of API keys | [`Machine::died_in`] |
//! | its old leases | [`Machine::is_lease_of_other_queue`] |
//! | imports | [`Task::has_moved`] |

use std::time::Duration;

use ferry_types::{LogIndex, QueueName, TaskId, Timestamp};

use super::Machine;
use super::task::Task;
use crate::row::{HistoryEvent, TaskRow};
use crate::{EventName, Feature, StateName, TaskView};

/// A dead letter as its old queue knew it.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct Death {
    /// The dead task in its old queue.
    pub task: TaskView,
    /// The entry in which it died, if the history goes back that far.
    pub index: Option<LogIndex>,
    /// True if the stored payload is certainly the one with which it died.
    pub has_payload: bool,
}

impl TaskRow {
    /// Returns true if a request for the result of the task need not wait.
    pub fn has_outcome(&self) -> bool {
        self.state().is_finished() || self.moved.as_ref().is_some_and(|it| it.from.is_some())
    }
}

impl Task {
    pub(crate) fn died_in(&self) -> Option<&str> {
        self.moved()?.from.as_deref()
    }

    /// Returns true if the task has ever changed its queue.
    pub(crate) fn has_moved(&self) -> bool {
        self.moved().is_some() || self.rules().is_some_and(|rules| rules.has_moved)
    }
}

impl Machine {
    /// Returns the state of a task for everything that refers to it.
    pub(crate) fn outcome(&self, task: &Task) -> StateName {
        let is_dead_letter = task.died_in().is_some() && self.has(Feature::DeadLetters);
        if is_dead_letter { StateName::Dead } else { task.state().name() }
    }

    /// Returns the queue in which a dead letter has died.
    pub fn died_in(&self, id: TaskId) -> Option<&str> {
        self.known_task(id)?.died_in()
    }

    /// Returns true if a token is from before the last move of a task. Such a lease is lost for good.
    pub fn is_lease_of_other_queue(&self, id: TaskId, token: u64) -> bool {
        self.known_task(id).and_then(Task::moved).is_some_and(|moved| token < moved.first_token)
    }

    /// Returns `None` unless the task is a dead letter.
    pub fn death(&self, id: TaskId) -> Option<Death> {
        let task = self.known_task(id)?;
        let queue = QueueName::from_stored(task.died_in()?);
        let events = task.later_events(true);
        let is_move = |pair: &[HistoryEvent]| {
            pair[0].state() == StateName::Dead
                && pair[1].event() == EventName::Redriven
                && pair[0].index == pair[1].index
        };
        let position = events.windows(2).rposition(is_move);
        let (before, after) = events.split_at(position.map_or(0, |position| position + 1));
        let has_later = |names: &[EventName]| after.iter().any(|it| names.contains(&it.event()));
        let time = |event: &HistoryEvent| -> Timestamp {
            task.enqueued_at + Duration::from_millis(event.later_ms)
        };

        let mut view = TaskView::new(queue, task.to_row_without_history(id));
        (view.state, view.attempt, view.lease) = (StateName::Dead, task.moved()?.attempts, None);
        view.finished_at = Some(before.last().map_or(task.enqueued_at, time));
        view.started_at = before.iter().rfind(|it| it.event() == EventName::Leased).map(time);
        view.has_report &= position.is_some() && !has_later(&[EventName::Leased]);
        if position.is_none() && has_later(&[EventName::Leased])
            || has_later(&[EventName::Nacked, EventName::LeaseExpired])
        {
            view.last_error = before.last().map(|it| it.error.clone()).filter(|it| !it.is_empty());
        }
        let has_payload = position.is_some() && !has_later(&[EventName::Changed]);
        let index = before.last().map(|event| LogIndex::new(event.index));
        Some(Death { task: view, index, has_payload })
    }
}
