use std::fs::File;
use std::io::{self, Write};

use super::db::Db;
use super::snapshot::{Snapshot, SnapshotDir, SnapshotFile, SnapshotMeta};
use crate::{StoreError, directory};

/// A snapshot that is received from another node, file by file. If it is dropped before it is
/// complete, its files are deleted.
///
/// Errors in the received data are `Io` errors of kind `InvalidData`. The sender may retry; the
/// disk of this node is not the cause.
pub struct IncomingSnapshot {
    number: u64,
    dir: SnapshotDir,
    files: Vec<SnapshotFile>,
    open: Option<OpenFile>,
}

struct OpenFile {
    file: File,
    left: u64,
    sum: crc32fast::Hasher,
}

impl IncomingSnapshot {
    /// A snapshot with more files is rejected.
    pub const FILES_MAX: usize = 1 << 20;

    pub(super) fn new(number: u64, dir: SnapshotDir) -> Result<Self, StoreError> {
        directory::create(&dir.files())?;
        Ok(Self { number, dir, files: Vec::new(), open: None })
    }

    /// Starts the next file. The previous one must be complete.
    ///
    /// # Errors
    /// `Io`: the name is invalid or already used, there are too many files, the previous file does
    /// not match its announced length and checksum, or the disk fails.
    pub fn start_file(&mut self, name: &str, bytes: u64, crc32: u32) -> Result<(), StoreError> {
        self.complete_file()?;
        let path = self.dir.files().join(name);
        if !is_file_name(name) || path.exists() {
            return Err(self.invalid(format!("the file name {name:?} is invalid or used twice")));
        }
        if self.files.len() == Self::FILES_MAX {
            return Err(
                self.invalid(format!("the snapshot has more than {} files", Self::FILES_MAX))
            );
        }
        let file = File::create_new(&path).map_err(StoreError::io("create", &path))?;
        self.files.push(SnapshotFile { name: name.into(), bytes, crc32 });
        self.open = Some(OpenFile { file, left: bytes, sum: crc32fast::Hasher::new() });
        Ok(())
    }

    /// Appends to the current file.
    ///
    /// # Errors
    /// `Io`: no file was started, the file is longer than announced, or the disk fails.
    pub fn write(&mut self, chunk: &[u8]) -> Result<(), StoreError> {
        let Some(OpenFile { file, left, sum }) = &mut self.open else {
            return Err(self.invalid("data was received before a file was started"));
        };
        let Some(rest) = left.checked_sub(chunk.len() as u64) else {
            return Err(self.invalid("a file is longer than announced"));
        };
        *left = rest;
        sum.update(chunk);
        file.write_all(chunk).map_err(StoreError::io("write", &self.dir.files()))
    }

    /// Checks that the snapshot is complete and makes it durable.
    ///
    /// # Errors
    /// `Io`: the last file does not match its announced length and checksum, the files are not a
    /// valid state, or the disk fails.
    pub fn finish(mut self) -> Result<Snapshot, StoreError> {
        self.complete_file()?;
        directory::sync(&self.dir.files())?;
        let meta = Db::open_read_only(&self.dir.files())
            .and_then(|db| SnapshotMeta::read(&db))
            .map_err(|error| self.invalid(error))?;
        Snapshot::create(self.number, self.dir, meta, self.files)
    }

    fn complete_file(&mut self) -> Result<(), StoreError> {
        let Some(OpenFile { file, left, sum }) = self.open.take() else { return Ok(()) };
        let announced = self.files.last().expect("an open file is in the list");
        if left > 0 || sum.finalize() != announced.crc32 {
            return Err(self.invalid(format!(
                "{} does not match its announced length and checksum",
                announced.name
            )));
        }
        file.sync_all().map_err(StoreError::io("sync", &self.dir.files()))
    }

    fn invalid(&self, what: impl ToString) -> StoreError {
        let error = io::Error::new(io::ErrorKind::InvalidData, what.to_string());
        StoreError::io("receive a snapshot in", &self.dir.files())(error)
    }
}

/// Returns true for names that RocksDB may use and that cannot leave the directory.
pub(super) fn is_file_name(name: &str) -> bool {
    let allowed = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'.' | b'_' | b'-');
    !name.is_empty() && name.len() <= 100 && !name.starts_with('.') && name.bytes().all(allowed)
}
