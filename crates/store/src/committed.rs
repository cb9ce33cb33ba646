//! The file `committed`: an entry that another member has reported as committed, at a time when the
//! log of this node lacked it.

use std::path::Path;

use crate::row::LogIdRow;
use crate::{LogId, StoreError, atomic_file};

const COMMITTED: &str = "committed";

/// Returns the entry that was written last, if there is one.
///
/// # Errors
/// The file cannot be read or is damaged.
pub fn read_committed(data_dir: &Path) -> Result<Option<LogId>, StoreError> {
    Ok(atomic_file::read::<LogIdRow>(&data_dir.join(COMMITTED))?.map(LogId::from))
}

/// Replaces the entry. It is durable on return.
///
/// # Errors
/// The disk has failed; stop the node.
pub fn write_committed(data_dir: &Path, id: LogId) -> Result<(), StoreError> {
    atomic_file::write(&data_dir.join(COMMITTED), &LogIdRow::from(id))
}
