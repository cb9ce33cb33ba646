//! The leader's memory of applications: whose turn it is to declare, and since when earlier versions
//! have been alone.

use std::collections::BTreeMap;
use std::hash::{BuildHasher, RandomState};
use std::time::Duration;

use tokio::sync::{Mutex, MutexGuard};
use tokio::time::Instant;

/// Applications share locks, so that their names need no memory.
#[derive(Default)]
pub(crate) struct Applications {
    locks: [Mutex<Rollbacks>; 32],
    hasher: RandomState,
}

/// By application and version: the start of the wait, and the time at which it lapses without a request.
#[derive(Default)]
pub(crate) struct Rollbacks(BTreeMap<String, (Instant, Instant)>);

impl Applications {
    pub(crate) async fn lock(&self, application: &str) -> MutexGuard<'_, Rollbacks> {
        let hash = self.hasher.hash_one(application).to_le_bytes()[0];
        self.locks[usize::from(hash) % self.locks.len()].lock().await
    }
}

impl Rollbacks {
    /// Returns true once a version has been without newer workers for `time`.
    pub(crate) fn is_due(&mut self, version: String, is_alone: bool, time: Duration) -> bool {
        let now = Instant::now();
        self.0.retain(|_, (_, lapse)| *lapse > now);
        let since = self.0.remove(&version).map_or(now, |(since, _)| since);
        let is_due = is_alone && now - since >= time;
        if is_alone && !is_due {
            self.0.insert(version, (since, now + time));
        }
        is_due
    }
}
