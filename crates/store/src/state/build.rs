//! Builds the state of a new group from sorted rows.

use std::path::{Path, PathBuf};
use std::sync::LazyLock;

use rocksdb::{IngestExternalFileOptions, Options, SstFileWriter};

use super::StateOptions;
use super::db::{self, Db};
use super::layout::{CurrentRow, Layout};
use crate::{StoreError, directory};

/// Size of the rows in a file, before compression. The index of a file is in memory until its end.
const FILE_BYTES: usize = 64 << 20;

static SETTINGS: LazyLock<Options> = LazyLock::new(db::file_settings);

/// Writes rows straight to files of RocksDB, so that they need neither memory nor a compaction.
pub(crate) struct StateBuilder {
    layout: Layout,
    number: u64,
    db: Db,
    file: Option<SstFileWriter<'static>>,
    file_bytes: usize,
}

impl StateBuilder {
    pub(crate) fn create(group: &Path) -> Result<Self, StoreError> {
        let layout = Layout::open(group)?;
        let number = layout.next_number();
        let db = Db::create(&layout.state(number), StateOptions::default())?;
        Ok(Self { layout, number, db, file: None, file_bytes: 0 })
    }

    /// Adds a row. Keys must ascend.
    pub(crate) fn row(&mut self, key: &[u8], value: &[u8]) -> Result<(), StoreError> {
        self.add(key, value)
            .map_err(|error| StoreError::database("write to", self.db.path())(error))
    }

    /// Makes the state durable and valid. [`State::open`](super::State::open) then opens it.
    pub(crate) fn finish(mut self) -> Result<(), StoreError> {
        self.end_file().map_err(StoreError::database("write to", self.db.path()))?;
        drop(self.db);
        directory::sync(&self.layout.states())?;
        self.layout.write_current(CurrentRow { state: self.number, snapshot: None })
    }

    fn add(&mut self, key: &[u8], value: &[u8]) -> Result<(), rocksdb::Error> {
        let file = match &mut self.file {
            Some(file) => file,
            None => {
                let file = SstFileWriter::create(&SETTINGS);
                file.open(self.file_path())?;
                self.file.insert(file)
            }
        };
        file.put(key, value)?;
        self.file_bytes += key.len() + value.len();
        if self.file_bytes >= FILE_BYTES { self.end_file() } else { Ok(()) }
    }

    fn end_file(&mut self) -> Result<(), rocksdb::Error> {
        let Some(mut file) = self.file.take() else { return Ok(()) };
        file.finish()?;
        self.file_bytes = 0;
        let mut adding = IngestExternalFileOptions::default();
        adding.set_move_files(true);
        self.db.files().ingest_external_file_opts(&adding, vec![self.file_path()])
    }

    fn file_path(&self) -> PathBuf {
        self.db.path().join("building")
    }
}
