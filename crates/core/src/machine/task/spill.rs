//! Moves the parts of a task that grow, its errors and its history, from memory to disk.
//!
//! The sizes are part of the format: a change needs a feature.

use ferry_types::TaskId;

use super::Task;
use super::attempts::LastError;
use crate::Change;
use crate::row::{ErrorKey, HISTORY_SLOTS, SpilledError, TaskRow, history_slots};

/// Errors up to this size stay in memory, such as "lease expired".
const SHORT_ERROR_BYTES: usize = 32;
const SHORT_HISTORY_BYTES: usize = 64;
/// The history of a leased or final task may be longer, because it usually leaves the memory
/// without a further row.
const PASSING_HISTORY_BYTES: usize = 512;
/// The slot of the error that a failure task reports.
const REPORTED_SLOT: u32 = 2;

/// The rows that a task has spilled. [`TaskRow`] describes the fields.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(crate) struct Spilled {
    error_slots: u8,
    histories: u8,
}

impl Spilled {
    pub(super) fn from_row(row: &TaskRow) -> Option<Self> {
        let histories = Some(row.spilled_histories).filter(|it| *it < 2 * HISTORY_SLOTS)?;
        let error_slots = row.error_slots.try_into().ok()?;
        Some(Self { error_slots, histories: histories.try_into().ok()? })
    }

    pub(super) fn fill(self, row: &mut TaskRow) {
        (row.error_slots, row.spilled_histories) = (self.error_slots.into(), self.histories.into());
    }

    pub(crate) fn is_empty(self) -> bool {
        self == Self::default()
    }

    pub(crate) fn errors(self, id: TaskId) -> impl Iterator<Item = ErrorKey> {
        let slots = (0..=REPORTED_SLOT).filter(move |slot| self.error_slots >> slot & 1 == 1);
        slots.map(move |slot| ErrorKey { task: id.get(), slot })
    }

    pub(crate) fn history_slots(self) -> impl Iterator<Item = u32> {
        history_slots(self.histories.into())
    }

    /// Returns the slot for the next part of the history.
    fn add_history(&mut self) -> u32 {
        let slot = u32::from(self.histories) % HISTORY_SLOTS;
        self.histories += 1;
        if u32::from(self.histories) == 2 * HISTORY_SLOTS {
            self.histories /= 2;
        }
        slot
    }
}

impl Task {
    pub(crate) fn spilled(&self) -> Spilled {
        self.details.as_ref().map(|details| details.spilled).unwrap_or_default()
    }

    /// Returns the error that a failure task reads from the rows of an expired task.
    pub(crate) fn shared_error(&self) -> Option<ErrorKey> {
        self.failed()?.error_key.filter(|key| key.slot != REPORTED_SLOT)
    }

    pub(crate) fn must_spill(&self) -> bool {
        let has_long_past = || {
            self.last_error().is_some_and(is_long)
                || self.replaced_error().and_then(|it| it.text.as_deref()).is_some_and(is_long)
                || self.lacks_stored_death()
        };
        self.details.is_some()
            && (self.has_long_history()
                || self.past().is_some() && has_long_past()
                || self.failed().and_then(|it| it.error.as_deref()).is_some_and(is_long))
    }

    /// `errors` stand for the last error and the replaced one, and lack only their slots.
    pub(crate) fn spill(&mut self, id: TaskId, errors: [SpilledError; 2], rows: &mut Vec<Change>) {
        let has_long_error = self.last_error().is_some_and(is_long);
        if has_long_error {
            self.keep_failure();
        }
        if self.has_long_history() || (has_long_error && self.history_bytes() > 0) {
            let details = self.details_mut();
            let written = std::mem::take(&mut details.history.written);
            rows.push(Change::PutHistory(id, details.spilled.add_history(), written.into()));
        }
        self.spill_errors(id, errors, rows);
    }

    fn spill_errors(&mut self, id: TaskId, errors: [SpilledError; 2], rows: &mut Vec<Change>) {
        let mut slots = 0;
        let mut put = |slot: u32, text: String| {
            let key = ErrorKey { task: id.get(), slot };
            rows.push(Change::PutError(key, text));
            slots |= 1 << slot;
            key
        };
        self.change_past(|past| {
            let mut slot = 0;
            if let Some(replaced) = past.death_mut().and_then(|death| death.error.as_mut()) {
                if let Some(text) = replaced.text.take_if(|text| is_long(text)) {
                    put(slot, text);
                    replaced.spilled = Some(SpilledError { slot, ..errors[1] });
                }
                slot = u32::from(replaced.spilled.is_some_and(|it| it.slot == 0));
            }
            if let Some(LastError::Text(text)) = &mut past.error
                && is_long(text)
            {
                put(slot, std::mem::take(text).into());
                past.error = Some(LastError::Spilled(SpilledError { slot, ..errors[0] }));
            }
        });
        let details = self.details_mut();
        let relations = details.extras.as_mut().and_then(|extras| extras.relations.as_mut());
        if let Some(failed) = relations.and_then(|relations| relations.failed.as_mut())
            && let Some(text) = failed.error.take_if(|text| is_long(text))
        {
            failed.error_key = Some(put(REPORTED_SLOT, text));
        }
        details.spilled.error_slots |= slots;
    }

    /// Returns true if its row is never written again. An import or a stored request can take its
    /// unique key.
    fn is_final(&self) -> bool {
        self.retained_since().is_some() && self.active_unique_key().is_none()
    }

    fn has_long_history(&self) -> bool {
        let bytes = self.history_bytes();
        bytes > SHORT_HISTORY_BYTES
            && (bytes > PASSING_HISTORY_BYTES || !(self.has_lease() || self.is_final()))
    }

    fn history_bytes(&self) -> usize {
        self.details.as_ref().map_or(0, |details| details.history.bytes())
    }
}

const fn is_long(error: &str) -> bool {
    error.len() > SHORT_ERROR_BYTES
}
