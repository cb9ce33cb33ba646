//! Logs the cause if this node is slow.

use std::sync::Arc;
use std::time::Duration;

use ferry_store::Log;
use tokio::time::{Instant, sleep};

use crate::Backlog;

const SAMPLES: usize = 20;
const INTERVAL: Duration = Duration::from_millis(500);
const FSYNCS_MIN: u64 = 3;
const SLOW_FSYNC: Duration = Duration::from_millis(100);
const LATE_TIMER: Duration = Duration::from_millis(25);
const LONG_WAIT: Duration = Duration::from_secs(1);
const WARNING_PAUSE: Duration = Duration::from_secs(50);

/// A single pause causes no warning.
pub(crate) async fn report(log: Log, backlog: Arc<Backlog>) {
    loop {
        let (before, mut delays) = (log.fsync_times(), [Duration::ZERO; SAMPLES]);
        for delay in &mut delays {
            let due = Instant::now() + INTERVAL;
            sleep(INTERVAL).await;
            *delay = due.elapsed();
        }
        delays.sort_unstable();
        let (delay, fsyncs) = (delays[SAMPLES * 3 / 4], log.fsync_times().since(&before));
        let fsync =
            fsyncs.percentile(50).filter(|_| fsyncs.count() >= FSYNCS_MIN).unwrap_or_default();
        if fsync >= SLOW_FSYNC {
            tracing::warn!(fsync_ms = fsync.as_millis(), "the disk is slow, so writes are slow");
        }
        if delay >= LATE_TIMER {
            tracing::warn!(
                delay_ms = delay.as_millis(),
                "the node is short of CPU time, so requests are slow"
            );
        }
        let wait = backlog.wait();
        if wait >= LONG_WAIT {
            tracing::warn!(wait_ms = wait.as_millis(), "the cluster is overloaded");
        }
        if fsync >= SLOW_FSYNC || delay >= LATE_TIMER || wait >= LONG_WAIT {
            sleep(WARNING_PAUSE).await;
        }
    }
}
