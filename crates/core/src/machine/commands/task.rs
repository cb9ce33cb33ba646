mod record;
mod retries;

use std::time::Duration;

use ferry_types::limits::DUE_PER_ENTRY_MAX;
use ferry_types::{TaskId, Timestamp};

use super::settle::accepted;
use crate::command::{Cancel, ChangeTask, OldRecords, Retry, RunNow};
use crate::event::EventName;
use crate::machine::Machine;
use crate::machine::apply::ApplyContext;
use crate::machine::stats::Count;
use crate::machine::task::{Size, Task, TaskState, clamped, payload_bytes};
use crate::rejection::{Deferred, Obstacle, TaskNotFound, WrongState};
use crate::reply::{Accepted, TaskChanged};
use crate::row::TaskRow;
use crate::state::StateName;
use crate::{Feature, Rejection};

impl ApplyContext<'_> {
    /// Cancels a task, and returns it.
    pub(crate) fn cancel(&mut self, command: Cancel) -> Result<TaskChanged, Rejection> {
        let id = TaskId::new(command.task);
        let task = self.find_task(id)?;
        if !task.is_unfinished() {
            return Err(wrong_state(id, task.state().name()));
        }
        let (queue, mut row) = (task.queue, self.task_row(id));
        self.cancel_task(id)?;
        match self.machine.tasks.get(id) {
            Some(task) => row = task.to_row_without_history(id),
            // Removed already, because the queue has no retention.
            None => row.state = StateName::Cancelled.into(),
        }
        Ok(self.task_changed(queue, row))
    }

    /// Cancels a task for a client.
    pub(crate) fn cancel_task(&mut self, id: TaskId) -> Result<Accepted, Rejection> {
        self.doubt_if_not_resumed(id);
        self.stop_task(id)
    }

    /// Cancels a task. A leased task is cancelled at once, but its lease and locks stay until the
    /// lease is settled or expires, so that no other worker uses the same resources.
    fn stop_task(&mut self, id: TaskId) -> Result<Accepted, Rejection> {
        let task = self.find_task(id)?;
        let (state, cancelled) =
            (task.state().name(), accepted(id, StateName::Cancelled, task.attempt));
        match state {
            StateName::Scheduled | StateName::Blocked | StateName::Ready | StateName::Retrying => {
                self.finish_cancelled(id);
                Ok(cancelled)
            }
            StateName::Leased => {
                let (finished_at, kept_until) =
                    (self.machine.now(), self.stored_end(id, self.kept_until(id)));
                self.change_task(id, EventName::Cancelled, |task| {
                    task.cancel(finished_at, kept_until);
                });
                Ok(cancelled)
            }
            StateName::Unknown
            | StateName::Succeeded
            | StateName::Dead
            | StateName::Cancelled
            | StateName::Expired => Err(wrong_state(id, state)),
        }
    }

    /// Retries a dead task and resets its attempts, if the queue has space (I7). The task keeps its
    /// old position (I6). The command is deferred until all its dependants know that it has failed.
    pub(crate) fn retry(&mut self, command: Retry) -> Result<TaskChanged, Rejection> {
        let (id, choice) = (TaskId::new(command.task), command.records());
        self.require_retryable(id, choice)?;
        self.run_again(id, choice == OldRecords::Discard)
    }

    fn run_again(&mut self, id: TaskId, discards: bool) -> Result<TaskChanged, Rejection> {
        let task = self.find_task(id)?;
        let queue = task.queue;
        self.require_room_to_return(queue, 1, Size::of(task))?;
        if !self.resolve_dependents(id, &mut DUE_PER_ENTRY_MAX.clone()) {
            return Err(Rejection::Deferred(Deferred::default()));
        }
        if discards {
            self.discard_records(id);
        }
        self.reset_attempts(id, EventName::Retried);
        self.inherit(id);
        Ok(self.task_changed(queue, self.task_row(id)))
    }

    pub(crate) fn reset_attempts(&mut self, id: TaskId, event: EventName) {
        if self.machine.died_in(id).is_none() && self.revive(id) {
            self.restore_unique_key(id);
        }
        let now = self.machine.now();
        self.change_task(id, event, |task| {
            task.reset_attempts();
            task.reschedule(TaskState::Ready, now);
        });
        self.set_in_doubt(id, false);
    }

    fn require_retryable(&self, id: TaskId, choice: OldRecords) -> Result<(), Rejection> {
        let (task, obstacle) = (self.find_task(id)?, self.machine.obstacle(id, choice, true));
        let is_undone = task.is_undone() && choice != OldRecords::Discard;
        // A dead letter that dies again belongs to the consumers of its queue.
        let obstacle = if task.died_in().is_some() { Obstacle::None } else { obstacle };
        if task.is_dead() && !is_undone && obstacle == Obstacle::None {
            return Ok(());
        }
        Err(Rejection::WrongState(WrongState { is_undone, ..blocked_by(id, task, obstacle) }))
    }

    /// Makes a scheduled or retrying task ready at its old position (I6). Ready tasks do not
    /// change.
    pub(crate) fn run_now(&mut self, command: RunNow) -> Result<TaskChanged, Rejection> {
        let id = TaskId::new(command.task);
        let task = self.find_task(id)?;
        let (queue, state, now) = (task.queue, task.state().name(), self.machine.now());
        match state {
            StateName::Retrying if task.waits_for_room() => {
                self.change_task(id, EventName::RunNow, |task| task.end_backoff_for_room(now));
            }
            StateName::Scheduled | StateName::Retrying => self.end_delay(id),
            StateName::Ready => {}
            StateName::Unknown
            | StateName::Blocked
            | StateName::Leased
            | StateName::Succeeded
            | StateName::Dead
            | StateName::Cancelled
            | StateName::Expired => return Err(wrong_state(id, state)),
        }
        Ok(self.task_changed(queue, self.task_row(id)))
    }

    /// Changes a task that no worker has, or the options of a dead one. A larger payload must fit into the queue (I7).
    pub(crate) fn change_waiting_task(
        &mut self,
        command: ChangeTask,
    ) -> Result<TaskChanged, Rejection> {
        let id = TaskId::new(command.task);
        let task = self.find_task(id)?;
        let (queue, old_bytes) = (task.queue, u64::from(task.payload_bytes));
        let may_be_dead = command.suits_dead_tasks() && self.machine.has(Feature::Repairs);
        if !(task.is_waiting() || task.is_dead() && may_be_dead) {
            return Err(wrong_state(id, task.state().name()));
        }
        if command.payload.is_some() {
            if !task.is_replaceable() && self.machine.has(Feature::FreshPayloads) {
                return Err(Rejection::WrongState(blocked_by(id, task, Obstacle::Started)));
            }
            self.require_own_payload(id)?;
        }
        let bytes = command.payload.as_ref().map_or(old_bytes, |payload| payload.len() as u64);
        self.require_capacity(queue, 0, bytes.saturating_sub(old_bytes))?;
        self.replace_fields(command);
        Ok(self.task_changed(queue, self.task_row(id)))
    }

    /// Changes the given fields of a waiting task, without checks. The task keeps its position
    /// among those of its priority (I6).
    pub(crate) fn replace_fields(&mut self, change: ChangeTask) {
        let ChangeTask {
            task, ref payload, payload_is_bytes, priority, run_at_ms, delay_ms, ..
        } = change;
        let (id, now) = (TaskId::new(task), self.machine.now());
        let delayed = delay_ms.map(|delay| now + Duration::from_millis(delay));
        let due = run_at_ms.map(Timestamp::from_millis).or(delayed).map(|due| due.max(now));
        if let Some(priority) = priority {
            self.save_task(id);
            let Machine { tasks, queues, .. } = &mut *self.machine;
            tasks.set_priority(id, clamped(priority), queues);
        }
        let next_token = self.machine.counters.next_token;
        let keeps_token = self.machine.has(Feature::PastLeases);
        let is_fresh = self.machine.has(Feature::FreshPayloads);
        let (mut queue, mut became_ready) = (0, false);
        self.change_task(id, EventName::Changed, |task| {
            if change.has_options() {
                task.override_options(&change);
            }
            if let Some(payload) = payload {
                task.payload_bytes = payload_bytes(payload);
                task.payload_is_bytes = payload_is_bytes;
                if is_fresh && task.last_lease().is_some() {
                    task.reset_attempts();
                    if task.has_started() {
                        task.set_due(task.due().max(now));
                        task.set_started(false);
                    }
                }
                if keeps_token {
                    task.change_past_leases(|past| past.payload_token = next_token);
                    task.change_past(|past| {
                        past.death_mut().into_iter().for_each(|it| it.has_payload = false)
                    });
                }
            }
            if let Some(due) = due {
                let old = task.state();
                let next = if *old == TaskState::Blocked {
                    TaskState::Blocked
                } else if due <= now {
                    TaskState::Ready
                } else if *old == TaskState::Retrying {
                    TaskState::Retrying
                } else {
                    TaskState::Scheduled
                };
                became_ready = next == TaskState::Ready && *old != TaskState::Ready;
                task.reschedule(next, due);
            }
            queue = task.queue;
        });
        self.changes.payloads.extend(change.payload.map(|payload| (id, payload)));
        if became_ready {
            self.count(queue, Count::Ready);
        }
    }

    pub(crate) fn find_task(&self, id: TaskId) -> Result<&Task, Rejection> {
        let not_found = || Rejection::TaskNotFound(TaskNotFound { task: id.get(), item: None });
        self.machine.known_task(id).ok_or_else(not_found)
    }

    /// Returns the row of an existing task, without its history.
    pub(crate) fn task_row(&self, id: TaskId) -> TaskRow {
        self.machine
            .tasks
            .get(id)
            .expect("the caller has checked that the task exists")
            .to_row_without_history(id)
    }

    pub(crate) fn task_changed(&self, queue: u32, row: TaskRow) -> TaskChanged {
        let queue = self.machine.queues.get(queue).map_or("", |queue| queue.name.as_str());
        TaskChanged { queue: queue.into(), row }
    }
}

pub(crate) fn wrong_state(id: TaskId, state: StateName) -> Rejection {
    Rejection::WrongState(WrongState {
        task: id.get(),
        state: state.into(),
        ..WrongState::default()
    })
}

fn blocked_by(id: TaskId, task: &Task, obstacle: Obstacle) -> WrongState {
    let (state, obstacle) = (task.state().name().into(), obstacle.into());
    WrongState { task: id.get(), state, obstacle, ..WrongState::default() }
}
