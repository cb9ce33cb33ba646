//! Plans a step of a bulk operation without changing anything. A dry run only counts the plan. For a
//! copy or a retry from a step, the leader adds what is on disk, and `apply` executes the plan.

use ferry_types::TaskId;
use ferry_types::limits::{COPY_LABEL, IN_DOUBT_LABEL, LABELS_MAX};
use prost::Message;

use super::{Progress, Targets};
use crate::command::{
    ChangeTasks, Enqueue, NewTask, Plan, PlannedTask, TaskOptions, TaskSkipReason,
};
use crate::machine::Machine;
use crate::machine::apply::{ApplyContext, ITEM_STEPS};
use crate::machine::search::Found;
use crate::rejection::Deferred;
use crate::reply::Swept;
use crate::{Rejection, StateName};

impl Machine {
    /// Returns the tasks of the next step. Examines a bounded number.
    ///
    /// # Errors
    /// `QueueNotFound` if the command names a queue that does not exist.
    pub fn plan_change(&self, command: &ChangeTasks) -> Result<Plan, Rejection> {
        let (from, mut targets) = (Progress::new(self, command).sweep, Targets::new());
        let Found { ids, next, .. } = self.find_changeable(command, from, None)?;
        let plan = |id| {
            let skip = self.skip_reason((id, self.tasks.get(id)?), command, &mut targets);
            Some(PlannedTask {
                task: id.get(),
                skip: skip.map(Into::into),
                ..PlannedTask::default()
            })
        };
        let tasks = ids.into_iter().filter_map(plan).collect();
        Ok(Plan { tasks, next: next.map(TaskId::get) })
    }

    /// Returns the tasks that a plan would change if all queues had room, and the reply to it.
    pub fn preview_change(&self, command: &ChangeTasks, plan: &Plan) -> (Vec<TaskId>, Swept) {
        let (mut ids, mut progress) = (Vec::new(), Progress::new(self, command));
        for planned in &plan.tasks {
            if progress.is_enough() {
                break;
            } else if planned.skip.is_some() {
                progress.skip(planned.task, planned.skip());
            } else {
                ids.push(TaskId::new(planned.task));
                progress.sweep.done += 1;
            }
        }
        (ids, progress.into_reply(plan.next))
    }

    /// Returns the enqueue of a new task that does the same as this one. It lacks the payload, which
    /// the returned size includes.
    pub fn copy_of(&self, id: TaskId) -> Option<(Enqueue, u64)> {
        let task = self.known_task(id)?;
        let mut options = TaskOptions {
            unique: None,
            depends_on: Vec::new(),
            run_on_dependency_failure: false,
            traceparent: None,
            imported_from: None,
            follows_moves: false,
            has_moved: false,
            job_key: None,
            is_orphan: false,
            ..task.own_options()
        };
        options.labels.retain(|name, _| name != IN_DOUBT_LABEL.0 && name != COPY_LABEL);
        if options.labels.len() < LABELS_MAX {
            options.labels.insert(COPY_LABEL.into(), id.to_string());
        }
        let copy = NewTask {
            payload_is_bytes: task.payload_is_bytes,
            priority: task.priority.get().into(),
            options,
            requirements: task.requirements().map(|shared| (**shared).clone()),
            ..NewTask::default()
        };
        // Unless it has succeeded here, a dead letter is work for the queue in which it has died.
        let origin = task.died_in().filter(|_| task.state().name() != StateName::Succeeded);
        let queue = origin.or(self.queues.name(task.queue))?.into();
        let enqueue = Enqueue { queue, tasks: vec![copy], ..Enqueue::default() };
        let bytes = enqueue.encoded_len() as u64 + u64::from(task.payload_bytes);
        Some((enqueue, bytes))
    }
}

impl ApplyContext<'_> {
    pub(super) fn execute_plan(
        &mut self,
        command: &ChangeTasks,
        plan: &Plan,
    ) -> Result<Swept, Rejection> {
        let mut progress = Progress::new(self.machine, command);
        for planned in &plan.tasks {
            self.work.add(ITEM_STEPS);
            let result = match (&planned.retry, &planned.copy) {
                _ if progress.is_enough() => break,
                _ if planned.skip.is_some() => {
                    progress.skip(planned.task, planned.skip());
                    continue;
                }
                _ if !self.has_steps_left() => Err(Rejection::Deferred(Deferred::default())),
                (Some(retry), _) => self.retry_from(retry).map(drop),
                (_, Some(copy)) => self.enqueue(Enqueue::clone(copy), false).map(drop),
                (None, None) => continue,
            };
            match result {
                Ok(()) => progress.sweep.done += 1,
                // The next step plans this task again.
                Err(Rejection::Deferred(_) | Rejection::TaskBusy(_)) => {
                    return Ok(progress.into_reply(Some(planned.task.saturating_sub(1))));
                }
                Err(full @ Rejection::QueueFull(_)) => return progress.finish(None, Some(full)),
                Err(_) => progress.skip(planned.task, TaskSkipReason::WrongState),
            }
        }
        Ok(progress.into_reply(plan.next))
    }
}
