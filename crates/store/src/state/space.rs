//! The disk space that a state takes, needs and can free. Most functions may wait for the disk.

use std::collections::BTreeSet;

use super::db::Reclaim;
use super::{Snapshot, State};
use crate::{ActivityKind, StoreError, directory};

/// Space for the small files that installing a snapshot writes, and for the log meanwhile.
const INSTALL_BYTES: u64 = 8 << 20;
/// Outside a shortage, less space is not worth an early flush or snapshot.
const WASTE_BYTES_MIN: u64 = 16 << 20;
/// Nor is less than this part of the state worth a snapshot.
const WASTE_PART: u64 = 16;

impl State {
    /// Returns the size of the tables, which is about that of a snapshot.
    pub fn disk_bytes(&self) -> u64 {
        self.db().tables().file_bytes()
    }

    /// Returns the part of the free space that earlier commits are going to need.
    pub fn promised_bytes(&self) -> u64 {
        self.db().tables().promised_bytes()
    }

    /// Returns a counter of the bytes that commits have written to rows of tasks. Does not wait.
    pub fn task_bytes_written(&self) -> u64 {
        self.db().task_bytes_written()
    }

    /// Pauses or resumes compactions, depending on the free space.
    pub fn regulate_compactions(&self) {
        self.db().tables().regulate_compactions();
    }

    /// Returns the space that the disk lacks for receiving a snapshot beside this state.
    ///
    /// # Errors
    /// The disk cannot be measured.
    pub fn bytes_missing_for(&self, snapshot_bytes: u64) -> Result<u64, StoreError> {
        let free = directory::free_bytes(&self.0.layout.snapshots())?;
        Ok(snapshot_bytes.saturating_add(INSTALL_BYTES).saturating_sub(free))
    }

    /// Returns true if the disk has room for a flush, and for the files that a snapshot copies.
    pub fn can_take_snapshot(&self) -> bool {
        let db = self.db();
        let names = directory::names(db.path()).unwrap_or_default().into_iter();
        let copied = names
            .filter(|name| !is_table(name))
            .filter_map(|name| db.path().join(name).metadata().ok());
        copied.map(|file| file.len()).sum::<u64>() < db.tables().room()
    }

    /// Brings recent deletions to the disk, and returns the files in which they may have left dead rows.
    ///
    /// # Errors
    /// The database or the disk has failed; stop the node.
    pub fn begin_reclaim(&self, is_urgent: bool) -> Result<Reclaim, StoreError> {
        let db = self.db();
        let (tables, failed) = (db.tables(), || StoreError::database("read", db.path()));
        let is_due =
            is_urgent || tables.bytes_deleted_in_memory().map_err(failed())? >= WASTE_BYTES_MIN;
        if is_due && tables.room() > 0 {
            db.flush()?;
        }
        tables.plan_reclaim(is_urgent).map_err(failed())
    }

    /// Frees the dead rows of the next few files. Returns true if there were any.
    ///
    /// # Errors
    /// The database or the disk has failed; stop the node.
    pub fn reclaim(&self, plan: &mut Reclaim, is_urgent: bool) -> Result<bool, StoreError> {
        let (db, _activity) = (self.db(), ActivityKind::Compaction.start());
        let failed = || StoreError::database("compact", db.path());
        let has_freed = db.tables().reclaim(plan).map_err(failed())?;
        if plan.is_finished() {
            self.renew_snapshot(is_urgent)?;
            db.tables().merge_new_files(is_urgent).map_err(failed())?;
            if is_urgent {
                self.renew_snapshot(is_urgent)?;
                db.tables().merge_upper_file().map_err(failed())?;
            }
        }
        self.renew_snapshot(is_urgent).map(|()| has_freed)
    }

    /// Replaces a snapshot whose links keep too many files that the state has dropped.
    fn renew_snapshot(&self, is_urgent: bool) -> Result<(), StoreError> {
        let allowed =
            if is_urgent { 0 } else { WASTE_BYTES_MIN.max(self.disk_bytes() / WASTE_PART) };
        let is_due = self.current_snapshot().is_some_and(|it| self.bytes_only_in(&it) > allowed);
        if is_due && self.can_take_snapshot() { self.snapshot().map(drop) } else { Ok(()) }
    }

    pub(super) fn bytes_only_in(&self, snapshot: &Snapshot) -> u64 {
        let live = self.db().files().live_files().unwrap_or_default();
        let live: BTreeSet<&str> = live.iter().map(|it| it.name.trim_start_matches('/')).collect();
        let tables = snapshot.files().iter().filter(|file| is_table(&file.name));
        tables.filter(|file| !live.contains(file.name.as_str())).map(|file| file.bytes).sum()
    }
}

fn is_table(name: &str) -> bool {
    name.ends_with(".sst")
}
