//! Digest of the whole state, used to compare nodes.

use std::io;
use std::sync::mpsc::sync_channel;

use sha2::{Digest, Sha256};

use super::State;
use super::backup::Pace;
use super::db::Row;
use crate::{ActivityKind, StoreError};

/// Beyond this size, as with an archive, a digest pauses like a backup, after each part of that size.
const UNPACED_BYTES: usize = 256 << 20;
const PACED_BYTES: usize = 256 << 10;

impl State {
    /// Calculates the SHA-256 of all rows on a separate thread and passes it to `done`. The digest
    /// reflects the state at the time of the call; later commits do not affect it. Nodes that have
    /// applied the same log up to the same entry have the same digest.
    ///
    /// # Errors
    /// The thread cannot be started; `done` is not called.
    pub fn digest(
        &self,
        done: impl FnOnce(Result<[u8; 32], StoreError>) + Send + 'static,
    ) -> io::Result<()> {
        let (mut pace, mut bytes) = (Pace::new(self.db()), 0);
        let take = move |key: &[u8], value: &[u8]| {
            let before = bytes;
            bytes = before + key.len() + value.len();
            if bytes > UNPACED_BYTES && bytes / PACED_BYTES != before / PACED_BYTES {
                pace.pause(pace.work());
            }
            Ok(())
        };
        self.read_aside("digest", |rows| sum(rows, take), done)
    }

    /// Passes all rows to `read` on a new thread. Later commits do not affect them. `done` gets the
    /// result when the thread no longer keeps the database open.
    pub(super) fn read_aside<T>(
        &self,
        thread: &str,
        read: impl FnOnce(&mut dyn Iterator<Item = Row>) -> T + Send + 'static,
        done: impl FnOnce(T) + Send + 'static,
    ) -> io::Result<()> {
        let db = self.db();
        let (started, is_started) = sync_channel(1);
        let run = move || {
            let _activity = ActivityKind::Digest.start();
            let start = || {
                // Cannot fail, because the caller waits for this message.
                let _ = started.send(());
            };
            let result = db.read_all(start, read);
            drop(db);
            done(result);
        };
        std::thread::Builder::new().name(thread.into()).spawn(run)?;
        is_started.recv().map_err(io::Error::other)
    }

    /// Passes each row to `take`, in the order of the keys. Returns their digest.
    pub(crate) fn read_rows<E: From<StoreError>>(
        &self,
        take: impl FnMut(&[u8], &[u8]) -> Result<(), E>,
    ) -> Result<[u8; 32], E> {
        self.db().read_all(|| {}, |rows| sum(rows, take))
    }
}

/// Hashes the rows in key order, and passes each to `take`.
/// Each key and value is preceded by its length.
fn sum<E: From<StoreError>>(
    rows: &mut dyn Iterator<Item = Row>,
    mut take: impl FnMut(&[u8], &[u8]) -> Result<(), E>,
) -> Result<[u8; 32], E> {
    let mut sum = Sha256::new();
    for row in rows {
        let (key, value) = row?;
        take(&key, &value)?;
        for part in [key.as_slice(), &value] {
            sum.update((part.len() as u64).to_be_bytes());
            sum.update(part);
        }
    }
    Ok(sum.finalize().into())
}
