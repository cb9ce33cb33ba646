//! Read-only queries about schedules.

use ferry_types::{ScheduleName, TaskId, Timestamp};

use crate::machine::Machine;
use crate::machine::tables::Schedule;
use crate::row::Run;
use crate::view::ScheduleView;

impl Machine {
    /// Returns up to `limit` schedules whose next firing is due at `now`, earliest first.
    pub fn due_schedules(&self, now: Timestamp, limit: usize) -> Vec<ScheduleView> {
        let due = self.schedules.due(now).take(limit);
        due.map(|(name, schedule)| schedule_view(name, schedule)).collect()
    }

    pub fn schedule(&self, name: &str) -> Option<ScheduleView> {
        self.schedules.get(name).map(|schedule| schedule_view(name, schedule))
    }

    /// Returns up to `limit` schedules, sorted by name, starting after `after`.
    pub fn schedules(&self, after: Option<&str>, limit: usize) -> Vec<ScheduleView> {
        let schedules = self.schedules.after(after).take(limit);
        schedules.map(|(name, schedule)| schedule_view(name, schedule)).collect()
    }

    pub fn schedule_count(&self) -> usize {
        self.schedules.len()
    }

    /// Returns the latest runs of a schedule, latest first. Those whose tasks exist have their
    /// current state.
    pub fn schedule_runs(&self, name: &str) -> Vec<Run> {
        let Some(schedule) = self.schedules.get(name) else { return Vec::new() };
        // Below its level, a schedule knows only the last run.
        let last = schedule.last_at.zip(schedule.last_task).filter(|_| schedule.runs.is_empty());
        let last = last.map(|(at, task)| Run::new(at.as_millis(), task));
        let current = |run: Run| {
            let task = self.known_task(TaskId::new(run.task));
            Run { state: task.map(|task| self.outcome(task).into()).or(run.state), ..run }
        };
        schedule.runs.iter().copied().chain(last).map(current).collect()
    }
}

fn schedule_view(name: &str, schedule: &Schedule) -> ScheduleView {
    let schedule = schedule.clone();
    ScheduleView {
        name: ScheduleName::from_stored(name),
        settings: schedule.settings,
        generation: schedule.generation,
        next_at: schedule.next_at,
        resumed_at: schedule.resumed_at,
        last_at: schedule.last_at,
        last_task: schedule.last_task,
        last_skip: schedule.last_skip,
    }
}
