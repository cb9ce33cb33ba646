//! Recent work of this process that can delay requests. It explains pauses after they have happened.

use std::collections::VecDeque;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

/// Number of finished activities that are kept.
const FINISHED_MAX: usize = 1_000;
/// Shorter activities are not kept.
const DURATION_MIN: Duration = Duration::from_millis(5);

static ACTIVITIES: Mutex<Activities> =
    Mutex::new(Activities { running: Vec::new(), finished: VecDeque::new() });

struct Activities {
    running: Vec<(ActivityKind, Instant)>,
    finished: VecDeque<Activity>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ActivityKind {
    /// A write to the log, including its fsync.
    Fsync,
    /// A write of a memtable to a file.
    Flush,
    Compaction,
    Snapshot,
    Digest,
}

#[derive(Clone, Copy, Debug)]
pub struct Activity {
    pub kind: ActivityKind,
    pub started: Instant,
    /// The duration so far, if the activity is still running.
    pub duration: Duration,
}

impl Activity {
    /// Returns the finished and running activities that have taken at least 5 ms.
    pub fn recent() -> Vec<Self> {
        let activities = lock();
        let running = activities.running.iter().copied().filter_map(Self::if_long);
        activities.finished.iter().copied().chain(running).collect()
    }

    fn if_long((kind, started): (ActivityKind, Instant)) -> Option<Self> {
        let duration = started.elapsed();
        (duration >= DURATION_MIN).then_some(Self { kind, started, duration })
    }
}

/// An activity that ends when this value is dropped.
pub(crate) struct Running((ActivityKind, Instant));

impl ActivityKind {
    pub(crate) fn start(self) -> Running {
        let running = (self, Instant::now());
        lock().running.push(running);
        Running(running)
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        let mut activities = lock();
        activities.running.retain(|running| *running != self.0);
        activities.finished.extend(Activity::if_long(self.0));
        if activities.finished.len() > FINISHED_MAX {
            activities.finished.pop_front();
        }
    }
}

fn lock() -> MutexGuard<'static, Activities> {
    ACTIVITIES.lock().unwrap_or_else(PoisonError::into_inner)
}
