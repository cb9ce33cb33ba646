//! Decides which of the matching tasks a bulk operation leaves alone, in dry runs as in real ones.

use std::collections::BTreeMap;

use ferry_types::{Permission, TaskId};

use crate::command::{ChangeTasks, OldRecords, TaskAction, TaskSkipReason};
use crate::machine::Machine;
use crate::machine::apply::ApplyContext;
use crate::machine::task::Task;
use crate::rejection::Obstacle;
use crate::view::ApiKeyView;
use crate::{Feature, Rejection};

/// By the number of a queue, true if the API key of a move may use it.
pub(super) type Targets = BTreeMap<Option<u32>, bool>;

impl Machine {
    pub(super) fn skip_reason(
        &self,
        (id, task): (TaskId, &Task),
        command: &ChangeTasks,
        targets: &mut Targets,
    ) -> Option<TaskSkipReason> {
        let is_copy = command.action() == TaskAction::Copy;
        if !self.changeable_states(command).contains(&task.state().name())
            || task.is_dead() && command.set.as_ref().is_some_and(|it| !it.suits_dead_tasks())
            || is_copy && task.has_lease()
        {
            return Some(TaskSkipReason::WrongState);
        }
        let (drops, revives) = match command.action() {
            _ if !self.has(Feature::Compensation) => (false, false),
            TaskAction::Cancel | TaskAction::Delete => (true, false),
            // A failure task that returns from a dead-letter queue reaches its workers again.
            TaskAction::Move => (command.to.is_some(), true),
            TaskAction::Retry => (false, task.died_in().is_none()),
            TaskAction::RunNow | TaskAction::Set | TaskAction::Copy => (false, false),
        };
        let is_named = command.filter.task_type.is_some() || command.filter.failure.is_some();
        let is_handled = |choice| self.obstacle(id, choice, false) != Obstacle::None;
        if drops && !is_named && task.is_within_handler() && task.takes_records()
            || is_copy && (task.is_within_handler() || task.failed().is_some())
        {
            Some(TaskSkipReason::FailureTask)
        } else if revives
            // A retry from a step discards records, too.
            && (is_handled(command.records()) || command.plan.is_some() && is_handled(OldRecords::Discard))
        {
            Some(TaskSkipReason::Handled)
        } else if is_copy && task.workflow().is_some() && !task.depends_on().is_empty() {
            Some(TaskSkipReason::NeedsWorkflow)
        } else {
            self.is_forbidden((id, task), command, targets).then_some(TaskSkipReason::Forbidden)
        }
    }

    fn is_forbidden(
        &self,
        (id, task): (TaskId, &Task),
        command: &ChangeTasks,
        targets: &mut Targets,
    ) -> bool {
        let to = command.to.as_deref().filter(|_| self.has(Feature::MoveRules));
        let is_closed = |target| {
            let is_allowed = || self.may_return_to(&command.api_key, target);
            !*targets.entry(self.queues.number(target)).or_insert_with(is_allowed)
        };
        to.or(task.died_in()).filter(|_| !command.api_key.is_empty()).is_some_and(is_closed)
            || command.leaves_records && self.brings_records(id, command.to.as_deref())
            || self.diverts_child(id, command)
    }

    /// Returns true if an API key may return dead letters to a queue.
    fn may_return_to(&self, api_key: &str, queue: &str) -> bool {
        let Some((name, settings)) = self.api_keys.get(api_key) else { return false };
        let allows = |permission| ApiKeyView { name, settings }.allows(permission, Some(queue));
        allows(Permission::Produce) || allows(Permission::Manage)
    }

    /// Returns true if a move would bring the records of a task into a queue that has not had them.
    fn brings_records(&self, id: TaskId, to: Option<&str>) -> bool {
        self.records_of_task(id) > Some(0) && to.is_some() && self.died_in(id) != to
    }

    /// Returns true if a move would let a dead letter report to its parent from another queue, although
    /// the API key may not return it to its own.
    fn diverts_child(&self, id: TaskId, command: &ChangeTasks) -> bool {
        !command.api_key.is_empty()
            && self.has(Feature::Revivals)
            && self.former_parent(id).is_some()
            && self.died_in(id).is_some_and(|queue| !self.may_return_to(&command.api_key, queue))
    }
}

impl ApplyContext<'_> {
    /// Gives a task that has started its failure task. Returns false if it has been removed with that,
    /// or must stay until its function has ended.
    pub(super) fn cancel_before_deletion(&mut self, id: TaskId) -> Result<bool, Rejection> {
        let task = self.find_task(id)?;
        if !task.handles_cancellation() || !self.machine.has(Feature::Compensation) {
            return Ok(true);
        }
        if task.is_unfinished() && (task.last_lease().is_some() || task.has_taken_steps()) {
            self.cancel_task(id)?;
        }
        Ok(self.machine.tasks.get(id).is_some_and(|it: &Task| !it.has_lease()))
    }
}
