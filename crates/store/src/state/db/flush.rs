//! Writes a memtable to files in such a way that RocksDB seldom has to rewrite them.
//!
//! Tasks, payloads and events get ascending keys. Many new rows of one type therefore form a file
//! that overlaps no other, which RocksDB puts on its last level. All remaining changes share one
//! file, which compactions merge as usual.

use std::ops::{Range, RangeInclusive};
use std::path::PathBuf;

use bytes::Bytes;
use rocksdb::{IngestExternalFileOptions, SstFileWriter};

use super::deletions::Deletions;
use super::key::Key;
use super::memtable::Memtable;
use super::pacer::Pacer;
use super::reclaim::LiveParts;
use super::tables::Tables;
use super::{new_file, settings};

/// New rows of one type get their own file if they take at least this part of a full memtable.
/// Nothing would merge smaller files.
const OWN_FILE_PART: usize = 16;

pub(super) struct Flush<'a> {
    tables: &'a Tables,
    pacer: Pacer,
}

impl<'t> Flush<'t> {
    pub(super) fn new(tables: &'t Tables) -> Self {
        Self { tables, pacer: tables.flushes.clone() }
    }

    /// Adds the changes of a memtable to the database, atomically. They are durable on return.
    /// `memtable_bytes` is the size of a full memtable.
    pub(super) fn run(
        mut self,
        table: &Memtable,
        memtable_bytes: usize,
        known: &mut LiveParts,
    ) -> Result<(), rocksdb::Error> {
        let files = &self.tables.files;
        let appended = table.appended(memtable_bytes / OWN_FILE_PART);
        let deletions = Deletions::find(table, &appended, files)?;
        let mut paths = Vec::new();
        for keys in appended.iter() {
            self.write(&mut paths, table.range(keys.clone()), &[])?;
        }
        let rest = table.outside(&appended);
        let mut rest = rest.filter(|(key, _)| !deletions.ranges.contains(key)).peekable();
        if rest.peek().is_some() || !deletions.ranges.is_empty() {
            // Comes last, because RocksDB puts a file above the earlier ones that it overlaps.
            self.write(&mut paths, rest, &deletions.ranges)?;
        }
        if !appended.is_empty() {
            self.tables.wait_for_first_level()?;
        }

        self.add(paths, &deletions)?;
        known.update(files.live_files()?, table, &appended);
        Ok(())
    }

    /// Replaces files with their live rows. A range tombstone does not delete the rows of its own file.
    pub(super) fn replace(
        mut self,
        rows: &Memtable,
        deletions: &Deletions,
    ) -> Result<(), rocksdb::Error> {
        let mut paths = Vec::new();
        self.write(&mut paths, rows.iter(), &deletions.ranges)?;
        self.add(paths, deletions)
    }

    fn add(&self, paths: Vec<PathBuf>, deletions: &Deletions) -> Result<(), rocksdb::Error> {
        let files = &self.tables.files;
        self.tables.regulate_compactions();
        // A compaction could cut a range tombstone into files that would be dropped as well.
        let _held = self.tables.compactions.hold();
        let mut adding = IngestExternalFileOptions::default();
        adding.set_move_files(true);
        files.ingest_external_file_opts(&adding, paths)?;
        let drop_files = |keys: &RangeInclusive<Key>| {
            files.delete_file_in_range(keys.start().to_vec(), keys.end().to_vec())
        };
        deletions.files.iter().try_for_each(drop_files)
    }

    /// Writes rows and range tombstones to the next file.
    fn write<'a>(
        &mut self,
        paths: &mut Vec<PathBuf>,
        rows: impl Iterator<Item = (&'a Key, &'a Option<Bytes>)>,
        deleted: &[Range<Key>],
    ) -> Result<(), rocksdb::Error> {
        let (settings, path) =
            (settings::new_file(), new_file::path(&self.tables.path, paths.len()));
        let mut file = SstFileWriter::create(&settings);
        file.open(&path)?;
        paths.push(path);
        let mut bytes = Vec::new();
        for (key, value) in rows {
            key.copy_to(&mut bytes);
            match value {
                Some(value) => file.put(&bytes, value)?,
                None => file.delete(&bytes)?,
            }
            self.pacer.row(value.as_ref().map_or(0, Bytes::len));
        }
        for keys in deleted {
            file.delete_range(keys.start.to_vec(), keys.end.to_vec())?;
        }
        file.finish()
    }
}
