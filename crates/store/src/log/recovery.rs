//! Opens a log. An incomplete write at its end, as left by a crash, is removed; any other damage is
//! an error.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::{Buf, Bytes};

use super::buffer::LogBuffer;
use super::segments::page_file::{PAGE_BYTES, PageFile};
use super::segments::record::{Record, SegmentHead};
use super::segments::sector::{self, PAGE_BODY_BYTES, SECTOR_BYTES, Sector};
use super::segments::segment::Segment;
use super::segments::segment_files::{LastSegment, SegmentFiles};
use super::writer::SegmentWriter;
use super::{LogOptions, LogState};
use crate::{StoreError, state};

/// Opens the log, checks that it is complete and syncs it.
pub(super) fn open(
    log_dir: &Path,
    options: LogOptions,
) -> Result<(LogBuffer, SegmentWriter), StoreError> {
    let last_segment = LastSegment::new(log_dir);
    let recorded_last = last_segment.read()?;
    let (mut files, numbers) = SegmentFiles::open(&log_dir.join("segments"), options.file_bytes())?;
    check_files(log_dir, &files, &numbers, recorded_last)?;
    let last_number = numbers.last().copied();
    let mut buffer = LogBuffer::new(options);
    let mut last: Option<ScannedSegment> = None;
    for number in numbers {
        let scanned = ScannedSegment::new(&files, number)?;
        if scanned.is_empty() && recorded_last < Some(number) && last_number == Some(number) {
            // A crash occurred after the file was created and before its first record was written.
            files.remove(number)?;
            break;
        }
        last = Some(scanned.replay(&mut buffer, last.as_ref())?);
    }
    if !buffer.is_complete() {
        return Err(StoreError::corrupt(log_dir, "the first entries are missing"));
    }
    if recorded_last.is_none() && buffer.state() != LogState::default() {
        return Err(StoreError::corrupt(last_segment.path(), "the file is missing"));
    }
    let segment = match last {
        Some(last) => last.resume(&mut buffer, files.file_bytes())?,
        None => create(log_dir, &mut files, &mut buffer)?,
    };
    if recorded_last != Some(segment.number()) {
        last_segment.write(segment.number())?;
    }
    buffer.finish_recovery();
    Ok((buffer, SegmentWriter { files, last_segment, segment }))
}

fn create(
    log_dir: &Path,
    files: &mut SegmentFiles,
    buffer: &mut LogBuffer,
) -> Result<Segment, StoreError> {
    // The log of a group is created before its state. If only the state exists, the log was lost.
    if log_dir.parent().is_some_and(state::exists) {
        return Err(StoreError::corrupt(log_dir, "the log is missing, although the state exists"));
    }
    let number = 1;
    let file = Arc::new(files.create(number)?);
    let head = Record::Head(SegmentHead { previous_bytes: 0, state: LogState::default() }).encode();
    let write = || {
        let mut segment = Segment::new(number, file.clone(), files.file_bytes(), 0, Vec::new())?;
        segment.append(&head)?;
        segment.fsync()?;
        Ok(segment)
    };
    let segment = write().map_err(StoreError::io("begin", &files.path(number)))?;
    buffer.enter_segment(number, files.file_bytes(), Some(file), segment.end());
    buffer.mark_durable(number, segment.end());
    Ok(segment)
}

/// Checks that no segment is missing up to the one that was recorded as the last.
fn check_files(
    log_dir: &Path,
    files: &SegmentFiles,
    numbers: &[u32],
    recorded_last: Option<u32>,
) -> Result<(), StoreError> {
    let missing = |number| Err(StoreError::corrupt(&files.path(number), "the file is missing"));
    if let Some(pair) = numbers.windows(2).find(|pair| pair[0] + 1 != pair[1]) {
        return missing(pair[0] + 1);
    }
    match recorded_last {
        Some(recorded_last) if numbers.last().is_none_or(|last| *last < recorded_last) => {
            missing(recorded_last)
        }
        Some(_) => Ok(()),
        // A crash may have occurred before the first segment was recorded as the last.
        None if numbers.iter().all(|number| *number == 1) => Ok(()),
        None => Err(StoreError::corrupt(LastSegment::new(log_dir).path(), "the file is missing")),
    }
}

/// A segment as found on disk.
struct ScannedSegment {
    number: u32,
    path: PathBuf,
    file: Arc<PageFile>,
    file_bytes: u64,
    /// Records in the sectors before the first missing sector.
    stream: Bytes,
    /// Total length of the complete records.
    end: u64,
    /// Highest durable length found in a sector. At least this many bytes of records were on disk.
    durable: u64,
    /// Offset after the last sector that belongs to this segment.
    written: u64,
}

impl ScannedSegment {
    fn new(files: &SegmentFiles, number: u32) -> Result<Self, StoreError> {
        let path = files.path(number);
        let file = files.open_segment(number)?;
        let content = std::fs::read(&path).map_err(StoreError::io("read", &path))?;
        let (mut stream, mut has_hole, mut durable, mut written) = (Vec::new(), false, 0, 0);
        for (position, bytes) in (0..).zip(content.chunks(SECTOR_BYTES)) {
            let at = position as usize * SECTOR_BYTES;
            match sector::read(number, position, bytes) {
                Sector::Old => has_hole = true,
                Sector::Damaged => {
                    let what = format!("the sector at offset {at} is damaged");
                    return Err(StoreError::corrupt(&path, what));
                }
                Sector::Current { durable_bytes, body } => {
                    if !has_hole {
                        stream.extend_from_slice(body);
                    }
                    durable = durable.max(u64::from(durable_bytes));
                    written = (at + SECTOR_BYTES) as u64;
                }
            }
        }
        let (stream, file_bytes) = (Bytes::from(stream), content.len() as u64);
        Ok(Self { number, path, file: file.into(), file_bytes, stream, end: 0, durable, written })
    }

    /// Returns true if the segment has no complete record.
    fn is_empty(&self) -> bool {
        self.durable == 0 && matches!(Record::take(&mut self.stream.clone()), Ok(None))
    }

    /// Adds the complete records to the buffer. Fails if records are missing that were on disk.
    fn replay(mut self, buffer: &mut LogBuffer, before: Option<&Self>) -> Result<Self, StoreError> {
        buffer.enter_segment(self.number, self.file_bytes, Some(self.file.clone()), 0);
        let mut rest = self.stream.clone();
        loop {
            let (at, left) = (self.end, rest.remaining());
            let position = |what: String| format!("{what}, at byte {at} of the record data");
            let corrupt = |what| StoreError::corrupt(&self.path, position(what));
            let Some(record) = Record::take(&mut rest).map_err(corrupt)? else { break };
            self.check_head(&record, before).map_err(corrupt)?;
            let bytes = left - rest.remaining();
            buffer.replay(record, at, bytes).map_err(corrupt)?;
            self.end += bytes as u64;
        }
        if self.end == 0 {
            return Err(StoreError::corrupt(&self.path, "the first record is missing"));
        }
        if self.end < self.durable {
            let what = format!(
                "the records end at offset {}, but {} bytes of them were written",
                self.end / sector::BODY_BYTES as u64 * SECTOR_BYTES as u64,
                self.durable
            );
            return Err(StoreError::corrupt(&self.path, what));
        }
        Ok(self)
    }

    /// Checks that the segment begins with a head record that matches the end of the previous
    /// segment, and has no other head record.
    fn check_head(&self, record: &Record, before: Option<&Self>) -> Result<(), String> {
        match (self.end, record, before) {
            (0, Record::Head(head), Some(before)) if head.previous_bytes != before.end => {
                Err(format!("the previous segment ends at {} and is incomplete", before.end))
            }
            (0, Record::Head(_), _) => Ok(()),
            (0, _, _) | (_, Record::Head(_), _) => {
                Err("a head record is in the wrong position".into())
            }
            (_, _, _) => Ok(()),
        }
    }

    /// Continues after the last complete record. Anything later was never reported as durable.
    fn resume(self, buffer: &mut LogBuffer, file_bytes: u64) -> Result<Segment, StoreError> {
        let is_torn = self.stream[to_usize(self.end)..].iter().any(|byte| *byte != 0)
            || to_usize(self.written) > sector::bytes_for(to_usize(self.end));
        if is_torn {
            let path = self.path.display();
            tracing::warn!(%path, bytes = self.end, "incomplete write at the end of the log removed");
        }
        self.rewrite_tail().map_err(StoreError::io("write the end of", &self.path))?;
        buffer.enter_segment(
            self.number,
            self.file_bytes.max(file_bytes),
            Some(self.file.clone()),
            self.end,
        );
        let page = self.records_from_page_of(self.end).to_vec();
        Segment::new(self.number, self.file, file_bytes, self.end, page)
            .map_err(StoreError::io("open", &self.path))
    }

    /// Rewrites and syncs all records that may not be on disk.
    ///
    /// An fsync alone is not enough: after a failed fsync of an earlier process, the page cache may
    /// contain the records and consider them written.
    ///
    /// The rest of the segment is filled with zeros as far as it was written, so that old data
    /// cannot be mistaken for later records.
    fn rewrite_tail(&self) -> std::io::Result<()> {
        let at = self.durable / PAGE_BODY_BYTES as u64 * PAGE_BYTES as u64;
        let durable_bytes = u32::try_from(self.durable).map_err(std::io::Error::other)?;
        let position = u32::try_from(at / SECTOR_BYTES as u64).map_err(std::io::Error::other)?;
        let tail = self.records_from_page_of(self.durable);
        let written = to_usize(self.written.saturating_sub(at));
        let pages = sector::encode(self.number, position, durable_bytes, tail, written);
        self.file.write(&pages, at)?;
        self.file.sync_data()
    }

    /// Returns the records from the beginning of the page that contains offset `at`.
    fn records_from_page_of(&self, at: u64) -> &[u8] {
        let start = at / PAGE_BODY_BYTES as u64 * PAGE_BODY_BYTES as u64;
        &self.stream[to_usize(start)..to_usize(self.end)]
    }
}

/// Converts an offset in a segment. It fits into a `usize`, because the whole segment was read into
/// memory.
fn to_usize(bytes: u64) -> usize {
    usize::try_from(bytes).expect("the segment was read into memory")
}
