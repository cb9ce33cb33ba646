//! Digest of the whole state, used to compare nodes.

use std::io;
use std::sync::mpsc::sync_channel;

use sha2::{Digest, Sha256};

use super::State;
use super::db::Row;
use crate::{ActivityKind, StoreError};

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
        let db = self.db();
        let (started, is_started) = sync_channel(1);
        let hash = move || {
            let _activity = ActivityKind::Digest.start();
            let start = || {
                // Cannot fail, because the caller waits for this message.
                let _ = started.send(());
            };
            done(db.read_all(start, sum));
        };
        std::thread::Builder::new().name("digest".into()).spawn(hash)?;
        is_started.recv().map_err(io::Error::other)
    }
}

/// Hashes the rows in key order. Each key and value is preceded by its length.
fn sum(rows: &mut dyn Iterator<Item = Row>) -> Result<[u8; 32], StoreError> {
    let mut sum = Sha256::new();
    for row in rows {
        let (key, value) = row?;
        for part in [key.as_slice(), &value] {
            sum.update((part.len() as u64).to_be_bytes());
            sum.update(part);
        }
    }
    Ok(sum.finalize().into())
}
