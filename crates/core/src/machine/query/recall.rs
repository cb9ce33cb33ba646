//! Lets every query work on archived tasks, by loading them into a state of their own.

use std::collections::BTreeMap;

use ferry_types::{TaskId, WorkflowId};

use crate::machine::Machine;
use crate::machine::queue::Queue;
use crate::machine::task::Task;
use crate::row::ArchivedRow;

impl Machine {
    /// Returns a state for queries that has only a workflow and its tasks in memory, or nothing.
    #[must_use]
    pub fn excerpt(&self, workflow: Option<WorkflowId>) -> Self {
        let mut state =
            Self { counters: self.counters, leaders: self.leaders.clone(), ..Self::default() };
        let Some(first) = workflow.map(WorkflowId::first_task) else { return state };
        self.tasks
            .workflows
            .row(first)
            .inspect(|row| _ = state.tasks.workflows.put((*row).clone()));
        state.ended.extend(self.ended.range(first..).take(1));
        for (id, task) in self.tasks_of_workflow(first, TaskId::new(first.get().saturating_sub(1)))
        {
            state.copy_task(self, id, task.clone());
        }
        state
    }

    /// Adds archived tasks to an excerpt, unless it has them or their retention has ended.
    #[must_use]
    pub fn recall(&self, mut state: Self, mut rows: Vec<ArchivedRow>) -> Self {
        rows.retain(|row| {
            self.kept_segment(row.segment).is_some()
                && state.tasks.get(TaskId::new(row.task.id)).is_none()
        });
        let mut workflows = BTreeMap::new();
        for ArchivedRow { task, workflow, .. } in &mut rows {
            let Some(first) = task.workflow else { continue };
            let own = || state.tasks.workflows.row(TaskId::new(first)).cloned();
            if !workflows.contains_key(&first) {
                workflows.extend(own().or(workflow.take().map(|it| *it)).map(|row| (first, row)));
            }
        }
        for ArchivedRow { task, .. } in &rows {
            // The row has counted the task when it left the memory.
            let row = task.workflow.and_then(|first| workflows.get_mut(&first));
            row.and_then(|it| it.gone.of_mut(task.state()))
                .into_iter()
                .for_each(|it| *it = it.saturating_sub(1));
        }
        workflows.into_values().for_each(|row| _ = state.tasks.workflows.put(row));
        for ArchivedRow { task, .. } in rows {
            let id = TaskId::new(task.id);
            Task::from_row(task).into_iter().for_each(|task| state.copy_task(self, id, task));
        }
        state
    }

    fn copy_task(&mut self, from: &Self, id: TaskId, task: Task) {
        let died_in = task.died_in().and_then(|name| from.queues.number(name));
        [task.queue].into_iter().chain(died_in).for_each(|queue| self.copy_queue(from, queue));
        self.tasks.insert(id, task, &mut self.queues);
    }

    fn copy_queue(&mut self, from: &Self, number: u32) {
        if let Some(queue) = from.queues.get(number).filter(|_| !self.queues.contains(number)) {
            self.queues.insert(number, Queue::new(queue.name.clone(), queue.settings.clone()));
            for row in from.failures.of_queue(number) {
                self.failures.insert(queue.name.as_str(), row.clone());
            }
        }
    }
}
