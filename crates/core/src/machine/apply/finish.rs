//! Finishes tasks and decides how long they are kept.

use std::time::Duration;

use ferry_types::limits::DUE_PER_ENTRY_MAX;
use ferry_types::{LeaseToken, TaskId, Timestamp};

use super::context::ApplyContext;
use super::doubts::DOUBT_LASTS;
use super::work::TASK_STEPS;
use crate::command::{QueueSettings, UniqueEnd};
use crate::event::EventName;
use crate::machine::stats::{Count, TypeCount};
use crate::machine::tables::Failure;
use crate::machine::task::{BY_QUEUE, Task, TaskState, error_line};
use crate::{Effect, Feature};

impl ApplyContext<'_> {
    /// Returns the settings of a queue that is not deleted.
    pub(crate) fn settings(&self, queue: u32) -> &QueueSettings {
        let queue = self.machine.queues.get(queue);
        &queue.expect("the caller has checked that the queue is not deleted").settings
    }

    pub(super) fn succeed(&mut self, id: TaskId, token: LeaseToken, running_ms: Option<u64>) {
        self.note_completion(id, running_ms.unwrap_or(u64::MAX));
        self.finish(id, EventName::Acked, |finished_at, kept_until| TaskState::Succeeded {
            token,
            finished_at,
            kept_until,
        });
    }

    /// Counts a success. Reports to the leader how long a registered worker took, if the task has a type.
    fn note_completion(&mut self, id: TaskId, running_ms: u64) {
        let (now, workers) = (self.machine.now(), &self.machine.queues.workers);
        let task = self.machine.tasks.get(id).expect("the caller has checked that the task exists");
        let earliest = Timestamp::from_millis(now.as_millis().saturating_sub(running_ms));
        let started_at = task.last_lease().map(|lease| lease.started_at().max(earliest));
        let success =
            |ms: Option<u64>| TypeCount::Succeeded { ran_ms: ms.map(|it| it.min(running_ms)) };
        Self::count_attempt(&mut self.machine.types, self.undo_log.as_mut(), now, task, success);
        let worker = workers.session_of(task).and_then(|session| workers.get(session));
        if let (Some(worker), Some(task_type), Some(start)) = (worker, task.task_type(), started_at)
        {
            let duration = now.saturating_since(start);
            let (worker, task_type) = ((&*worker.name).into(), task_type.into());
            self.changes.completed_tasks.push(Effect::TaskCompleted {
                worker,
                task_type,
                duration,
            });
        }
        self.count(task.queue, Count::Acked { started_at });
    }

    /// Finishes a task whose time to live ended, unless it is about to get another one.
    pub(crate) fn expire_ttl(&mut self, id: TaskId) {
        if self.retime_early(id) || self.inherit(id) {
            return;
        }
        if self.doubt_if_restored(id, |task| Some(task.due().max(task.enqueued_at))) {
            let due = self.machine.now() + ferry_types::limits::DELAY_MAX;
            return self.change_task(id, EventName::Changed, |task| {
                task.set_started(true);
                task.reschedule(TaskState::Scheduled, due);
            });
        }
        self.finish(id, EventName::Expired, |finished_at, kept_until| TaskState::Expired {
            finished_at,
            kept_until,
        });
    }

    /// Cancels a task that has no lease.
    pub(crate) fn finish_cancelled(&mut self, id: TaskId) {
        let lease = None;
        self.finish(id, EventName::Cancelled, |finished_at, kept_until| TaskState::Cancelled {
            lease,
            finished_at,
            kept_until,
        });
    }

    /// Returns the time until which a task is kept if it succeeds, expires or is cancelled now. It
    /// is kept at least as long as it owns its unique key.
    pub(crate) fn kept_until(&self, id: TaskId) -> Timestamp {
        let task = self.machine.tasks.get(id).expect("the caller has checked that the task exists");
        // The payload of the failed task cannot change while a failure task shares it.
        if task.payload_owner().is_some() {
            return self.machine.now();
        }
        let retention = Duration::from_millis(self.settings(task.queue).result_retention_ms);
        let kept_until = self.machine.now() + retention;
        task.unique_until().map_or(kept_until, |until| until.max(kept_until))
    }

    /// Returns what a task stores of this end: nothing, if it follows from the retention of its queue.
    pub(crate) fn stored_end(&self, id: TaskId, kept_until: Timestamp) -> Timestamp {
        let task = self.machine.tasks.get(id).expect("the caller has checked that the task exists");
        let retention = Duration::from_millis(self.settings(task.queue).result_retention_ms);
        let is_usual = kept_until == self.machine.now() + retention;
        if is_usual && self.machine.has(Feature::Retentions) { BY_QUEUE } else { kept_until }
    }

    /// Finishes a task. If its retention is zero, it is removed at once, unless its workflow keeps
    /// results.
    fn finish(
        &mut self,
        id: TaskId,
        event: EventName,
        state: impl FnOnce(Timestamp, Timestamp) -> TaskState,
    ) {
        let (finished_at, mut kept_until) = (self.machine.now(), self.kept_until(id));
        if event == EventName::Acked {
            self.set_in_doubt(id, false);
        } else if self.machine.tasks.get(id).is_some_and(Task::is_in_doubt) {
            kept_until = kept_until.max(finished_at + DOUBT_LASTS);
        }
        // A dead task gets no second failure task.
        let is_interrupted = event == EventName::Cancelled
            && self
                .machine
                .tasks
                .get(id)
                .is_some_and(|it| it.is_unfinished() || !it.handles_failure());
        let state = state(finished_at, self.stored_end(id, kept_until));
        self.change_task(id, event, |task| task.set_state(state));
        if event == EventName::Expired {
            self.enqueue_failure_tasks(id);
        } else if is_interrupted {
            self.handle_cancellation(id);
        }
        let is_kept = || self.machine.tasks.get(id).is_some_and(Task::is_kept_for_workflow);
        if kept_until <= finished_at && !is_kept() {
            self.remove_task(id);
        } else {
            self.evict_oldest_tasks();
        }
    }

    /// Begins the retention of tasks that their workflows have kept until the end. Later entries
    /// continue if there are many (I11). This happens once for each task, because a workflow without
    /// unfinished or dead tasks cannot run again.
    pub(crate) fn begin_retentions(&mut self) {
        self.run_bounded(&mut DUE_PER_ENTRY_MAX.clone(), |context| {
            let next = context.machine.tasks.next_to_retain();
            next.inspect(|id| context.begin_retention(*id)).is_some()
        });
    }

    fn begin_retention(&mut self, id: TaskId) {
        let Some(task) = self.machine.known_task(id) else { return self.remove_task(id) };
        let (now, kept_until) = (self.machine.now(), self.kept_until(id));
        if kept_until <= now && !task.has_lease() {
            return self.remove_task(id);
        }
        self.work.add_task(id, task.footprint());
        let kept_until = self.stored_end(id, kept_until);
        let begin = |task: &mut Task| task.begin_retention(now, kept_until);
        self.machine.tasks.change(id, &mut self.machine.queues, begin);
        self.changes.tasks.push(id);
    }

    /// Removes a dead task whose retention has ended, unless its queue keeps it for longer than its row says.
    pub(super) fn end_dead_retention(&mut self, id: TaskId, finished_at: Timestamp) {
        let task = self.machine.tasks.get(id).expect("the caller has checked that the task exists");
        if task.kept_by_queue_since().is_some() || !self.machine.has(Feature::Retentions) {
            return self.remove_task(id);
        }
        self.work.add_task(id, task.footprint());
        self.save_task(id);
        let state = TaskState::Dead { finished_at, kept_until: Some(BY_QUEUE) };
        self.machine.tasks.change(id, &mut self.machine.queues, |task| task.set_state(state));
        self.changes.tasks.push(id);
    }

    /// Records a failed attempt for the table of failures.
    pub(crate) fn note_failure(&mut self, id: TaskId, error: Option<&str>) {
        if !self.machine.has(Feature::ErrorHistory) {
            return;
        }
        let task = self.machine.tasks.get(id).expect("the caller has checked that the task exists");
        self.work.add(2 * TASK_STEPS);
        let has_details = self.machine.has(Feature::FailureDetails);
        self.changes.failed_attempts.push(Failure {
            queue: task.queue,
            task: id.get(),
            task_type: task.task_type().unwrap_or_default().into(),
            error: error_line(error.unwrap_or_default(), has_details).into(),
        });
    }

    /// Adds the failed attempts of this entry to the table, unless their queue was deleted.
    pub(crate) fn count_failures(&mut self) {
        for failure in std::mem::take(&mut self.changes.failed_attempts) {
            let queue = failure.queue;
            if let Some(owner) = self.machine.queues.get(queue) {
                let (now_ms, level) = (self.machine.counters.now_ms, self.machine.format_level());
                let has = |feature: Feature| level >= feature.level();
                let slots = self.machine.failures.add(failure, owner.name.as_str(), now_ms, has);
                self.changes.failures.extend(slots.into_iter().flatten().map(|slot| (queue, slot)));
            }
        }
    }

    /// Marks a task as dead, and moves it if its queue has a dead-letter queue. `note` records the
    /// reason.
    pub(crate) fn mark_dead(&mut self, id: TaskId, event: EventName, note: impl FnOnce(&mut Task)) {
        let is_kept = self.set_dead(id, event, note);
        self.enqueue_failure_tasks(id);
        if !self.move_to_dead_letter_queue(id) && !is_kept {
            self.remove_task(id);
        }
    }

    /// Like [`mark_dead`](Self::mark_dead), but neither moves the task nor enqueues a failure task.
    pub(crate) fn mark_dead_in_place(
        &mut self,
        id: TaskId,
        event: EventName,
        note: impl FnOnce(&mut Task),
    ) {
        if !self.set_dead(id, event, note) {
            self.remove_task(id);
        }
    }

    /// Returns false if the retention of the task has ended already. It is kept for the queue's
    /// `dead_retention_ms`, if that is set, and until a time-limited unique key expires.
    fn set_dead(&mut self, id: TaskId, event: EventName, note: impl FnOnce(&mut Task)) -> bool {
        let task = self.machine.tasks.get(id).expect("the caller has checked that the task exists");
        let retention = self.settings(task.queue).dead_retention_ms;
        let finished_at = self.machine.now();
        let kept_until = retention.map(|millis| {
            let kept_until = finished_at + Duration::from_millis(millis);
            let unique =
                task.active_unique_key().filter(|_| task.unique_end() != Some(UniqueEnd::Death));
            unique.and(task.unique_until()).map_or(kept_until, |until| until.max(kept_until))
        });
        let is_usual = kept_until == retention.map(|ms| finished_at + Duration::from_millis(ms));
        let stored = if is_usual && self.machine.has(Feature::Retentions) {
            Some(BY_QUEUE)
        } else {
            kept_until
        };
        let has_revivals = self.machine.has(Feature::Revivals);
        self.change_task(id, event, |task| {
            note(task);
            if has_revivals {
                task.remember_unique_key();
            }
            task.end_unique_key_at(UniqueEnd::Death);
            task.set_state(TaskState::Dead { finished_at, kept_until: stored });
        });
        kept_until.is_none_or(|kept_until| kept_until > finished_at)
    }
}
