//! Predicts the memory that a task may still take. Only admission uses the bytes, so they are no
//! part of the format. A law in `tests/expensive` compares them with real allocations.

use super::{Task, TaskState};

/// The details, with an entry in the index of deadlines.
const DETAILS: u64 = 112;
/// The data of failed attempts.
const PAST: u64 = 96;
/// A lease, its history, a short error, the counters of records, and a wait for room.
const REST: u64 = 336;
/// A failure task at its enqueue, with the place of the records but without its labels.
const FAILURE_TASK: u64 = 600;
/// The stored death of a dead letter.
pub(crate) const DEATH_BYTES: u64 = 160;
/// The group of a key, or its bucket.
pub(crate) const KEY_BYTES: u64 = 300;

/// Returns the tasks that one counts as in a shortage, with its failure task and its locks.
/// Part of the format, because it decides which tasks a stage owes.
pub(crate) fn weight(on_failure: bool, locks: usize) -> u64 {
    1 + u64::from(on_failure) + locks as u64 / 3
}

impl Task {
    /// Returns the [`weight`], or 0 if the task can be evicted.
    pub(crate) fn weight(&self) -> u64 {
        u64::from(self.takes_records()) + self.extra_weight()
    }

    /// Returns the part of the weight that the counts of its queue lack.
    pub(crate) fn extra_weight(&self) -> u64 {
        let options = self.options.as_ref().filter(|_| self.takes_records());
        options.map_or(0, |it| {
            weight(
                (it.rules.on_failure || it.rules.on_cancel) && !self.is_dead(),
                self.locks().len(),
            ) - 1
        })
    }

    /// Returns the bytes that the rest of its life can add, without those that depend on its queue.
    pub(crate) fn growth(&self) -> u64 {
        let may_grow = self.is_unfinished() || self.has_lease() && self.handles_cancellation();
        if !may_grow {
            return 0;
        }
        let mut bytes = match (&self.details, self.past()) {
            (None, _) => DETAILS + PAST + REST,
            (Some(_), None) => PAST + REST,
            (Some(_), Some(_)) => REST,
        };
        let Some(options) = &self.options else { return bytes };
        if options.rules.on_failure || options.rules.on_cancel {
            bytes += FAILURE_TASK + PAST + REST + 2 * options.text_bytes() as u64;
        }
        // The indexes of keys and locks have only tasks that were ready.
        if matches!(self.state(), TaskState::Scheduled | TaskState::Blocked) {
            bytes += KEY_BYTES * (u64::from(self.key().is_some()) + self.locks().len() as u64);
        }
        bytes
    }
}
