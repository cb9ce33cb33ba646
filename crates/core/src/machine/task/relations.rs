//! Unique keys, dependencies and workflows.
//!
//! Workflow tasks may have many dependencies. These are stored in separate rows, so that the task
//! is not rewritten each time a dependency finishes.

use std::collections::BTreeSet;
use std::time::Duration;

use ferry_types::{TaskId, Timestamp};

use super::Task;

use super::state::TaskState;
use crate::command::{FailedTask, UniqueEnd};

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct TaskRelations {
    /// Dependencies that have not finished.
    pub(crate) waits_for: BTreeSet<TaskId>,
    pub(crate) membership: Option<WorkflowMembership>,
    /// Set for a failure task.
    pub(crate) failed: Option<Box<FailedTask>>,
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) struct WorkflowMembership {
    /// Id of the first task of the workflow.
    pub(crate) workflow: TaskId,
    /// Name of the task within the workflow.
    pub(crate) task_ref: Box<str>,
    pub(crate) retention: Retention,
}

/// The start of the retention of a workflow task that has succeeded, expired or been cancelled.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Retention {
    /// The end of the task.
    FromFinish,
    /// Not known yet, because the workflow keeps its results.
    Suspended,
    /// The time at which the workflow stopped keeping its results.
    From(Timestamp),
}

impl Task {
    /// Returns the id of the first task of its workflow.
    pub(crate) fn workflow(&self) -> Option<TaskId> {
        self.membership().map(|membership| membership.workflow)
    }

    pub(crate) fn membership(&self) -> Option<&WorkflowMembership> {
        self.relations()?.membership.as_ref()
    }

    pub(crate) fn join_workflow(&mut self, membership: WorkflowMembership) {
        let extras = self.details_mut().extras.get_or_insert_default();
        extras.relations.get_or_insert_default().membership = Some(membership);
    }

    pub(crate) fn retention(&self) -> Retention {
        self.membership().map_or(Retention::FromFinish, |membership| membership.retention)
    }

    pub(crate) fn is_kept_for_workflow(&self) -> bool {
        self.retention() == Retention::Suspended
    }

    /// Begins the suspended retention of a finished task.
    pub(crate) fn begin_retention(&mut self, now: Timestamp, until: Timestamp) {
        let details = self.details_mut();
        if let TaskState::Succeeded { kept_until, .. }
        | TaskState::Cancelled { kept_until, .. }
        | TaskState::Expired { kept_until, .. } = &mut details.state
        {
            *kept_until = until;
        }
        let relations = details.extras.as_mut().and_then(|extras| extras.relations.as_mut());
        if let Some(membership) = relations.and_then(|relations| relations.membership.as_mut()) {
            membership.retention = Retention::From(now);
        }
    }

    /// Returns the unfinished dependencies of a blocked task.
    pub(crate) fn waits(&self) -> Option<&BTreeSet<TaskId>> {
        let TaskState::Blocked = self.state() else { return None };
        self.relations().map(|relations| &relations.waits_for)
    }

    /// Returns the unfinished dependencies of a blocked workflow task, which are stored in separate
    /// rows. Returns `None` for all other tasks.
    pub(crate) fn workflow_waits(&self) -> Option<&BTreeSet<TaskId>> {
        let relations = self.relations().filter(|relations| relations.membership.is_some())?;
        matches!(self.state(), TaskState::Blocked).then_some(&relations.waits_for)
    }

    /// Returns true if rows may say that the task waits although it does not. An import can make a
    /// blocked task dead, and a retry makes that task unfinished again.
    pub(crate) fn may_have_abandoned_waits(&self) -> bool {
        let is_imported = self.links().is_some_and(|links| links.imported_from.is_some());
        !self.is_unfinished() || (is_imported && self.waits().is_none())
    }

    /// Removes a finished dependency.
    pub(crate) fn remove_wait(&mut self, dependency: TaskId) {
        let Some(extras) = self.details_mut().extras.as_mut() else { return };
        if let Some(relations) = &mut extras.relations {
            relations.waits_for.remove(&dependency);
        }
        // A task that is restored from its row has no empty relations, and must equal this one.
        extras.relations.take_if(|relations| **relations == TaskRelations::default());
        self.drop_default_details();
    }

    /// Adds a dependency to a blocked workflow task. Returns false for other tasks and for
    /// duplicates.
    pub(crate) fn add_wait(&mut self, dependency: TaskId) -> bool {
        let may_wait = self.workflow_waits().is_some();
        let extras = may_wait.then(|| self.details_mut().extras.as_mut()).flatten();
        let relations = extras.and_then(|extras| extras.relations.as_mut());
        relations.is_some_and(|relations| relations.waits_for.insert(dependency))
    }

    /// Returns the remaining dependencies of a task that is no longer blocked. Only a task outside
    /// of a workflow keeps them, in its row.
    pub(crate) fn end_waits(&mut self) -> BTreeSet<TaskId> {
        let extras = self.details.as_mut().and_then(|details| details.extras.as_mut());
        match extras.and_then(|extras| extras.relations.as_deref_mut()) {
            Some(TaskRelations { waits_for, membership: Some(_), .. }) => std::mem::take(waits_for),
            Some(TaskRelations { waits_for, membership: None, .. }) => waits_for.clone(),
            None => BTreeSet::new(),
        }
    }

    pub(crate) fn relations(&self) -> Option<&TaskRelations> {
        self.extras()?.relations.as_deref()
    }

    pub(crate) fn failed(&self) -> Option<&FailedTask> {
        self.relations()?.failed.as_deref()
    }

    pub(crate) fn set_failed(&mut self, failed: FailedTask) {
        self.set_ttl(None, self.enqueued_at);
        self.inherit_ttl();
        let extras = self.details_mut().extras.get_or_insert_default();
        extras.relations.get_or_insert_default().failed = Some(Box::new(failed));
    }

    pub(crate) fn set_cause_archived(&mut self, is_archived: bool) {
        let relations = self.details_mut().extras.as_mut().and_then(|it| it.relations.as_mut());
        relations
            .and_then(|it| it.failed.as_mut())
            .into_iter()
            .for_each(|it| it.is_archived = is_archived);
    }

    /// Returns the other task under whose id the payload is stored, if there is one.
    pub(crate) fn payload_owner(&self) -> Option<TaskId> {
        self.failed().filter(|failed| failed.shares_payload).map(|failed| TaskId::new(failed.task))
    }

    /// Returns the task whose records stay on disk for this failure task.
    pub(crate) fn records_owner(&self) -> Option<TaskId> {
        self.failed()
            .filter(|failed| failed.records.is_some())
            .map(|failed| TaskId::new(failed.task))
    }

    pub(crate) fn handles_failure(&self) -> bool {
        self.rules().is_some_and(|rules| rules.on_failure)
    }

    pub(crate) fn has_handler(&self) -> bool {
        self.rules().is_some_and(|rules| rules.on_failure || rules.on_cancel)
    }

    /// Returns true if it is a failure task, or descends from one.
    pub(crate) fn is_within_handler(&self) -> bool {
        self.failed().is_some() || self.durable().is_some_and(|it| it.is_within_handler)
    }

    /// Returns true if it has died, and a failure task reverses its work. It then never continues:
    /// nothing can show what that task has reversed, and what not.
    pub(crate) fn is_undone(&self) -> bool {
        self.is_dead() && self.undoes() && !self.is_in_doubt()
    }

    pub(crate) fn undoes(&self) -> bool {
        self.rules().is_some_and(|rules| rules.undo)
    }

    /// Returns true if its cancellation enqueues a failure task. A dead letter has ended already.
    pub(crate) fn handles_cancellation(&self) -> bool {
        self.rules().is_some_and(|rules| rules.on_cancel) && self.died_in().is_none()
    }

    /// Gives up the unique key if it ends at this event.
    pub(crate) fn end_unique_key_at(&mut self, event: UniqueEnd) {
        if self.unique_end() == Some(event) {
            self.give_up_unique_key();
        }
    }

    /// Returns `None` if the task has no unique key.
    pub(crate) fn unique_end(&self) -> Option<UniqueEnd> {
        Some(self.rules()?.unique.as_ref()?.ends())
    }

    pub(crate) fn supersedes(&self) -> bool {
        self.rules().and_then(|rules| rules.unique.as_ref()).is_some_and(|it| it.supersedes)
    }

    /// Returns the unique key if the task may still own it, without checking the time.
    pub(crate) fn active_unique_key(&self) -> Option<&str> {
        let unique = self.rules()?.unique.as_deref()?;
        let ends_with_task = unique.until_ms.is_none();
        let has_ended_for_good =
            !self.is_unfinished() && !matches!(self.state(), TaskState::Dead { .. });
        self.options.as_ref()?.unique_key().filter(|_| !ends_with_task || !has_ended_for_good)
    }

    /// Returns the time at which the task loses its unique key, if that does not depend on its
    /// state.
    pub(crate) fn unique_until(&self) -> Option<Timestamp> {
        let until_ms = self.rules()?.unique.as_ref()?.until_ms?;
        Some(self.unique_since() + Duration::from_millis(until_ms))
    }

    /// Returns the time of the request that has taken the unique key.
    pub(crate) fn unique_since(&self) -> Timestamp {
        let age_ms = self.rules().and_then(|it| it.unique.as_ref()).map_or(0, |it| it.age_ms);
        Timestamp::from_millis(self.enqueued_at.as_millis().saturating_sub(age_ms))
    }
}

impl TaskRelations {
    /// Boxes the relations, or returns `None` if there are none.
    pub(crate) fn boxed(self) -> Option<Box<Self>> {
        (self != Self::default()).then(|| Box::new(self))
    }
}
