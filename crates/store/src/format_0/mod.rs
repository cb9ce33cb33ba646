//! Migrates data of format 0, which the first release wrote.
//!
//! The files, keys and records are the same as today, but some [`messages`] differ. The migration
//! builds a second directory for the group, with a translated state, a snapshot of it and a
//! translated log. It then exchanges the two directories in one step. Before that step the old data
//! is valid, and after it the new data. The next start deletes the other directory in either case.
//!
//! Nodes stop at different entries, so the entries that one node has applied with the old binary
//! are applied by another with this one. Translated entries keep their level 0, at which the state
//! machine behaves as the old one did (see [`ferry_core::Feature`]). Both reach the same state.

mod fields;
mod messages;
mod switch;

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::time::Instant;

use crate::log::blocking::{batches, durably};
use crate::state::rewrite;
use crate::{Log, LogEntry, LogOptions, Payload, State, StateOptions, StoreError, directory};

/// An empty file in every group that is known not to have format 0. The content of the group cannot
/// show this, because translated rows and entries also have level 0.
const MARK: &str = "format-1";

/// Migrates the directory of a group if it has format 0. Call this before the log and the state are
/// opened, while the data directory is locked.
///
/// # Errors
/// The old data is damaged, or the disk has failed or is full. Nothing is lost.
pub fn migrate(group_dir: &Path) -> Result<(), StoreError> {
    directory::create(group_dir)?;
    // The group may be a link to another disk.
    let group = fs::canonicalize(group_dir).map_err(StoreError::io("find", group_dir))?;
    let other = switch::other_dir(&group);
    if other.exists() {
        switch::remove_other(&group)?;
    }
    if group.join(MARK).try_exists().map_err(StoreError::io("read", &group))? {
        return Ok(());
    }
    if !has_format_0(&group)? {
        return mark(&group);
    }
    switch::check(&group)?;
    let start = Instant::now();
    tracing::info!(path = %group.display(), "migrating data of format 0");
    let migrated = translate(&group, &other).and_then(|()| switch::exchange(&group));
    if let Err(error) = migrated {
        // Frees the space, in case the disk is full. If this fails, the next start does it.
        let _ = directory::remove(&other);
        return Err(explain(group, error));
    }
    switch::remove_other(&group)?;
    tracing::info!(elapsed_ms = start.elapsed().as_millis(), "data of format 0 migrated");
    Ok(())
}

/// Migrates a copy of the state and the log of a group, if the original has format 0.
pub(crate) fn migrate_copy(original: &Path, copy: &Path) -> Result<(), StoreError> {
    if original.join(MARK).exists() { Ok(()) } else { migrate(copy) }
}

/// Replaces the usual advice for damaged data. If no node can migrate, removing them loses it all.
fn explain(group: PathBuf, error: StoreError) -> StoreError {
    let StoreError::Corrupt { path, what } = error else { return error };
    let advice = "keep this directory, and replace the node only after a majority has migrated";
    StoreError::Migration { path: group, what: format!("{}: {what}; {advice}", path.display()) }
}

/// Looks at the level of the state or, if the state is empty, at that of the first commands.
fn has_format_0(group: &Path) -> Result<bool, StoreError> {
    if !Log::exists(&group.join("log")) {
        return Ok(false);
    }
    if let Some(level) = rewrite::stored_level(group)? {
        return Ok(level == 0);
    }
    let log = Log::open(&group.join("log"), LogOptions::default())?;
    for entries in batches(&log) {
        for entry in entries? {
            if let Payload::Commands(commands) = entry.payload {
                return Ok(messages::is_old(&commands));
            }
        }
    }
    Ok(false)
}

/// Creates the directory `new` with the content of `old`, and makes it durable.
fn translate(old: &Path, new: &Path) -> Result<(), StoreError> {
    translate_log(&old.join("log"), &new.join("log"))?;
    rewrite::copy(old, new, &messages::ROWS)?;
    // Loading the state checks the translated rows while the old ones still exist.
    let opened = State::open(new, StateOptions::default())?;
    if opened.applied.is_some() {
        opened.state.snapshot()?;
    }
    drop(opened);
    mark(new)
}

/// Copies the vote and all entries. Other nodes may need the entries that this one has applied.
fn translate_log(old_dir: &Path, new_dir: &Path) -> Result<(), StoreError> {
    let old = Log::open(old_dir, LogOptions::default())?;
    let new = Log::open(new_dir, LogOptions::default())?;
    let state = old.state();
    if let Some(purged) = state.purged {
        durably(new_dir, |done| new.purge(purged, done))?;
    }
    for entries in batches(&old) {
        let mut entries = entries?;
        for LogEntry { id, payload } in &mut entries {
            // A node of level 1 that was started on this directory may have added entries.
            if let Payload::Commands(commands) = payload
                && messages::is_old(commands)
            {
                let damaged = |what| StoreError::corrupt(old_dir, format!("entry {id}: {what}"));
                *commands = messages::entry(commands).map_err(damaged)?;
            }
        }
        durably(new_dir, |done| new.append(entries, done))?;
    }
    if let Some(committed) = state.committed {
        new.save_committed(committed)?;
    }
    state.vote.map_or(Ok(()), |vote| durably(new_dir, |done| new.save_vote(vote, done)))
}

fn mark(group: &Path) -> Result<(), StoreError> {
    let path = group.join(MARK);
    File::create(&path)
        .and_then(|file| file.sync_all())
        .map_err(StoreError::io("create", &path))?;
    directory::sync(group)
}
