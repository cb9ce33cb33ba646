//! Creates, syncs, lists and removes directories, and locks them for exclusive use.

use std::fs::{self, File, OpenOptions};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};

use nix::errno::Errno;
use nix::fcntl::{Flock, FlockArg};

use crate::StoreError;

/// Syncs a directory, which makes created, renamed and removed entries durable.
pub(crate) fn sync(dir: &Path) -> Result<(), StoreError> {
    File::open(dir).and_then(|dir| dir.sync_all()).map_err(StoreError::io("sync", dir))
}

/// Creates a directory and its missing parents, and makes them durable.
pub(crate) fn create(dir: &Path) -> Result<(), StoreError> {
    if dir.is_dir() {
        return Ok(());
    }
    create(parent(dir))?;
    match fs::create_dir(dir) {
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {}
        result => result.map_err(StoreError::io("create", dir))?,
    }
    sync(parent(dir))
}

/// Creates a directory, or makes the entries of an existing one durable. The previous process may
/// have been killed before it synced them, so they could still vanish in a power failure.
pub(crate) fn open(dir: &Path) -> Result<(), StoreError> {
    if dir.is_dir() { sync(dir) } else { create(dir) }
}

pub(crate) fn parent(dir: &Path) -> &Path {
    match dir.parent() {
        Some(parent) if !parent.as_os_str().is_empty() => parent,
        _ => Path::new("."),
    }
}

/// Removes a directory and its content, if it exists.
pub(crate) fn remove(dir: &Path) -> Result<(), StoreError> {
    match fs::remove_dir_all(dir) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        result => result.map_err(StoreError::io("remove", dir)),
    }
}

/// Returns the sorted names of the entries of a directory.
pub(crate) fn names(dir: &Path) -> Result<Vec<String>, StoreError> {
    let list = || -> io::Result<Vec<String>> {
        let mut names = Vec::new();
        for entry in fs::read_dir(dir)? {
            names.push(entry?.file_name().to_string_lossy().into_owned());
        }
        names.sort();
        Ok(names)
    };
    list().map_err(StoreError::io("list", dir))
}

/// A directory that can be deleted after its last use.
pub(crate) struct OwnedDir {
    path: PathBuf,
    delete_when_unused: AtomicBool,
}

impl OwnedDir {
    /// Uses a directory that stays when this value is dropped.
    pub(crate) fn kept(path: PathBuf) -> Self {
        Self { path, delete_when_unused: AtomicBool::new(false) }
    }

    pub(crate) fn path(&self) -> &Path {
        &self.path
    }

    pub(crate) fn keep(&self) {
        self.delete_when_unused.store(false, Ordering::Release);
    }

    /// Deletes the directory when this value is dropped.
    pub(crate) fn delete_when_unused(&self) {
        self.delete_when_unused.store(true, Ordering::Release);
    }
}

impl Drop for OwnedDir {
    fn drop(&mut self) {
        if self.delete_when_unused.load(Ordering::Acquire)
            && let Err(error) = remove(&self.path)
        {
            // The next start removes the directory.
            tracing::warn!(path = %self.path.display(), %error, "a directory was not deleted");
        }
    }
}

pub(crate) const LOCK: &str = "LOCK";

/// Exclusive use of a directory. The kernel releases the lock when the process ends for any reason.
pub(crate) struct DirLock {
    _lock: Flock<File>,
}

impl DirLock {
    /// Locks the directory and creates it if necessary. Returns `None` if it is already locked.
    pub(crate) fn acquire(claimed: &Path) -> Result<Option<Self>, StoreError> {
        open(claimed)?;
        let path = claimed.join(LOCK);
        let file = OpenOptions::new()
            .create(true)
            .truncate(false)
            .write(true)
            .open(&path)
            .map_err(StoreError::io("open", &path))?;
        match Flock::lock(file, FlockArg::LockExclusiveNonblock) {
            Ok(lock) => Ok(Some(Self { _lock: lock })),
            Err((_, Errno::EWOULDBLOCK)) => Ok(None),
            Err((_, errno)) => Err(StoreError::io("lock", &path)(errno.into())),
        }
    }
}
