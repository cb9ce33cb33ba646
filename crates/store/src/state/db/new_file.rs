//! The file of a memtable has a temporary name until RocksDB has added it to the database.

use std::path::{Path, PathBuf};
use std::{fs, io};

use crate::{StoreError, directory};

const PREFIX: &str = "flush-";

pub(super) fn path(database: &Path, number: usize) -> PathBuf {
    database.join(format!("{PREFIX}{number}"))
}

/// Returns the temporary names that a crash or a failed flush has left.
fn leftovers(database: &Path) -> Result<Vec<PathBuf>, StoreError> {
    let names = directory::names(database)?.into_iter();
    Ok(names.filter(|name| name.starts_with(PREFIX)).map(|name| database.join(name)).collect())
}

/// Removes all temporary names. They may be links to files of the database, which the next flush
/// would overwrite.
pub(super) fn remove_leftovers(database: &Path) -> Result<(), StoreError> {
    let removed: io::Result<()> = leftovers(database)?.iter().try_for_each(fs::remove_file);
    removed.map_err(StoreError::io("clean up", database))
}

/// Calls `open`, unless that has already failed with `error`. If the database lacks a file, restores
/// that of a failed flush and tries again.
///
/// If the fsync of its manifest fails, RocksDB deletes its own link to the new file, although the
/// manifest may already name it. The manifest also contains the unique id of each file, so RocksDB
/// rejects the restored file if another one is missing.
pub(super) fn open_or_restore<T>(
    database: &Path,
    error: Option<rocksdb::Error>,
    open: impl Fn() -> Result<T, rocksdb::Error>,
) -> Result<T, StoreError> {
    let error = match error.map_or_else(&open, Err) {
        Ok(opened) => return Ok(opened),
        Err(error) => error,
    };
    let name = error.as_ref().split(['/', ':', ' ']).rfind(|word| word.ends_with(".sst"));
    let missing = name.map(|name| database.join(name)).filter(|file| !file.exists());
    let (Some(missing), [leftover]) = (missing, &leftovers(database)?[..]) else {
        return Err(StoreError::database("open", database)(error));
    };
    tracing::warn!(file = %missing.display(), "restoring the file of a failed flush");
    fs::hard_link(leftover, &missing).map_err(StoreError::io("restore", &missing))?;
    directory::sync(database)?;
    open().or_else(|error| {
        fs::remove_file(&missing).map_err(StoreError::io("clean up", database))?;
        Err(StoreError::database("open", database)(error))
    })
}
