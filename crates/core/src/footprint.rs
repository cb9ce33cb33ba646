//! Estimates the memory of tasks, replies and settings.
//!
//! The estimates decide which rows are evicted and where the work of an entry ends. They must be
//! the same on all nodes, so they do not depend on the layout of types, and changing one needs a
//! new format level.

use std::collections::BTreeMap;

use ferry_types::limits::LARGE_ROW_BYTES;

use crate::Reply;
use crate::command::{
    FailedTask, QueueSettings, Requirements, ScheduleSettings, TaskOptions, WorkerSettings,
};
use crate::reply::{Done, Enqueued, OperationResult, QueueStatus, WorkerStatus};
use crate::row::{ReplyKind, TaskRow};

/// Memory of a string without its text.
const STRING: u64 = 48;
/// Memory of an id in a list.
const ID: u64 = 8;
/// Memory of a lease, settlement or result in a reply.
const ITEM: u64 = 96;
/// Memory of a numbered reply without its encoding.
const NUMBER: u64 = 12;
/// Memory of a task in a reply, without its lists and its error.
const ROW: u64 = 512;

/// Returns the bytes of a row that count towards `table_bytes_max`.
pub(crate) const fn counted(bytes: u64) -> u64 {
    if bytes < LARGE_ROW_BYTES { 0 } else { bytes }
}

/// Returns the memory of the labels, locks, dependencies and requirements of a task.
pub(crate) fn lists_bytes(options: &TaskOptions, requirements: Option<&Requirements>) -> u64 {
    pairs(&options.labels) + other_lists_bytes(&options.locks, &options.depends_on, requirements)
}

/// Returns the memory of one label.
pub(crate) const fn label_bytes((name, value): (&str, &str)) -> u64 {
    2 * STRING + (name.len() + value.len()) as u64
}

/// Returns the memory of all lists of a task except its labels.
pub(crate) fn other_lists_bytes(
    locks: &[String],
    depends_on: &[u64],
    requirements: Option<&Requirements>,
) -> u64 {
    let required = |of: &Requirements| pairs(&of.selector) + strings(of.resources.keys());
    strings(locks) + ID * depends_on.len() as u64 + requirements.map_or(0, required)
}

pub(crate) fn clear_lists(options: &mut TaskOptions, requirements: &mut Option<Requirements>) {
    (options.labels, options.locks, options.depends_on) = Default::default();
    *requirements = None;
}

fn strings<'a>(strings: impl IntoIterator<Item = &'a String>) -> u64 {
    strings.into_iter().map(|text| STRING + text.len() as u64).sum()
}

fn pairs(pairs: &BTreeMap<String, String>) -> u64 {
    if pairs.is_empty() {
        0
    } else {
        pairs.iter().map(|(name, value)| label_bytes((name, value))).sum()
    }
}

impl TaskRow {
    /// Returns the memory of the labels, locks, dependencies and requirements, in bytes.
    pub(crate) fn lists_bytes(&self) -> u64 {
        lists_bytes(&self.options, self.requirements.as_ref())
    }

    /// Leaves out the labels, locks, dependencies and requirements.
    pub fn clear_lists(&mut self) {
        clear_lists(&mut self.options, &mut self.requirements);
    }

    fn footprint(&self) -> u64 {
        let waits = ID * self.waits_for.len() as u64;
        ROW + self.lists_bytes()
            + waits
            + strings(&self.last_error)
            + self.failed.as_deref().map_or(0, FailedTask::footprint)
    }
}

impl FailedTask {
    pub(crate) fn footprint(&self) -> u64 {
        strings(self.error.iter().chain(&self.task_type))
    }
}

impl WorkerSettings {
    /// Returns the memory of the settings, in bytes.
    pub fn footprint(&self) -> u64 {
        pairs(&self.labels)
            + strings(&self.queues)
            + strings(self.resources.keys())
            + self.process.len() as u64
    }
}

impl QueueSettings {
    /// Returns the memory of the annotations, declarations and types, in bytes.
    pub(crate) fn footprint(&self) -> u64 {
        let types = self.types.iter().flat_map(|types| types.by_name.keys());
        strings(types)
            + self.types.as_ref().map_or(0, |types| pairs(&types.moved))
            + pairs(&self.annotations)
            + self.declared.as_ref().map_or(0, |text| text.len() as u64)
    }
}

impl ScheduleSettings {
    /// Returns the memory of the settings, in bytes.
    pub fn footprint(&self) -> u64 {
        let task = &self.task;
        let record = self.declared.as_ref().map_or(0, String::len);
        (task.payload.len() + record) as u64
            + lists_bytes(&task.options, task.requirements.as_ref())
    }
}

impl Reply {
    pub(crate) fn footprint(&self) -> u64 {
        let items = |count: usize| ITEM * count as u64;
        let worker = |status: Option<&WorkerStatus>| {
            status.map_or(0, |it| it.row.settings.footprint() + strings(it.used.keys()))
        };
        let queue = |status: Option<&QueueStatus>| status.map_or(0, |it| it.settings.footprint());
        match self {
            Self::QueuePut(put) => queue(put.status.as_deref()),
            Self::QueuePaused(paused) => queue(paused.status.as_deref()),
            Self::Enqueued(enqueued) => enqueued.footprint(),
            Self::Dequeued(dequeued) => items(dequeued.leases.len() + dequeued.settled.len()),
            Self::Settled(settled) => items(settled.items.len()),
            Self::Assigned(assigned) => items(assigned.items.len()),
            Self::Numbered(replies) => items(replies.numbers.len()),
            Self::TaskChanged(changed) => changed.row.footprint(),
            Self::Transacted(all) => all.results.iter().map(OperationResult::footprint).sum(),
            Self::WorkerPut(put) => worker(put.status.as_deref()),
            Self::WorkerDrained(drained) => worker(drained.status.as_deref()),
            Self::QueueDeleted(_)
            | Self::TasksChanged(_)
            | Self::LimitPut(_)
            | Self::LimitDeleted(_)
            | Self::WorkerDeleted(_)
            | Self::SessionsEnded(_)
            | Self::WorkflowSubmitted(_)
            | Self::WorkflowCancelled(_)
            | Self::SchedulePut(_)
            | Self::ScheduleDeleted(_)
            | Self::Fired(_)
            | Self::Signalled(_)
            | Self::ApiKeyPut(_)
            | Self::ApiKeyDeleted(_)
            | Self::ChangeRecorded(_) => 0,
        }
    }

    /// Returns the bytes that a cached reply counts towards `table_bytes_max`.
    pub(crate) fn cached_bytes(&self, kind: ReplyKind) -> u64 {
        let estimate = counted(self.footprint());
        if matches!(self, Self::Numbered(_)) && estimate > 0 && kind != ReplyKind::Unmarked {
            return LARGE_ROW_BYTES.max(self.cached_footprint());
        }
        estimate
    }

    /// Returns the memory of the lists in a cached reply. Numbered replies stay encoded.
    pub(crate) fn cached_footprint(&self) -> u64 {
        let Self::Numbered(all) = self else { return self.footprint() };
        NUMBER * all.numbers.len() as u64 + all.replies.len() as u64
    }

    /// Leaves out the lists of the task in the reply, if they are larger than `bytes_max`.
    pub fn limit_lists(&mut self, bytes_max: u64) {
        if let Some(row) = self.task_mut().filter(|row| row.lists_bytes() > bytes_max) {
            row.clear_lists();
        }
    }

    /// Returns the task in the reply to a command for a single task.
    #[expect(clippy::wildcard_enum_match_arm, reason = "new replies contain no tasks")]
    pub(crate) fn task_mut(&mut self) -> Option<&mut TaskRow> {
        match self {
            Self::TaskChanged(changed) => Some(&mut changed.row),
            Self::Enqueued(enqueued) => enqueued.existing.first_mut()?.row.as_deref_mut(),
            _ => None,
        }
    }
}

impl Enqueued {
    fn footprint(&self) -> u64 {
        let row = self.existing.first().and_then(|existing| existing.row.as_deref());
        3 * ID * self.existing.len() as u64 + row.map_or(0, TaskRow::footprint)
    }
}

impl OperationResult {
    fn footprint(&self) -> u64 {
        ITEM + match &self.done {
            Some(Done::Enqueued(enqueued)) => enqueued.footprint(),
            Some(Done::Cancelled(changed)) => changed.row.footprint(),
            Some(Done::Settled(_) | Done::Met(_)) | None => 0,
        }
    }
}
