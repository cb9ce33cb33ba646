//! Distinguishes disk waits from computing. Only a disk wait can be a fault of this node: an entry
//! takes the same work on all nodes, so stopping them for it would stop the cluster.

use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, Instant};

use bytes::Bytes;
use ferry_core::Entry;
use ferry_types::LogIndex;

pub(super) const ADVICE: &str = "see \"An entry stops every node\" in docs/operate/troubleshoot.md";

/// Time after which an entry is reported as slow.
const SLOW_AFTER: Duration = Duration::from_secs(10);

/// The current step of the state writer.
#[derive(Clone, Default)]
pub(crate) struct Activity(Arc<Mutex<Option<(Step, Instant)>>>);

pub(super) enum Step {
    Disk,
    /// Waits until readers have released the state.
    Readers,
    /// Applies the encoded entry in memory.
    Compute(LogIndex, Bytes),
}

impl Activity {
    /// Begins a step, or ends the last one.
    pub(super) fn set(&self, step: Option<Step>) {
        *self.lock() = step.map(|step| (step, Instant::now()));
    }

    /// Returns the time for which the state writer has waited for the disk.
    pub(crate) fn disk_wait(&self) -> Duration {
        match &*self.lock() {
            Some((Step::Disk, since)) => since.elapsed(),
            Some((Step::Readers | Step::Compute(..), _)) | None => Duration::ZERO,
        }
    }

    /// Returns the time for which the state writer has waited for readers.
    pub(crate) fn reader_wait(&self) -> Duration {
        match &*self.lock() {
            Some((Step::Readers, since)) => since.elapsed(),
            Some((Step::Disk | Step::Compute(..), _)) | None => Duration::ZERO,
        }
    }

    /// Returns the entry that is being applied, if it has taken at least `time`.
    pub(super) fn entry(&self, time: Duration) -> Option<(LogIndex, Bytes)> {
        match &*self.lock() {
            Some((Step::Compute(index, encoded), since)) if since.elapsed() >= time => {
                Some((*index, encoded.clone()))
            }
            Some(_) | None => None,
        }
    }

    /// Logs a slow entry, unless it is `reported` already.
    pub(crate) fn report_slow_entry(&self, reported: &mut LogIndex) {
        if let Some((index, encoded)) = self.entry(SLOW_AFTER).filter(|it| it.0 != *reported) {
            let commands = summary(encoded);
            tracing::warn!("entry {index} of the log takes long to apply ({commands}); {ADVICE}");
            *reported = index;
        }
    }

    fn lock(&self) -> MutexGuard<'_, Option<(Step, Instant)>> {
        self.0.lock().expect("nothing panics while holding the lock")
    }
}

pub(super) fn summary(encoded: Bytes) -> String {
    Entry::read(encoded, u32::MAX).map_or_else(|error| error.to_string(), |entry| entry.summary())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn computing_is_no_wait_for_the_disk() {
        let activity = Activity::default();
        let since = Instant::now().checked_sub(SLOW_AFTER).expect("the machine has run that long");
        *activity.lock() = Some((Step::Compute(LogIndex::new(7), Bytes::new()), since));
        let mut reported = LogIndex::default();
        activity.report_slow_entry(&mut reported);
        assert_eq!((activity.disk_wait(), reported), (Duration::ZERO, LogIndex::new(7)));
        *activity.lock() = Some((Step::Disk, since));
        assert!(activity.disk_wait() >= SLOW_AFTER);
    }
}
