//! Undoes the changes of a rejected transaction or workflow submission.

use std::collections::{BTreeMap, BTreeSet};

use ferry_types::TaskId;

use super::change_set::Savepoint;
use super::context::ApplyContext;
use crate::machine::queue::Queue;
use crate::machine::stats::{Count, TypeCount};
use crate::machine::tables::Namespace;
use crate::machine::task::Task;
use crate::row::{CountersRow, WorkflowRow};

/// Previous versions of everything that the transaction changed.
#[derive(Debug)]
pub(crate) struct UndoLog {
    counters: CountersRow,
    tasks: BTreeMap<TaskId, Option<Task>>,
    new_queues: BTreeSet<u32>,
    drained_queues: Vec<(u32, Queue)>,
    /// Previous turns, by queue number and key.
    turns: BTreeMap<(u32, Box<str>), Option<u64>>,
    /// Previous rows, by the id of the workflow's first task.
    workflows: BTreeMap<TaskId, Option<WorkflowRow>>,
    changes: Savepoint,
    /// Number of events before the transaction.
    events: usize,
    /// Updates of the queues' statistics, which are applied on commit.
    pub(crate) counts: Vec<(u32, Count)>,
    pub(crate) type_counts: Vec<(u32, Box<str>, TypeCount)>,
}

impl ApplyContext<'_> {
    /// Starts to save the previous state of everything that changes.
    pub(crate) fn begin(&mut self) {
        self.undo_log = Some(UndoLog {
            counters: self.machine.counters,
            tasks: BTreeMap::new(),
            new_queues: BTreeSet::new(),
            drained_queues: Vec::new(),
            turns: BTreeMap::new(),
            workflows: BTreeMap::new(),
            changes: self.changes.savepoint(),
            events: self.events.len(),
            counts: Vec::new(),
            type_counts: Vec::new(),
        });
    }

    /// Keeps all changes since [`begin`](Self::begin).
    pub(crate) fn commit(&mut self) {
        let Some(undo_log) = self.undo_log.take() else { return };
        self.changes.commit(undo_log.changes);
        for (queue, count) in undo_log.counts {
            self.count(queue, count);
        }
        for (queue, task_type, count) in undo_log.type_counts {
            self.machine.types.count(self.machine.now(), queue, &task_type, count);
        }
    }

    /// Reverts all changes since [`begin`](Self::begin).
    pub(crate) fn roll_back(&mut self) {
        let Some(undo_log) = self.undo_log.take() else { return };
        for row in undo_log.workflows.values().flatten() {
            self.machine.tasks.workflows.put(row.clone());
        }
        undo_log.tasks.iter().for_each(|(id, saved)| self.restore_waits(*id, saved.as_ref()));
        let (tasks, queues) = (&mut self.machine.tasks, &mut self.machine.queues);
        // A new task that has abandoned its pairs no longer knows them.
        for (id, dependency) in &self.changes.waits[undo_log.changes.waits..] {
            if id.get() >= undo_log.counters.next_task {
                tasks.waits.remove(*id, *dependency);
            }
        }
        for (number, queue) in undo_log.drained_queues {
            queues.insert_deleted(number, queue);
        }
        for id in undo_log.tasks.keys().copied() {
            if tasks.get(id).is_some() {
                tasks.remove(id, queues);
            }
        }
        for (id, task) in undo_log.tasks {
            if let Some(task) = task {
                tasks.insert(id, task, queues);
            }
        }
        for ((number, key), turn) in undo_log.turns {
            if queues.contains(number) {
                queues.change_group(number, &key, tasks.table(), |group| group.turn = turn);
            }
        }
        let is_new = |(first, row): (TaskId, Option<WorkflowRow>)| row.is_none().then_some(first);
        let new_workflows = undo_log.workflows.into_iter().filter_map(is_new);
        new_workflows.for_each(|first| _ = tasks.workflows.remove(first));
        self.events.truncate(undo_log.events, &undo_log.new_queues);
        undo_log.new_queues.into_iter().for_each(|number| queues.delete(number));
        // A transaction only adds to this table.
        self.changes.ended.iter().for_each(|id| _ = self.machine.ended.remove(id));
        let held_keys = self.machine.idempotency.namespace_mut(Namespace::UniqueKeys);
        let added = undo_log.counters.next_idempotency..self.machine.counters.next_idempotency;
        added.for_each(|number| held_keys.remove(number));
        self.machine.counters = undo_log.counters;
        self.changes.roll_back_to(undo_log.changes);
    }

    /// Gives a task the pairs that it had before the transaction.
    fn restore_waits(&mut self, id: TaskId, saved: Option<&Task>) {
        let Some(saved) = saved else {
            let waits = self.machine.tasks.get(id).and_then(Task::waits).cloned();
            let waits = waits.into_iter().flatten();
            return waits.for_each(|dependency| self.machine.tasks.waits.remove(id, dependency));
        };
        if !saved.workflow_waits().is_some_and(|waits| self.abandons(waits)) {
            self.machine.tasks.insert_waits(id, saved);
        }
    }

    /// Saves a task and the turn of its key, before the task changes.
    pub(crate) fn save_task(&mut self, id: TaskId) {
        if let Some(undo_log) = &mut self.undo_log {
            let task = self.machine.tasks.get(id);
            undo_log.tasks.entry(id).or_insert_with(|| task.cloned());
            if let Some((number, key)) = task.and_then(|task| Some((task.queue, task.key()?))) {
                self.save_turn(number, &Box::from(key));
            }
        }
    }

    /// Saves the turn of a key before one of its tasks changes.
    pub(crate) fn save_turn(&mut self, number: u32, key: &str) {
        if let Some(undo_log) = &mut self.undo_log {
            let turn = || self.machine.queues.any(number).ready_index.key_groups.get(key)?.turn;
            undo_log.turns.entry((number, key.into())).or_insert_with(turn);
        }
    }

    /// Saves a workflow before it changes.
    pub(crate) fn save_workflow(&mut self, first: TaskId) {
        if let Some(undo_log) = &mut self.undo_log {
            let row = || self.machine.tasks.workflows.row(first).cloned();
            undo_log.workflows.entry(first).or_insert_with(row);
        }
    }

    pub(crate) fn save_new_queue(&mut self, number: u32) {
        if let Some(undo_log) = &mut self.undo_log {
            undo_log.new_queues.insert(number);
        }
    }

    /// Saves a deleted queue that was removed together with its last task.
    pub(crate) fn save_drained_queue(&mut self, number: u32, queue: Queue) {
        if let Some(undo_log) = &mut self.undo_log {
            undo_log.drained_queues.push((number, queue));
        }
    }
}
