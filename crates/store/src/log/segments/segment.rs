use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::sync::Arc;

use super::sector::{self, BODY_BYTES, PAGE_BODY_BYTES, PAGE_BYTES, SECTOR_BYTES};

/// Number of zero bytes by which a new file grows at a time. Later writes overwrite them and do not
/// change the length of the file, which halves the time of an fsync. Larger steps are not faster on
/// average, but delay the write that causes them by several milliseconds.
const FILL_BYTES: u64 = 64 << 10;

/// The segment that records are appended to.
pub(crate) struct Segment {
    number: u32,
    file: Arc<File>,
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
        file: Arc<File>,
        file_bytes: u64,
        end: u64,
        page: Vec<u8>,
    ) -> io::Result<Self> {
        let filled = file.metadata()?.len();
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
        self.page.extend_from_slice(records);
        let durable_bytes = u32::try_from(self.durable).map_err(io::Error::other)?;
        let position = u32::try_from(at / SECTOR_BYTES as u64).map_err(io::Error::other)?;
        let pages = sector::encode(self.number, position, durable_bytes, &self.page);
        self.preallocate(at + pages.len() as u64)?;
        self.file.write_all_at(&pages, at)?;
        self.end += records.len() as u64;
        let full = self.page.len() / PAGE_BODY_BYTES * PAGE_BODY_BYTES;
        // `split_off` allocates a new vector, which releases the memory of a large write.
        self.page = self.page.split_off(full);
        Ok(())
    }

    /// Extends the file if it is shorter than `needed`.
    fn preallocate(&mut self, needed: u64) -> io::Result<()> {
        if needed <= self.filled {
            return Ok(());
        }
        self.filled = needed.next_multiple_of(FILL_BYTES).min(self.file_bytes).max(needed);
        // Writes one page at a time. For larger writes, Linux would use large folios, and later
        // count a whole folio as written even if only one of its pages has changed.
        for at in (needed..self.filled).step_by(PAGE_BYTES) {
            self.file.write_all_at(&[0; PAGE_BYTES], at)?;
        }
        Ok(())
    }

    pub(crate) fn fsync(&mut self) -> io::Result<()> {
        self.file.sync_data()?;
        self.durable = self.end;
        Ok(())
    }
}

/// Reads `bytes` bytes of a segment's records from offset `at`.
pub(crate) fn read(file: &File, number: u32, at: u64, bytes: usize) -> io::Result<Vec<u8>> {
    let body = BODY_BYTES as u64;
    let first = at / body;
    let sectors = (at + bytes as u64).div_ceil(body) - first;
    let mut found = vec![0; usize::try_from(sectors).map_err(io::Error::other)? * SECTOR_BYTES];
    file.read_exact_at(&mut found, first * SECTOR_BYTES as u64)?;
    let position = u32::try_from(first).map_err(io::Error::other)?;
    let mut records = sector::decode(number, position, &found)?;
    let skipped = usize::try_from(at - first * body).map_err(io::Error::other)?;
    records.drain(..skipped);
    records.truncate(bytes);
    Ok(records)
}
