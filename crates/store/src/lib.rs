//! Durable storage of a node: the Raft log and the state of all queues.
//!
//! - `log` stores the Raft log. Its writer thread (`log/writer.rs`) writes and fsyncs all changes.
//! - `state` stores the rows of the state machine in RocksDB, and takes and installs snapshots.
//! - `identity` locks the data directory and checks that it belongs to this node. It also detects
//!   other nodes that have lost their disk.
//! - `format_0` migrates the data of the first release.
//! - `backup` defines the format of backups.
//! - [`offline`] reads a backup or the directory of a stopped node, and makes a new cluster from it.
//!
//! These indexes are always in ascending order: the last purged log entry, the last entry in the
//! snapshot, the last entry whose changes are on disk, and the last applied entry. After a crash,
//! the log therefore contains every entry whose changes the state has lost. `ferry-replica` decides
//! when to take a snapshot and how far to purge the log. `docs/internals/storage.md` describes every file, key
//! and row.

mod activity;
mod atomic_file;
mod backup;
mod committed;
mod directory;
mod entry;
mod error;
mod format_0;
mod identity;
mod log;
pub mod offline;
mod row;
mod state;

pub use activity::{Activity, ActivityKind};
pub use backup::{BackupError, BackupHead};
pub use committed::{read_committed, write_committed};
pub use directory::group_dir;
pub use entry::{LogEntry, LogId, Member, Membership, Payload, Vote};
pub use error::StoreError;
pub use format_0::migrate;
pub use identity::{Identity, IdentityError};
pub use log::{Flushed, FsyncTimes, Log, LogOptions, LogState};
pub use state::{
    IncomingSnapshot, InstalledSnapshot, OpenedState, Reclaim, Snapshot, SnapshotFile,
    SnapshotMeta, SnapshotReader, State, StateOptions, mark_damaged,
};

#[cfg(test)]
mod format_tests;
#[cfg(test)]
mod golden_tests;
