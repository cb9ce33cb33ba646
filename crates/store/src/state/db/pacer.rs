use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::thread;
use std::time::Duration;

/// Work between two pauses, in bytes. It takes about a quarter of a millisecond.
const STEP_BYTES: usize = 192 << 10;
/// Work for a row in addition to its value, in bytes.
const ROW_BYTES: usize = 200;
const PAUSE: Duration = Duration::from_millis(1);

/// Divides background work into short steps, between which requests get the CPU and the disk.
#[derive(Clone, Default)]
pub(super) struct Pacer {
    /// Shared by all clones.
    is_urgent: Arc<AtomicBool>,
    /// Shared by all clones.
    start: Arc<Mutex<()>>,
    bytes: usize,
}

impl Pacer {
    /// Turns the pauses of all clones off or on. Work is urgent if commits would soon wait for it.
    pub(super) fn set_urgent(&self, is_urgent: bool) {
        self.is_urgent.store(is_urgent, Ordering::Relaxed);
    }

    /// Keeps new work from [starting](Self::start) until the guard is dropped.
    pub(super) fn hold(&self) -> MutexGuard<'_, ()> {
        self.start.lock().expect("nothing panics while holding the lock")
    }

    /// Waits until new work may start, and returns its pacer.
    pub(super) fn start(&self) -> Self {
        drop(self.hold());
        self.clone()
    }

    /// Counts a row, and pauses if it completes a step.
    pub(super) fn row(&mut self, value_bytes: usize) {
        self.bytes += ROW_BYTES + value_bytes;
        if self.bytes >= STEP_BYTES {
            self.bytes = 0;
            if !self.is_urgent.load(Ordering::Relaxed) {
                thread::sleep(PAUSE);
            }
        }
    }
}
