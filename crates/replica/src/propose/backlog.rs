//! Measures the proposals that wait for their results, and predicts the wait of the next one.

use std::sync::{Mutex, MutexGuard};
use std::time::{Duration, Instant};

use ferry_types::limits::{ENTRY_BYTES_MAX, ENTRY_COMMANDS_MAX};

use super::proposer::IN_FLIGHT_MAX;

/// A smaller proposal takes as much of an entry as one of this size.
const PROPOSAL_BYTES_MIN: usize = ENTRY_BYTES_MAX / ENTRY_COMMANDS_MAX;
/// A backlog of this size is written at once.
const IN_FLIGHT_BYTES: u64 = IN_FLIGHT_MAX as u64 * ENTRY_BYTES_MAX as u64;
/// The speed is measured over about this time.
const WINDOW: Duration = Duration::from_secs(8);

#[derive(Default)]
pub struct Backlog(Mutex<Counts>);

#[derive(Default)]
struct Counts {
    proposals: u64,
    bytes: u64,
    /// The time since which entries are full, and the bytes that were applied since.
    busy: Option<(Instant, u64)>,
}

/// A part of the backlog, until it is dropped.
pub(super) struct Waiting<'a> {
    backlog: &'a Backlog,
    proposals: u64,
    bytes: u64,
    is_applied: bool,
}

impl Backlog {
    pub fn bytes(&self) -> u64 {
        self.counts().bytes
    }

    /// Returns the time that a new proposal would wait for earlier ones. It is zero if they are all
    /// being written, however slow the disks are. `fsync` gives the speed at the start of a burst.
    pub(crate) fn wait(&self, fsync: impl FnOnce() -> Duration) -> Duration {
        let counts = self.counts();
        let Some((since, applied)) = counts.busy.filter(|_| counts.is_queueing()) else {
            return Duration::ZERO;
        };
        let in_flight =
            IN_FLIGHT_BYTES.max(counts.bytes / counts.proposals * u64::from(IN_FLIGHT_MAX));
        since.elapsed().max(fsync()).mul_f64(counts.bytes as f64 / (applied + in_flight) as f64)
    }

    pub(super) fn add(&self, proposals: usize, bytes: usize) -> Waiting<'_> {
        let bytes = bytes.max(proposals * PROPOSAL_BYTES_MIN) as u64;
        let (mut counts, proposals) = (self.counts(), proposals as u64);
        counts.proposals += proposals;
        counts.bytes += bytes;
        if counts.is_queueing() {
            counts.busy.get_or_insert_with(|| (Instant::now(), 0));
        }
        Waiting { backlog: self, proposals, bytes, is_applied: false }
    }

    fn counts(&self) -> MutexGuard<'_, Counts> {
        self.0.lock().expect("nothing panics while holding the lock")
    }
}

impl Counts {
    fn is_queueing(&self) -> bool {
        self.proposals > IN_FLIGHT_MAX.into() && self.bytes > IN_FLIGHT_BYTES
    }
}

impl Waiting<'_> {
    pub(super) fn end_applied(mut self) {
        self.is_applied = true;
    }
}

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        let mut counts = self.backlog.counts();
        counts.proposals -= self.proposals;
        counts.bytes -= self.bytes;
        if counts.bytes < ENTRY_BYTES_MAX as u64 {
            counts.busy = None;
        } else if let Some((since, applied)) = counts.busy.as_mut().filter(|_| self.is_applied) {
            *applied += self.bytes;
            if since.elapsed() > WINDOW {
                (*since, *applied) = (*since + since.elapsed() / 2, *applied / 2);
            }
        }
    }
}
