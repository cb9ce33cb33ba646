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

use std::collections::BTreeMap;

use ferry_types::{LogIndex, QueueName, TaskId, Timestamp};

use super::Machine;
use super::task::Task;
use crate::row::{HistoryEvent, ReplacedError, Reports, StoredDeath, TaskRow};
use crate::{EventName, Feature, StateName, TaskView};

/// A dead letter as its old queue knew it.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct Death {
    /// The dead task in its old queue.
    pub task: TaskView,
    /// The entry in which it died, if that is known.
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

    pub(crate) fn store_death_from_history(&mut self) {
        let death = self.death_in_history();
        self.change_past(|past| past.moved.get_or_insert_default().death = Some(death));
    }

    /// Finds the death of a task that was imported, or has died below [`Feature::Spilling`].
    /// Part of the format: a change needs a feature.
    fn death_in_history(&self) -> StoredDeath {
        let events = self.later_events(true);
        let is_move = |pair: &[HistoryEvent]| {
            pair[0].state() == StateName::Dead
                && pair[1].event() == EventName::Redriven
                && pair[0].index == pair[1].index
        };
        let position = events.windows(2).rposition(is_move);
        let (before, after) = events.split_at(position.map_or(0, |position| position + 1));
        let has_later = |names: &[EventName]| after.iter().any(|it| names.contains(&it.event()));
        let enqueued_at_ms = self.enqueued_at.as_millis();
        let time = |event: &HistoryEvent| enqueued_at_ms.saturating_add(event.later_ms);
        let is_replaced = position.is_none() && has_later(&[EventName::Leased])
            || has_later(&[EventName::Nacked, EventName::LeaseExpired]);
        let text = before.last().map(|it| it.error.clone()).filter(|it| !it.is_empty());
        StoredDeath {
            at_ms: before.last().map_or(enqueued_at_ms, time),
            index: before.last().map_or(0, |event| event.index),
            started_at_ms: before
                .iter()
                .rfind(|it| it.event() == EventName::Leased)
                .map_or(0, time),
            has_payload: position.is_some() && !has_later(&[EventName::Changed]),
            has_report: position.is_some() && !has_later(&[EventName::Leased]),
            error: is_replaced.then(|| Box::new(ReplacedError { text, spilled: None })),
        }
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

    /// Returns a queue, and then all whose dead letters can reach it.
    pub fn possible_origins<'a>(&'a self, last: &'a str) -> Vec<&'a str> {
        let mut sources = BTreeMap::<_, Vec<_>>::new();
        for (_, queue) in self.queues.active().filter(|(_, it)| it.name.as_str() != last) {
            if let Some(target) = queue.settings.dead_letter_queue.as_deref() {
                sources.entry(target).or_default().push(queue.name.as_str());
            }
        }
        let (mut origins, mut next) = (Vec::new(), vec![last]);
        while let Some(queue) = next.pop() {
            origins.push(queue);
            next.extend(sources.remove(queue).unwrap_or_default());
        }
        origins
    }

    /// Returns true if a token is from before the last move of a task. Such a lease is lost for good.
    pub fn is_lease_of_other_queue(&self, id: TaskId, token: u64) -> bool {
        self.known_task(id).and_then(Task::moved).is_some_and(|moved| token < moved.first_token)
    }

    /// Returns `None` unless the task is a dead letter.
    pub fn death(&self, id: TaskId) -> Option<Death> {
        let task = self.known_task(id)?;
        let queue = QueueName::from_stored(task.died_in()?);
        let moved = task.moved()?;
        let death = moved.death.clone().unwrap_or_else(|| task.death_in_history());
        let known = |number: u64| Some(number).filter(|number| *number > 0);

        let mut view = TaskView::new(queue, task.to_row_without_history(id));
        (view.state, view.attempt, view.lease) = (StateName::Dead, moved.attempts, None);
        view.finished_at = Some(Timestamp::from_millis(death.at_ms));
        view.started_at = known(death.started_at_ms).map(Timestamp::from_millis);
        if !death.has_report {
            view.reports = Reports::default();
        }
        if let Some(error) = death.error {
            view.error_key = error.spilled.map(|spilled| spilled.key(id.get()));
            view.last_error = error.text;
        }
        let index = known(death.index).map(LogIndex::new);
        Some(Death { task: view, index, has_payload: death.has_payload })
    }
}
