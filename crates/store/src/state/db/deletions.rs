//! Finds the ranges of keys that a memtable leaves without rows.
//!
//! Tasks mostly leave in the order of their numbers. One range tombstone then replaces thousands of
//! tombstones, and the files within its range can be dropped without being read.

use std::ops::{Range, RangeInclusive};

use rocksdb::{DB, ErrorKind, LiveFile, ReadOptions};

use super::key::{Key, KeyRanges};
use super::memtable::Memtable;
use super::settings::LAST_LEVEL;
use crate::state::keyspace::Keyspace;

/// Minimum number of rows for a range tombstone. Many small ones would slow down reads.
const RUN_ROWS_MIN: usize = 32;
/// Maximum number of older tombstones to read in the search for a row. If there are more, the file
/// is left to [`reclaim`](super::reclaim).
const TOMBSTONES_MAX: u64 = 4_096;

pub(super) struct Deletions {
    /// Ranges in which all rows are deleted.
    pub(super) ranges: KeyRanges,
    /// The parts of these ranges that consist of whole files. Each ends before its range does, so
    /// the file with the range tombstone never lies within it.
    pub(super) files: Vec<RangeInclusive<Key>>,
}

impl Deletions {
    /// Finds the deletions of a memtable. `files` must contain all earlier memtables. The
    /// `appended` ranges have no deletions.
    pub(super) fn find(
        table: &Memtable,
        appended: &KeyRanges,
        files: &DB,
    ) -> Result<Self, rocksdb::Error> {
        let runs = runs(table, appended);
        let mut emptied = Vec::new();

        for keys in
            files.live_files()?.iter().filter(|it| it.level == LAST_LEVEL).filter_map(keys_of)
        {
            if is_emptied(&whole(&keys), table, &runs, files)? {
                emptied.push(keys);
            }
        }
        let ranges: KeyRanges = runs.iter().cloned().chain(emptied.iter().map(whole)).collect();
        let neighbours =
            emptied.chunk_by(|one, next| ranges.around(one.start()) == ranges.around(next.start()));
        let join = |files: &[RangeInclusive<Key>]| {
            files[0].start().clone()..=files[files.len() - 1].end().clone()
        };
        Ok(Self { files: neighbours.map(join).collect(), ranges })
    }
}

/// Returns the long runs of deleted rows with consecutive numbers. No other key lies between them.
fn runs(table: &Memtable, appended: &KeyRanges) -> KeyRanges {
    let is_numbered = |key: &Key| Keyspace::of(&[key.tag()]).is_some_and(Keyspace::is_numbered);
    let deleted = table.outside(appended).filter(|(_, value)| value.is_none()).map(|(key, _)| key);
    let deleted: Vec<&Key> = deleted.collect();
    let runs = deleted.chunk_by(|key, next| next.has_number_after(key));
    let long = runs.filter(|run| run.len() >= RUN_ROWS_MIN && is_numbered(run[0]));
    long.map(|run| run[0].clone()..run[run.len() - 1].successor()).collect()
}

pub(super) fn whole(keys: &RangeInclusive<Key>) -> Range<Key> {
    keys.start().clone()..keys.end().successor()
}

pub(super) fn keys_of(file: &LiveFile) -> Option<RangeInclusive<Key>> {
    let (first, last) = file.start_key.as_ref().zip(file.end_key.as_ref())?;
    Some(Key::new(first)..=Key::new(last))
}

/// Returns true if the memtable deletes the last rows in a range.
fn is_emptied(
    keys: &Range<Key>,
    table: &Memtable,
    runs: &KeyRanges,
    files: &DB,
) -> Result<bool, rocksdb::Error> {
    let mut changes = table.range(keys.clone()).peekable();
    if changes.peek().is_none() || changes.any(|(_, value)| value.is_some()) {
        return Ok(false);
    }
    let mut reading = ReadOptions::default();
    reading.fill_cache(false);
    reading.set_iterate_range(keys.start.to_vec()..keys.end.to_vec());
    reading.set_max_skippable_internal_keys(TOMBSTONES_MAX);
    let mut stored = files.raw_iterator_opt(reading);
    stored.seek_to_first();
    while let Some(key) = stored.key().map(Key::new) {
        match runs.around(&key) {
            Some(run) => stored.seek(run.end.to_vec()),
            None if table.get(&key).is_some() => stored.next(),
            None => return Ok(false),
        }
    }
    match stored.status() {
        Err(error) if error.kind() == ErrorKind::Incomplete => Ok(false),
        status => status.map(|()| true),
    }
}
