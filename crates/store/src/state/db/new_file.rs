//! The files of a memtable have temporary names until RocksDB has added them to the database.

use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::{fs, io};

use crate::{StoreError, directory};

const PREFIX: &str = "flush-";

/// Returns the temporary name of a file, from its position among the files of a flush.
pub(super) fn path(database: &Path, position: usize) -> PathBuf {
    database.join(format!("{PREFIX}{position:02}"))
}

/// Returns the temporary names that a crash or a failed flush has left, in order.
fn leftovers(database: &Path) -> Result<Vec<PathBuf>, StoreError> {
    let names = directory::names(database)?.into_iter();
    Ok(names.filter(|name| name.starts_with(PREFIX)).map(|name| database.join(name)).collect())
}

/// Removes all temporary names. They may be links to files of the database, which the next flush
/// would overwrite.
pub(super) fn remove_leftovers(database: &Path) -> Result<(), StoreError> {
    remove(database, &leftovers(database)?)
}

fn remove(database: &Path, files: &[PathBuf]) -> Result<(), StoreError> {
    let removed: io::Result<()> = files.iter().try_for_each(fs::remove_file);
    removed.map_err(StoreError::io("clean up", database))
}

/// Calls `open`, unless that has already failed with `error`. If the database lacks a file, restores
/// those of a failed flush and tries again.
///
/// If the fsync of its manifest fails, RocksDB deletes its own links to the new files, although the
/// manifest may already name them. The manifest also contains the unique id of each file, so RocksDB
/// rejects a restored file that has the name of another one.
pub(super) fn open_or_restore<T>(
    database: &Path,
    error: Option<rocksdb::Error>,
    open: impl Fn() -> Result<T, rocksdb::Error>,
) -> Result<T, StoreError> {
    let mut error = match error.map_or_else(&open, Err) {
        Ok(opened) => return Ok(opened),
        Err(error) => error,
    };
    let leftovers = leftovers(database)?;
    // A crash in this function may have left links with wrong names.
    let links = links_to(database, &leftovers)?;
    if !links.is_empty() {
        remove(database, &links)?;
        error = match open() {
            Ok(opened) => return Ok(opened),
            Err(error) => error,
        };
    }
    let Some(missing) = missing_table(database, &error) else {
        return Err(StoreError::database("open", database)(error));
    };
    // The files of a flush get consecutive numbers, and the missing one can be any of them.
    for first in (0..leftovers.len()).filter_map(|position| missing.checked_sub(position)) {
        let tables: Vec<_> =
            (first..).take(leftovers.len()).map(|it| table(database, it)).collect();
        if tables.iter().any(|table| table.exists()) {
            continue;
        }
        for (leftover, table) in leftovers.iter().zip(&tables) {
            fs::hard_link(leftover, table).map_err(StoreError::io("restore", table))?;
        }
        directory::sync(database)?;
        match open() {
            Ok(opened) => {
                tracing::warn!(files = ?tables, "restored the files of a failed flush");
                return Ok(opened);
            }
            Err(rejection) => error = rejection,
        }
        remove(database, &tables)?;
    }
    Err(StoreError::database("open", database)(error))
}

fn table(database: &Path, number: usize) -> PathBuf {
    database.join(format!("{number:06}.sst"))
}

/// Returns the number of the table that an error names, if that table does not exist.
fn missing_table(database: &Path, error: &rocksdb::Error) -> Option<usize> {
    let mut words = error.as_ref().rsplit(['/', ':', ' ']);
    let number = words.find_map(|word| word.strip_suffix(".sst"))?.parse().ok()?;
    (!table(database, number).exists()).then_some(number)
}

/// Returns the tables that are hard links to one of `files`.
fn links_to(database: &Path, files: &[PathBuf]) -> Result<Vec<PathBuf>, StoreError> {
    let inode = |file: &PathBuf| file.symlink_metadata().ok().map(|metadata| metadata.ino());
    let inodes: Vec<_> = files.iter().filter_map(inode).collect();
    let names = directory::names(database)?.into_iter().filter(|name| name.ends_with(".sst"));
    let tables = names.map(|name| database.join(name));
    Ok(tables.filter(|table| inode(table).is_some_and(|inode| inodes.contains(&inode))).collect())
}
