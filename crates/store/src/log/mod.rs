//! The Raft log on disk. Changes are fsynced. All changes that arrive during an fsync share the
//! next one.
//!
//! - An entry whose callback reported success survives a crash and a power failure (G1).
//! - An incomplete write at the end of the last segment is removed when the log is opened. None of
//!   it was acknowledged.
//! - Any other damage is an error that names the file. The log is never shortened to repair it,
//!   because that could remove acknowledged entries (G10).
//! - After a failed write or fsync, every call fails (G10).
//!
//! [`buffer`] keeps recent entries and an index in memory, [`writer`] writes and fsyncs changes,
//! [`recovery`] reads the log when it is opened, and [`segments`] defines the files.
//! `docs/internals/decisions/0010-own-log.md` explains why Ferry has its own log.

pub(crate) mod blocking;
mod buffer;
mod entry_cache;
mod entry_index;
mod fsync_times;
mod poison;
mod recovery;
mod segments;
mod writer;

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

#[cfg(test)]
pub(crate) use self::segments::record::{KINDS, SegmentHeadRow, TruncatedRow};
#[cfg(test)]
pub(crate) use self::segments::segment_files::LastSegmentRow;

pub use self::fsync_times::FsyncTimes;

use self::buffer::LogBuffer;
use self::poison::Poison;
use self::segments::page_file::PAGE_BYTES;
use self::segments::segment_files::LastSegment;
use self::writer::{Shared, Writer};
use crate::directory::DirLock;
use crate::{LogEntry, LogId, StoreError, Vote};

#[derive(Clone, Copy, Debug)]
pub struct LogOptions {
    /// Maximum total size of the cached entries. Entries that are not on disk yet are always
    /// cached.
    pub cache_bytes: usize,
    /// Size of a segment file, rounded up to pages of 4 KiB. An entry that does not fit gets a
    /// larger segment. A purge removes whole segments only.
    pub segment_bytes: usize,
}

impl LogOptions {
    pub(super) fn file_bytes(self) -> u64 {
        self.segment_bytes.max(1).next_multiple_of(PAGE_BYTES) as u64
    }
}

impl Default for LogOptions {
    fn default() -> Self {
        Self { cache_bytes: 8 << 20, segment_bytes: 16 << 20 }
    }
}

/// State of a log, except its entries. It includes changes that are not on disk yet.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LogState {
    /// The last saved vote.
    pub vote: Option<Vote>,
    /// The last purged entry. All entries up to it are removed.
    pub purged: Option<LogId>,
    /// The last entry; the last purged one if the log is empty.
    pub last: Option<LogId>,
    /// The last entry known to be committed. It may be outdated.
    pub committed: Option<LogId>,
}

/// Callback that receives the result of a write after its fsync. It runs once, on the writer
/// thread, or never if the call that it was passed to fails. It must be quick, and must neither
/// call the log nor own it.
pub type Flushed = Box<dyn FnOnce(io::Result<()>) + Send>;

/// Handle to the log of a group. Cheap to clone.
///
/// A change is visible to readers when the call returns, and durable when its callback reports
/// success. If a call fails, its callback is dropped. Dropping the last handle waits for pending
/// writes.
#[derive(Clone)]
pub struct Log {
    shared: Arc<Shared>,
    // Fields drop in order: the writer stops before the lock is released.
    _writer: Arc<Writer>,
    _lock: Arc<DirLock>,
}

impl Log {
    /// Opens or creates the log in `dir`. Open it before the state of the group, so that a lost log
    /// is detected.
    ///
    /// # Errors
    /// - `Corrupt`: the data on disk is damaged.
    /// - `Io`: the directory cannot be used, or another process is using the log.
    pub fn open(dir: &Path, options: LogOptions) -> Result<Self, StoreError> {
        let lock = DirLock::acquire(dir)?.ok_or_else(|| {
            let error =
                io::Error::new(io::ErrorKind::WouldBlock, "another process is using the log");
            StoreError::io("lock", dir)(error)
        })?;
        let (buffer, segments) = recovery::open(dir, options)?;
        let shared = Arc::new(Shared::new(buffer, Poison::new(dir)));
        let writer = Arc::new(Writer::start(dir, shared.clone(), segments)?);
        Ok(Self { shared, _writer: writer, _lock: Arc::new(lock) })
    }

    /// Returns true if `dir` contains a log that was completely created.
    pub(crate) fn exists(dir: &Path) -> bool {
        LastSegment::new(dir).path().exists()
    }

    pub fn state(&self) -> LogState {
        self.shared.buffer().state()
    }

    /// Appends entries, which must follow the last one without a gap.
    ///
    /// # Errors
    /// The log has failed; stop the node.
    pub fn append(&self, entries: Vec<LogEntry>, done: Flushed) -> Result<(), StoreError> {
        self.change("append to", done, |buffer| {
            entries.into_iter().try_for_each(|entry| buffer.append(entry))
        })
    }

    /// Saves a vote, which must not be lower than the previous one.
    ///
    /// # Errors
    /// The log has failed; stop the node.
    pub fn save_vote(&self, vote: Vote, done: Flushed) -> Result<(), StoreError> {
        self.change("save a vote to", done, |buffer| {
            buffer.save_vote(vote);
            Ok(())
        })
    }

    /// Records that an entry is committed. The next change also writes this record to disk. Entries
    /// that are unknown or already recorded are ignored.
    ///
    /// # Errors
    /// The log has failed; stop the node.
    pub fn save_committed(&self, id: LogId) -> Result<(), StoreError> {
        self.shared.poison.guard("record the commit in", Ok(()))?;
        self.shared.buffer().save_committed(id);
        Ok(())
    }

    /// Removes the entries after `keep`, or all entries if it is `None`.
    ///
    /// # Errors
    /// The log has failed; stop the node.
    pub fn truncate_after(&self, keep: Option<LogId>, done: Flushed) -> Result<(), StoreError> {
        self.change("truncate", done, |buffer| {
            buffer.truncate_after(keep);
            Ok(())
        })
    }

    /// Removes the entries up to `upto`, which may be later than the last entry. The caller must
    /// have a snapshot that contains them.
    ///
    /// # Errors
    /// The log has failed; stop the node.
    pub fn purge(&self, upto: LogId, done: Flushed) -> Result<(), StoreError> {
        self.change("purge", done, |buffer| {
            buffer.purge(upto);
            Ok(())
        })
    }

    /// Reads the entries from `from` up to, but not including, `to_exclusive`. Omits purged
    /// entries. Stops when the total size reaches `bytes_max`, but returns at least one entry if
    /// there is any.
    ///
    /// # Errors
    /// - `Corrupt`: an entry is damaged.
    /// - `Io`: a file cannot be read, or the log has failed earlier.
    pub fn read(
        &self,
        from: u64,
        to_exclusive: u64,
        bytes_max: Option<usize>,
    ) -> Result<Vec<LogEntry>, StoreError> {
        let result = self.shared.read(from..to_exclusive, bytes_max);
        self.shared.poison.guard("read", result)
    }

    /// Returns true if the entries from this index on can be read without waiting for the disk.
    pub fn is_cached_from(&self, index: u64) -> bool {
        self.shared.buffer().is_cached_from(index)
    }

    /// Returns the total size of the segment files, excluding spare files.
    pub fn disk_bytes(&self) -> u64 {
        self.shared.buffer().disk_bytes()
    }

    /// Returns the entry up to which a purge frees space, if there is one.
    pub fn end_of_full_segments(&self) -> Option<u64> {
        self.shared.buffer().end_of_full_segments()
    }

    /// Determines if the files of purged segments are kept for reuse. If not, deletes them soon.
    pub fn keep_spares(&self, keep: bool) {
        if self.shared.keeps_spares.swap(keep, Ordering::Relaxed) && !keep {
            self.shared.buffer().when_durable(Box::new(drop));
            self.shared.wake_writer();
        }
    }

    /// Returns the duration of the last fsync that has ended.
    pub fn last_fsync(&self) -> Duration {
        self.shared.fsyncs.last()
    }

    /// Returns the time for which the disk has made no progress, or zero if nothing waits for it.
    pub fn disk_wait(&self) -> Duration {
        self.shared.buffer().unfinished_since().map_or(Duration::ZERO, |since| since.elapsed())
    }

    /// Returns the durations of the fsyncs of segments since the log was opened.
    pub fn fsync_times(&self) -> FsyncTimes {
        self.shared.fsyncs.times()
    }

    fn change(
        &self,
        operation: &'static str,
        done: Flushed,
        change: impl FnOnce(&mut LogBuffer) -> io::Result<()>,
    ) -> Result<(), StoreError> {
        self.shared.poison.guard(operation, Ok(()))?;
        let result = {
            let mut buffer = self.shared.buffer();
            change(&mut buffer).map(|()| buffer.when_durable(done))
        };
        self.shared.poison.guard(operation, result)?;
        self.shared.wake_writer();
        Ok(())
    }
}

#[cfg(test)]
mod fsync_tests;
#[cfg(test)]
mod fuzz_tests;
