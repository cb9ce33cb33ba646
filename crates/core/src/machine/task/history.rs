//! History of a task after its enqueue.
//!
//! Histories are written often and read rarely, so they are kept encoded, as a [`HistoryRow`]. The
//! latest event is appended only when the next one occurs, because the task itself already contains
//! most of its data.

use ferry_types::limits::{ERROR_LINE_BYTES_MAX, HISTORY_BYTES_MAX, HISTORY_MAX};
use ferry_types::{LogIndex, Timestamp};
use prost::{Message, decode_length_delimiter};

use super::Task;
use super::short_time::ShortTime;
use super::state::TaskState;
use crate::event::EventName;
use crate::row::{HistoryEvent, HistoryRow, TaskRow};
use crate::state::StateName;

/// Minimum size of an encoded event.
const EVENT_BYTES_MIN: usize = 8;
/// Size of the field key and length that precede an event of less than 128 bytes.
const HEAD_BYTES: usize = 2;
/// Protobuf key of the field `events`.
const EVENT_KEY: u8 = 1 << 3 | 2;
/// Protobuf key of the field `worker`.
const WORKER_KEY: u8 = 6 << 3 | 2;
/// Protobuf key of the field `error`.
const ERROR_KEY: u8 = 7 << 3 | 2;

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct History {
    /// Index of the enqueue, or 0 if nothing has happened since.
    index: LogIndex,
    /// Encoded events after the enqueue, except the spilled ones and that in `last`.
    pub(super) written: Box<[u8]>,
    /// Time of the last event.
    last_at: ShortTime,
    /// The last event, or `Unknown` if it is already in `written`.
    last: u8,
    /// State after the enqueue.
    state: u8,
}

impl Task {
    /// Returns `None` if nothing has happened since the enqueue.
    pub(crate) fn history(&self) -> Option<&History> {
        self.details.as_ref().map(|details| &details.history).filter(|history| !history.is_empty())
    }

    /// Returns the events after the enqueue.
    pub(crate) fn later_events(&self, with_details: bool) -> Vec<HistoryEvent> {
        let Some(history) = self.history() else { return Vec::new() };
        let row = HistoryRow::decode(&*history.written);
        let mut events = row.expect("the history is valid, as checked when it was loaded").events;
        if history.last() != EventName::Unknown {
            events.push(HistoryEvent {
                event: history.last.into(),
                state: self.state().name().into(),
                index: self.index.get(),
                later_ms: self.later_ms(history.last_at.get()),
                attempt: self.attempt,
                worker: self.worker_name().unwrap_or_default().into(),
                error: self.error_of(history.last(), with_details).unwrap_or_default().into(),
            });
        }
        events
    }

    /// Returns the index of the enqueue and the state after it.
    pub(crate) fn enqueued(&self) -> (LogIndex, StateName) {
        let present = || (self.index, self.state().name());
        self.history().map_or_else(present, |it| {
            (it.index, StateName::try_from(i32::from(it.state)).unwrap_or_default())
        })
    }

    /// Appends the last event to the encoded history, before the task changes again. Only
    /// histories `with_errors` are limited in bytes. `with_details` is for [`error_line`].
    pub(crate) fn keep_history(&mut self, with_errors: bool, with_details: bool) {
        let (index, state, attempt) = (self.index, self.state().name(), self.attempt);
        let history = &mut self.details_mut().history;
        if history.is_empty() {
            (history.index, history.state) = (index, state as u8);
        }
        if history.last() == EventName::Unknown {
            return;
        }
        let mut fields = Fields::default();
        fields.number(1, history.last.into());
        fields.number(2, state as u64);
        fields.number(3, index.get());
        let (last, last_at) = (history.last(), history.last_at.get());
        fields.number(4, self.later_ms(last_at));
        fields.number(5, u64::from(attempt));
        let mut written = std::mem::take(&mut self.details_mut().history.written).into_vec();
        // The event that starts a lease has a worker, and the one that ends it may have an error.
        match self.error_of(last, with_details).filter(|_| with_errors) {
            Some(error) => fields.append(ERROR_KEY, error, &mut written),
            None => fields.append(WORKER_KEY, self.worker_name().unwrap_or_default(), &mut written),
        }
        if written.len() > HISTORY_MAX * EVENT_BYTES_MIN {
            trim(&mut written, if with_errors { HISTORY_BYTES_MAX } else { usize::MAX });
        }
        self.details_mut().history.written = written.into();
    }

    /// Appends the last event now if it needs the error, which is about to leave the memory.
    pub(super) fn keep_failure(&mut self) {
        if self.history().is_some_and(|history| self.error_of(history.last(), true).is_some()) {
            self.keep_history(true, true);
            self.details_mut().history.last = EventName::Unknown as u8;
        }
    }

    /// Records an event. Extended leases and finished dependencies are skipped, because there may
    /// be many of them.
    pub(crate) fn note_event(&mut self, event: EventName, now: Timestamp) {
        let is_small = matches!(event, EventName::Extended | EventName::DependencyEnded);
        let history = &mut self.details_mut().history;
        history.last = if is_small { EventName::Unknown } else { event } as u8;
        history.last_at = if is_small { ShortTime::default() } else { ShortTime::new(now) };
    }

    /// Removes the latest events as far as they only lead from one wait to the next. The records tell
    /// more, and these would take memory and displace the failures.
    pub(crate) fn forget_passes(&mut self) {
        let written = &mut self.details_mut().history.written;
        let mut row = HistoryRow::decode(&**written).expect("the history is valid");
        let is_routine = |it: &mut HistoryEvent| {
            matches!(it.event(), EventName::Leased | EventName::Released | EventName::Due)
        };
        while row.events.pop_if(is_routine).is_some() {}
        *written = row.encode_to_vec().into();
    }

    fn later_ms(&self, at: Timestamp) -> u64 {
        at.as_millis().saturating_sub(self.enqueued_at.as_millis())
    }

    fn worker_name(&self) -> Option<&str> {
        if let TaskState::Leased(lease) = self.state() { lease.worker.as_deref() } else { None }
    }

    /// Returns one line of the current error, if `last` is the event that set it.
    fn error_of(&self, last: EventName, with_details: bool) -> Option<&str> {
        let has_failed = matches!(last, EventName::Nacked | EventName::LeaseExpired);
        let error = self.last_error().filter(|_| has_failed);
        error.map(|error| error_line(error, with_details)).filter(|line| !line.is_empty())
    }
}

impl History {
    fn last(&self) -> EventName {
        EventName::try_from(i32::from(self.last)).unwrap_or_default()
    }

    pub(super) fn bytes(&self) -> usize {
        self.written.len()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.index == LogIndex::default()
    }

    /// Returns the time of the last recorded event of the task, or of its enqueue.
    pub(crate) fn last_at(&self, task: &Task) -> Timestamp {
        self.last_at.get().max(task.enqueued_at)
    }

    pub(crate) fn fill(&self, row: &mut TaskRow) {
        row.enqueued_index = self.index.get();
        row.enqueued_state = self.state.into();
        row.last_event = self.last.into();
        row.last_event_at_ms = self.last_at.get().as_millis();
        if !self.written.is_empty() {
            row.history = self.written.to_vec();
        }
    }

    /// Returns `None` if the row is invalid.
    pub(crate) fn from_row(row: &TaskRow) -> Option<Self> {
        HistoryRow::decode(row.history.as_slice()).ok()?;
        Some(Self {
            index: LogIndex::new(row.enqueued_index),
            written: row.history.as_slice().into(),
            last_at: ShortTime::new(Timestamp::from_millis(row.last_event_at_ms)),
            last: EventName::try_from(row.last_event).ok()? as u8,
            state: StateName::try_from(row.enqueued_state).ok()? as u8,
        })
    }
}

/// Returns the first line of an error, shortened. All Python tracebacks begin with the same line,
/// so their last line without indentation is used from
/// [`Feature::FailureDetails`](crate::Feature::FailureDetails) on.
pub(crate) fn error_line(error: &str, with_details: bool) -> &str {
    let mut lines = error.trim_start().lines();
    let first = lines.next().unwrap_or_default();
    let is_traceback = with_details && first == "Traceback (most recent call last):";
    let is_unindented = |line: &&str| !line.is_empty() && !line.starts_with([' ', '\t']);
    let exception = is_traceback.then(|| lines.rfind(is_unindented)).flatten();
    truncated(exception.unwrap_or(first), ERROR_LINE_BYTES_MAX)
}

/// Shortens a text without splitting a character.
pub(crate) fn truncated(text: &str, bytes_max: usize) -> &str {
    let end = (0..=text.len().min(bytes_max)).rev().find(|end| text.is_char_boundary(*end));
    end.map_or("", |end| &text[..end])
}

/// Removes the oldest events beyond the limits. [`HISTORY_MAX`] also includes the enqueue and the
/// latest event, which are stored separately.
fn trim(written: &mut Vec<u8>, bytes_max: usize) {
    let mut events = event_ends(written).count();
    let (mut removed, surplus) = (0, written.len().saturating_sub(bytes_max));
    for end in event_ends(written) {
        if events <= HISTORY_MAX - 2 && removed >= surplus {
            break;
        }
        (removed, events) = (end, events - 1);
    }
    written.drain(..removed);
}

/// Returns the position after each encoded event.
fn event_ends(written: &[u8]) -> impl Iterator<Item = usize> {
    let mut rest = written;
    std::iter::from_fn(move || {
        let (_, mut after) = rest.split_first()?;
        let length = decode_length_delimiter(&mut after).expect("every stored event is complete");
        rest = &after[length..];
        Some(written.len() - rest.len())
    })
}

/// Encoded fields of an event, after reserved space for the key and length.
struct Fields {
    bytes: [u8; 40],
    used: usize,
}

impl Default for Fields {
    fn default() -> Self {
        Self { bytes: [0; 40], used: HEAD_BYTES }
    }
}

impl Fields {
    fn number(&mut self, tag: u8, number: u64) {
        if number != 0 {
            self.byte(tag << 3);
            self.varint(number);
        }
    }

    /// Appends the event to a history. `key` belongs to `text`, the last field.
    fn append(mut self, key: u8, text: &str, row: &mut Vec<u8>) {
        if !text.is_empty() {
            self.byte(key);
            self.varint(text.len() as u64);
        }
        let length = self.used - HEAD_BYTES + text.len();
        // With exact capacity, the conversion to a boxed slice does not reallocate.
        row.reserve_exact(HEAD_BYTES + length);
        if let Ok(length @ ..0x80) = u8::try_from(length) {
            self.bytes[..HEAD_BYTES].copy_from_slice(&[EVENT_KEY, length]);
            row.extend_from_slice(&self.bytes[..self.used]);
        } else {
            let mut head = Self { used: 0, ..Self::default() };
            head.byte(EVENT_KEY);
            head.varint(length as u64);
            row.extend_from_slice(&head.bytes[..head.used]);
            row.extend_from_slice(&self.bytes[HEAD_BYTES..self.used]);
        }
        row.extend_from_slice(text.as_bytes());
    }

    fn varint(&mut self, mut number: u64) {
        while number >= 0x80 {
            self.byte(number as u8 | 0x80);
            number >>= 7;
        }
        self.byte(number as u8);
    }

    fn byte(&mut self, byte: u8) {
        self.bytes[self.used] = byte;
        self.used += 1;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn event(index: u64, worker: &str, error: &str) -> HistoryEvent {
        HistoryEvent {
            event: EventName::Leased.into(),
            state: StateName::Leased.into(),
            index,
            later_ms: u64::MAX,
            attempt: u32::MAX,
            worker: worker.into(),
            error: error.into(),
        }
    }

    fn append(event: &HistoryEvent, row: &mut Vec<u8>) {
        let mut fields = Fields::default();
        fields.number(1, EventName::Leased as u64);
        fields.number(2, StateName::Leased as u64);
        fields.number(3, event.index);
        fields.number(4, event.later_ms);
        fields.number(5, u64::from(event.attempt));
        match event.error.as_str() {
            "" => fields.append(WORKER_KEY, &event.worker, row),
            error => fields.append(ERROR_KEY, error, row),
        }
    }

    #[test]
    fn appended_events_match_the_encoded_message() {
        let long = "w".repeat(300);
        let (mut written, mut row) = (Vec::new(), HistoryRow::default());
        for (index, text) in [(1, ""), (u64::MAX, "w"), (300, &long), (7, &long[..90])] {
            for event in [event(index, text, ""), event(index, "", text)] {
                append(&event, &mut written);
                row.events.push(event);
                assert_eq!(written, row.encode_to_vec());
            }
        }
    }

    #[test]
    fn newest_events_are_kept() {
        let (mut written, most) = (Vec::new(), HISTORY_MAX as u64 - 2);
        for index in 1..=250 {
            append(&event(index, "w", ""), &mut written);
            trim(&mut written, HISTORY_BYTES_MAX);
            let row = HistoryRow::decode(written.as_slice()).expect("the history is valid");
            let first = (index + 1).saturating_sub(most).max(1);
            assert!(row.events.iter().map(|event| event.index).eq(first..=index), "{index}");
        }
    }

    #[test]
    fn texts_are_cut_between_characters() {
        assert_eq!(truncated("boom", 10), "boom");
        assert_eq!(truncated("aéé", 4), "aé");
    }

    #[test]
    fn long_errors_displace_old_events() {
        let (mut written, long) = (Vec::new(), "é".repeat(ERROR_LINE_BYTES_MAX));
        assert_eq!(error_line(&format!("\n{long}\nmore"), true).len(), ERROR_LINE_BYTES_MAX);
        for index in 1..=250 {
            append(&event(index, "", error_line(&long, true)), &mut written);
            trim(&mut written, HISTORY_BYTES_MAX);
            assert!(written.len() <= HISTORY_BYTES_MAX);
        }
        let row = HistoryRow::decode(written.as_slice()).expect("the history is valid");
        let last = row.events.last().map(|event| event.index);
        assert!(row.events.len() > 25 && last == Some(250), "{} events", row.events.len());
    }

    #[test]
    fn a_traceback_is_described_by_its_exception_only_with_the_feature() {
        let first = "Traceback (most recent call last):";
        let truncated = format!("{first}\n  File \"mail.py\", line 3");
        let error = format!("{truncated}\r\nKeyError: 'to'\r\n\n");
        assert_eq!(error_line(&error, true), "KeyError: 'to'");
        assert_eq!(error_line(&error, false), first);
        assert_eq!(error_line(&truncated, true), first);
        assert_eq!(
            error_line("Error: no route\n    at send\nNode.js v22", true),
            "Error: no route"
        );
    }
}
