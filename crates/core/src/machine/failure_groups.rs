//! Finds the row of the table of failures to which the error of a task belongs.

use ferry_types::{FailureId, TaskId};

use super::Machine;
use super::tables::{failure_id, sum_id, without_numbers};
use super::task::{Task, error_line};
use crate::{Feature, StateName};

impl Machine {
    /// Returns the group of failures to which the last error of a task belongs.
    pub fn failure_of_task(&self, id: TaskId) -> Option<FailureId> {
        let task = self.known_task(id)?;
        let stored = self.group_of(task).filter(|group| self.failures.find(*group).is_some());
        stored.or_else(|| self.failures_of(task).next())
    }

    /// Returns true for the tasks that groups count: dead and retrying ones, and dead letters that are not done with.
    pub(super) fn is_failing(&self, task: &Task) -> bool {
        let state = task.state().name();
        state == StateName::Retrying
            || self.outcome(task) == StateName::Dead && !state.is_archived()
    }

    /// An error without a row of its own belongs to the sum of its type.
    pub(super) fn group_of(&self, task: &Task) -> Option<FailureId> {
        let mut own = self.failures_of(task).peekable();
        let likeliest = *own.peek()?;
        let sum = || self.sum_of(task).map(|(_, queue, task_type)| sum_id(queue, task_type));
        own.find(|id| self.failures.find(*id).is_some()).or_else(sum).or(Some(likeliest))
    }

    /// The id of a group still selects its tasks after its row was replaced.
    pub(super) fn is_in_group(&self, task: &Task, group: FailureId) -> bool {
        self.failures_of(task).any(|id| id == group)
            || self.sum_of(task).is_some_and(|(_, queue, it)| sum_id(queue, it) == group)
                && self.group_of(task) == Some(group)
    }

    /// Returns the queue, by number and name, and the type of the sum for the error of a task.
    pub(super) fn sum_of<'a>(&'a self, task: &'a Task) -> Option<(u32, &'a str, &'a str)> {
        let mut names = self.failed_in(task).filter(|_| self.has(Feature::FailureSums));
        let (number, name) = names.find_map(|name| Some((self.queues.number(name)?, name)))?;
        Some((number, name, self.failures.sum_type(number, task.task_type().unwrap_or_default())))
    }

    /// Returns the queues in which a task may have got its last error, the likeliest first.
    fn failed_in<'a>(&'a self, task: &'a Task) -> impl Iterator<Item = &'a str> {
        let died_in = task.died_in().filter(|_| self.has(Feature::DeadLetters));
        let mut queues = [died_in, self.queues.name(task.queue)];
        let is_unharmed = matches!(task.state().name(), StateName::Leased | StateName::Succeeded);
        if task.attempt > u32::from(is_unharmed) || task.replaced_error().is_some() {
            queues.reverse();
        }
        queues.into_iter().flatten()
    }

    /// Returns the groups of the last error, the likeliest first.
    pub(super) fn failures_of<'a>(&'a self, task: &'a Task) -> impl Iterator<Item = FailureId> {
        // A worker can fail an attempt without reporting an error.
        let has_failed = matches!(self.outcome(task), StateName::Retrying | StateName::Dead)
            && !task.waits_for_room();
        let has_details = self.has(Feature::FailureDetails);
        let spilled = task.spilled_error();
        let error = task.last_error().or((has_failed && spilled.is_none()).then_some(""));
        let error = error.map(|error| without_numbers(error_line(error, has_details), has_details));
        let task_type = task.task_type().unwrap_or_default();
        self.failed_in(task)
            .filter_map(move |queue| Some(failure_id(queue, task_type, error.as_ref()?)))
            .chain(spilled.map(|error| FailureId::new(error.failure)))
            .chain(spilled.filter(|it| it.repeats_death).and_then(|_| self.replaced_failure(task)))
    }

    /// Returns the group of the error with which a dead letter has died, if it has had another since.
    pub(super) fn replaced_failure(&self, task: &Task) -> Option<FailureId> {
        let error = task.replaced_error()?;
        if let Some(spilled) = error.spilled {
            return Some(FailureId::new(spilled.failure));
        }
        let line = without_numbers(error_line(error.text.as_deref()?, true), true);
        Some(failure_id(task.died_in()?, task.task_type().unwrap_or_default(), &line))
    }
}
