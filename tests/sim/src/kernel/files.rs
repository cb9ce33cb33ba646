//! The content that survives a power loss.
//!
//! Nodes use real files in memory, which stand for the page cache. This module remembers the content
//! of each file and directory at its last sync. Each process of a node gets its own copy of the
//! files, because a killed process keeps its locks until the simulation ends.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsString;
use std::ops::Range;
use std::os::fd::RawFd;
use std::os::unix::fs::{DirEntryExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::{fs, io};

use fastrand::Rng;

const SECTOR_BYTES: usize = 512;
const PAGE_BYTES: usize = 4_096;

/// Identifies a file or directory. Its id passes on to its copy.
type FileId = u64;

#[derive(Clone, Default)]
struct Content {
    /// Higher for content that was read later.
    version: u64,
    bytes: Vec<u8>,
    entries: BTreeMap<OsString, Entry>,
}

#[derive(Clone, Copy)]
struct Entry {
    id: FileId,
    is_directory: bool,
}

pub(super) struct PendingSync(FileId, Content);

#[derive(Default)]
pub(crate) struct Files {
    /// By inode number. tmpfs never reuses these numbers.
    ids: BTreeMap<u64, FileId>,
    last_id: FileId,
    last_version: u64,
    synced: BTreeMap<FileId, Content>,
    /// Pages whose sync has failed. Linux keeps them in the cache, but does not write them again.
    abandoned: BTreeSet<(FileId, usize)>,
}

impl Files {
    /// Reads the content that a sync makes durable. Later changes are not part of it.
    pub(super) fn begin_sync(&mut self, file: RawFd) -> io::Result<PendingSync> {
        let (Entry { id, .. }, mut content) = self.read(&path_of(file))?;
        self.revert_abandoned(id, &mut content.bytes);
        Ok(PendingSync(id, content))
    }

    pub(super) fn finish_sync(&mut self, PendingSync(id, content): PendingSync) {
        if self.synced.get(&id).is_none_or(|synced| synced.version < content.version) {
            self.synced.insert(id, content);
        }
    }

    /// Makes everything in a directory durable.
    pub(crate) fn sync_tree(&mut self, directory: &Path) -> io::Result<()> {
        let mut cache = BTreeMap::new();
        self.read_tree(directory, &mut cache)?;
        self.synced.extend(cache);
        Ok(())
    }

    pub(super) fn fail_sync(&mut self, file: RawFd) -> io::Result<()> {
        let (Entry { id, .. }, cached) = self.read(&path_of(file))?;
        let mut synced = self.synced.entry(id).or_default().bytes.chunks(PAGE_BYTES);
        for (page, bytes) in cached.bytes.chunks(PAGE_BYTES).enumerate() {
            if synced.next() != Some(bytes) {
                self.abandoned.insert((id, page));
            }
        }
        Ok(())
    }

    /// Records a write, after which the next sync includes these pages again.
    pub(crate) fn overwrite(&mut self, file: RawFd, bytes: Range<usize>) {
        if !self.abandoned.is_empty()
            && let Ok(metadata) = fs::metadata(path_of(file))
        {
            let id = self.id(metadata.ino());
            for page in bytes.start / PAGE_BYTES..bytes.end.div_ceil(PAGE_BYTES) {
                self.abandoned.remove(&(id, page));
            }
        }
    }

    /// Copies a directory as it is after a crash of its process. Unsynced changes are still at risk.
    pub(crate) fn copy_after_kill(&mut self, from: &Path, to: &Path) -> io::Result<()> {
        let mut cache = BTreeMap::new();
        let root = self.read_tree(from, &mut cache)?;
        self.write_tree(root, to, &mut BTreeMap::new(), &mut |_, id| cache[&id].clone())
    }

    /// Copies a directory as it is after a power loss.
    pub(crate) fn copy_after_power_loss(
        &mut self,
        from: &Path,
        to: &Path,
        mut random: Rng,
    ) -> io::Result<()> {
        let mut cache = BTreeMap::new();
        let root = self.read_tree(from, &mut cache)?;
        let (are_names_written, is_some_data_written) = (random.bool(), random.bool());
        self.write_tree(root, to, &mut BTreeMap::new(), &mut |files, id| {
            let mut content = files.synced.get(&id).cloned().unwrap_or_default();
            if let Some(Content { mut bytes, entries, .. }) = cache.remove(&id) {
                files.revert_abandoned(id, &mut bytes);
                if is_some_data_written {
                    write_partially(&mut content.bytes, &bytes, random.fork());
                }
                if are_names_written {
                    content.entries = entries;
                }
            }
            files.abandoned.retain(|(file, _)| *file != id);
            files.synced.insert(id, content.clone());
            content
        })
    }

    fn revert_abandoned(&self, id: FileId, bytes: &mut [u8]) {
        for (_, page) in self.abandoned.range((id, 0)..(id + 1, 0)) {
            for at in page * PAGE_BYTES..bytes.len().min((page + 1) * PAGE_BYTES) {
                bytes[at] = self.synced[&id].bytes.get(at).copied().unwrap_or(0);
            }
        }
    }

    fn id(&mut self, inode: u64) -> FileId {
        self.last_id += 1;
        *self.ids.entry(inode).or_insert(self.last_id)
    }

    fn read(&mut self, path: &Path) -> io::Result<(Entry, Content)> {
        self.last_version += 1;
        let mut content = Content { version: self.last_version, ..Content::default() };
        let metadata = fs::metadata(path)?;
        if metadata.is_dir() {
            for child in fs::read_dir(path)? {
                let child = child?;
                let (id, is_directory) = (self.id(child.ino()), child.file_type()?.is_dir());
                content.entries.insert(child.file_name(), Entry { id, is_directory });
            }
        } else {
            content.bytes = fs::read(path)?;
        }
        Ok((Entry { id: self.id(metadata.ino()), is_directory: metadata.is_dir() }, content))
    }

    fn read_tree(
        &mut self,
        path: &Path,
        tree: &mut BTreeMap<FileId, Content>,
    ) -> io::Result<Entry> {
        let (entry, content) = self.read(path)?;
        for name in content.entries.keys() {
            self.read_tree(&path.join(name), tree)?;
        }
        tree.insert(entry.id, content);
        Ok(entry)
    }

    /// Creates a file or a directory. Files that are already `written` become hard links.
    fn write_tree(
        &mut self,
        Entry { id, is_directory }: Entry,
        path: &Path,
        written: &mut BTreeMap<FileId, PathBuf>,
        content_of: &mut dyn FnMut(&mut Self, FileId) -> Content,
    ) -> io::Result<()> {
        if let Some(original) = written.insert(id, path.to_owned()) {
            return fs::hard_link(original, path);
        }
        let Content { bytes, entries, .. } = content_of(self, id);
        if is_directory { fs::create_dir(path) } else { fs::write(path, bytes) }?;
        // Threads of the killed process may still sync the original.
        self.ids.retain(|_, other| *other != id);
        self.ids.insert(fs::metadata(path)?.ino(), id);
        for (name, child) in entries {
            self.write_tree(child, &path.join(name), written, content_of)?;
        }
        Ok(())
    }
}

/// Writes a random part of the cached data. Sectors are overwritten in any order, but a file only
/// grows after its new pages are written.
fn write_partially(disk: &mut Vec<u8>, cached: &[u8], mut random: Rng) {
    let length = (disk.len() / PAGE_BYTES + random.usize(..4)) * PAGE_BYTES;
    for (old, new) in disk.chunks_mut(SECTOR_BYTES).zip(cached.chunks(SECTOR_BYTES)) {
        if old.len() == new.len() && random.bool() {
            old.copy_from_slice(new);
        }
    }
    disk.extend(cached.get(disk.len()..length.min(cached.len())).unwrap_or_default());
}

fn path_of(file: RawFd) -> PathBuf {
    format!("/proc/self/fd/{file}").into()
}
