//! The table of tasks. All changes to tasks go through it, because it also updates the indexes and
//! counts.

use std::collections::BTreeSet;

use ferry_types::{Priority, TaskId, Timestamp};

use super::attributes::AttributeIndex;
use super::copies::Copies;
use super::retentions::Retentions;
use super::room::{Origin, Reserved, RoomIndex};
use super::shares::Shares;
use super::task_indexes::TaskIndexes;
use super::waits::Waits;
use super::wards::Wards;
use super::workflows::Workflows;
use crate::machine::collections::TaskPages;
use crate::machine::queue::{DispatchTransition, GroupUpdate, Queues};
use crate::machine::task::{DispatchState, OptionsPool, RequirementsPool, Task};
use crate::row::ErrorKey;

#[derive(Debug, Default, PartialEq)]
pub(crate) struct Tasks {
    table: TaskPages,
    indexes: TaskIndexes,
    attributes: AttributeIndex,
    pub(crate) retentions: Retentions,
    pub(crate) copies: Copies,
    /// Pairs of a task, which may have been removed, and a failure task that reads its payload.
    shared_payloads: BTreeSet<(TaskId, TaskId)>,
    /// Pairs of a task, which may have been removed, and a child that owes it an outcome.
    children: BTreeSet<(TaskId, TaskId)>,
    /// Pairs of a task, which may have been removed, and a failure task that reads its records.
    shared_records: BTreeSet<(TaskId, TaskId)>,
    /// Pairs of an expired task's error, and a failure task that reads it.
    shared_errors: BTreeSet<(ErrorKey, TaskId)>,
    requirements: RequirementsPool,
    options: OptionsPool,
    pub(crate) workflows: Workflows,
    /// Updated by the callers, because most changes of a task leave its many pairs as they are.
    pub(crate) waits: Waits,
}

impl Tasks {
    pub(crate) fn get(&self, id: TaskId) -> Option<&Task> {
        self.table.get(id)
    }

    /// Returns the tasks with ids above `after` in order, or all tasks if it is `None`.
    pub(crate) fn after(&self, after: Option<TaskId>) -> impl Iterator<Item = (TaskId, &Task)> {
        self.table.after(after)
    }

    pub(crate) fn next_deadline(&self) -> Option<(Timestamp, TaskId)> {
        self.indexes.deadlines.first().copied().into_iter().chain(self.retentions.next_end()).min()
    }

    pub(crate) const fn finished(&self) -> &Shares<u32, (Timestamp, TaskId)> {
        &self.indexes.finished
    }

    /// Returns a task whose retention is still suspended, although its workflow has ended.
    pub(crate) fn next_to_retain(&self) -> Option<TaskId> {
        let first = self.workflows.next_ended()?;
        self.indexes.kept_for_workflows.range(first..).next().copied()
    }

    /// Returns true if the task is a failure task without a payload of its own, or lends its payload to one.
    pub(crate) fn shares_payload(&self, id: TaskId) -> bool {
        !self.shared_payloads.is_empty()
            && (self.first_payload_reader(id).is_some()
                || self.get(id).and_then(Task::payload_owner).is_some())
    }

    /// Returns the failure tasks that read the records of a task.
    pub(crate) fn record_readers(&self, id: TaskId) -> impl Iterator<Item = TaskId> {
        paired_with(&self.shared_records, id)
    }

    pub(crate) fn first_payload_reader(&self, id: TaskId) -> Option<TaskId> {
        paired_with(&self.shared_payloads, id).next()
    }

    /// Returns the failure tasks that read the payload or an error of a task.
    pub(crate) fn readers(&self, id: TaskId) -> BTreeSet<TaskId> {
        let first = (ErrorKey { task: id.get(), slot: 0 }, TaskId::new(0));
        let errors = self.shared_errors.range(first..).take_while(|pair| pair.0.task == id.get());
        paired_with(&self.shared_payloads, id).chain(errors.map(|pair| pair.1)).collect()
    }

    pub(crate) fn shares_error(&self, key: ErrorKey) -> bool {
        self.shared_errors.range((key, TaskId::new(0))..).next().is_some_and(|pair| pair.0 == key)
    }

    pub(crate) const fn extra_weight(&self) -> u64 {
        self.indexes.extra_weight
    }

    pub(crate) const fn reserved(&self) -> Reserved {
        self.indexes.reserved
    }

    pub(crate) const fn room(&self) -> &RoomIndex {
        &self.indexes.room
    }

    pub(crate) const fn wards(&self) -> &Wards {
        &self.indexes.wards
    }

    pub(crate) const fn wards_mut(&mut self) -> &mut Wards {
        &mut self.indexes.wards
    }

    pub(crate) const fn table(&self) -> &TaskPages {
        &self.table
    }

    pub(crate) const fn attributes(&self) -> &AttributeIndex {
        &self.attributes
    }

    /// Adds a task to the table and its queue. Returns the transition if it may affect other tasks.
    pub(crate) fn insert(
        &mut self,
        id: TaskId,
        mut task: Task,
        queues: &mut Queues,
    ) -> Option<DispatchTransition> {
        self.requirements.add(&mut task);
        self.options.share(&mut task);
        queues.add(id, &task);
        self.retentions.update(id, &task, &queues.any(task.queue).settings, true);
        self.indexes.insert(id, &task);
        self.attributes.insert(id, &task);
        self.copies.insert(id, &task);
        if let Some(owner) = task.payload_owner() {
            self.shared_payloads.insert((owner, id));
        }
        if let Some(owner) = task.records_owner() {
            self.shared_records.insert((owner, id));
        }
        if let Some(key) = task.shared_error() {
            self.shared_errors.insert((key, id));
        }
        if let Some(parent) = task.owed_parent() {
            self.children.insert((parent, id));
        }
        let session = queues.workers.session_of(&task);
        queues.workers.move_lease((id, &task), None, session);
        self.workflows.count_task(&task);
        let (is_constrained, after) = (queues.is_constrained(&task), task.dispatch_state());
        let is_new = self.table.insert(id, task);
        assert!(is_new, "the id of the new task {id} is taken");
        let task = self.table.get(id).filter(|_| is_constrained)?;
        let before = DispatchState::Inactive;
        let group = queues.update_task((id, task), before, after, &self.table);
        Some(DispatchTransition { before, after, group })
    }

    /// Changes an existing task. Returns the result of `change`, the transition if it may affect
    /// other tasks, and the worker session if its lease ended.
    pub(crate) fn change<T>(
        &mut self,
        id: TaskId,
        queues: &mut Queues,
        change: impl FnOnce(&mut Task) -> T,
    ) -> (T, Option<DispatchTransition>, Option<u64>) {
        let mut task = self.table.get_mut(id).expect("the caller has checked that the task exists");
        let before = task.dispatch_state();
        let session_before = queues.workers.session_of(&task);
        let queue = queues.any_mut(task.queue);
        self.indexes.remove(id, &task);
        queue.unindex_task(id, &task);
        self.retentions.update(id, &task, &queue.settings, false);
        self.workflows.uncount_task(&task);
        let result = self.options.change(&mut task, change);
        queue.index_task(id, &task);
        self.retentions.update(id, &task, &queue.settings, true);
        self.workflows.count_task(&task);
        self.indexes.insert(id, &task);
        let after = task.dispatch_state();
        let has_concurrency_limit = queue.settings.max_concurrency.is_some();
        if queue.settings.assign.is_some() {
            queues.update_assigning(task.queue);
        }
        let is_constrained = queues.is_constrained(&task);
        let session = queues.workers.session_of(&task);
        queues.workers.move_lease((id, &task), session_before, session);
        drop(task);
        let ended_session = session_before.filter(|_| session_before != session);
        if before == after || !(is_constrained || has_concurrency_limit) {
            return (result, None, ended_session);
        }
        let task = self.table.get(id).filter(|_| is_constrained);
        let update = |task| queues.update_task((id, task), before, after, &self.table);
        let group = task.map(update).unwrap_or_default();
        (result, Some(DispatchTransition { before, after, group }), ended_session)
    }

    /// Changes the priority of an existing task, and its position among the ready ones.
    pub(crate) fn set_priority(&mut self, id: TaskId, priority: Priority, queues: &mut Queues) {
        if self.table.get(id).is_some_and(|task| task.priority == priority) {
            return;
        }
        queues.remove_ready(id, &self.table);
        let mut task = self.table.get_mut(id).expect("the caller has checked that the task exists");
        queues.any_mut(task.queue).unindex_task(id, &task);
        task.priority = priority;
        queues.any_mut(task.queue).index_task(id, &task);
        drop(task);
        queues.add_ready(id, &self.table);
    }

    /// Removes an existing task. Returns the task, the transition, and the worker session if its
    /// lease ended.
    pub(crate) fn remove(
        &mut self,
        id: TaskId,
        queues: &mut Queues,
    ) -> (Task, DispatchTransition, Option<u64>) {
        let task = self.table.remove(id).expect("the caller has checked that the task exists");
        self.indexes.remove(id, &task);
        self.attributes.remove(id, &task);
        self.copies.remove(id, &task);
        if let Some(owner) = task.payload_owner() {
            self.shared_payloads.remove(&(owner, id));
        }
        if let Some(owner) = task.records_owner() {
            self.shared_records.remove(&(owner, id));
        }
        if let Some(key) = task.shared_error() {
            self.shared_errors.remove(&(key, id));
        }
        if let Some(parent) = task.owed_parent() {
            self.children.remove(&(parent, id));
        }
        self.workflows.uncount_task(&task);
        self.requirements.remove(&task);
        self.retentions.update(id, &task, &queues.any(task.queue).settings, false);
        queues.remove(id, &task);
        let session = queues.workers.session_of(&task);
        queues.workers.move_lease((id, &task), session, None);
        let (before, after) = (task.dispatch_state(), DispatchState::Inactive);
        let group = match queues.is_constrained(&task) {
            true => queues.update_task((id, &task), before, after, &self.table),
            false => GroupUpdate::default(),
        };
        (task, DispatchTransition { before, after, group }, session)
    }

    /// Adds or removes the label of an existing task that is in doubt.
    pub(crate) fn set_doubt_label(&mut self, id: TaskId, value: Option<&str>, queues: &mut Queues) {
        self.table.get(id).into_iter().for_each(|task| self.attributes.remove(id, task));
        self.change(id, queues, |task| task.set_doubt_label(value));
        self.table.get(id).into_iter().for_each(|task| self.attributes.insert(id, task));
    }

    /// Returns the children that owe a task their outcomes.
    pub(crate) fn children_of(&self, parent: TaskId) -> impl Iterator<Item = TaskId> {
        paired_with(&self.children, parent)
    }

    pub(crate) fn has_child_among(&self, parent: TaskId, ids: std::ops::Range<u64>) -> bool {
        let [start, end] = [ids.start, ids.end].map(|id| (parent, TaskId::new(id)));
        self.children.range(start..end).next().is_some()
    }

    pub(crate) fn first_dead_child(&self, parent: TaskId) -> Option<TaskId> {
        paired_with(&self.indexes.dead_children, parent).next()
    }

    /// Makes a task the child with this number. `ward` is its guardian, and true below a failure task.
    pub(crate) fn link(&mut self, parent: TaskId, id: TaskId, number: u32, ward: (u64, bool)) {
        let ancestor_undoes = self.get(parent).is_some_and(Task::is_within_undo);
        let mut task = self.table.get_mut(id).expect("the caller has checked that the task exists");
        self.indexes.remove(id, &task);
        let durable = task.durable_mut();
        (durable.parent, durable.child, durable.owes_outcome) = (parent.get(), number, true);
        durable.ancestor_undoes = ancestor_undoes;
        (durable.guardian, durable.is_within_handler) = ward;
        self.indexes.insert(id, &task);
        self.children.insert((parent, id));
    }

    /// Marks the successor of a transaction, unless it has ended already.
    pub(crate) fn set_origin(&mut self, id: TaskId, generation: u32, origin: Origin) {
        if let Some(mut task) = self.table.get_mut(id).filter(|it| it.weight() > 0) {
            self.indexes.remove(id, &task);
            let durable = task.durable_mut();
            (durable.generation, (durable.debtor, durable.pipeline)) = (generation, origin);
            self.indexes.insert(id, &task);
        }
    }

    /// Records that a child, which may have been removed, owes no outcome any more.
    pub(crate) fn unlink(&mut self, parent: TaskId, id: TaskId, outcome_index: u64) {
        if let Some(mut task) = self.table.get_mut(id) {
            let durable = task.durable_mut();
            (durable.owes_outcome, durable.outcome_index) = (false, outcome_index);
            self.indexes.dead_children.extend(task.parent_if_dead().map(|it| (it, id)));
        }
        self.children.remove(&(parent, id));
    }

    /// Adds the pairs of a blocked task. Its workflow must exist.
    pub(crate) fn insert_waits(&mut self, id: TaskId, task: &Task) {
        self.waits.insert_task(id, task, &self.workflows);
    }

    /// Returns the first task that must learn that `dependency` has finished or was removed.
    pub(crate) fn first_dependent(&self, dependency: TaskId) -> Option<TaskId> {
        // Most tasks have no dependants, and need not be looked up.
        let first = self.waits.first_dependent(dependency, false)?;
        match self.get(dependency).is_some_and(|it| it.is_dead() && !it.is_undone()) {
            true => self.waits.first_dependent(dependency, true),
            false => Some(first),
        }
    }

    /// Removes one of several dependencies that a workflow task waits for.
    pub(crate) fn remove_wait(&mut self, id: TaskId, dependency: TaskId) {
        let mut task = self.table.get_mut(id).expect("the index only contains existing tasks");
        *self.indexes.reserved.of(&task) -= task.reserved_bytes();
        task.remove_wait(dependency);
        *self.indexes.reserved.of(&task) += task.reserved_bytes();
    }

    /// Checks the indexes; for tests.
    pub(crate) fn check(&self) -> Result<(), String> {
        let wards = self.wards().without_tasks();
        let mut indexes = TaskIndexes { wards, ..TaskIndexes::default() };
        let mut workflows = self.workflows.without_tasks();
        let (mut attributes, mut copies) = (AttributeIndex::default(), Copies::default());
        for (id, task) in self.table.after(None) {
            indexes.insert(id, task);
            attributes.insert(id, task);
            copies.insert(id, task);
            workflows.count_task(task);
        }
        if workflows != self.workflows {
            return Err("the counts of workflows do not match their tasks".into());
        }
        self.workflows.check()?;
        let mut requirements = RequirementsPool::default();
        self.table.after(None).for_each(|(_, task)| requirements.add(&mut task.clone()));
        if requirements != self.requirements {
            return Err("the shared requirements do not match the tasks".into());
        }
        if indexes != self.indexes || attributes != self.attributes || copies != self.copies {
            return Err("the indexes do not match the tasks".into());
        }
        Ok(())
    }
}

fn paired_with(pairs: &BTreeSet<(TaskId, TaskId)>, first: TaskId) -> impl Iterator<Item = TaskId> {
    pairs.range((first, TaskId::new(0))..=(first, TaskId::new(u64::MAX))).map(|pair| pair.1)
}
