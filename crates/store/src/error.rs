use std::io;
use std::path::{Path, PathBuf};

/// Failure to read or write stored data. The node stops (G10), unless the cause is an invalid
/// snapshot from another node.
#[derive(Debug, thiserror::Error)]
pub enum StoreError {
    /// A file operation failed. Check the disk, then start the node again.
    #[error("cannot {operation} {}: {source}; check the disk, then start the node again", path.display())]
    Io {
        /// Completes "cannot ..." in the message, for example "write to".
        operation: &'static str,
        path: PathBuf,
        source: io::Error,
    },
    /// A database operation failed. Check the disk, then start the node again.
    #[error("cannot {operation} the database: {source}; check the disk, then start the node again")]
    Database {
        /// Completes "cannot ... the database" in the message, for example "flush".
        operation: &'static str,
        source: rocksdb::Error,
    },
    /// The data on disk is damaged. Replace the node; never repair its data.
    #[error("{} is corrupt: {what}; remove this node from the cluster and add a new one with an empty data directory", path.display())]
    Corrupt {
        path: PathBuf,
        /// Description of the damage, with its position if it is known.
        what: String,
    },
    /// Data of an old format cannot be migrated. It is unchanged.
    #[error("cannot migrate {} from format 0, and its data is unchanged: {what}", path.display())]
    Migration {
        path: PathBuf,
        /// The reason, and what to do.
        what: String,
    },
    /// A newer version of Ferry wrote the state. Start the node with that version.
    #[error("{} has format level {level}, but this ferry binary reads only levels up to {highest}; upgrade the binary of this node, then start it again", path.display())]
    Newer {
        path: PathBuf,
        level: u32,
        /// Highest format level that this binary reads.
        highest: u32,
    },
}

impl StoreError {
    /// Returns true if stored data is wrong, or if the disk cannot return it.
    pub fn is_damage(&self) -> bool {
        match self {
            Self::Corrupt { .. } => true,
            Self::Io { source, .. } => source.raw_os_error() == Some(nix::libc::EIO),
            // RocksDB passes on only the text of the system's error. musl has the second one.
            Self::Database { source, .. } => ["Input/output error", ": I/O error"]
                .iter()
                .any(|text| source.as_ref().contains(text)),
            Self::Migration { .. } | Self::Newer { .. } => false,
        }
    }

    /// Returns a converter for the errors of a file operation, for `map_err`.
    pub(crate) fn io(operation: &'static str, path: &Path) -> impl FnOnce(io::Error) -> Self {
        move |source| Self::Io { operation, path: path.to_owned(), source }
    }

    /// Returns a converter for the errors of a database operation, for `map_err`. A checksum
    /// mismatch becomes `Corrupt`.
    pub(crate) fn database(
        operation: &'static str,
        path: &Path,
    ) -> impl FnOnce(rocksdb::Error) -> Self {
        move |source| {
            if source.kind() == rocksdb::ErrorKind::Corruption {
                return Self::corrupt(path, source.into_string());
            }
            Self::Database { operation, source }
        }
    }

    pub(crate) fn corrupt(path: &Path, what: impl Into<String>) -> Self {
        Self::Corrupt { path: path.to_owned(), what: what.into() }
    }
}
