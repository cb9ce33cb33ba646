use std::collections::VecDeque;

use crate::LogEntry;

/// The most recent entries. Followers that keep up receive entries from this cache, without reads
/// from disk.
#[derive(Default)]
pub(super) struct EntryCache {
    entries: VecDeque<(LogEntry, usize)>,
    bytes: usize,
}

impl EntryCache {
    pub(super) fn get(&self, index: u64) -> Option<&LogEntry> {
        let first = self.first()?;
        let offset = usize::try_from(index.checked_sub(first)?).ok()?;
        self.entries.get(offset).map(|(entry, _)| entry)
    }

    pub(super) fn first(&self) -> Option<u64> {
        self.entries.front().map(|(entry, _)| entry.id.index.get())
    }

    /// Adds the next entry and the size of its record.
    pub(super) fn push(&mut self, entry: LogEntry, bytes: usize) {
        self.entries.push_back((entry, bytes));
        self.bytes += bytes;
    }

    /// Returns the total size of the records.
    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(super) fn copy_payloads(&mut self) {
        for (entry, _) in &mut self.entries {
            if let crate::Payload::Commands(commands) = &mut entry.payload {
                *commands = bytes::Bytes::copy_from_slice(commands);
            }
        }
    }

    pub(super) fn pop_first(&mut self) {
        if let Some((_, bytes)) = self.entries.pop_front() {
            self.bytes -= bytes;
        }
    }

    /// Removes the entries from `next` on.
    pub(super) fn truncate(&mut self, next: u64) {
        while self.entries.back().is_some_and(|(entry, _)| entry.id.index.get() >= next) {
            self.bytes -= self.entries.pop_back().map_or(0, |(_, bytes)| bytes);
        }
    }

    /// Removes the entries up to `upto`.
    pub(super) fn purge(&mut self, upto: u64) {
        while self.first().is_some_and(|first| first <= upto) {
            self.pop_first();
        }
    }
}
