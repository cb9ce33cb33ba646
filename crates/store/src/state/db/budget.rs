//! Keeps flushes and compactions within the free space of the disk.

use std::sync::atomic::Ordering::Relaxed;

use rocksdb::properties::{BASE_LEVEL, LIVE_SST_FILES_SIZE, NUM_RUNNING_COMPACTIONS};
use rocksdb::{BottommostLevelCompaction, CompactOptions, LiveFile};

use super::key::Key;
use super::reclaim::ROW_BYTES;
use super::settings::{COMPACTION_BYTES, FILES_PER_COMPACTION, LAST_LEVEL};
use super::tables::Tables;
use crate::directory;
use crate::state::keyspace::APPLIED_KEY;

/// Space that background work leaves to the log and to small files.
const MARGIN_BYTES: u64 = 384 << 10;
/// Space for the writes that happen until the next measurement can pause the compactions.
const COMPACTION_MARGIN_BYTES: u64 = 8 << 20;
/// A larger compaction is rare, and waits for room instead of stopping requests.
const PROMISED_BYTES_MAX: u64 = 256 << 20;
/// With this much room, the promise is not worth a listing of all files.
const PLENTY_BYTES: u64 = 8 << 30;
/// A smaller file is not worth an early compaction.
const MERGED_BYTES_MIN: usize = 1 << 20;

impl Tables {
    pub(in crate::state) fn file_bytes(&self) -> u64 {
        self.files.property_int_value(LIVE_SST_FILES_SIZE).ok().flatten().unwrap_or(0)
    }

    /// Returns the space that is promised to flushes, and to the next compaction.
    pub(in crate::state) fn promised_bytes(&self) -> u64 {
        let compaction = if self.room() < PLENTY_BYTES { self.largest_compaction() } else { 0 };
        self.unflushed_bytes() + compaction.min(PROMISED_BYTES_MAX)
    }

    /// Returns the space that remains after all flushes. A disk that cannot be measured has plenty.
    pub(in crate::state) fn room(&self) -> u64 {
        let free = directory::free_bytes(&self.path).unwrap_or(u64::MAX);
        free.saturating_sub(self.unflushed_bytes() + MARGIN_BYTES)
    }

    fn unflushed_bytes(&self) -> u64 {
        let memtables = self.lock();
        memtables.active.file_bytes() + memtables.full.iter().map(|it| it.file_bytes()).sum::<u64>()
    }

    /// Lets RocksDB start compactions only while there is room for the largest.
    /// Returns true if they are paused.
    pub(in crate::state) fn regulate_compactions(&self) -> bool {
        let mut is_paused =
            self.are_compactions_paused.lock().expect("nothing panics while holding the lock");
        let room = self.room().saturating_sub(COMPACTION_MARGIN_BYTES);
        // The next compaction follows a running one at once, whose input the snapshot may keep.
        let compactions = if self.is_compacting() { 2 } else { 1 };
        let pause = room < self.file_bytes()
            && (self.is_merging.load(Relaxed) || room < self.largest_compaction() * compactions);
        if std::mem::replace(&mut *is_paused, pause) != pause {
            // Takes effect even if a full disk refuses the file with the options.
            let _ = self.files.set_options(&[("disable_auto_compactions", &pause.to_string())]);
        }
        pause
    }

    /// Returns the size of the files that the next compaction can read.
    fn largest_compaction(&self) -> u64 {
        let (files, first) = (self.files.live_files().unwrap_or_default(), self.first_level());
        let upper = files.iter().filter(|file| (1..LAST_LEVEL).contains(&file.level));
        upper
            .map(|it| with_next_level(it, &files))
            .fold(bytes(files.iter().filter(|it| it.level <= first)), u64::max)
    }

    fn is_compacting(&self) -> bool {
        self.files.property_int_value(NUM_RUNNING_COMPACTIONS).ok().flatten().unwrap_or(0) > 0
    }

    /// Returns the size of the new files and of the level into which they are merged, unless that is the last.
    pub(super) fn upper_bytes(&self, files: &[LiveFile]) -> u64 {
        let first = self.first_level().min(LAST_LEVEL - 1);
        bytes(files.iter().filter(|file| file.level <= first))
    }

    /// Returns the level into which new files are merged.
    fn first_level(&self) -> i32 {
        let level = self.files.property_int_value(BASE_LEVEL).ok().flatten();
        level.and_then(|level| level.try_into().ok()).unwrap_or(LAST_LEVEL)
    }

    /// Merges the new files now if that is urgent, or if RocksDB's own compactions are paused.
    /// Nothing else frees their dead rows. Does nothing if the result might not fit.
    pub(in crate::state) fn merge_new_files(&self, is_urgent: bool) -> Result<(), rocksdb::Error> {
        let (files, first) = (self.files.live_files()?, self.first_level());
        let new_files = files.iter().filter(|file| file.level == 0).count();
        let is_due = new_files >= FILES_PER_COMPACTION.into() && self.regulate_compactions();
        if new_files == 0 || !(is_urgent || is_due) {
            return Ok(());
        }
        // Each flush writes this key. On lower levels it has a file of its own, so the compaction
        // leaves the other files there alone.
        let key = Some(APPLIED_KEY.as_slice());
        let inputs = files.iter().filter(|it| it.level <= first || it.start_key.as_deref() <= key);
        // After a start, most files report no counts.
        let tombstones = |it: &LiveFile| match it.num_entries {
            0 if it.level < LAST_LEVEL => it.size as u64,
            _ => it.num_deletions * ROW_BYTES,
        };
        let (room, tombstones) = (self.room(), inputs.clone().map(tombstones).sum::<u64>());
        let live_rows_fit = || {
            self.scan(&(Key::ALL.start..Key::new(&[u8::MAX])), |live, _, _| {
                live.bytes + tombstones < room
            })
        };
        if bytes(inputs) <= room || (room > 0 && live_rows_fit()?) {
            self.compact(key, room);
        }
        Ok(())
    }

    /// Merges a file into the levels below, which may have older versions of its rows.
    pub(in crate::state) fn merge_upper_file(&self) -> Result<(), rocksdb::Error> {
        let files = self.files.live_files()?;
        // Their merge would cut the first level into other files, whose cost is not known yet.
        if files.iter().any(|it| it.level == 0) {
            return Ok(());
        }
        let room = self.room();
        let fits = |file: &&LiveFile| {
            let path = files.iter().filter(|it| {
                (1..LAST_LEVEL).contains(&it.level)
                    && it.start_key <= file.start_key
                    && file.start_key <= it.end_key
            });
            // The links of the snapshot keep the input of each level until all are merged.
            path.map(|it| with_next_level(it, &files)).sum::<u64>() < room
        };
        let mut upper = files
            .iter()
            .filter(|it| (1..LAST_LEVEL).contains(&it.level) && it.size >= MERGED_BYTES_MIN);
        if let Some(file) = upper.rfind(fits) {
            self.compact(file.start_key.as_deref(), room);
        }
        Ok(())
    }

    /// Moves the files with a key down, level by level. Leaves this to the next round if one of
    /// RocksDB's own compactions takes the room that the caller has counted on.
    fn compact(&self, key: Option<&[u8]>, room: u64) {
        self.compactions.set_urgent(true);
        self.without_new_compactions(|is_one_running| {
            if !is_one_running && room.saturating_sub(COMPACTION_MARGIN_BYTES) <= self.room() {
                let mut options = CompactOptions::default();
                options.set_bottommost_level_compaction(BottommostLevelCompaction::Skip);
                self.files.compact_range_opt(key, key, &options);
            }
        });
    }

    /// Writes files of this size, unless a running compaction may need their room. Such a compaction
    /// also keeps the files that are dropped meanwhile.
    pub(super) fn write_beside_compactions<T>(
        &self,
        bytes: u64,
        write: impl FnOnce() -> T,
    ) -> Option<T> {
        self.without_new_compactions(|is_one_running| {
            let fits =
                || bytes + self.largest_compaction() + COMPACTION_MARGIN_BYTES <= self.room();
            (!is_one_running || fits()).then(write)
        })
    }

    /// On a small disk, keeps RocksDB from starting a compaction until the next measurement after `work`.
    fn without_new_compactions<T>(&self, work: impl FnOnce(bool) -> T) -> T {
        self.is_merging.store(true, Relaxed);
        self.regulate_compactions();
        let result = work(self.is_compacting());
        self.is_merging.store(false, Relaxed);
        result
    }
}

/// Returns the size of the files that a compaction of this one reads.
fn with_next_level(upper: &LiveFile, files: &[LiveFile]) -> u64 {
    let below = overlapping(files, upper.level + 1, std::slice::from_ref(upper));
    // RocksDB adds the other files above those, up to twice its limit.
    let expanded = bytes(below.iter().chain(overlapping(files, upper.level, below)));
    bytes(below.iter().chain([upper])).max(expanded.min(2 * COMPACTION_BYTES))
}

/// Returns the files of a level within the keys of others. RocksDB lists files by level and key.
fn overlapping<'a>(files: &'a [LiveFile], level: i32, others: &[LiveFile]) -> &'a [LiveFile] {
    let Some((first, last)) = others.first().zip(others.last()) else { return &[] };
    let rest =
        &files[files.partition_point(|it| (it.level, &it.end_key) < (level, &first.start_key))..];
    &rest[..rest.partition_point(|it| (it.level, &it.start_key) <= (level, &last.end_key))]
}

fn bytes<'a>(files: impl Iterator<Item = &'a LiveFile>) -> u64 {
    files.map(|file| file.size as u64).sum()
}
