//! Cancels, retries, purges and redrives tasks, and pauses queues.

use std::hash::Hasher;

use ferry_core::command::{
    ChangeTask, ChangeTasks, DeleteLimit, LimitScope, LimitSettings, PauseQueue, PutLimit,
    SkippedTask, TaskAction, TaskFilter, TaskSkipReason,
};
use ferry_core::rejection::{TaskNotFound, WrongState};
use ferry_core::reply::{QueuePaused, Swept, TaskChanged};
use ferry_core::row::TaskRow;
use ferry_core::{EventName, Rejection, Reply, StateName};

use super::times::count_ttl_from;
use super::{Reference, Task, counted_bytes, not_found};

impl Reference {
    pub(crate) fn cancel(&mut self, id: u64) -> Result<Reply, Rejection> {
        let task = self.find_task(id)?;
        let (state, queue, before) = (task.row.state(), task.queue.clone(), task.row.clone());
        if !task.is_unfinished() {
            return Err(wrong_state(id, state));
        }
        if state != StateName::Leased {
            self.finish(id, StateName::Cancelled);
            let gone = TaskRow { state: StateName::Cancelled.into(), ..before };
            let row = self.find_task(id).map_or(gone, |task| task.row.clone());
            return Ok(changed(queue, row));
        }
        let (now, index) = (self.now, self.index);
        let retention = self.settings(id).result_retention_ms;
        let task = self.task_mut(id);
        let kept_until = task.kept_until(now + retention);
        let row = &mut task.row;
        row.state = StateName::Cancelled.into();
        row.held = true;
        row.finished_at_ms = Some(now);
        row.kept_until_ms = super::inheritance::stored_end(kept_until, now + retention);
        row.index = index;
        let row = row.clone();
        self.record_event(id, EventName::Cancelled, row.worker.clone());
        self.record_finished(id, true);
        Ok(changed(queue, row))
    }

    pub(crate) fn end_cancelled_lease(&mut self, id: u64) {
        let index = self.index;
        let row = &mut self.task_mut(id).row;
        row.held = false;
        row.index = index;
        self.record_event(id, EventName::Released, None);
    }

    pub(crate) fn retry(&mut self, id: u64) -> Result<Reply, Rejection> {
        let task = self.find_task(id)?;
        let (state, queue, bytes) =
            (task.row.state(), task.queue.clone(), counted_bytes(&task.row));
        if state != StateName::Dead {
            return Err(wrong_state(id, state));
        }
        self.require_capacity(&queue, 1, bytes)?;
        self.reset_attempts(id, EventName::Retried);
        self.inherit(id);
        Ok(changed(queue, self.find_task(id)?.row.clone()))
    }

    pub(crate) fn run_now(&mut self, id: u64) -> Result<Reply, Rejection> {
        let task = self.find_task(id)?;
        let (state, queue) = (task.row.state(), task.queue.clone());
        if [StateName::Scheduled, StateName::Retrying].contains(&state) {
            self.make_due(id, EventName::RunNow);
        } else if state != StateName::Ready {
            return Err(wrong_state(id, state));
        }
        Ok(changed(queue, self.find_task(id)?.row.clone()))
    }

    pub(crate) fn change_waiting_task(&mut self, change: ChangeTask) -> Result<Reply, Rejection> {
        let id = change.task;
        let task = self.find_task(id)?;
        let (queue, bytes) = (task.queue.clone(), task.row.payload_bytes);
        let suits_dead = change.payload.is_none() && change.delay_ms.or(change.run_at_ms).is_none();
        if !(task.is_waiting() || task.is(StateName::Dead) && suits_dead) {
            return Err(wrong_state(id, task.row.state()));
        }
        let new_bytes = change.payload.as_ref().map_or(bytes, |payload| payload.len() as u64);
        self.require_capacity(&queue, 0, new_bytes.saturating_sub(bytes))?;
        self.replace_fields(change);
        Ok(changed(queue, self.find_task(id)?.row.clone()))
    }

    pub(crate) fn replace_fields(&mut self, change: ChangeTask) {
        use StateName::{Blocked, Ready, Retrying, Scheduled};
        let (id, now, next_token) = (change.task, self.now, self.last_token + 1);
        let due = change.run_at_ms.or(change.delay_ms.map(|delay| now + delay));
        let task = self.task_mut(id);
        if let Some(payload) = change.payload {
            task.row.payload_bytes = payload.len() as u64;
            task.row.payload_is_bytes = change.payload_is_bytes;
            task.row.past_leases.iter_mut().for_each(|past| past.payload_token = next_token);
            (task.row.attempt, task.row.lost_leases) = (0, 0);
            super::settle::forget_declines(&mut task.row);
            if std::mem::take(&mut task.row.has_started) {
                let due = task.row.run_at_ms.unwrap_or(0).max(now);
                task.row.run_at_ms = (due != task.row.enqueued_at_ms).then_some(due);
                count_ttl_from(&mut task.row, due);
            }
        }
        task.row.priority = change.priority.unwrap_or(task.row.priority);
        let mut state = task.row.state();
        if let Some(due) = due.map(|due| due.max(now)) {
            task.jitter = 0;
            task.row.run_at_ms = (due != task.row.enqueued_at_ms).then_some(due);
            count_ttl_from(&mut task.row, due);
            if state != Blocked {
                let later = if state == Retrying { Retrying } else { Scheduled };
                state = if due == now { Ready } else { later };
            }
        }
        self.change_state(id, EventName::Changed, state);
    }

    pub(crate) fn pause(&mut self, pause: PauseQueue) -> Result<Reply, Rejection> {
        if let Some(key) = pause.key {
            return self.pause_key(pause.queue, key, pause.paused);
        }
        let index = self.index;
        let queue = self.queues.get_mut(&pause.queue).ok_or_else(|| not_found(&pause.queue))?;
        if queue.paused && !pause.paused {
            queue.resumed = Some(index);
        }
        queue.paused = pause.paused;
        let status = Some(Box::new(self.status(&pause.queue)));
        Ok(Reply::QueuePaused(QueuePaused { status }))
    }

    fn pause_key(&mut self, queue: String, key: String, paused: bool) -> Result<Reply, Rejection> {
        let mut hash = siphasher::sip::SipHasher13::new();
        hash.write(&[queue.as_bytes(), &[0xff], key.as_bytes(), &[0xff]].concat());
        let limit = format!("pause-{:016x}", hash.finish());
        let has_resumed =
            !paused && self.delete_limit(DeleteLimit { limit: limit.clone() }).is_ok();
        if !has_resumed && !self.queues.contains_key(&queue) {
            return Err(not_found(&queue));
        }
        if paused {
            let scope = LimitScope { queue: Some(queue), key: Some(key), task_type: None };
            let settings = LimitSettings { scope, paused, ..LimitSettings::default() };
            self.put_limit(PutLimit { limit, settings });
        }
        Ok(Reply::QueuePaused(QueuePaused::default()))
    }

    pub(crate) fn change_tasks(&mut self, change: &ChangeTasks) -> Result<Reply, Rejection> {
        let (filter, action) = (&change.filter, change.action());
        let mut queues = change.to.iter().chain(&filter.queue);
        if let Some(queue) = queues.find(|queue| !self.queues.contains_key(*queue)) {
            return Err(not_found(queue));
        }
        let mut swept = Swept::default();
        let skip = |swept: &mut Swept, task, reason: TaskSkipReason| {
            *swept.skipped.get_or_insert_default().counts_mut()[reason as usize] += 1;
            SkippedTask { task, reason: reason.into() }.add_to(&mut swept.examples);
        };
        let wrong = self.tasks.iter().filter(|task| {
            let is_named = filter.state.is_some() && change.max != Some(0);
            is_named
                && !task.is_queue_deleted()
                && matches(task, filter)
                && !has_state_for(task, change)
        });
        wrong.for_each(|task| skip(&mut swept, task.row.id, TaskSkipReason::WrongState));
        let max = change.max.map_or(usize::MAX, |max| usize::try_from(max).unwrap_or(usize::MAX));
        let tasks = self.tasks.iter().filter(|task| !task.is_queue_deleted());
        let found = tasks.filter(|task| self.is_changeable(task, change) && matches(task, filter));
        let skips_full = action == TaskAction::Move && change.to.is_none();
        let found: Vec<u64> =
            found.take(if skips_full { usize::MAX } else { max }).map(|task| task.row.id).collect();
        let (mut done, mut full) = (0, None);
        for id in found {
            if Some(done) == change.max || (full.is_some() && !skips_full) {
                break;
            }
            // Earlier changes of this command may have cancelled the task.
            if !self.find_task(id).is_ok_and(|task| self.is_changeable(task, change)) {
                continue;
            }
            let task = self.find_task(id)?;
            let (queue, bytes) = (task.queue.clone(), counted_bytes(&task.row));
            let target = self.destination(task, change.to.as_ref());
            let changed = match action {
                TaskAction::Cancel => self.cancel(id).map(drop),
                TaskAction::RunNow => self.run_now(id).map(drop),
                TaskAction::Delete => {
                    self.remove(|task| task.row.id == id);
                    self.held_keys.retain(|held| !change.free_unique_keys || held.row.id != id);
                    Ok(())
                }
                TaskAction::Retry => self
                    .require_capacity(&queue, 1, bytes)
                    .map(|()| self.reset_attempts(id, EventName::Redriven)),
                TaskAction::Move => self.move_task(id, target.expect("the task can move"), None),
                TaskAction::Set | TaskAction::Copy => {
                    unreachable!("`bounds/repairs.rs` has their law")
                }
            };
            if changed.is_err() && skips_full {
                skip(&mut swept, id, TaskSkipReason::QueueFull);
            }
            done += u64::from(changed.is_ok());
            full = full.or(changed.err());
        }
        self.free_earlier_keys(change);
        match full {
            Some(full) if done == 0 => Err(full),
            full => {
                Ok(Reply::TasksChanged(Swept { tasks: done, full: full.is_some(), ..swept }.into()))
            }
        }
    }

    fn is_changeable(&self, task: &Task, change: &ChangeTasks) -> bool {
        has_state_for(task, change)
            && (change.action() != TaskAction::Delete || change.force || !task.row.held)
            && (change.action() != TaskAction::Move
                || self.destination(task, change.to.as_ref()).is_some())
    }

    fn reset_attempts(&mut self, id: u64, event: EventName) {
        self.unblock(|dependency| dependency == id);
        self.failed.remove(&id);
        self.task_mut(id).row.attempt = 0;
        self.task_mut(id).row.lost_leases = 0;
        super::settle::forget_declines(&mut self.task_mut(id).row);
        self.make_due(id, event);
    }

    fn make_due(&mut self, id: u64, event: EventName) {
        let now = self.now;
        self.change_state(id, event, StateName::Ready);
        let row = &mut self.task_mut(id).row;
        row.finished_at_ms = None;
        row.kept_until_ms = None;
        row.run_at_ms = (now != row.enqueued_at_ms).then_some(now);
        count_ttl_from(row, now);
    }

    pub(crate) fn find_task(&self, id: u64) -> Result<&Task, Rejection> {
        let is_visible = |task: &&Task| task.row.id == id && !task.is_queue_deleted();
        let not_found = Rejection::TaskNotFound(TaskNotFound { task: id, item: None });
        self.tasks.iter().find(is_visible).ok_or(not_found)
    }
}

fn has_state_for(task: &Task, change: &ChangeTasks) -> bool {
    use StateName::{Dead, Leased, Ready, Retrying, Scheduled};
    match change.action() {
        TaskAction::Cancel => !task.row.state().is_finished(),
        TaskAction::Retry => task.is(Dead),
        TaskAction::RunNow => task.is(Scheduled) || task.is(Retrying),
        TaskAction::Delete => change.force || !task.is(Leased),
        TaskAction::Move => {
            [Ready, Retrying, Dead].contains(&task.row.state())
                || change.filter.state() == Scheduled
        }
        TaskAction::Set | TaskAction::Copy => false,
    }
}

pub(crate) fn wrong_state(id: u64, state: StateName) -> Rejection {
    Rejection::WrongState(WrongState { task: id, state: state.into(), ..WrongState::default() })
}

fn changed(queue: String, row: TaskRow) -> Reply {
    Reply::TaskChanged(Box::new(TaskChanged { queue, row }))
}

fn matches(task: &Task, filter: &TaskFilter) -> bool {
    let (row, options) = (&task.row, &task.row.options);
    let error = row.last_error.as_deref().unwrap_or("");
    filter.queue.as_ref().is_none_or(|queue| task.queue == *queue)
        && filter.state.is_none_or(|state| row.state == state)
        && (filter.task_type.is_none() || filter.task_type == options.task_type)
        && (filter.key.is_none() || filter.key == options.key)
        && filter.error.as_ref().is_none_or(|text| error.contains(text))
}
