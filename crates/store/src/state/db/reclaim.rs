//! Frees the files in which a few live rows keep many dead ones.
//!
//! RocksDB compacts only when a level grows, and its manual compactions have no bound on the space
//! that they need. Ferry therefore flushes the live rows of such a file again, and drops the file
//! like an [emptied one](super::deletions). This needs room for these rows only.

use std::collections::BTreeMap;
use std::ops::Range;

use bytes::Bytes;
use lz4::block::{CompressionMode, compress};
use rocksdb::LiveFile;

use super::Db;
use super::deletions::{Deletions, keys_of, whole};
use super::flush::Flush;
use super::key::{Key, KeyRanges};
use super::memtable::Memtable;
use super::settings::{BLOCK_BYTES, FIRST_LEVEL_BYTES, LAST_LEVEL, LZ4_ACCELERATION};
use super::tables::Tables;
use crate::state::keyspace::{APPLIED_KEY, Keyspace};

/// Upper bound for the size of a row in a file, without its key and value.
pub(super) const ROW_BYTES: u64 = 16;
/// A file is replaced if at most this part of it is live. In a shortage, less gain is enough.
const LIVE_PERCENT: u64 = 60;
const LIVE_PERCENT_URGENT: u64 = 90;
/// Smaller gains are within the error of the estimate.
const GAIN_BYTES_MIN: u64 = 16 << 10;
/// Limits of a step, during which flushes wait.
const STEP_FILES: usize = 8;
const STEP_BYTES: u64 = 8 << 20;
/// Memory for the live rows of a file.
const LIVE_BYTES_MAX: u64 = 64 << 20;
/// Size of a row's part of the filter and the index.
const INDEX_BYTES: u64 = 2;
/// Number of deleted rows from which the size of all is estimated.
const SAMPLES: usize = 31;

/// The percentage of each file that is known to be live, by its name.
#[derive(Default)]
pub(super) struct LiveParts(BTreeMap<String, u64>);

impl LiveParts {
    /// Forgets the files in which a flush has changed rows, and adds those with its new rows.
    pub(super) fn update(&mut self, files: Vec<LiveFile>, table: &Memtable, appended: &KeyRanges) {
        let part = |file: LiveFile| {
            let keys = whole(&keys_of(&file)?);
            if appended.around(&keys.start).is_some_and(|new| keys.end <= new.end) {
                return Some((file.name, 100));
            }
            self.0.remove_entry(&file.name).filter(|_| table.range(keys).next().is_none())
        };
        self.0 = files.into_iter().filter_map(part).collect();
    }
}

/// The files that remain to be checked for dead rows.
pub struct Reclaim {
    /// The last one is next.
    files: Vec<LiveFile>,
    live_percent: u64,
}

impl Reclaim {
    pub fn is_finished(&self) -> bool {
        self.files.is_empty()
    }
}

#[derive(Clone, Copy, Default)]
pub(super) struct Live {
    rows: u64,
    /// Upper bound for their size in a file.
    pub(super) bytes: u64,
    memory_bytes: u64,
}

impl Live {
    /// Estimates the space that these rows take in a file with their range of keys.
    fn size_in(self, file: &LiveFile) -> u64 {
        // Only the last level has no other rows below it. After a start, most files report 0 entries.
        let entries = if file.level == LAST_LEVEL { file.num_entries } else { 0 };
        let compressed = (file.size as u64 * self.rows).checked_div(entries);
        compressed.map_or(self.bytes, |bytes| bytes.min(self.bytes))
    }
}

impl Tables {
    /// Estimates the size of the large rows that only the active memtable has deleted so far.
    pub(in crate::state) fn bytes_deleted_in_memory(&self) -> Result<u64, rocksdb::Error> {
        let mut bytes = 0;
        for tag in Keyspace::CONTENTS.map(|it| it as u8) {
            let memtables = self.lock();
            let rows = memtables.active.range(Key::new(&[tag])..Key::new(&[tag + 1]));
            let deleted: Vec<_> =
                rows.filter(|row| row.1.is_none()).map(|row| row.0.clone()).collect();
            drop(memtables);
            for keys in deleted.chunks(deleted.len() / SAMPLES + 1) {
                bytes +=
                    keys.len() * self.files.get_pinned(keys[0].to_vec())?.map_or(0, |it| it.len());
            }
        }
        Ok(bytes as u64)
    }

    pub(in crate::state) fn plan_reclaim(
        &self,
        is_urgent: bool,
    ) -> Result<Reclaim, rocksdb::Error> {
        let live_percent = if is_urgent { LIVE_PERCENT_URGENT } else { LIVE_PERCENT };
        let (known, mut files) = (self.lock_files(), self.files.live_files()?);
        // RocksDB cannot drop files of level 0.
        files.retain(|it| {
            it.level > 0
                && it.size as u64 > GAIN_BYTES_MIN
                && known.0.get(&it.name) < Some(&live_percent)
        });
        files.reverse();
        Ok(Reclaim { files, live_percent })
    }

    /// Checks the next files. Returns true if it has replaced any.
    pub(in crate::state) fn reclaim(&self, plan: &mut Reclaim) -> Result<bool, rocksdb::Error> {
        self.change_files(|known| {
            let (mut rows, mut dropped, mut read) = (Memtable::default(), Vec::new(), 0);
            let (current, room, mut taken) = (self.files.live_files()?, self.room() / 4 * 3, 0);
            let upper_bytes = self.upper_bytes(&current);
            while dropped.len() < STEP_FILES
                && read < STEP_BYTES
                && let Some(file) = plan.files.pop()
            {
                let exists = current.iter().any(|it| it.name == file.name && it.size == file.size);
                let Some(keys) = keys_of(&file).filter(|_| exists) else { continue };
                let size = file.size as u64;
                let size_max = (size * plan.live_percent / 100).min(size - GAIN_BYTES_MIN);
                let mut live = Live::default();
                let is_sparse = self.scan(&whole(&keys), |so_far, _, _| {
                    live = so_far;
                    live.size_in(&file) <= size_max && live.memory_bytes <= LIVE_BYTES_MAX
                })?;
                read += live.memory_bytes;
                // A small gain is not worth compactions that need more room than usual.
                let is_worthwhile = live.size_in(&file) <= size * LIVE_PERCENT / 100
                    || upper_bytes + taken <= FIRST_LEVEL_BYTES;
                if !is_sparse {
                    known.0.insert(file.name, plan.live_percent);
                } else if is_worthwhile && taken + live.bytes < room {
                    taken += live.bytes;
                    self.scan(&whole(&keys), |_, key, value| {
                        rows.put(key, Bytes::copy_from_slice(value));
                        true
                    })?;
                    dropped.push(keys);
                }
            }
            if dropped.is_empty() {
                return Ok(false);
            }
            // `merge_new_files` finds new files by this row.
            self.files
                .get(APPLIED_KEY)?
                .into_iter()
                .for_each(|it| rows.put(&APPLIED_KEY, it.into()));
            let deletions =
                Deletions { ranges: dropped.iter().map(whole).collect(), files: dropped };
            let replace = || Flush::new(self).replace(&rows, &deletions).map(|()| true);
            self.write_beside_compactions(taken, replace).unwrap_or(Ok(false))
        })
    }

    /// Passes the live rows of the files to `take`, with their sum so far. Returns false as soon
    /// as `take` does.
    pub(super) fn scan(
        &self,
        keys: &Range<Key>,
        mut take: impl FnMut(Live, &[u8], &[u8]) -> bool,
    ) -> Result<bool, rocksdb::Error> {
        let mut reading = Db::scan_options();
        reading.set_iterate_range(keys.start.to_vec()..keys.end.to_vec());
        let (mut rows, mut live) = (self.files.raw_iterator_opt(reading), Live::default());
        let (mut block, mut compressed) = (Vec::new(), 0);
        rows.seek_to_first();
        while let Some((key, value)) = rows.item() {
            live.rows += 1;
            [key, &[0; ROW_BYTES as usize], value].into_iter().for_each(|it| block.extend(it));
            if block.len() >= BLOCK_BYTES {
                compressed += compressed_bytes(&block);
                block.clear();
            }
            live.bytes = compressed + block.len() as u64 + INDEX_BYTES * live.rows;
            live.memory_bytes += ROW_BYTES + (key.len() + value.len()) as u64;
            if !take(live, key, value) {
                return Ok(false);
            }
            rows.next();
        }
        rows.status().map(|()| true)
    }
}

fn compressed_bytes(block: &[u8]) -> u64 {
    let compressed = compress(block, Some(CompressionMode::FAST(LZ4_ACCELERATION)), false);
    // RocksDB stores a block as it is unless that saves an eighth.
    compressed.map_or(block.len(), |it| block.len().min(it.len() * 8 / 7)) as u64
}

#[cfg(test)]
mod tests;
