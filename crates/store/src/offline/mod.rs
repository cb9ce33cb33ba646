//! Reads a backup or the directory of a stopped node, and makes a new cluster from it.
//!
//! Both are a [`Source`]: the rows of one state, in the order of their keys. Nothing here changes a
//! source.

mod contents;
mod error;
mod first_number;
mod stopped_node;
mod target;

use std::collections::BTreeSet;
use std::io::Read;
use std::path::Path;

use ferry_core::RestoreBuilder;
use ferry_core::row::TaskRow;
use ferry_types::{NodeId, Timestamp};
use prost::Message;

pub use crate::state::lower_priority;
pub use crate::state::salvage::Losses;
pub use contents::{Contents, Position, QueueContents};
pub use error::OfflineError;
pub use stopped_node::{LogEnd, NodeOptions};
pub use target::{NewNode, RestoreOptions, Restored, Target};

use self::contents::InvalidRow;
use self::stopped_node::StoppedNode;
use crate::backup::{BackupReader, MAGIC};
use crate::state::build::StateBuilder;
use crate::state::keyspace::{COUNTERS_KEY, Keyspace};
use crate::state::load::loader;
use crate::{OpenedState, State, StateOptions};

/// The state in a backup or in the directory of a stopped node.
pub struct Source<'a> {
    about: About,
    rows: Rows<'a>,
}

enum Rows<'a> {
    Backup(Box<BackupReader<'a>>),
    Node(StoppedNode),
}

/// The facts about a source that are known before its rows are read.
#[derive(Clone, Debug)]
pub struct About {
    /// Names the source in messages.
    pub name: String,
    pub cluster: String,
    pub node: NodeId,
    /// Real time at which the backup was taken, or that of the node's last entry.
    pub time: Timestamp,
    /// `None` for a backup.
    pub log_end: Option<LogEnd>,
    pub losses: Losses,
    /// See [`BackupHead::disks`](crate::BackupHead::disks). Empty for a directory, and before 0.3.0.
    pub disks: Vec<u64>,
}

/// Returns true if a file with these first bytes is meant to be a backup.
pub fn is_backup(start: &[u8]) -> bool {
    start.starts_with(&MAGIC)
}

impl<'a> Source<'a> {
    /// Reads the head of a backup.
    ///
    /// # Errors
    /// The input is not a backup, or it is cut, damaged or newer.
    pub fn backup(input: impl Read + 'a, name: &str) -> Result<Self, OfflineError> {
        let (reader, head) = BackupReader::open(Box::new(input), name)?;
        let about = About {
            name: name.to_owned(),
            cluster: head.cluster,
            node: NodeId::new(head.node),
            time: Timestamp::from_millis(head.taken_at_ms),
            log_end: None,
            losses: Losses::default(),
            disks: head.disks,
        };
        Ok(Self { about, rows: Rows::Backup(Box::new(reader)) })
    }

    /// Applies the log of a stopped node to a copy of its state, which is kept in the new directory
    /// `scratch`. The node cannot start until the source is dropped.
    ///
    /// # Errors
    /// The node runs, or its data is damaged or newer, or `scratch` cannot be written.
    pub fn node(
        data_dir: &Path,
        scratch: &Path,
        options: NodeOptions,
    ) -> Result<Self, OfflineError> {
        let (node, about) = StoppedNode::open(data_dir, scratch, options)?;
        Ok(Self { about, rows: Rows::Node(node) })
    }

    pub const fn about(&self) -> &About {
        &self.about
    }

    /// Reads all rows, which verifies their checksums, and counts them. Also loads them into memory,
    /// as a restore and a node do.
    ///
    /// # Errors
    /// The source is cut, damaged or newer.
    pub fn verify(self) -> Result<Contents, OfflineError> {
        let (name, mut restoring) = (self.about.name.clone(), RestoreBuilder::default());
        let contents = self.read(|_, key, value| {
            let Some(load) = Keyspace::of(key).and_then(loader) else { return Ok(()) };
            load(&mut restoring, value).map_err(|_| InvalidRow::at(key, "is invalid").error(&name))
        })?;
        restoring.finish().map_err(|what| InvalidRow::Other(what).error(&name))?;
        Ok(contents)
    }

    /// Like [`verify`](Self::verify), but loads nothing, and accepts a higher format level. The
    /// counts then lack the rows that this version cannot read.
    ///
    /// # Errors
    /// The source is cut or damaged.
    pub fn verify_any_level(self) -> Result<Contents, OfflineError> {
        let mut contents = Contents::default();
        let name = self.about.name;
        contents.digest = self.rows.read(|key, value| match contents.add(key, value) {
            Err(invalid) if !contents.is_newer() => Err(invalid.error(&name)),
            Ok(()) | Err(_) => Ok(()),
        })?;
        Ok(contents)
    }

    /// Reads only the first rows of a backup.
    ///
    /// # Errors
    /// They are cut or damaged.
    pub fn position(self) -> Result<Position, OfflineError> {
        let (mut contents, mut key, mut value) = (Contents::default(), Vec::new(), Vec::new());
        if let Rows::Backup(mut reader) = self.rows {
            while reader.row(&mut key, &mut value)? && key.as_slice() <= COUNTERS_KEY.as_slice() {
                // A newer level is no obstacle, and the checksums are right.
                let _ = contents.add(&key, &value);
            }
        }
        Ok(contents.position())
    }

    /// Copies the state to the new directory `scratch` and opens it. Only the tasks of queues for
    /// which `is_wanted` returns true have their payloads, results, reports and records. The archive
    /// is copied whole or not at all.
    ///
    /// # Errors
    /// The source is cut, damaged or newer, or `scratch` cannot be written.
    pub fn open(
        self,
        scratch: &Path,
        with_archive: bool,
        is_wanted: impl Fn(&str) -> bool,
    ) -> Result<OpenedState, OfflineError> {
        let (mut builder, mut wanted) = (StateBuilder::create(scratch)?, BTreeSet::new());
        let name = self.about.name.clone();
        self.read(|contents, key, value| {
            let keyspace = Keyspace::of(key);
            if keyspace == Some(Keyspace::Task)
                && let Ok(task) = TaskRow::decode(value)
                && contents.queues.get(&task.queue).is_some_and(|queue| is_wanted(&queue.name))
            {
                wanted.extend(
                    [task.id]
                        .into_iter()
                        .chain(task.failed.map(|it| it.task))
                        .map(u64::to_be_bytes),
                );
            }
            let is_needed = match keyspace {
                Some(keyspace) if Keyspace::CONTENTS.contains(&keyspace) => {
                    with_archive
                        || key[1..].first_chunk::<8>().is_some_and(|id| wanted.contains(id))
                }
                Some(Keyspace::Segment | Keyspace::Archived | Keyspace::Index) => with_archive,
                other => other != Some(Keyspace::Events),
            };
            if is_needed { Ok(builder.row(key, value)?) } else { Ok(()) }
        })?;
        builder.finish()?;
        open_copy(scratch, &name)
    }

    /// Passes each row to `take`, with the contents up to that row.
    fn read(
        self,
        mut take: impl FnMut(&Contents, &[u8], &[u8]) -> Result<(), OfflineError>,
    ) -> Result<Contents, OfflineError> {
        let (name, mut contents) = (self.about.name, Contents::default());
        contents.digest = self.rows.read(|key, value| {
            contents.add(key, value).map_err(|invalid: InvalidRow| invalid.error(&name))?;
            take(&contents, key, value)
        })?;
        Ok(contents)
    }
}

impl Rows<'_> {
    /// Passes each row to `take`, and returns their digest.
    fn read(
        self,
        mut take: impl FnMut(&[u8], &[u8]) -> Result<(), OfflineError>,
    ) -> Result<[u8; 32], OfflineError> {
        match self {
            Self::Node(node) => node.read(take),
            Self::Backup(mut reader) => {
                let (mut key, mut value) = (Vec::new(), Vec::new());
                while reader.row(&mut key, &mut value)? {
                    take(&key, &value)?;
                }
                Ok(reader.digest())
            }
        }
    }
}

/// Opens the state that was copied from the source `name`, which checks that its rows fit together.
fn open_copy(group: &Path, name: &str) -> Result<OpenedState, OfflineError> {
    State::open(group, StateOptions::default()).map_err(|error| OfflineError::in_copy(error, name))
}
