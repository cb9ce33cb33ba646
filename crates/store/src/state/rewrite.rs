//! Copies a state that is not open, for migrations and for commands that must not change it.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};

use ferry_core::row::CountersRow;

use super::db::Db;
use super::keyspace::{COUNTERS_KEY, Keyspace};
use super::layout::{CurrentRow, Layout};
use super::{Snapshot, StateOptions, load};
use crate::{StoreError, directory};

/// Returns the new value of a row, or a description of the damage in the old one.
type Translate = fn(&[u8]) -> Result<Vec<u8>, String>;

/// Returns the format level of a group's state; `None` if it contains no commands.
pub(crate) fn stored_level(group: &Path) -> Result<Option<u32>, StoreError> {
    let Some(path) = current_state(group)? else { return Ok(None) };
    let db = Db::open(&path, StateOptions::default())?;
    let level = |row| db.decode(&COUNTERS_KEY, row).map(|row: CountersRow| row.level);
    db.get(&COUNTERS_KEY)?.as_deref().map(level).transpose()
}

/// Creates a durable copy of a group's state, without its snapshot, and translates the rows of some
/// keyspaces. The two states share their tables, so other rows need neither time nor space.
pub(crate) fn copy(
    from_group: &Path,
    to_group: &Path,
    translations: &[(Keyspace, Translate)],
) -> Result<(), StoreError> {
    let Some(from) = current_state(from_group)? else { return Ok(()) };
    let layout = Layout::open(to_group)?;
    let number = layout.next_number();
    let to = layout.state(number);
    copy_files(&from, &to)?;
    let (old, new) = (Db::open_read_only(&from)?, Db::open(&to, StateOptions::default())?);
    for (keyspace, translate) in translations {
        load::scan(&old, *keyspace, |key, value| {
            let damaged = |what| StoreError::corrupt(&from, format!("the row {key:02x?}: {what}"));
            let value = translate(value).map_err(damaged)?;
            new.write(|table| table.put(key, value.into()))
        })?;
    }
    new.flush()?;
    layout.write_current(CurrentRow { state: number, snapshot: None })
}

/// Creates a temporary copy of a group's state, without its snapshot and without writing to the
/// group. The tables of the copy are symbolic links, so they need no space on any file system.
pub(crate) fn borrow(from_group: &Path, to_group: &Path) -> Result<(), StoreError> {
    let original = Layout::unchanged(from_group);
    let missing = || StoreError::corrupt(&original.current_path(), "the file is missing");
    let row = original.read_current()?.ok_or_else(missing)?;
    let (from, layout) = (super::existing_state(&original, row)?, Layout::open(to_group)?);
    let to = layout.state(row.state);
    directory::create(&to)?;
    for name in directory::names(&from)? {
        let (from, to) = (from.join(&name), to.join(&name));
        let made = match name.ends_with(".sst") {
            true => symlink(&from, &to),
            false => directory::copy_file(&from, &to),
        };
        made.map_err(StoreError::io("copy", &from))?;
    }
    layout.write_current(CurrentRow { snapshot: None, ..row })
}

/// Verifies the checksums of a group's snapshot, if it has one.
pub(crate) fn verify_snapshot(group: &Path) -> Result<(), StoreError> {
    let layout = Layout::unchanged(group);
    let Some(number) = layout.read_current()?.and_then(|row| row.snapshot) else { return Ok(()) };
    let snapshot = Snapshot::open_existing(number, layout.snapshot(number))?;
    for file in snapshot.files() {
        let mut reader = snapshot.open(&file.name)?;
        while !reader.read(1 << 20)?.is_empty() {}
    }
    Ok(())
}

/// Returns the directory of the valid state; `None` if the group has none yet.
fn current_state(group: &Path) -> Result<Option<PathBuf>, StoreError> {
    let layout = Layout::open(group)?;
    match layout.read_current()? {
        Some(row) => super::existing_state(&layout, row).map(Some),
        None => super::check_unused(&layout).map(|()| None),
    }
}

fn copy_files(from: &Path, to: &Path) -> Result<(), StoreError> {
    directory::create(to)?;
    for name in directory::names(from)? {
        let (from, to) = (from.join(&name), to.join(&name));
        let copy = || -> io::Result<()> {
            // RocksDB never changes a table.
            if !name.ends_with(".sst") || fs::hard_link(&from, &to).is_err() {
                fs::copy(&from, &to)?;
            }
            File::open(&to)?.sync_all()
        };
        copy().map_err(StoreError::io("copy", &from))?;
    }
    directory::sync(to)
}
