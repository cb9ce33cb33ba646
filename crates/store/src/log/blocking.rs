//! Reads, changes and copies a log that no node uses.

use std::io;
use std::path::Path;
use std::sync::mpsc;

use super::segments::segment_files::{LastSegment, SPARE};
use crate::{Flushed, Log, LogEntry, StoreError, directory};

/// Total size of the entries that are in memory at once.
const BATCH_BYTES: usize = 4 << 20;

/// Reads all entries of a log.
pub(crate) fn batches(log: &Log) -> impl Iterator<Item = Result<Vec<LogEntry>, StoreError>> {
    let mut next = log.state().purged.map_or(0, |purged| purged.index.get() + 1);
    std::iter::from_fn(move || match log.read(next, u64::MAX, Some(BATCH_BYTES)) {
        Ok(entries) => {
            next = entries.last()?.id.index.get() + 1;
            Some(Ok(entries))
        }
        Err(error) => Some(Err(error)),
    })
}

/// Changes a log, and waits until the change is on disk.
pub(crate) fn durably(
    log_dir: &Path,
    change: impl FnOnce(Flushed) -> Result<(), StoreError>,
) -> Result<(), StoreError> {
    let (done, flushed) = mpsc::channel();
    change(Box::new(move |result| drop(done.send(result))))?;
    let result = flushed.recv().unwrap_or_else(|error| Err(io::Error::other(error)));
    result.map_err(StoreError::io("write to", log_dir))
}

/// Copies a log without writing to it. Spare files are left out.
pub(crate) fn copy(from: &Path, to: &Path) -> Result<(), StoreError> {
    let copy = |from: &Path, to: &Path| {
        directory::copy_file(from, to).map_err(StoreError::io("copy", from))
    };
    let (segments, copies) = (from.join("segments"), to.join("segments"));
    directory::create(&copies)?;
    for name in directory::names(&segments)?.iter().filter(|name| !name.starts_with(SPARE)) {
        copy(&segments.join(name), &copies.join(name))?;
    }
    copy(LastSegment::new(from).path(), LastSegment::new(to).path())
}
