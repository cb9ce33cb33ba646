use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

use ferry_types::{TaskId, Timestamp};

use crate::command::ScheduleSettings;
use crate::footprint::counted;
use crate::row::{Run, ScheduleRow, Skip};

/// All schedules, with an index of their next firings.
#[derive(Debug, Default, PartialEq)]
pub(crate) struct Schedules {
    all: BTreeMap<Box<str>, Schedule>,
    /// Next firings of schedules that are not paused.
    next: BTreeSet<(Timestamp, Box<str>)>,
    /// Total size of the large schedules.
    bytes: u64,
}

/// A schedule and its progress.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Schedule {
    pub(crate) settings: ScheduleSettings,
    /// Changes each time the schedule is replaced.
    pub(crate) generation: u64,
    /// The next firing. For a paused schedule, the first firing that it misses.
    pub(crate) next_at: Option<Timestamp>,
    /// End of the last pause.
    pub(crate) resumed_at: Timestamp,
    /// Time of the last firing that enqueued a task.
    pub(crate) last_at: Option<Timestamp>,
    /// The last task that a firing enqueued. It may have been deleted.
    pub(crate) last_task: Option<TaskId>,
    /// The last firing that enqueued no task.
    pub(crate) last_skip: Option<Skip>,
    /// The latest firings that enqueued a task, latest first.
    pub(crate) runs: Vec<Run>,
}

impl Schedules {
    pub(crate) fn len(&self) -> usize {
        self.all.len()
    }

    pub(crate) const fn bytes(&self) -> u64 {
        self.bytes
    }

    pub(crate) fn get(&self, name: &str) -> Option<&Schedule> {
        self.all.get(name)
    }

    pub(crate) fn runs_mut(&mut self, name: &str) -> &mut [Run] {
        self.all.get_mut(name).map_or(&mut [], |schedule| &mut schedule.runs)
    }

    /// Returns the schedules, sorted by name, starting after `after`.
    pub(crate) fn after(&self, after: Option<&str>) -> impl Iterator<Item = (&str, &Schedule)> {
        let start = after.map_or(Bound::Unbounded, Bound::Excluded);
        let schedules = self.all.range::<str, _>((start, Bound::Unbounded));
        schedules.map(|(name, schedule)| (&**name, schedule))
    }

    pub(crate) fn next_firing(&self) -> Option<Timestamp> {
        self.next.first().map(|(at, _)| *at)
    }

    /// Returns the schedules whose next firing is due at `now`, earliest first.
    pub(crate) fn due(&self, now: Timestamp) -> impl Iterator<Item = (&str, &Schedule)> {
        let due = self.next.iter().take_while(move |(at, _)| *at <= now);
        due.filter_map(|(_, name)| Some((&**name, self.all.get(name)?)))
    }

    /// Checks the index; for tests.
    pub(crate) fn check(&self) -> Result<(), String> {
        let next = self.all.iter().filter_map(|(name, s)| Some((s.firing()?, name.clone())));
        match self.next == next.collect() {
            true => Ok(()),
            false => Err(format!("the schedules do not fire at {:?}", self.next)),
        }
    }

    /// Adds a schedule or replaces the one with this name. Returns true if the name is new.
    pub(crate) fn insert(&mut self, name: &str, schedule: Schedule) -> bool {
        let is_new = self.remove(name).is_none();
        self.next.extend(schedule.firing().map(|at| (at, name.into())));
        self.bytes += counted(schedule.settings.footprint());
        self.all.insert(name.into(), schedule);
        is_new
    }

    pub(crate) fn remove(&mut self, name: &str) -> Option<Schedule> {
        let schedule = self.all.remove(name)?;
        self.bytes -= counted(schedule.settings.footprint());
        if let Some(at) = schedule.firing() {
            self.next.remove(&(at, name.into()));
        }
        Some(schedule)
    }

    pub(crate) fn row(&self, name: &str) -> Option<ScheduleRow> {
        let schedule = self.all.get(name)?;
        Some(ScheduleRow {
            schedule: name.into(),
            settings: schedule.settings.clone(),
            generation: schedule.generation,
            next_at_ms: schedule.next_at.map(Timestamp::as_millis),
            resumed_at_ms: schedule.resumed_at.as_millis(),
            last_at_ms: schedule.last_at.map(Timestamp::as_millis),
            last_task: schedule.last_task.map(TaskId::get),
            last_skip: schedule.last_skip,
            runs: schedule.runs.clone(),
        })
    }
}

impl Schedule {
    /// Returns the next firing, unless the schedule is paused.
    pub(crate) fn firing(&self) -> Option<Timestamp> {
        self.next_at.filter(|_| !self.settings.paused)
    }
}
