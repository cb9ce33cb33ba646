use std::io;
use std::ops::Range;
use std::sync::Arc;

use bytes::{Buf, Bytes};

use super::page_file::{PAGE_BYTES, PageFile, Pages};
use super::sector::{self, BODY_BYTES, PAGE_BODY_BYTES, SECTOR_BYTES};

/// Size to which a small write is filled with zeros if it extends a file. Later writes overwrite
/// them and do not change the length of the file, which halves the time of an fsync. Larger steps
/// are not faster on average, but delay the write that causes them.
const FILL_BYTES: usize = 256 << 10;
/// For larger writes, the zeros would cost more than they save.
const SMALL_WRITE_BYTES_MAX: usize = FILL_BYTES / 4;

/// The segment that records are appended to.
pub(crate) struct Segment {
    number: u32,
    file: Arc<PageFile>,
    /// Current length of the file.
    filled: u64,
    /// Final length of the file.
    file_bytes: u64,
    /// Total length of the records.
    end: u64,
    /// Length of the records at the last fsync.
    durable: u64,
    /// Records since the beginning of the last page.
    page: Vec<u8>,
}

impl Segment {
    /// Continues a segment with `end` bytes of records, all of which are on disk. `page` contains
    /// the records since the beginning of the last page.
    pub(crate) fn new(
        number: u32,
        file: Arc<PageFile>,
        file_bytes: u64,
        end: u64,
        page: Vec<u8>,
    ) -> io::Result<Self> {
        let filled = file.bytes()?;
        Ok(Self { number, file, filled, file_bytes, end, durable: end, page })
    }

    pub(crate) fn number(&self) -> u32 {
        self.number
    }

    pub(crate) fn end(&self) -> u64 {
        self.end
    }

    pub(crate) fn append(&mut self, records: &[u8]) -> io::Result<()> {
        let page = (self.end - self.page.len() as u64) / PAGE_BODY_BYTES as u64;
        let at = page * PAGE_BYTES as u64;
        let (all, bytes) = (Buf::chain(&self.page[..], records), self.page.len() + records.len());
        let durable_bytes = u32::try_from(self.durable).map_err(io::Error::other)?;
        let position = u32::try_from(at / SECTOR_BYTES as u64).map_err(io::Error::other)?;
        let pages = sector::encode(self.number, position, durable_bytes, all, self.fill(at, bytes));
        self.file.write(&pages, at)?;
        self.filled = self.filled.max(at + pages.len() as u64);
        self.end += records.len() as u64;
        if bytes >= PAGE_BODY_BYTES {
            self.page.clear();
        }
        let new = bytes % PAGE_BODY_BYTES - self.page.len();
        self.page.extend_from_slice(&records[records.len() - new..]);
        Ok(())
    }

    /// Returns the size to which a write of records at offset `at` is filled with zeros.
    fn fill(&self, at: u64, record_bytes: usize) -> usize {
        let bytes = sector::bytes_for(record_bytes);
        if at + bytes as u64 <= self.filled || bytes > SMALL_WRITE_BYTES_MAX {
            return 0;
        }
        self.file_bytes.saturating_sub(at).min(FILL_BYTES as u64) as usize
    }

    pub(crate) fn fsync(&mut self) -> io::Result<()> {
        self.file.sync_data()?;
        self.durable = self.end;
        Ok(())
    }
}

/// Reads a range of a segment's records.
pub(crate) fn read(file: &PageFile, number: u32, range: Range<usize>) -> io::Result<Bytes> {
    let first = range.start / BODY_BYTES;
    let sectors = first * SECTOR_BYTES..sector::bytes_for(range.end);
    let at = sectors.start / PAGE_BYTES * PAGE_BYTES;
    let mut pages = Pages::zeroed(sectors.end - at);
    file.read(&mut pages, at as u64)?;
    let position = u32::try_from(first).map_err(io::Error::other)?;
    let records = sector::decode(number, position, &pages[sectors.start - at..sectors.end - at])?;
    let skipped = range.start % BODY_BYTES;
    Ok(Bytes::from(records).slice(skipped..skipped + range.len()))
}
