use bytes::Bytes;
use ferry_types::limits::{SCHEDULE_RUNS_MAX, SCHEDULES_MAX};
use ferry_types::{TaskId, Timestamp};

use crate::command::{CatchUp, DeleteSchedule, Enqueue, Fire, Firing, PutSchedule, Recurrence};
use crate::machine::apply::ApplyContext;
use crate::machine::tables::Schedule;
use crate::machine::task::Task;
use crate::rejection::{FiringOutdated, Obstacle, ScheduleNotFound, TooManySchedules, WrongState};
use crate::reply::{Fired, ScheduleDeleted, SchedulePut};
use crate::row::{Run, Skip, SkipReason};
use crate::{Feature, Rejection};

impl ApplyContext<'_> {
    /// Creates or replaces a schedule. Firings that were proposed for the old version are rejected,
    /// because each version has its own generation. If the recurrence is the same, the next firing
    /// normally stays, so that repeated puts do not delay it.
    pub(crate) fn put_schedule(&mut self, command: PutSchedule) -> Result<SchedulePut, Rejection> {
        let PutSchedule { schedule: name, mut settings, next_at_ms } = command;
        let (now, schedules) = (self.machine.now(), &self.machine.schedules);
        let old = schedules.get(&name);
        if old.is_none() && schedules.len() >= SCHEDULES_MAX {
            return Err(Rejection::TooManySchedules(TooManySchedules {
                limit: SCHEDULES_MAX as u64,
            }));
        }
        settings.declared = settings.declared.or_else(|| old?.settings.declared.clone());
        let old_bytes = old.map_or(0, |old| old.settings.footprint());
        self.require_room("schedules", schedules.bytes(), old_bytes, settings.footprint())?;
        // A slice would keep the whole entry in memory.
        settings.task.payload = Bytes::copy_from_slice(&settings.task.payload);
        let mut schedule = Schedule {
            generation: self.machine.counters.allocate_generation(),
            next_at: next_at_ms.map(Timestamp::from_millis),
            resumed_at: Timestamp::default(),
            last_at: None,
            last_task: None,
            last_skip: None,
            runs: Vec::new(),
            settings,
        };
        let created = old.is_none();
        if let Some(old) = old {
            schedule.continue_from(old, now);
        }
        let reply = SchedulePut {
            created,
            next_at_ms: schedule.next_at.map(Timestamp::as_millis),
            last_at_ms: schedule.last_at.map(Timestamp::as_millis),
            last_task: schedule.last_task.map(TaskId::get),
            last_skip: schedule.last_skip,
        };
        self.machine.schedules.insert(&name, schedule);
        self.changes.schedules.insert(name.into());
        Ok(reply)
    }

    /// Deletes a schedule. Tasks that it enqueued stay.
    pub(crate) fn delete_schedule(
        &mut self,
        command: DeleteSchedule,
    ) -> Result<ScheduleDeleted, Rejection> {
        let DeleteSchedule { schedule: name } = command;
        if self.machine.schedules.remove(&name).is_none() {
            return Err(Rejection::ScheduleNotFound(ScheduleNotFound { schedule: name }));
        }
        self.changes.schedules.insert(name.into());
        Ok(ScheduleDeleted {})
    }

    /// Runs the next firing of a schedule and sets the one after it (I13). A leader that does not
    /// know the outcome of its proposal proposes the firing again. Only one of the proposals takes
    /// effect.
    pub(crate) fn fire(&mut self, command: &Fire) -> Result<Fired, Rejection> {
        let name = &command.schedule;
        let Some(schedule) = self.machine.schedules.get(name) else {
            return Err(Rejection::ScheduleNotFound(ScheduleNotFound { schedule: name.clone() }));
        };
        let at = Timestamp::from_millis(command.at_ms);
        let is_next = schedule.generation == command.generation && schedule.next_at == Some(at);
        let is_due = !schedule.settings.paused && at <= self.machine.now();
        if !is_next || !(is_due || command.only_moves) {
            return Err(Rejection::FiringOutdated(FiringOutdated { schedule: name.clone() }));
        }
        let mut schedule = schedule.clone();
        self.work.add_bytes(schedule.settings.footprint());
        let outcome = match self.reason_to_skip(&schedule, command.missed) {
            _ if command.only_moves => Err(SkipReason::None),
            Some(reason) => Err(reason),
            None => self.enqueue_firing(&mut schedule, command).map_err(skip_reason),
        };
        schedule.next_at = command.next_at_ms.map(Timestamp::from_millis);
        match outcome {
            Ok(_) | Err(SkipReason::None) => {}
            Err(reason) => {
                let reason = reason.into();
                schedule.last_skip = Some(Skip { at_ms: command.last_ms, reason });
            }
        }
        self.machine.schedules.insert(name, schedule);
        self.changes.schedules.insert(name.as_str().into());
        let skipped = outcome.err().unwrap_or(SkipReason::None).into();
        Ok(Fired { task: outcome.ok().map(TaskId::get), skipped })
    }

    pub(crate) fn run_schedule(&mut self, name: &str) -> Result<Fired, Rejection> {
        let missing = || Rejection::ScheduleNotFound(ScheduleNotFound { schedule: name.into() });
        let mut schedule = self.machine.schedules.get(name).ok_or_else(missing)?.clone();
        self.work.add_bytes(schedule.settings.footprint());
        if let Some(last) =
            schedule.last_task.filter(|_| self.reason_to_skip(&schedule, false).is_some())
        {
            let state = self.find_task(last)?.state().name().into();
            let (task, obstacle) = (last.get(), Obstacle::Overlap.into());
            return Err(Rejection::WrongState(WrongState {
                task,
                state,
                obstacle,
                ..WrongState::default()
            }));
        }
        let now_ms = self.machine.now().as_millis();
        let fire =
            Fire { schedule: name.into(), last_ms: now_ms, run_at_ms: now_ms, ..Fire::default() };
        let task = self.enqueue_firing(&mut schedule, &fire)?;
        self.machine.schedules.insert(name, schedule);
        self.changes.schedules.insert(name.into());
        Ok(Fired { task: Some(task.get()), ..Fired::default() })
    }

    /// Notes how a removed task had ended, if it is one of the latest runs of its schedule.
    pub(crate) fn note_removed_run(&mut self, id: TaskId, task: &Task) {
        let Some(firing) = task.links().and_then(|links| links.firing.as_ref()) else {
            return;
        };
        let Some(schedule) = self.machine.schedules.get(&firing.schedule) else { return };
        let state = self.machine.outcome(task);
        if state.is_finished() && schedule.runs.iter().any(|run| run.task == id.get()) {
            self.work.add_bytes(schedule.settings.footprint());
            self.changes.removed_runs.push((firing.schedule.as_str().into(), id, state));
        }
    }

    /// Stores the states of the runs whose tasks this entry has removed.
    pub(crate) fn store_removed_runs(&mut self) {
        for (name, id, state) in std::mem::take(&mut self.changes.removed_runs) {
            let runs = self.machine.schedules.runs_mut(&name).iter_mut();
            runs.filter(|run| run.task == id.get()).for_each(|run| run.state = Some(state.into()));
            self.changes.schedules.insert(name);
        }
    }

    /// Returns the reason to skip a firing without trying to enqueue its task, if there is one.
    fn reason_to_skip(&self, schedule: &Schedule, missed: bool) -> Option<SkipReason> {
        if missed && schedule.settings.catch_up() == CatchUp::None {
            return Some(SkipReason::Missed);
        }
        let last = schedule.last_task.and_then(|id| self.machine.known_task(id));
        let is_running = last.is_some_and(|task| {
            !self.machine.outcome(task).is_finished()
                || task.has_lease() && self.machine.has(Feature::HeldKeys)
        });
        (schedule.settings.skips_overlap && is_running).then_some(SkipReason::Overlap)
    }

    /// Enqueues the task of a schedule, and notes it as the last run.
    fn enqueue_firing(
        &mut self,
        schedule: &mut Schedule,
        command: &Fire,
    ) -> Result<TaskId, Rejection> {
        let settings = &schedule.settings;
        let mut task = settings.task.clone();
        task.run_at_ms = Some(command.run_at_ms);
        let firing = Firing { schedule: command.schedule.clone(), at_ms: command.last_ms };
        task.options.firing = Some(Box::new(firing));
        let (queue, create_queue) = (settings.queue.clone(), settings.create_queue);
        let enqueue = Enqueue { queue, tasks: vec![task], create_queue, if_annotation: None };
        let (id, _) =
            self.enqueue(enqueue, false)?.ids().next().expect("the enqueue contains one task");
        (schedule.last_at, schedule.last_task) =
            (Some(Timestamp::from_millis(command.last_ms)), Some(id));
        if self.machine.has(Feature::ScheduleRuns) {
            schedule.runs.truncate(SCHEDULE_RUNS_MAX - 1);
            schedule.runs.insert(0, Run::new(command.last_ms, id));
        }
        Ok(id)
    }
}

#[expect(clippy::wildcard_enum_match_arm, reason = "the task of a schedule has no dependencies")]
fn skip_reason(rejection: Rejection) -> SkipReason {
    match rejection {
        Rejection::QueueFull(_) => SkipReason::QueueFull,
        Rejection::AlreadyExists(_) => SkipReason::AlreadyExists,
        _ => SkipReason::QueueNotFound,
    }
}

impl Schedule {
    /// Copies the progress of the previous version. If the recurrence is the same, also keeps the
    /// next firing, unless the schedule resumes without catch-up.
    fn continue_from(&mut self, old: &Self, now: Timestamp) {
        (self.last_at, self.last_task, self.last_skip) =
            (old.last_at, old.last_task, old.last_skip);
        self.runs.clone_from(&old.runs);
        if self.settings.recurrence != old.settings.recurrence {
            return;
        }
        let resumes = old.settings.paused && !self.settings.paused;
        self.resumed_at = if resumes { now } else { old.resumed_at };
        // Without catch-up, firings that were missed during the pause are skipped.
        if !(resumes && matches!(self.settings.catch_up(), CatchUp::None | CatchUp::Outages)) {
            self.next_at = old.next_at;
        } else if let (Some(Recurrence::EveryMs(every)), Some(missed)) =
            (&self.settings.recurrence, old.next_at)
        {
            self.next_at = Some(next_of_interval(missed, *every, now));
        }
    }
}

/// Returns the first time after `now` that is a whole number of intervals after `first`. Returns
/// `first` if it has not passed.
fn next_of_interval(first: Timestamp, every_ms: u64, now: Timestamp) -> Timestamp {
    if first > now {
        return first;
    }
    let every = every_ms.max(1);
    let intervals = (now.as_millis() - first.as_millis()) / every + 1;
    Timestamp::from_millis(first.as_millis().saturating_add(intervals.saturating_mul(every)))
}
