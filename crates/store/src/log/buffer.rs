use std::collections::BTreeMap;
use std::io;
use std::ops::Range;
use std::sync::Arc;
use std::time::Instant;

use bytes::BytesMut;

use super::entry_cache::EntryCache;
use super::entry_index::{EntryIndex, Lookup, RecordLocation, StoredEntries};
use super::segments::page_file::{PAGE_BYTES, PageFile};
use super::segments::record::{Record, SegmentHead};
use super::segments::sector::{self, BODY_BYTES, PAGE_BODY_BYTES, SECTOR_BYTES};
use super::{Flushed, LogOptions, LogState};
use crate::{LogEntry, LogId, Vote};

/// The log in memory: an index of all entries, the most recent entries, and records that are not
/// written yet.
pub(super) struct LogBuffer {
    options: LogOptions,
    state: LogState,
    index: EntryIndex,
    cache: EntryCache,
    /// All segments. A segment has no file until the writer has created it.
    segments: BTreeMap<u32, SegmentFile>,
    /// Position of the next record.
    tail: Tail,
    /// Segment and offset up to which the log on disk no longer changes. Earlier segments are
    /// complete.
    final_until: (u32, u64),
    pending: PendingWrites,
    /// Time at which the writer has begun its current step.
    writing_since: Option<Instant>,
    pub(super) is_closed: bool,
}

struct SegmentFile {
    file: Option<Arc<PageFile>>,
    bytes: u64,
}

#[derive(Clone, Copy)]
struct Tail {
    number: u32,
    end: u64,
    capacity: u64,
}

/// Records and callbacks for the writer thread.
#[derive(Default)]
pub(super) struct PendingWrites {
    pub(super) runs: Vec<RecordRun>,
    /// Callbacks to run after the fsync, in the order of the calls.
    pub(super) callbacks: Vec<Flushed>,
    /// Segments that are no longer needed after these writes, and the sizes of their files.
    pub(super) unneeded: BTreeMap<u32, u64>,
    /// Time of the first request in `callbacks`.
    since: Option<Instant>,
}

/// Consecutive records of a segment.
pub(super) struct RecordRun {
    pub(super) segment: u32,
    pub(super) file_bytes: u64,
    pub(super) records: BytesMut,
}

impl LogBuffer {
    pub(super) fn new(options: LogOptions) -> Self {
        Self {
            writing_since: None,
            options,
            state: LogState::default(),
            index: EntryIndex::default(),
            cache: EntryCache::default(),
            segments: BTreeMap::new(),
            tail: Tail { number: 0, end: 0, capacity: 0 },
            final_until: (0, 0),
            pending: PendingWrites::default(),
            is_closed: false,
        }
    }

    pub(super) fn state(&self) -> LogState {
        self.state
    }

    /// Appends the next entry. Rejects an entry that does not follow the last one, because such a
    /// log could not be opened again.
    pub(super) fn append(&mut self, entry: LogEntry) -> io::Result<()> {
        if !self.is_next(entry.id) {
            return Err(broken(entry.id.index.get(), "does not follow the last entry"));
        }
        self.write(Record::Entry(entry));
        Ok(())
    }

    pub(super) fn save_vote(&mut self, vote: Vote) {
        self.write(Record::Vote(vote));
    }

    /// Records that an entry is committed, if this is new and the log has the entry. The record is
    /// written together with the next change.
    pub(super) fn save_committed(&mut self, id: LogId) {
        if Some(id) > self.state.committed && Some(id) <= self.state.last {
            self.write(Record::Committed(id));
        }
    }

    /// Removes the entries after `keep`, or all entries if it is `None`.
    pub(super) fn truncate_after(&mut self, keep: Option<LogId>) {
        let next = keep.map_or(0, |id| id.index.get() + 1);
        if next < self.index.end() && !self.index.is_empty() {
            self.write(Record::Truncated(keep));
        }
    }

    /// Removes the entries up to `upto`, which may be later than the last entry.
    pub(super) fn purge(&mut self, upto: LogId) {
        if self.state.purged.is_some_and(|purged| purged.index >= upto.index) {
            return;
        }
        self.write(Record::Purged(upto));
        let needed = self.index.first_segment().unwrap_or(self.tail.number);
        let kept = self.segments.split_off(&needed);
        let unneeded = std::mem::replace(&mut self.segments, kept);
        self.pending
            .unneeded
            .extend(unneeded.into_iter().map(|(number, file)| (number, file.bytes)));
    }

    /// Runs `done` when all earlier changes are on disk, or when the log has failed.
    pub(super) fn when_durable(&mut self, done: Flushed) {
        self.pending.callbacks.push(done);
        self.pending.since.get_or_insert_with(Instant::now);
    }

    pub(super) fn has_callbacks(&self) -> bool {
        !self.pending.callbacks.is_empty()
    }

    /// Returns the pending writes, which are in progress from now on.
    pub(super) fn take_pending(&mut self) -> PendingWrites {
        self.step_begins();
        std::mem::take(&mut self.pending)
    }

    /// Records that the disk has done everything that the writer has asked for so far.
    pub(super) fn step_begins(&mut self) {
        self.writing_since = Some(Instant::now());
    }

    /// Marks the writes in progress as completed.
    pub(super) fn write_finished(&mut self) {
        self.writing_since = None;
        self.pending.since = self.pending.since.map(|_| Instant::now());
    }

    /// Returns the time since which requests have waited without any progress.
    pub(super) fn unfinished_since(&self) -> Option<Instant> {
        self.writing_since.or(self.pending.since)
    }

    /// Returns the total size of the segment files, excluding spare files.
    pub(super) fn disk_bytes(&self) -> u64 {
        let length = |file: &Arc<PageFile>| file.bytes().unwrap_or(0);
        self.segments.values().filter_map(|segment| segment.file.as_ref()).map(length).sum()
    }

    /// Returns the last entry before the current segment, unless it is purged.
    pub(super) fn end_of_full_segments(&self) -> Option<u64> {
        let is_before =
            |index: &u64| self.index.get(*index).is_some_and(|it| it.segment < self.tail.number);
        (self.index.first()..self.index.end()).rfind(is_before)
    }

    /// Sets the file of a segment after the writer has created it.
    pub(super) fn set_file(&mut self, number: u32, file: Arc<PageFile>) {
        if let Some(segment) = self.segments.get_mut(&number) {
            segment.file = Some(file);
        }
    }

    /// Records that the log is on disk up to this offset of a segment. Removes entries from the
    /// cache if it is too large.
    pub(super) fn mark_durable(&mut self, number: u32, end: u64) {
        // The next write replaces the last page, which must not be read at the same time.
        let page = PAGE_BODY_BYTES as u64;
        self.final_until = (number, end / page * page);
        self.shrink_cache(self.options.cache_bytes);
    }

    /// Frees the segments that a recovery has read, each of which a single cached entry would keep.
    pub(super) fn finish_recovery(&mut self) {
        self.shrink_cache(0);
        self.cache.copy_payloads();
    }

    fn shrink_cache(&mut self, bytes_max: usize) {
        while self.cache.bytes() > bytes_max {
            let first = self.cache.first().and_then(|index| self.index.get(index));
            if first.is_none_or(|location| (location.segment, location.end()) > self.final_until) {
                break;
            }
            self.cache.pop_first();
        }
    }

    /// Looks up the entries in a range until their total size reaches `bytes_max`.
    pub(super) fn find(
        &self,
        range: Range<u64>,
        bytes_max: Option<usize>,
    ) -> io::Result<Vec<Lookup>> {
        let mut found = Vec::new();
        if self.index.is_empty() {
            return Ok(found);
        }
        let mut bytes = 0;
        for index in range.start.max(self.index.first())..range.end.min(self.index.end()) {
            let location =
                self.index.get(index).ok_or_else(|| broken(index, "is missing from the index"))?;
            match (self.cache.get(index), found.last_mut()) {
                (Some(entry), _) => found.push(Lookup::Cached(entry.clone())),
                (None, Some(Lookup::OnDisk(stored)))
                    if stored.locations[0].segment == location.segment =>
                {
                    stored.locations.push(location);
                }
                (None, _) => found.push(Lookup::OnDisk(self.stored(index, location)?)),
            }
            bytes += Record::body_bytes(location.bytes as usize);
            if bytes_max.is_some_and(|max| bytes >= max) {
                break;
            }
        }
        Ok(found)
    }

    fn stored(&self, index: u64, location: RecordLocation) -> io::Result<StoredEntries> {
        let file = self.segments.get(&location.segment).and_then(|segment| segment.file.clone());
        let file = file.ok_or_else(|| broken(index, "has no file"))?;
        Ok(StoredEntries { first: index, locations: vec![location], file })
    }

    /// Returns true if the entries are still at the locations where they were found.
    pub(super) fn is_current(&self, stored: &StoredEntries) -> bool {
        let mut entries = (stored.first..).zip(&stored.locations);
        entries.all(|(index, location)| self.index.get(index) == Some(*location))
    }

    pub(super) fn is_cached_from(&self, index: u64) -> bool {
        index >= self.cache.first().unwrap_or(self.index.end())
    }

    fn is_next(&self, id: LogId) -> bool {
        self.state.last.is_none_or(|last| last.index.get() + 1 == id.index.get())
    }

    /// Adds a record to the pending writes and applies it to the log in memory.
    fn write(&mut self, record: Record) {
        let encoded = record.encode();
        if self.tail.end + encoded.len() as u64 > self.tail.capacity {
            self.begin_segment(encoded.len());
        }
        let location = self.reserve(encoded);
        self.apply(record, location);
    }

    fn begin_segment(&mut self, first_record_bytes: usize) {
        let head = SegmentHead { previous_bytes: self.tail.end, state: self.state };
        let head = Record::Head(head).encode();
        let needed = sector::bytes_for(head.len() + first_record_bytes) as u64;
        let bytes = self.options.file_bytes().max(needed.next_multiple_of(PAGE_BYTES as u64));
        self.enter_segment(self.tail.number + 1, bytes, None, 0);
        self.reserve(head);
    }

    /// Continues in a segment that contains `end` bytes of records.
    pub(super) fn enter_segment(
        &mut self,
        number: u32,
        bytes: u64,
        file: Option<Arc<PageFile>>,
        end: u64,
    ) {
        let capacity = bytes / SECTOR_BYTES as u64 * BODY_BYTES as u64;
        self.tail = Tail { number, end, capacity };
        self.segments.insert(number, SegmentFile { file, bytes });
    }

    fn reserve(&mut self, encoded: BytesMut) -> RecordLocation {
        let (Tail { number, end, .. }, bytes) = (self.tail, encoded.len());
        match self.pending.runs.last_mut() {
            Some(run) if run.segment == number => run.records.extend_from_slice(&encoded),
            Some(_) | None => {
                let file_bytes = self.segments.get(&number).map_or(0, |segment| segment.bytes);
                self.pending.runs.push(RecordRun { segment: number, file_bytes, records: encoded });
            }
        }
        self.tail.end += bytes as u64;
        location(number, end, bytes)
    }

    /// Updates the index, the cache and the state for a new record, or for one that was read during
    /// recovery.
    fn apply(&mut self, record: Record, location: RecordLocation) {
        match record {
            Record::Head(_) => {}
            Record::Vote(vote) => self.state.vote = Some(vote),
            Record::Committed(id) => self.state.committed = Some(id),
            Record::Entry(entry) => {
                self.state.last = Some(entry.id);
                self.index.push(entry.id.index.get(), location);
                self.cache.push(entry, location.bytes as usize);
            }
            Record::Truncated(keep) => {
                let next = keep.map_or(0, |id| id.index.get() + 1);
                self.index.truncate(next);
                self.cache.truncate(next);
                self.state.last = keep.max(self.state.purged);
            }
            Record::Purged(upto) => {
                self.index.purge(upto.index.get());
                self.cache.purge(upto.index.get());
                self.state.purged = Some(upto);
                if self.state.last.is_none_or(|last| last.index <= upto.index) {
                    self.state.last = Some(upto);
                }
            }
        }
    }

    /// Adds a record that was read during recovery at offset `at` of the last segment.
    ///
    /// # Errors
    /// Returns a description of the conflict with earlier records.
    pub(super) fn replay(&mut self, record: Record, at: u64, bytes: usize) -> Result<(), String> {
        match &record {
            Record::Entry(entry) if !self.is_next(entry.id) => {
                return Err(format!("entry {} does not follow the last entry", entry.id));
            }
            Record::Head(head) if self.segments.len() == 1 => self.state = head.state,
            Record::Head(head) if head.state != self.state => {
                return Err("the first record does not match the previous segment".into());
            }
            Record::Head(_)
            | Record::Entry(_)
            | Record::Vote(_)
            | Record::Committed(_)
            | Record::Truncated(_)
            | Record::Purged(_) => {}
        }
        self.tail.end = at + bytes as u64;
        self.apply(record, location(self.tail.number, at, bytes));
        let next = self.state.last.map(|last| last.index.get() + 1);
        if !self.index.is_empty() && next != Some(self.index.end()) {
            return Err("a record contradicts the entries before it".into());
        }
        self.mark_durable(self.tail.number, self.tail.end);
        Ok(())
    }

    /// Returns true if no entry after the last purged one is missing.
    pub(super) fn is_complete(&self) -> bool {
        let LogState { purged, last, .. } = self.state;
        match purged {
            // Segments are only removed by a purge.
            None => self.segments.first_key_value().is_none_or(|(number, _)| *number == 1),
            Some(_) if self.index.is_empty() => last == purged,
            Some(purged) => self.index.first() == purged.index.get() + 1,
        }
    }
}

fn location(segment: u32, at: u64, bytes: usize) -> RecordLocation {
    let small = |number: u64| u32::try_from(number).expect("a segment is smaller than 4 GiB");
    RecordLocation { segment, at: small(at), bytes: small(bytes as u64) }
}

fn broken(index: u64, what: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, format!("entry {index} {what}"))
}
