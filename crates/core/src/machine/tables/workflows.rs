//! Workflows: tasks that were submitted together and depend on each other. Existing tasks are
//! counted in memory. The number of removed tasks in each final state is stored.

use std::collections::{BTreeMap, BTreeSet};

use ferry_types::TaskId;

use crate::command::{FailureTask, WorkflowOptions};
use crate::machine::queue::count_of;
use crate::machine::task::Task;
use crate::rejection::StateCounts;
use crate::reply::WorkflowView;
use crate::row::WorkflowRow;

/// Workflows by the id of their first task.
#[derive(Debug, Default, PartialEq)]
pub(crate) struct Workflows {
    all: BTreeMap<TaskId, Workflow>,
    /// Workflows without unfinished or dead tasks that still have tasks with a suspended retention.
    ended: BTreeSet<TaskId>,
}

#[derive(Debug, PartialEq)]
struct Workflow {
    row: WorkflowRow,
    /// Number of existing tasks by state.
    counts: StateCounts,
    /// Number of tasks whose retention is suspended.
    kept: u32,
}

impl Workflow {
    fn new(row: WorkflowRow) -> Self {
        Self { row, counts: StateCounts::default(), kept: 0 }
    }

    fn keeps_results_needlessly(&self) -> bool {
        self.kept > 0 && self.counts.unfinished() + self.counts.dead == 0
    }
}

impl Workflows {
    pub(crate) fn row(&self, first: TaskId) -> Option<&WorkflowRow> {
        self.all.get(&first).map(|workflow| &workflow.row)
    }

    pub(crate) fn view(&self, first: TaskId) -> Option<WorkflowView> {
        let Workflow { row, counts, .. } = self.all.get(&first)?;
        let WorkflowRow { first_task, tasks, submitted_at_ms, cancelled, gone, removed, options } =
            row.clone();
        let stalled = self.waits_for_retry(first)
            && counts.dead > 0
            && counts.blocked > 0
            && counts.blocked == counts.unfinished();
        let counts = StateCounts {
            succeeded: counts.succeeded + gone.succeeded,
            dead: counts.dead + gone.dead,
            cancelled: counts.cancelled + gone.cancelled,
            expired: counts.expired + gone.expired,
            ..*counts
        };
        Some(WorkflowView {
            first_task,
            tasks,
            submitted_at_ms,
            cancelled,
            counts,
            removed,
            options,
            stalled,
        })
    }

    /// Returns the ids of the first tasks of workflows, newest first, starting before `before`.
    pub(crate) fn before(&self, before: TaskId) -> impl Iterator<Item = TaskId> {
        self.all.range(..before).rev().map(|(first, _)| *first)
    }

    /// Returns true if a client has cancelled the workflow.
    pub(crate) fn is_cancelled(&self, first: TaskId) -> bool {
        self.row(first).is_some_and(|row| row.cancelled)
    }

    pub(crate) fn keeps_results(&self, first: TaskId) -> bool {
        self.options(first).is_some_and(|options| options.keep_results)
    }

    pub(crate) fn waits_for_retry(&self, first: TaskId) -> bool {
        self.options(first).is_some_and(|options| options.wait_for_retry)
    }

    pub(crate) fn has_handler(&self, first: TaskId) -> bool {
        self.options(first).is_some_and(|options| options.on_failure.is_some())
    }

    /// Returns true if the workflow has had its failure task.
    pub(crate) fn is_handled(&self, first: TaskId) -> bool {
        self.has_handler(first)
            && self.view(first).is_some_and(|it| it.counts.dead + it.counts.expired > 0)
    }

    pub(crate) fn has_dead_task(&self, first: TaskId) -> bool {
        self.all.get(&first).is_some_and(|workflow| workflow.counts.dead > 0)
    }

    /// Returns the failure task of a workflow if exactly one of its tasks is dead or has expired.
    pub(crate) fn due_failure_task(&self, first: TaskId) -> Option<&FailureTask> {
        let Workflow { row, counts, .. } = self.all.get(&first)?;
        let failed = counts.dead + counts.expired + row.gone.dead + row.gone.expired;
        row.options.as_ref()?.on_failure.as_ref().filter(|_| failed == 1 && !row.cancelled)
    }

    fn options(&self, first: TaskId) -> Option<&WorkflowOptions> {
        self.row(first)?.options.as_deref()
    }

    /// Returns a workflow that has ended, and whose tasks must begin their retention.
    pub(crate) fn next_ended(&self) -> Option<TaskId> {
        self.ended.first().copied()
    }

    /// Adds a workflow or updates its row. Returns true if the workflow is new.
    pub(crate) fn put(&mut self, row: WorkflowRow) -> bool {
        let first = TaskId::new(row.first_task);
        if let Some(workflow) = self.all.get_mut(&first) {
            workflow.row = row;
            return false;
        }
        self.all.insert(first, Workflow::new(row));
        true
    }

    pub(crate) fn remove(&mut self, first: TaskId) -> Option<WorkflowRow> {
        self.all.remove(&first).map(|workflow| workflow.row)
    }

    /// Returns true if all tasks of the workflow were removed.
    pub(crate) fn is_empty(&self, first: TaskId) -> bool {
        let counts = self.all.get(&first).map(|workflow| workflow.counts);
        counts.is_none_or(|counts| counts.unfinished() + counts.finished() == 0)
    }

    /// Records the final state of a removed task.
    pub(crate) fn record_removal(&mut self, first: TaskId, task: &Task) {
        let Some(workflow) = self.all.get_mut(&first) else { return };
        if task.is_unfinished() {
            workflow.row.removed += 1;
        } else {
            *count_of(&mut workflow.row.gone, task.state()) += 1;
        }
    }

    /// Counts a task in its current state, if it belongs to a workflow.
    pub(crate) fn count_task(&mut self, task: &Task) {
        self.change_counts(task, |workflow| {
            *count_of(&mut workflow.counts, task.state()) += 1;
            workflow.kept += u32::from(task.is_kept_for_workflow());
        });
    }

    /// Reverts [`count_task`](Self::count_task) before the task changes.
    pub(crate) fn uncount_task(&mut self, task: &Task) {
        self.change_counts(task, |workflow| {
            *count_of(&mut workflow.counts, task.state()) -= 1;
            workflow.kept -= u32::from(task.is_kept_for_workflow());
        });
    }

    fn change_counts(&mut self, task: &Task, change: impl FnOnce(&mut Workflow)) {
        let Some(first) = task.workflow() else { return };
        let Some(workflow) = self.all.get_mut(&first) else { return };
        let before = workflow.keeps_results_needlessly();
        change(workflow);
        match (before, workflow.keeps_results_needlessly()) {
            (false, true) => _ = self.ended.insert(first),
            (true, false) => _ = self.ended.remove(&first),
            (false, false) | (true, true) => {}
        }
    }

    /// Returns a copy without tasks; for tests.
    pub(crate) fn without_tasks(&self) -> Self {
        let copy =
            |(first, workflow): (&TaskId, &Workflow)| (*first, Workflow::new(workflow.row.clone()));
        Self { all: self.all.iter().map(copy).collect(), ended: BTreeSet::new() }
    }

    /// Checks that no task is missing.
    pub(crate) fn check(&self) -> Result<(), String> {
        for (first, Workflow { row, counts, .. }) in &self.all {
            let gone = row.gone.finished() + row.removed;
            let there = counts.unfinished() + counts.finished();
            if there == 0 || there + gone != u64::from(row.tasks) {
                return Err(format!("the workflow of {first} lacks tasks: {row:?} {counts:?}"));
            }
        }
        Ok(())
    }
}
