//! Counts the work of an entry in steps, and bounds it (I11).
//!
//! An entry consists of a few parts: deadlines, commands, and what the commands leave to do. Each
//! part ends once it has used [`WORK_STEPS_MAX`], and later entries continue. All nodes must stop
//! at the same point, so changing the number of steps of anything needs a new format level.

use std::collections::BTreeSet;

use ferry_types::TaskId;
use ferry_types::limits::WORK_STEPS_MAX;

use super::context::ApplyContext;
use crate::Feature;

/// Steps for a command, or for a change of a small task or another row.
pub(crate) const TASK_STEPS: u64 = 20;
/// Steps for looking at a queue, a limit or a class of tasks.
pub(crate) const ITEM_STEPS: u64 = 2;
/// Bytes of a row or reply that are copied in one step.
const BYTES_PER_STEP: u64 = 16;
/// Bytes of a leased payload that the leader reads in one step.
const PAYLOAD_BYTES_PER_STEP: u64 = 128;
/// An entry copies a task once, however often it changes. Further changes count as this many bytes.
const UNCOPIED_BYTES: u64 = 4 << 10;

#[derive(Debug, Default)]
pub(crate) struct Work {
    steps: u64,
    /// Number of steps at which the current part ends.
    end: u64,
    /// Changed tasks of more than [`UNCOPIED_BYTES`].
    copied: BTreeSet<TaskId>,
}

impl Work {
    pub(crate) const fn add(&mut self, steps: u64) {
        self.steps += steps;
    }

    pub(crate) const fn add_bytes(&mut self, bytes: u64) {
        self.steps += bytes / BYTES_PER_STEP;
    }

    pub(crate) const fn add_payload(&mut self, bytes: u64) {
        self.steps += bytes / PAYLOAD_BYTES_PER_STEP;
    }

    /// Counts a change of a task with this footprint.
    pub(crate) fn add_task(&mut self, id: TaskId, bytes: u64) {
        self.add(TASK_STEPS);
        let is_copied = bytes <= UNCOPIED_BYTES || self.copied.insert(id);
        self.add_bytes(if is_copied { bytes } else { UNCOPIED_BYTES });
    }
}

impl ApplyContext<'_> {
    /// Returns the steps of the entry so far.
    pub(crate) fn steps(&mut self) -> u64 {
        self.work.add(self.machine.queues.locks.take_steps());
        self.work.steps
    }

    /// Begins a part of the entry. Returns the number of steps at which it ends.
    pub(crate) fn begin_part(&mut self) -> u64 {
        let is_bounded = self.machine.has(Feature::BoundedWork);
        self.work.end = if is_bounded { self.steps() + WORK_STEPS_MAX } else { u64::MAX };
        self.work.end
    }

    /// Returns false if the current part must end.
    pub(crate) fn has_steps_left(&mut self) -> bool {
        self.steps() < self.work.end
    }

    /// Repeats `step` until it returns false, or `remaining` or the steps of the part are used up.
    /// Each call reduces `remaining` by 1, or by the number of dependencies that it changed if that
    /// is higher.
    pub(crate) fn run_bounded(
        &mut self,
        remaining: &mut usize,
        mut step: impl FnMut(&mut Self) -> bool,
    ) {
        while *remaining > 0 && self.has_steps_left() {
            let waits = self.changes.waits.len();
            if !step(self) {
                break;
            }
            *remaining = remaining.saturating_sub((self.changes.waits.len() - waits).max(1));
        }
    }
}
