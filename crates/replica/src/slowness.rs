//! Logs the cause if this node is slow.

use std::fs;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use ferry_store::Log;
use tokio::time::sleep;

use crate::Backlog;

const INTERVAL: Duration = Duration::from_secs(10);
/// Intervals without a warning that follow one.
const QUIET_INTERVALS: u32 = 5;
const FSYNCS_MIN: u64 = 3;
const SLOW_FSYNC: Duration = Duration::from_millis(100);
const LONG_WAIT: Duration = Duration::from_secs(1);

/// Spaces the warnings about one cause, so that it hides no other.
#[derive(Default)]
struct Warning {
    quiet_intervals: u32,
}

impl Warning {
    /// Is called once in each interval.
    fn is_due(&mut self, has_cause: bool) -> bool {
        let is_due = has_cause && self.quiet_intervals == 0;
        self.quiet_intervals =
            if is_due { QUIET_INTERVALS } else { self.quiet_intervals.saturating_sub(1) };
        is_due
    }
}

/// A single slow fsync causes no warning.
pub(crate) async fn report(log: Log, backlog: Arc<Backlog>) {
    let thread = Path::new("/proc").join(fs::read_link("/proc/thread-self").unwrap_or_default());
    let [mut disk, mut processor, mut load] = <[Warning; 3]>::default();
    loop {
        let (fsyncs, (ran, waited)) = (log.fsync_times(), cpu_times(&thread));
        sleep(INTERVAL).await;
        let (fsyncs, now, wait) = (
            log.fsync_times().since(&fsyncs),
            cpu_times(&thread),
            backlog.wait(|| log.last_fsync()),
        );
        let (ran, waited) = (now.0.saturating_sub(ran), now.1.saturating_sub(waited));
        let fsync =
            fsyncs.percentile(50).filter(|_| fsyncs.count() >= FSYNCS_MIN).unwrap_or_default();
        if disk.is_due(fsync >= SLOW_FSYNC) {
            tracing::warn!(fsync_ms = fsync.as_millis(), "the disk is slow, so writes are slow");
        }
        if processor.is_due(waited >= LONG_WAIT.max(3 * ran)) {
            tracing::warn!(?ran, ?waited, "the node is short of CPU time, so requests are slow");
        }
        if load.is_due(wait >= LONG_WAIT) {
            tracing::warn!(wait_ms = wait.as_millis(), "the cluster is overloaded");
        }
    }
}

/// Returns the times that a thread has run and has waited for a processor, or zeros if the system
/// does not count them.
fn cpu_times(thread: &Path) -> (Duration, Duration) {
    let text = fs::read_to_string(thread.join("schedstat")).unwrap_or_default();
    let mut times = text.split(' ').flat_map(str::parse).map(Duration::from_nanos);
    times.next().zip(times.next()).unwrap_or_default()
}
