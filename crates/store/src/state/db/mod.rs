//! A RocksDB database with Ferry's own memtables in front of it.
//!
//! Commits change the active [`memtable`] and do not call RocksDB. When the memtable is full, a
//! thread writes it to files and adds them to the database ([`tables`], [`flush`]). Reads [`merge`] the
//! memtables and the files. `docs/internals/decisions/0004-state-on-rocksdb.md` explains the reasons.

mod budget;
mod deletions;
mod flush;
mod key;
mod limit;
mod memtable;
mod merge;
mod new_file;
mod pacer;
mod reclaim;
mod settings;
mod sorted_rows;
mod tables;

use std::path::Path;
use std::sync::Arc;
use std::thread::{self, JoinHandle};

use bytes::Bytes;
use prost::Message;
use rocksdb::{DB, DBRawIterator, Direction, LiveFile, Options, ReadOptions};

use self::key::Key;
use self::limit::Limit;
use self::memtable::HighestKeys;
pub(super) use self::memtable::Memtable;
pub(super) use self::merge::Row;
use self::merge::{Merge, TableRow};
use self::pacer::Pacer;
pub use self::reclaim::Reclaim;
pub(super) use self::settings::new_file as file_settings;
use self::tables::Tables;
use super::StateOptions;
use super::keyspace::Keyspace;
use crate::StoreError;
use crate::directory::{self, OwnedDir};

/// A database in its own directory. The directory is never reused for another database.
pub(super) struct Db {
    tables: Arc<Tables>,
    memtable_bytes: usize,
    /// `None` if the database is read-only.
    flush_thread: Option<JoinHandle<()>>,
    /// Dropped after the database is closed.
    directory: OwnedDir,
}

/// The files that RocksDB checks when it opens a database.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Check {
    /// Up to 16, because the number of open files is limited.
    SomeFiles,
    AllFiles,
}

impl Db {
    /// Creates an empty database. Fails if the directory already contains one.
    pub(super) fn create(path: &Path, options: StateOptions) -> Result<Self, StoreError> {
        let db = Self::new(path, options, Check::SomeFiles, |mut settings| {
            settings.create_if_missing(true);
            settings.set_error_if_exists(true);
            DB::open(&settings, path)
        });
        db.map_err(StoreError::database("create", path))?.into_writable()
    }

    pub(super) fn open(path: &Path, options: StateOptions) -> Result<Self, StoreError> {
        let open = |check| Self::new(path, options, check, |settings| DB::open(&settings, path));
        // Checking all files keeps them open, so it is only done to find or restore a missing one.
        let db = match open(Check::SomeFiles) {
            Ok(db) if db.has_all_files() => db,
            incomplete => {
                let error = incomplete.err();
                new_file::open_or_restore(path, error, || open(Check::AllFiles))?
            }
        };
        db.into_writable()
    }

    /// Opens an existing database without writing to its directory.
    pub(super) fn open_read_only(path: &Path) -> Result<Self, StoreError> {
        let small = StateOptions { block_cache_bytes: 1 << 20, ..StateOptions::default() };
        let open = |settings| DB::open_for_read_only(&settings, path, false);
        Self::new(path, small, Check::SomeFiles, open).map_err(StoreError::database("open", path))
    }

    /// Like [`open_read_only`](Self::open_read_only), but a lost table only fails the reads that need it.
    pub(super) fn open_damaged(path: &Path) -> Result<Self, StoreError> {
        let open = |mut settings: Options| {
            settings.set_paranoid_checks(false);
            DB::open_for_read_only(&settings, path, false)
        };
        Self::new(path, StateOptions::default(), Check::SomeFiles, open)
            .map_err(StoreError::database("open", path))
    }

    fn new(
        path: &Path,
        options: StateOptions,
        check: Check,
        open: impl FnOnce(Options) -> Result<DB, rocksdb::Error>,
    ) -> Result<Self, rocksdb::Error> {
        let compactions = Pacer::default();
        let mut settings = settings::database(options, compactions.clone());
        // A compaction can start before the sizes of the files are known.
        let is_paused =
            directory::free_bytes(path).is_ok_and(|free| free < 16 * settings::COMPACTION_BYTES);
        settings.set_disable_auto_compactions(is_paused);
        if check == Check::AllFiles {
            settings.set_max_open_files(-1);
        }
        Ok(Self {
            tables: Arc::new(Tables::new(open(settings)?, path, compactions, is_paused)),
            memtable_bytes: options.memtable_bytes,
            flush_thread: None,
            directory: OwnedDir::kept(path.to_owned()),
        })
    }

    /// Returns true if all files that the manifest names exist and have their sizes.
    fn has_all_files(&self) -> bool {
        let is_complete = |file: &LiveFile| {
            let metadata = self.path().join(file.name.trim_start_matches('/')).metadata();
            metadata.is_ok_and(|metadata| metadata.len() == file.size as u64)
        };
        self.files().live_files().is_ok_and(|files| files.iter().all(is_complete))
    }

    fn into_writable(mut self) -> Result<Self, StoreError> {
        let (tables, memtable_bytes) = (self.tables.clone(), self.memtable_bytes);
        new_file::remove_leftovers(self.path())?;
        tables.lock().active = Memtable::after(self.highest_keys()?);
        let thread = thread::Builder::new().name("flush".into());
        let thread = thread.spawn(move || tables.run_flushes(memtable_bytes));
        self.flush_thread =
            Some(thread.map_err(StoreError::io("start a thread for", self.path()))?);
        Ok(self)
    }

    fn highest_keys(&self) -> Result<HighestKeys, StoreError> {
        let mut highest = HighestKeys::new();
        for tag in Keyspace::ALL.map(|keyspace| keyspace as u8) {
            let mut rows = self.files().raw_iterator_opt(rows_of_type(tag));
            rows.seek_to_last();
            rows.status().map_err(StoreError::database("scan", self.path()))?;
            highest.extend(rows.key().map(|key| (tag, Key::new(key))));
        }
        Ok(highest)
    }

    pub(super) fn path(&self) -> &Path {
        &self.tables.path
    }

    /// Returns the database without the changes that are still in memory.
    pub(super) fn files(&self) -> &DB {
        &self.tables.files
    }

    pub(super) fn task_bytes_written(&self) -> u64 {
        self.tables.lock().active.task_bytes
    }

    pub(super) fn tables(&self) -> &Tables {
        &self.tables
    }

    /// Deletes the directory when the database is dropped, which is after its last read.
    pub(super) fn delete_when_unused(&self) {
        self.directory.delete_when_unused();
    }

    /// Returns true if the next write does not have to wait for the disk.
    pub(super) fn has_room(&self) -> bool {
        // A snapshot may rotate the active memtable before that write.
        self.tables.lock().room() > 1
    }

    /// Changes rows atomically, in memory. Waits if the flushes cannot keep up.
    pub(super) fn write(&self, change: impl FnOnce(&mut Memtable)) -> Result<(), StoreError> {
        let mut memtables = self.tables.wait(|memtables| memtables.room() > 0)?;
        change(&mut memtables.active);
        if memtables.active.bytes() >= self.memtable_bytes {
            self.tables.rotate(&mut memtables);
        }
        Ok(())
    }

    pub(super) fn get(&self, key: &[u8]) -> Result<Option<Bytes>, StoreError> {
        if let Some(value) = self.tables.lock().get(key) {
            return Ok(value);
        }
        let value = self.files().get(key).map_err(StoreError::database("read", self.path()))?;
        Ok(value.map(Bytes::from))
    }

    /// Returns the values in the order of `keys`, with `None` for missing keys.
    pub(super) fn get_all<const N: usize>(
        &self,
        keys: impl Iterator<Item = [u8; N]>,
    ) -> Result<Vec<Option<Bytes>>, StoreError> {
        let mut missing = Vec::new();
        let memtables = self.tables.lock();
        let in_memory = |(number, key): (usize, [u8; N])| {
            memtables.get(&key).unwrap_or_else(|| {
                missing.push((number, key));
                None
            })
        };
        let mut values: Vec<_> = keys.enumerate().map(in_memory).collect();
        drop(memtables);
        let found = self.files().multi_get(missing.iter().map(|(_, key)| key));
        for ((number, _), value) in missing.iter().zip(found) {
            let value = value.map_err(StoreError::database("read", self.path()))?;
            values[*number] = value.map(Bytes::from);
        }
        Ok(values)
    }

    /// Like [`get_all`](Self::get_all), but returns `None` instead of reading a file.
    pub(super) fn get_all_from_memory(
        &self,
        keys: impl Iterator<Item = [u8; 9]>,
    ) -> Option<Vec<Option<Bytes>>> {
        let memtables = self.tables.lock();
        keys.map(|key| memtables.get(&key)).collect()
    }

    /// Returns up to `rows_max` rows with keys from `low` to `high`, including both. The total size of
    /// their values is at most `bytes_max`, unless the first one is larger.
    pub(super) fn range(
        &self,
        low: &[u8],
        high: &[u8],
        direction: Direction,
        rows_max: usize,
        bytes_max: usize,
    ) -> Result<Vec<(Vec<u8>, Bytes)>, StoreError> {
        let keys = Key::new(low)..Key::new(high).successor();
        let mut reading = ReadOptions::default();
        reading.set_iterate_range(keys.start.to_vec()..keys.end.to_vec());
        let memtables = self.tables.lock();
        // Copies rows of the active memtable until they alone exceed a limit.
        let (mut active, mut limit) = (Vec::new(), Limit::new(rows_max, bytes_max));
        for row in memtables.active.ordered(keys.clone(), direction) {
            active.push(copied(row));
            if row.1.as_ref().is_some_and(|value| !limit.admits(value)) {
                break;
            }
        }
        let full = memtables.full.clone();
        // Sees the files of this moment, but does not read them yet.
        let mut stored = self.files().raw_iterator_opt(reading);
        drop(memtables);
        match direction {
            Direction::Forward => stored.seek(low),
            Direction::Reverse => stored.seek_for_prev(high),
        }

        let mut merge = Merge::new(direction);
        merge.add(active.into_iter());
        full.iter()
            .rev()
            .for_each(|table| merge.add(table.ordered(keys.clone(), direction).map(copied)));
        merge.add(self.stored_rows(stored, direction));
        let mut limit = Limit::new(rows_max, bytes_max);
        merge
            .take_while(|row| row.as_ref().map_or(true, |(_, value)| limit.admits(value)))
            .collect()
    }

    /// Passes all rows to `read`, in the order of their keys. Calls `started` first;
    /// later changes do not affect the rows.
    pub(super) fn read_all<T>(
        &self,
        started: impl FnOnce(),
        read: impl FnOnce(&mut dyn Iterator<Item = Row>) -> T,
    ) -> T {
        let mut memtables = self.tables.lock();
        self.tables.rotate(&mut memtables);
        let full = memtables.full.clone();
        let mut stored = self.files().raw_iterator_opt(Self::scan_options());
        drop(memtables);
        started();
        stored.seek_to_first();

        let mut merge = Merge::new(Direction::Forward);
        full.iter().rev().for_each(|table| merge.add(table.iter().map(copied)));
        merge.add(self.stored_rows(stored, Direction::Forward));
        read(&mut merge)
    }

    fn stored_rows<'a>(
        &'a self,
        mut rows: DBRawIterator<'a>,
        direction: Direction,
    ) -> impl Iterator<Item = TableRow> + 'a {
        std::iter::from_fn(move || {
            let Some((key, value)) = rows.item() else {
                return rows.status().err().map(StoreError::database("scan", self.path())).map(Err);
            };
            let row = (key.to_vec(), Some(Bytes::copy_from_slice(value)));
            match direction {
                Direction::Forward => rows.next(),
                Direction::Reverse => rows.prev(),
            }
            Some(Ok(row))
        })
    }

    /// Writes all changes to disk and syncs them.
    pub(super) fn flush(&self) -> Result<(), StoreError> {
        self.tables.flush()
    }

    /// Reads every block on disk, which verifies its checksum.
    pub(super) fn verify(&self) -> Result<(), StoreError> {
        let mut reading = Self::scan_options();
        // A scan jumps over deleted ranges, but a compaction reads them.
        #[expect(deprecated, reason = "the crate has no wrapper for `VerifyChecksum`")]
        reading.set_ignore_range_deletions(true);
        let mut rows = self.files().raw_iterator_opt(reading);
        rows.seek_to_first();
        while rows.valid() {
            rows.next();
        }
        rows.status().map_err(StoreError::database("verify", self.path()))
    }

    pub(super) fn decode<M: Message + Default>(
        &self,
        key: &[u8],
        value: &[u8],
    ) -> Result<M, StoreError> {
        M::decode(value).map_err(|error| self.invalid_row(key, &error))
    }

    pub(super) fn invalid_row(&self, key: &[u8], error: &prost::DecodeError) -> StoreError {
        StoreError::corrupt(self.path(), format!("the row at key {key:02x?}: {error}"))
    }

    /// Returns options for a full scan, which should not evict other blocks from the cache.
    pub(super) fn scan_options() -> ReadOptions {
        let mut reading = ReadOptions::default();
        reading.fill_cache(false);
        reading.set_verify_checksums(true);
        reading.set_readahead_size(2 << 20);
        reading
    }
}

impl Drop for Db {
    fn drop(&mut self) {
        self.tables.close();
        if let Some(thread) = self.flush_thread.take() {
            // A panic was already reported.
            let _ = thread.join();
        }
        self.files().cancel_all_background_work(true);
    }
}

pub(super) fn rows_of_type(tag: u8) -> ReadOptions {
    let mut reading = ReadOptions::default();
    reading.set_iterate_range([tag]..[tag + 1]);
    reading
}

fn copied((key, value): (&Key, &Option<Bytes>)) -> TableRow {
    Ok((key.to_vec(), value.clone()))
}

#[cfg(test)]
mod file_tests;

#[cfg(test)]
mod tests;
