//! Slows down entries while a disk is short of space.
//!
//! A small entry can rewrite many rows, for example by expiring tasks or by ending a dependency.
//! Compactions must be able to free the old rows before the new ones fill the disk.

use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use ferry_store::State;

use crate::Space;

/// Entries take at least this long to write as much as is free, or as much as the minimum below.
const FILL_TIME: Duration = Duration::from_secs(8);
const FREE_BYTES_MIN: u64 = 8 << 20;
const PAUSE_MAX: Duration = Duration::from_secs(2);
const PLENTY: u64 = u64::MAX;

pub(crate) struct Brake {
    state: State,
    own_free: AtomicU64,
    others_free: AtomicU64,
}

impl Brake {
    pub(crate) fn new(state: State) -> Self {
        Self { state, own_free: PLENTY.into(), others_free: PLENTY.into() }
    }

    pub(crate) fn set_own(&self, space: Space) {
        self.own_free.store(free_bytes(space), Relaxed);
    }

    pub(crate) fn set_others(&self, voters: impl Iterator<Item = Space>) {
        self.others_free.store(voters.map(free_bytes).min().unwrap_or(PLENTY), Relaxed);
    }

    /// Pauses for the bytes that were written since the counter of the state was at `paid`.
    pub(super) async fn pause(&self, paid: &mut Option<u64>) {
        let free = self.own_free.load(Relaxed).min(self.others_free.load(Relaxed));
        if free == PLENTY {
            *paid = None;
            return;
        }
        let written = self.state.written_bytes();
        let before = *paid.insert(paid.map_or(written, |paid| paid.min(written)));
        let pause = FILL_TIME.mul_f64((written - before) as f64 / free.max(FREE_BYTES_MIN) as f64);
        if pause.as_millis() > 0 {
            *paid = Some(written);
            tokio::time::sleep(pause.min(PAUSE_MAX)).await;
        }
    }
}

fn free_bytes(space: Space) -> u64 {
    space.disk.filter(|_| space.is_short()).map_or(PLENTY, |disk| disk.free_bytes)
}
