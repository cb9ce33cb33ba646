//! Detects a disk that hangs (G9, G10). Heartbeats do not use the disk, so a leader with a hanging
//! disk would keep its followers but commit nothing.

use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant};

use ferry_types::LogIndex;
use tokio::runtime::Handle;
use tokio::task::JoinHandle;

use crate::Replica;

/// Time between two checks.
const INTERVAL: Duration = Duration::from_millis(100);

/// Duration of a write, in election timeouts, after which the leader transfers its leadership.
const HAND_OVER_AFTER: u32 = 3;

/// Duration of a write after which the node stops.
pub(crate) const STOP_AFTER: Duration = Duration::from_secs(10);

/// A flush of the state takes up to this many fsyncs, so a slow disk gets that much more time for it.
const FLUSH_FSYNCS: u32 = 32;

/// The disk of a successor must be this many times faster. A step of the log has up to two fsyncs.
const SUCCESSOR_SPEED: u32 = 3;

/// If more time than this passes between two checks, the process was suspended, and its disk may be
/// healthy.
const SUSPENDED_AFTER: Duration = Duration::from_secs(1);

/// Time for which the process has run without being suspended. A write cannot have waited for the
/// disk longer than this.
struct Uptime {
    since: Instant,
    last_check: Instant,
}

impl Uptime {
    fn new(now: Instant) -> Self {
        Self { since: now, last_check: now }
    }

    fn check(&mut self, now: Instant) -> Duration {
        if now - self.last_check > SUSPENDED_AFTER {
            self.since = now;
        }
        self.last_check = now;
        now - self.since
    }
}

#[derive(Debug, PartialEq, Eq)]
enum Reaction {
    None,
    HandOver,
    Stop,
}

/// Returns the reaction to a time in which the disk has made no progress.
fn reaction(age: Duration, election_timeout: Duration) -> Reaction {
    if age >= STOP_AFTER {
        Reaction::Stop
    } else if age >= HAND_OVER_AFTER * election_timeout {
        Reaction::HandOver
    } else {
        Reaction::None
    }
}

/// Starts the checks on a separate thread, because a hanging disk may block the threads of the
/// runtime.
pub(crate) fn start(replica: &Replica) -> io::Result<()> {
    let (inner, stop) = (Arc::downgrade(&replica.inner), replica.inner.stop.clone());
    let runtime = Handle::current();
    let watch = move || {
        let mut handing_over: Option<JoinHandle<()>> = None;
        let (mut uptime, mut slow_entry) = (Uptime::new(Instant::now()), LogIndex::default());
        while !stop.is_cancelled() {
            std::thread::sleep(INTERVAL);
            let Some(inner) = inner.upgrade() else { return };
            inner.applier.activity().report_slow_entry(&mut slow_entry);
            let flush = FLUSH_FSYNCS * inner.log.last_fsync();
            let age = inner
                .log
                .disk_wait()
                .max(inner.applier.activity().disk_wait().saturating_sub(flush));
            // Another leader would not wait for this node's readers, but they are no reason to stop.
            let age = age.max(inner.applier.activity().reader_wait().min(STOP_AFTER - INTERVAL));
            let age = age.min(uptime.check(Instant::now()));
            match reaction(age, inner.options.election.1) {
                Reaction::None => {}
                Reaction::HandOver => {
                    if handing_over.as_ref().is_none_or(JoinHandle::is_finished) {
                        let replica = Replica { inner };
                        handing_over = Some(runtime.spawn(async move {
                            replica.hand_over_if_faster(age / SUCCESSOR_SPEED).await
                        }));
                    }
                }
                Reaction::Stop => {
                    inner.fail_stop.stop(format!(
                        "the disk of {} has not finished a write for {} seconds; check the disk, \
                         then start the node again",
                        inner.options.data_dir.display(),
                        age.as_secs(),
                    ));
                    return;
                }
            }
        }
    };
    let thread = std::thread::Builder::new().name("disk watch".into()).spawn(watch)?;
    let threads = &replica.inner.threads;
    threads.lock().expect("nothing panics while holding the lock").push(thread);
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_slow_write_causes_a_hand_over_and_a_hanging_one_a_stop() {
        let election_timeout = Duration::from_millis(900);
        let after = |millis| reaction(Duration::from_millis(millis), election_timeout);
        assert_eq!(after(2_699), Reaction::None);
        assert_eq!(after(2_700), Reaction::HandOver);
        assert_eq!(after(9_999), Reaction::HandOver);
        assert_eq!(after(10_000), Reaction::Stop);
    }

    #[test]
    fn a_suspended_process_does_not_blame_its_disk() {
        let start = Instant::now();
        let at = |seconds| start + Duration::from_secs(seconds);
        let mut uptime = Uptime::new(start);
        assert_eq!(uptime.check(at(1)), Duration::from_secs(1));
        assert_eq!(uptime.check(at(2)), Duration::from_secs(2));
        assert_eq!(uptime.check(at(13)), Duration::ZERO);
        assert_eq!(uptime.check(at(14)), Duration::from_secs(1));
    }
}
