//! Limits the rewriting of tasks while a disk is short of space.
//!
//! A small entry can rewrite many tasks, for example by expiring them or by ending a dependency.
//! Compactions must be able to free the old rows before the new ones fill the disk. Results and
//! deletions do not count.

use std::sync::{Mutex, MutexGuard};
use std::time::{Duration, Instant};

use ferry_store::State;

use crate::Space;

/// The part of the free space that entries may rewrite per second.
const PART_PER_SECOND: u64 = 8;
const BYTES_PER_SECOND_MIN: u64 = 32 << 10;
/// Pauses also delay extensions of leases, so they slow down entries only to this rate.
const PAUSED_BYTES_PER_SECOND_MIN: u64 = 1 << 20;
const PAUSE_MAX: Duration = Duration::from_secs(1);
/// More than one entry rewrites.
const DEBT_BYTES_MIN: u64 = 2 << 20;

pub struct Brake {
    state: State,
    account: Mutex<Account>,
}

#[derive(Default)]
struct Account {
    /// Free bytes, in a shortage.
    own: Option<u64>,
    others: Option<u64>,
    /// The counter of the state at the last update.
    counted: Option<(Instant, u64)>,
    /// Bytes that exceed the allowed rate.
    debt: u64,
    /// Bytes for which there was no pause yet.
    unpaused: u64,
}

impl Brake {
    pub(crate) fn new(state: State) -> Self {
        Self { state, account: Mutex::default() }
    }

    /// Returns true if pauses are not enough, so that deadlines and the ends of tasks must wait.
    pub fn is_overdrawn(&self) -> bool {
        self.update().is_some_and(|(account, free)| account.debt > DEBT_BYTES_MIN.max(free / 2))
    }

    /// Lets deadlines go on, which finish a deletion.
    pub fn release(&self) {
        self.account().debt = 0;
    }

    pub(crate) fn set_own(&self, space: Space) {
        self.account().own = space.disk.filter(|_| space.is_short()).map(|it| it.free_bytes);
    }

    /// An exhausted follower counts as failed, and slows down nobody.
    pub(crate) fn set_others(&self, voters: impl Iterator<Item = Space>) {
        let short = voters.filter(Space::is_short).filter_map(|space| space.disk);
        self.account().others = short.filter(|it| !it.is_exhausted()).map(|it| it.free_bytes).min();
    }

    /// Returns the pause before the next entry.
    pub(super) fn next_pause(&self) -> Option<Duration> {
        let (mut account, free) = self.update()?;
        let millis =
            account.unpaused * 1_000 / PAUSED_BYTES_PER_SECOND_MIN.max(free / PART_PER_SECOND);
        (millis > 0).then(|| {
            account.unpaused = 0;
            PAUSE_MAX.min(Duration::from_millis(millis))
        })
    }

    /// Also returns the free bytes. `None` if there is no shortage.
    fn update(&self) -> Option<(MutexGuard<'_, Account>, u64)> {
        let mut account = self.account();
        let Some(free) = account.own.into_iter().chain(account.others).min() else {
            *account = Account::default();
            return None;
        };
        let now = (Instant::now(), self.state.task_bytes_written());
        let before = account.counted.replace(now).unwrap_or(now);
        let rate = u128::from(BYTES_PER_SECOND_MIN.max(free / PART_PER_SECOND));
        let allowed =
            u64::try_from(rate * (now.0 - before.0).as_micros() / 1_000_000).unwrap_or(u64::MAX);
        let written = now.1.saturating_sub(before.1);
        account.debt =
            (account.debt + written).saturating_sub(allowed).min(2 * DEBT_BYTES_MIN.max(free));
        account.unpaused += written;
        Some((account, free))
    }

    fn account(&self) -> MutexGuard<'_, Account> {
        self.account.lock().expect("nothing panics while holding the lock")
    }
}
