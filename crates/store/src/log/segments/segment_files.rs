use std::fs;
use std::path::{Path, PathBuf};

use super::page_file::PageFile;
use crate::{StoreError, atomic_file, directory};

/// Number of spare files to keep. Further unneeded files are deleted.
const SPARES_MAX: usize = 16;
pub(crate) const SPARE: &str = "spare-";
const SUFFIX: &str = ".log";

/// Files of the segments. Files that are no longer needed are kept as spares and reused for new
/// segments.
pub(crate) struct SegmentFiles {
    dir: PathBuf,
    /// Length of a file, unless a single record needs more.
    file_bytes: u64,
    spares: Vec<PathBuf>,
}

impl SegmentFiles {
    /// Opens the directory. Returns the numbers of its segments in ascending order.
    pub(crate) fn open(dir: &Path, file_bytes: u64) -> Result<(Self, Vec<u32>), StoreError> {
        directory::open(dir)?;
        let (mut spares, mut segments) = (Vec::new(), Vec::new());
        for name in directory::names(dir)? {
            match name.strip_suffix(SUFFIX).map(|stem| (stem, stem.strip_prefix(SPARE))) {
                Some((_, Some(_))) => spares.push(dir.join(&name)),
                Some((stem, None)) => segments.extend(stem.parse::<u32>()),
                None => {}
            }
        }
        Ok((Self { dir: dir.to_owned(), file_bytes, spares }, segments))
    }

    pub(crate) fn file_bytes(&self) -> u64 {
        self.file_bytes
    }

    pub(crate) fn path(&self, number: u32) -> PathBuf {
        self.dir.join(format!("{number:010}{SUFFIX}"))
    }

    /// Creates the file of a new segment. Its name is durable on return; a reused file still has
    /// its old content.
    pub(crate) fn create(&mut self, number: u32) -> Result<PageFile, StoreError> {
        let path = self.path(number);
        if let Some(spare) = self.spares.pop() {
            fs::rename(&spare, &path).map_err(StoreError::io("reuse", &spare))?;
        }
        let file = open(&path, true)?;
        directory::sync(&self.dir)?;
        Ok(file)
    }

    pub(crate) fn open_segment(&self, number: u32) -> Result<PageFile, StoreError> {
        open(&self.path(number), false)
    }

    /// Removes the file of a segment.
    pub(crate) fn remove(&mut self, number: u32) -> Result<(), StoreError> {
        let path = self.path(number);
        fs::remove_file(&path).map_err(StoreError::io("remove", &path))?;
        directory::sync(&self.dir)
    }

    /// Renames the file of the oldest segment to a spare, or deletes it. Syncs this step, so that a
    /// crash leaves no gap between segments.
    pub(crate) fn recycle(&mut self, number: u32, bytes: u64) -> Result<(), StoreError> {
        if bytes > self.file_bytes || self.spares.len() >= SPARES_MAX {
            return self.remove(number);
        }
        let (path, spare) =
            (self.path(number), self.dir.join(format!("{SPARE}{number:010}{SUFFIX}")));
        fs::rename(&path, &spare).map_err(StoreError::io("recycle", &path))?;
        self.spares.push(spare);
        directory::sync(&self.dir)
    }

    pub(crate) fn remove_spares(&mut self) -> Result<(), StoreError> {
        self.spares
            .drain(..)
            .try_for_each(|it| fs::remove_file(&it).map_err(StoreError::io("remove", &it)))
    }
}

fn open(path: &Path, create: bool) -> Result<PageFile, StoreError> {
    PageFile::open(path, create).map_err(StoreError::io("open", path))
}

/// The file `newest`, which records the last segment of the log. Without it, recovery could not
/// detect that the last segments are missing. It is updated before anything in a new segment is
/// acknowledged.
pub(crate) struct LastSegment {
    path: PathBuf,
}

/// Number of the last segment with acknowledged records.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub(crate) struct LastSegmentRow {
    // Tag 1 belonged to an earlier format.
    #[prost(uint32, tag = "2")]
    pub(crate) segment: u32,
}

impl LastSegment {
    pub(crate) fn new(log_dir: &Path) -> Self {
        Self { path: log_dir.join("newest") }
    }

    pub(crate) fn path(&self) -> &Path {
        &self.path
    }

    pub(crate) fn read(&self) -> Result<Option<u32>, StoreError> {
        Ok(atomic_file::read::<LastSegmentRow>(&self.path)?.map(|row| row.segment))
    }

    pub(crate) fn write(&self, segment: u32) -> Result<(), StoreError> {
        atomic_file::write(&self.path, &LastSegmentRow { segment })
    }
}
