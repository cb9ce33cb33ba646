use std::collections::VecDeque;
use std::io;
use std::ops::Range;
use std::sync::Arc;

use super::segments::page_file::PageFile;
use super::segments::record::Record;
use super::segments::segment;
use crate::LogEntry;

/// Position of an entry's record on disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct RecordLocation {
    pub(super) segment: u32,
    /// Offset of the record within the segment's records.
    pub(super) at: u32,
    pub(super) bytes: u32,
}

impl RecordLocation {
    pub(super) fn end(self) -> u64 {
        u64::from(self.at) + u64::from(self.bytes)
    }

    fn range(self) -> Range<usize> {
        self.at as usize..self.at as usize + self.bytes as usize
    }
}

/// Position of each entry on disk. The indexes of the entries have no gaps.
#[derive(Default)]
pub(super) struct EntryIndex {
    first: u64,
    list: VecDeque<RecordLocation>,
}

impl EntryIndex {
    /// Returns the index of the first entry. Not meaningful if there are no entries.
    pub(super) fn first(&self) -> u64 {
        self.first
    }

    /// Returns the index after the last entry.
    pub(super) fn end(&self) -> u64 {
        self.first + self.list.len() as u64
    }

    pub(super) fn is_empty(&self) -> bool {
        self.list.is_empty()
    }

    pub(super) fn get(&self, index: u64) -> Option<RecordLocation> {
        let offset = usize::try_from(index.checked_sub(self.first)?).ok()?;
        self.list.get(offset).copied()
    }

    /// Adds the next entry. The first entry may have any index.
    pub(super) fn push(&mut self, index: u64, location: RecordLocation) {
        if self.list.is_empty() {
            self.first = index;
        }
        self.list.push_back(location);
    }

    /// Removes the entries from `next` on.
    pub(super) fn truncate(&mut self, next: u64) {
        while !self.list.is_empty() && self.end() > next {
            self.list.pop_back();
        }
    }

    /// Removes the entries up to `upto`.
    pub(super) fn purge(&mut self, upto: u64) {
        while !self.list.is_empty() && self.first <= upto {
            self.list.pop_front();
            self.first += 1;
        }
    }

    pub(super) fn first_segment(&self) -> Option<u32> {
        self.list.front().map(|location| location.segment)
    }
}

/// An entry from the cache, or the positions from which to read entries.
pub(super) enum Lookup {
    Cached(LogEntry),
    OnDisk(StoredEntries),
}

/// Consecutive entries of one segment that must be read from disk.
pub(super) struct StoredEntries {
    /// Index of the first entry.
    pub(super) first: u64,
    /// Not empty.
    pub(super) locations: Vec<RecordLocation>,
    pub(super) file: Arc<PageFile>,
}

impl StoredEntries {
    /// Reads the entries at once. If they were purged in the meantime, their file may have been
    /// overwritten; this is detected and returned as an error.
    pub(super) fn read(&self) -> io::Result<Vec<LogEntry>> {
        let (first, last) = (self.locations[0], self.locations[self.locations.len() - 1]);
        let start = first.range().start;
        let records = segment::read(&self.file, first.segment, start..last.range().end)?;
        let entry = |(index, location): (u64, &RecordLocation)| {
            let range = location.range();
            match Record::take(&mut records.slice(range.start - start..range.end - start)) {
                Ok(Some(Record::Entry(entry))) if entry.id.index.get() == index => Ok(entry),
                _ => {
                    let what = format!("entry {index} is damaged");
                    Err(io::Error::new(io::ErrorKind::InvalidData, what))
                }
            }
        };
        (self.first..).zip(&self.locations).map(entry).collect()
    }
}
