use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};

use crate::{StoreError, atomic_file, directory};

/// Paths of the states and snapshots of a group.
///
/// Each state and each snapshot has a numbered directory. A running process never reuses a number,
/// so that a reader of an old state cannot open files of a new one. The file `current` names the
/// valid state and snapshot; other directories are left over from a crash.
pub(super) struct Layout {
    group: PathBuf,
    next: AtomicU64,
}

/// The file `current`: numbers of the valid state and snapshot. Replacing the file makes other ones
/// valid.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub(crate) struct CurrentRow {
    #[prost(uint64, tag = "1")]
    pub(crate) state: u64,
    #[prost(uint64, optional, tag = "2")]
    pub(crate) snapshot: Option<u64>,
}

impl Layout {
    pub(super) fn open(group: &Path) -> Result<Self, StoreError> {
        let layout = Self::unchanged(group);
        directory::open(group)?;
        directory::create(&layout.states())?;
        directory::create(&layout.snapshots())?;
        let taken = [layout.numbers(&layout.states())?, layout.numbers(&layout.snapshots())?];
        let highest = taken.iter().flatten().max().copied().unwrap_or(0);
        layout.next.store(highest + 1, Ordering::Relaxed);
        Ok(layout)
    }

    /// Returns the paths of a group that is only read.
    pub(super) fn unchanged(group: &Path) -> Self {
        Self { group: group.to_owned(), next: AtomicU64::new(1) }
    }

    /// Returns an unused directory number.
    pub(super) fn next_number(&self) -> u64 {
        self.next.fetch_add(1, Ordering::Relaxed)
    }

    pub(super) fn states(&self) -> PathBuf {
        self.group.join("state")
    }

    pub(super) fn state(&self, number: u64) -> PathBuf {
        self.states().join(number.to_string())
    }

    pub(super) fn snapshots(&self) -> PathBuf {
        self.group.join("snapshots")
    }

    pub(super) fn snapshot(&self, number: u64) -> PathBuf {
        self.snapshots().join(number.to_string())
    }

    pub(super) fn current_path(&self) -> PathBuf {
        Self::current_in(&self.group)
    }

    pub(super) fn current_in(group: &Path) -> PathBuf {
        group.join("current")
    }

    pub(super) fn read_current(&self) -> Result<Option<CurrentRow>, StoreError> {
        atomic_file::read(&self.current_path())
    }

    pub(super) fn write_current(&self, current: CurrentRow) -> Result<(), StoreError> {
        atomic_file::write(&self.current_path(), &current)
    }

    /// Returns true if there are no directories of states or snapshots, not even unfinished ones.
    pub(super) fn is_empty(&self) -> Result<bool, StoreError> {
        Ok(directory::names(&self.states())?.is_empty()
            && directory::names(&self.snapshots())?.is_empty())
    }

    /// Removes the directories of all states and snapshots that `current` does not name.
    pub(super) fn remove_all_but(&self, current: CurrentRow) -> Result<(), StoreError> {
        for number in self.numbers(&self.states())? {
            if number != current.state {
                directory::remove(&self.state(number))?;
            }
        }
        for number in self.numbers(&self.snapshots())? {
            if Some(number) != current.snapshot {
                directory::remove(&self.snapshot(number))?;
            }
        }
        Ok(())
    }

    fn numbers(&self, dir: &Path) -> Result<Vec<u64>, StoreError> {
        Ok(directory::names(dir)?.iter().filter_map(|name| name.parse().ok()).collect())
    }
}
