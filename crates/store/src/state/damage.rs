//! Keeps a node that has found damage from starting until its files verify (G10). An ordinary
//! start does not read payloads, so it would not find the damage again.

use std::fs::{self, File};
use std::path::Path;

use super::{State, rewrite};
use crate::{StoreError, directory};

/// An empty file, so that it needs no space.
const MARK: &str = "damaged";

/// Records that a file of a group could not be read.
///
/// # Errors
/// The directory cannot be written.
pub fn mark_damaged(group_dir: &Path) -> Result<(), StoreError> {
    let path = group_dir.join(MARK);
    File::create(&path).map_err(StoreError::io("create", &path))?;
    directory::sync(group_dir)
}

impl State {
    /// If the group is marked, reads its state and its snapshot, and removes the mark if both are intact.
    pub(super) fn verify_if_marked(&self, group_dir: &Path) -> Result<(), StoreError> {
        let path = group_dir.join(MARK);
        if !path.exists() {
            return Ok(());
        }
        tracing::warn!("verifying all files, because this node has found damage before");
        self.db().verify()?;
        rewrite::verify_snapshot(group_dir)?;
        self.current_snapshot().map_or(Ok(()), |snapshot| snapshot.verify())?;
        tracing::info!("all files are intact");
        fs::remove_file(&path).map_err(StoreError::io("remove", &path))
    }
}
