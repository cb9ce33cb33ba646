//! The disk space that a state takes, and that a new one needs.

use nix::sys::statvfs::statvfs;
use rocksdb::properties::LIVE_SST_FILES_SIZE;

use super::State;
use crate::StoreError;

/// Space for the small files that installing a snapshot writes, and for the log meanwhile.
const INSTALL_BYTES: u64 = 8 << 20;

impl State {
    /// Returns the size of the tables, which is about that of a snapshot. May wait for the disk.
    pub fn disk_bytes(&self) -> u64 {
        self.db().files().property_int_value(LIVE_SST_FILES_SIZE).ok().flatten().unwrap_or(0)
    }

    /// Returns the space that the disk lacks for receiving a snapshot beside this state.
    ///
    /// # Errors
    /// The disk cannot be measured.
    pub fn bytes_missing_for(&self, snapshot_bytes: u64) -> Result<u64, StoreError> {
        let path = self.0.layout.snapshots();
        let disk =
            statvfs(&path).map_err(|errno| StoreError::io("measure", &path)(errno.into()))?;
        let free = disk.blocks_available().saturating_mul(disk.fragment_size());
        Ok(snapshot_bytes.saturating_add(INSTALL_BYTES).saturating_sub(free))
    }
}
