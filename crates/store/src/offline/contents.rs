//! Counts the rows of a source.

use std::collections::BTreeMap;

use ferry_core::row::{
    ArchivedRow, CountersRow, LeaderRow, LeadersRow, QueueRow, ScheduleRow, TaskRow,
};
use ferry_core::{FORMAT_LEVELS, StateName};
use ferry_types::{QueueName, ScheduleName};
use prost::Message;

use super::OfflineError;
use crate::LogId;
use crate::row::LogIdRow;
use crate::state::keyspace::{APPLIED_KEY, Keyspace};

/// The counts of a source.
#[derive(Clone, Debug, Default)]
pub struct Contents {
    /// The last entry of the state.
    pub last: LogId,
    /// SHA-256 of all rows, as `GET /v1/cluster/digest` returns it.
    pub digest: [u8; 32],
    pub counters: CountersRow,
    leaders: Vec<LeaderRow>,
    /// By number. Deleted queues are left out, and so are their tasks.
    pub queues: BTreeMap<u32, QueueContents>,
    /// By name. The value is true for a paused schedule.
    pub schedules: BTreeMap<String, bool>,
    pub workflows: u64,
    pub limits: u64,
    pub api_keys: u64,
    last_key: Vec<u8>,
}

/// The last entry of a state. A copy of a cluster parts from the original with its first own entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Position {
    pub index: u64,
    /// The process that has written it, or 0 below format level 5.
    pub process: u32,
}

/// A queue of a source.
#[derive(Clone, Debug, Default)]
pub struct QueueContents {
    pub name: String,
    pub paused: bool,
    /// Number of tasks by state.
    pub tasks: BTreeMap<StateName, u64>,
    pub payload_bytes: u64,
}

/// A row whose checksum is right, but that this version cannot use.
pub(super) enum InvalidRow {
    Level(u32),
    Other(String),
}

impl Contents {
    /// Returns the number of tasks in all queues.
    pub fn tasks(&self) -> u64 {
        self.queues.values().flat_map(|queue| queue.tasks.values()).sum()
    }

    pub const fn position(&self) -> Position {
        match self.counters.process {
            0 => Position { index: self.last.index.get(), process: 0 },
            process => Position { index: self.counters.process_index, process },
        }
    }

    /// Returns the last entry of each recent leader, ending with this state's own.
    pub fn history(&self) -> Vec<Position> {
        let leaders = self.leaders.iter().filter(|it| it.process != 0);
        let processes = [0].into_iter().chain(leaders.clone().map(|it| it.process));
        let ends = leaders.map(|it| it.previous_index).chain([self.position().index]);
        ends.zip(processes).map(|(index, process)| Position { index, process }).collect()
    }

    pub(super) fn add(&mut self, key: &[u8], value: &[u8]) -> Result<(), InvalidRow> {
        let invalid = |what| InvalidRow::at(key, what);
        if key <= self.last_key.as_slice() {
            return Err(invalid("is out of order"));
        }
        key.clone_into(&mut self.last_key);
        let keyspace = Keyspace::of(key).ok_or_else(|| invalid("has an unknown type"))?;
        self.count(keyspace, key, value).ok_or_else(|| invalid("is invalid"))?;
        if self.is_newer() { Err(InvalidRow::Level(self.counters.level)) } else { Ok(()) }
    }

    /// Returns true if only a later version can open the state.
    pub(super) fn is_newer(&self) -> bool {
        self.counters.level > *FORMAT_LEVELS.end()
    }

    /// Returns `None` if the row is invalid.
    fn count(&mut self, keyspace: Keyspace, key: &[u8], value: &[u8]) -> Option<()> {
        match keyspace {
            Keyspace::Meta if key == APPLIED_KEY => {
                self.last = LogIdRow::decode(value).ok()?.into()
            }
            Keyspace::Counters => self.counters = CountersRow::decode(value).ok()?,
            Keyspace::Queue => {
                let QueueRow { id, name, paused, deleted, .. } = QueueRow::decode(value).ok()?;
                name.parse::<QueueName>().ok()?;
                let queue = QueueContents { name, paused, ..QueueContents::default() };
                self.queues.extend((!deleted).then_some((id, queue)));
            }
            Keyspace::Task => self.count_task(&TaskRow::decode(value).ok()?)?,
            Keyspace::Archived => {
                let ArchivedRow { task, .. } = ArchivedRow::decode(value).ok()?;
                self.count_task(&task)?;
            }
            Keyspace::Schedule => {
                let ScheduleRow { schedule, settings, .. } = ScheduleRow::decode(value).ok()?;
                schedule.parse::<ScheduleName>().ok()?;
                self.schedules.insert(schedule, settings.paused);
            }
            Keyspace::Workflow => self.workflows += 1,
            Keyspace::Leaders => self.leaders = LeadersRow::decode(value).ok()?.leaders,
            Keyspace::Limit => self.limits += 1,
            Keyspace::ApiKey => self.api_keys += 1,
            Keyspace::Meta
            | Keyspace::Payload
            | Keyspace::Result
            | Keyspace::Idempotency
            | Keyspace::Events
            | Keyspace::Lane
            | Keyspace::Ended
            | Keyspace::Worker
            | Keyspace::Wait
            | Keyspace::Audit
            | Keyspace::Failure
            | Keyspace::Report
            | Keyspace::Record
            | Keyspace::Error
            | Keyspace::History
            | Keyspace::Output
            | Keyspace::Leftover
            | Keyspace::KeyBucket
            | Keyspace::LaterReport
            | Keyspace::Logouts
            | Keyspace::Segment
            | Keyspace::Index
            | Keyspace::ReleasedLock => {}
        }
        Some(())
    }

    fn count_task(&mut self, task: &TaskRow) -> Option<()> {
        let state = Some(task.state()).filter(|state| *state != StateName::Unknown)?;
        if let Some(queue) = self.queues.get_mut(&task.queue) {
            *queue.tasks.entry(state).or_default() += 1;
            queue.payload_bytes = queue.payload_bytes.checked_add(task.payload_bytes)?;
        }
        Some(())
    }
}

impl InvalidRow {
    pub(super) fn at(key: &[u8], what: &str) -> Self {
        let start = &key[..key.len().min(32)];
        Self::Other(format!("the row at key {start:02x?} {what}"))
    }

    pub(super) fn error(self, name: &str) -> OfflineError {
        match self {
            Self::Level(level) => {
                OfflineError::newer(name, "format level", level, *FORMAT_LEVELS.end())
            }
            Self::Other(what) => OfflineError::new(format!("{name} is damaged: {what}")),
        }
    }
}
