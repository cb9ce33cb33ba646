mod paced_move;
mod plans;
mod progress;
mod skips;

use std::collections::BTreeSet;

use ferry_types::TaskId;
use ferry_types::limits::{DUE_PER_ENTRY_MAX, SWEPT_TASKS_PER_ENTRY_MAX};

use self::progress::Progress;
use self::skips::Targets;
use crate::command::{ChangeTask, ChangeTasks, OldRecords, Sweep, TaskAction, TaskSkipReason};
use crate::event::EventName;
use crate::machine::Machine;
use crate::machine::apply::ApplyContext;
use crate::machine::search::{Found, Search};
use crate::machine::task::{Size, Task};
use crate::rejection::QueueNotFound;
use crate::reply::Swept;
use crate::row::ErrorKey;
use crate::view::Direction;
use crate::{Feature, Rejection, StateName};

impl ApplyContext<'_> {
    /// Changes the tasks that existed when the operation began, in enqueue order. Handles a bounded
    /// number per command and returns where to continue (I11).
    ///
    /// Retried tasks keep their old positions (I6). If a queue has no space for them, the operation
    /// ends (I7), but a move back skips them. If no task fits, the command is rejected.
    pub(crate) fn change_tasks(&mut self, command: &ChangeTasks) -> Result<Swept, Rejection> {
        if let Some(plan) = command.plan.as_ref().filter(|_| command.action() != TaskAction::Delete)
        {
            return self.execute_plan(command, plan);
        }
        match command.per_second.filter(|_| command.action() == TaskAction::Move) {
            Some(_) => self.begin_paced_move(command),
            None => self.change_next_tasks(command, u64::MAX),
        }
    }

    /// Does one step of an operation, which also ends once `pause_at` tasks have changed in all steps.
    fn change_next_tasks(
        &mut self,
        command: &ChangeTasks,
        pause_at: u64,
    ) -> Result<Swept, Rejection> {
        let mut progress = Progress::new(self.machine, command);
        if command.plan.is_none() && self.machine.needs_plan(command) {
            // The leader sees that when it repeats the step.
            let after = progress.sweep.after;
            return Ok(progress.into_reply(Some(after)));
        }
        let until = command.plan.as_ref().and_then(|plan| plan.next);
        let Found { ids, next, examined } =
            self.machine.find_changeable(command, progress.sweep, until)?;
        self.work.add(examined);
        self.begin_part();
        let skips_full = self.machine.skips_full_queues(command);
        let (mut next, mut full, mut budget) = (next.map(TaskId::get), None, DUE_PER_ENTRY_MAX);
        let mut targets = Targets::new();
        for id in ids {
            if progress.is_enough() || (full.is_some() && !skips_full) {
                break;
            }
            // Earlier changes of this command may have cancelled the task.
            let task = self.machine.tasks.get(id);
            let Some(task) = task.filter(|it| self.machine.is_selected(it, command)) else {
                continue;
            };
            if let Some(reason) = self.machine.skip_reason((id, task), command, &mut targets) {
                progress.skip(id.get(), reason);
                continue;
            }
            if progress.sweep.done >= pause_at {
                budget = 0;
            }
            match self.change_one(id, command, &mut budget) {
                Ok(true) => progress.sweep.done += 1,
                Ok(false) => {
                    next = Some(id.get() - 1);
                    break;
                }
                // A move with a rate waits for room, so that no later task overtakes this one.
                Err(_) if pause_at < u64::MAX => {
                    return Ok(Swept { full: true, ..progress.into_reply(Some(id.get() - 1)) });
                }
                Err(rejection) => {
                    if skips_full {
                        progress.skip(id.get(), TaskSkipReason::QueueFull);
                    }
                    full = full.or(Some(rejection));
                }
            }
        }
        if next.is_none() && !self.free_earlier_keys(command, &mut budget) {
            next = Some(progress.sweep.after.max(progress.sweep.before.saturating_sub(1)));
        }
        progress.finish(next.filter(|_| full.is_none() || skips_full), full)
    }

    /// Frees the keys of tasks that were removed before a purge, if it asks for that. This is its
    /// last step, because tasks can be evicted while it runs. Returns false if keys are left.
    fn free_earlier_keys(&mut self, command: &ChangeTasks, budget: &mut usize) -> bool {
        let queue = command.purged_queue().filter(|_| command.free_unique_keys);
        let number = queue.and_then(|queue| self.machine.queues.number(queue));
        number.is_none_or(|number| self.free_held_keys(number, budget))
    }

    /// Changes a task, and subtracts the number of updated dependencies from `budget`. Returns false
    /// if the budget or the steps do not suffice.
    ///
    /// # Errors
    /// The queue has no space for a retried or moved task.
    fn change_one(
        &mut self,
        id: TaskId,
        command: &ChangeTasks,
        budget: &mut usize,
    ) -> Result<bool, Rejection> {
        if *budget == 0 || !self.has_steps_left() {
            return Ok(false);
        }
        let task = self.machine.tasks.get(id).expect("the caller has checked that the task exists");
        let (queue, size) = (task.queue, Size::of(task));
        let waits = task.workflow_waits().map_or(0, BTreeSet::len);
        // The steps of other tasks still hold, and would take effect twice with new keys.
        let discards = command.records() == OldRecords::Discard && self.machine.is_handled(task);
        match command.action() {
            TaskAction::Move => {
                let target = self.machine.destination(id, task, command.to.as_deref());
                self.move_task(id, target.expect("the search has found a destination"), None)?;
                if discards {
                    self.discard_records(id);
                }
            }
            TaskAction::Cancel => {
                self.cancel_task(id)?;
                *budget = budget.saturating_sub(waits);
            }
            TaskAction::Retry => {
                self.require_room_to_return(queue, 1, size)?;
                if !self.resolve_dependents(id, budget) {
                    return Ok(false);
                }
                if discards {
                    self.discard_records(id);
                }
                self.reset_attempts(id, EventName::Redriven);
            }
            TaskAction::RunNow => self.end_delay(id),
            TaskAction::Set => {
                let set = command.set.as_deref().cloned().unwrap_or_default();
                self.replace_fields(ChangeTask { task: id.get(), payload: None, ..set });
            }
            // Only a plan has copies.
            TaskAction::Copy => {}
            TaskAction::Delete => {
                if self.cancel_before_deletion(id)? {
                    if command.free_unique_keys {
                        self.remove_task_and_key(id);
                    } else {
                        self.remove_task(id);
                    }
                }
                *budget = budget.saturating_sub(waits);
            }
        }
        Ok(true)
    }
}

impl Machine {
    /// Returns true for a change of several tasks, some of which may be archived.
    pub fn needs_plan(&self, command: &ChangeTasks) -> bool {
        let from = Progress::new(self, command).sweep;
        let range = [from.after, from.before.saturating_sub(1)].map(|id| Some(TaskId::new(id)));
        command.reaches_archive()
            && command.only_task().is_none()
            && self.archive_search(&command.filter, Direction::Ascending, range, |_| true).is_some()
    }

    /// Returns true for a move back, whose tasks can have many targets.
    fn skips_full_queues(&self, command: &ChangeTasks) -> bool {
        command.action() == TaskAction::Move
            && command.to.is_none()
            && self.has(Feature::DeadLetters)
    }

    fn changeable_states(&self, command: &ChangeTasks) -> &'static [StateName] {
        let moves_scheduled = command.action() == TaskAction::Move
            && command.filter.state() == StateName::Scheduled
            && self.has(Feature::MoveRules);
        if moves_scheduled { &[StateName::Scheduled] } else { command.states() }
    }

    /// Returns true if an operation changes a task, or says why it does not.
    fn is_selected(&self, task: &Task, command: &ChangeTasks) -> bool {
        let state = task.state().name();
        self.changeable_states(command).contains(&state)
            || self.searched_states(command).contains(&state)
                && command.filter.state.is_none_or(|named| named == state as i32)
    }

    fn searched_states(&self, command: &ChangeTasks) -> &'static [StateName] {
        use StateName::{Blocked, Dead, Leased, Ready, Retrying, Scheduled};
        if command.filter.state.is_some() && self.has(Feature::Repairs) {
            &StateName::ALL
        } else if command.action() == TaskAction::Set {
            &[Scheduled, Blocked, Ready, Leased, Retrying, Dead]
        } else {
            self.changeable_states(command)
        }
    }

    /// The search ends at the task `until`, at the latest.
    fn find_changeable(
        &self,
        command: &ChangeTasks,
        from: Sweep,
        until: Option<u64>,
    ) -> Result<Found, Rejection> {
        let changeable = self.changeable_states(command);
        let skips_all =
            command.filter.state.is_some() && !changeable.contains(&command.filter.state());
        let max = command.max.filter(|_| {
            !self.skips_full_queues(command) && !(skips_all && self.has(Feature::Repairs))
        });
        let left = max.map_or(u64::MAX, |max| max.saturating_sub(from.done));
        let search = Search {
            filter: &command.filter,
            states: self.searched_states(command),
            after: Some(TaskId::new(from.after)),
            direction: Direction::Ascending,
            max: SWEPT_TASKS_PER_ENTRY_MAX.min(usize::try_from(left).unwrap_or(usize::MAX)),
            needs_error: false,
        };
        if !self.has(Feature::Search) {
            return self.scan(&search, from.before);
        }
        if let Some(queue) = command.to.clone().filter(|queue| !self.has_queue(queue)) {
            return Err(Rejection::QueueNotFound(QueueNotFound { queue }));
        }
        // A task keeps its last error after a repair, but its group then no longer counts it.
        let spares_repaired = command.filter.failure.is_some()
            && command.filter.state.is_none()
            && self.has(Feature::Repairs);
        let is_changeable = |id, task: &Task| match command.action() {
            _ if skips_all => true,
            TaskAction::Cancel | TaskAction::Delete
                if spares_repaired && !self.is_failing(task) =>
            {
                false
            }
            TaskAction::Delete => command.force || !task.has_lease(),
            TaskAction::Move => self.destination(id, task, command.to.as_deref()).is_some(),
            TaskAction::Retry => !task.is_undone() || self.has(Feature::Compensation),
            TaskAction::Cancel | TaskAction::RunNow | TaskAction::Set | TaskAction::Copy => true,
        };
        let matches = command.error_matches.as_ref();
        let has_error = |id: TaskId, task: &Task| {
            command.filter.error_text().and(task.spilled_error()).is_none_or(|error| {
                matches.is_some_and(|it| error.index <= it.index && it.contains(id.get()))
            })
        };
        let is_wanted = |id: TaskId, task: &Task| {
            id.get() < from.before && is_changeable(id, task) && has_error(id, task)
        };
        let mut found = self.search(&search, is_wanted)?;
        let ends = until.into_iter().chain(matches.and_then(|matches| matches.until));
        if let Some(until) = ends.min().map(TaskId::new) {
            found.ids.retain(|id| *id <= until);
            found.next = Some(found.next.map_or(until, |next| next.min(until)));
        }
        Ok(found)
    }

    /// Returns the next spilled errors that [`ChangeTasks::error_matches`] must cover, and its `until`.
    pub fn errors_to_search(
        &self,
        command: &ChangeTasks,
        after: u64,
    ) -> (Vec<ErrorKey>, Option<u64>) {
        let search = Search {
            filter: &command.filter,
            states: self.searched_states(command),
            after: Some(TaskId::new(after)),
            direction: Direction::Ascending,
            max: SWEPT_TASKS_PER_ENTRY_MAX,
            needs_error: true,
        };
        let before = command.from.map_or(u64::MAX, |from| from.before);
        let is_wanted =
            |id: TaskId, task: &Task| id.get() < before && task.spilled_error().is_some();
        let Found { ids, next, .. } = self.search(&search, is_wanted).unwrap_or_default();
        (ids.into_iter().filter_map(|id| self.error_key(id)).collect(), next.map(TaskId::get))
    }
}
