//! Digests of the state at an exact log index. The apply thread pauses at that index just long
//! enough to take a consistent view of the rows.

use std::collections::BTreeMap;
use std::time::Duration;

use ferry_store::{State, StoreError};
use ferry_types::LogIndex;
use tokio::sync::{OwnedSemaphorePermit, oneshot};

use super::backup::BackupRequest;
use crate::{DigestError, Replica};

/// Maximum number of digests that are requested or calculated at once.
pub(crate) const DIGESTS_MAX: usize = 16;

/// Digest of the replicated state, equal on every node at the same index.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StateDigest {
    /// Index of the last entry in the state.
    pub index: LogIndex,
    /// SHA-256 of all rows.
    pub sha256: [u8; 32],
}

pub(crate) type DigestResult = Result<StateDigest, DigestFailure>;

#[derive(Debug)]
pub(crate) enum DigestFailure {
    /// Later entries are already applied.
    Past { applied: LogIndex },
    /// The rows cannot be read.
    Unreadable(StoreError),
}

pub(crate) struct DigestRequest {
    /// Index of the state; `None` for the current one.
    pub(crate) index: Option<LogIndex>,
    /// Set if the rows are also sent as a backup.
    pub(crate) backup: Option<Box<BackupRequest>>,
    pub(crate) result: oneshot::Sender<DigestResult>,
    /// Counts towards [`DIGESTS_MAX`] until the request is done or abandoned.
    pub(crate) permit: OwnedSemaphorePermit,
}

/// Requests for indexes that are not applied yet.
pub(crate) struct DigestRequests {
    store: State,
    waiting: BTreeMap<LogIndex, Vec<DigestRequest>>,
}

impl DigestRequests {
    pub(crate) fn new(store: State) -> Self {
        Self { store, waiting: BTreeMap::new() }
    }

    /// Answers the request, or stores it until its index is reached. `applied` is the current
    /// index.
    pub(crate) fn add(&mut self, request: DigestRequest, applied: LogIndex) {
        let index = request.index.unwrap_or(applied);
        if index <= applied {
            self.complete(request, index, applied);
        } else {
            self.waiting.entry(index).or_default().push(request);
        }
    }

    /// Returns the next requested index, if it is at most `last`.
    pub(crate) fn next(&mut self, last: LogIndex) -> Option<LogIndex> {
        self.waiting.retain(|_, requests| {
            requests.retain(|request| !request.result.is_closed());
            !requests.is_empty()
        });
        self.waiting.keys().next().copied().filter(|index| *index <= last)
    }

    /// Completes the requests up to `applied`, the current index. If a snapshot has skipped a
    /// requested index, the request fails.
    pub(crate) fn reached(&mut self, applied: LogIndex) {
        while let Some(first) = self.waiting.first_entry().filter(|it| *it.key() <= applied) {
            let index = *first.key();
            for request in first.remove() {
                self.complete(request, index, applied);
            }
        }
    }

    fn complete(&self, request: DigestRequest, index: LogIndex, applied: LogIndex) {
        let DigestRequest { backup, result, permit, .. } = request;
        // The caller may have stopped waiting, so errors of `send` are ignored.
        if index < applied {
            let _ = result.send(Err(DigestFailure::Past { applied }));
            return;
        }
        let done = move |sum: Result<[u8; 32], StoreError>| {
            let digest = sum.map(|sha256| StateDigest { index, sha256 });
            let _ = result.send(digest.map_err(DigestFailure::Unreadable));
            drop(permit);
        };
        let started = match backup {
            Some(backup) => backup.start(&self.store, index, done),
            None => self.store.digest(done),
        };
        if let Err(error) = started {
            tracing::error!(%error, "cannot start a thread for a state digest");
        }
    }
}

impl Replica {
    /// Returns the digest of this node's state at exactly `index`, which may be in the future, or
    /// at the current index.
    ///
    /// # Errors
    /// See [`DigestError`].
    pub async fn digest(
        &self,
        index: Option<LogIndex>,
        timeout: Duration,
    ) -> Result<StateDigest, DigestError> {
        let requested = self.inner.applier.digest(index, None).ok_or(DigestError::TooMany)?;
        let digest = tokio::time::timeout(timeout, self.digest_result(requested)).await;
        digest.unwrap_or(Err(DigestError::NotReached))
    }

    /// Waits for a requested digest. Stops the node if its rows cannot be read.
    pub(super) async fn digest_result(
        &self,
        requested: oneshot::Receiver<DigestResult>,
    ) -> Result<StateDigest, DigestError> {
        match requested.await {
            Err(_dropped) => Err(DigestError::Stopped),
            Ok(Ok(digest)) => Ok(digest),
            Ok(Err(DigestFailure::Past { applied })) => Err(DigestError::Past { applied }),
            Ok(Err(DigestFailure::Unreadable(error))) => {
                self.inner.fail_stop.stop_at(&error);
                Err(DigestError::Stopped)
            }
        }
    }
}
