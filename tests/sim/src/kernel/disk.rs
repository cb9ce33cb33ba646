//! The speed and the faults of a disk. [`files`](super::files) keeps track of its content.

use std::os::fd::RawFd;
use std::path::PathBuf;
use std::time::Duration;

use nix::errno::Errno;

use super::{Event, Kernel, outside, wait, with};

const SYNC_TIME_MIN: Duration = Duration::from_micros(100);
/// Interval at which a thread checks if its disk still hangs.
const HANG_INTERVAL: Duration = Duration::from_millis(50);

#[derive(Default)]
pub(crate) struct Disk {
    pub(crate) sync_time_max: Duration,
    /// Time that is added to each sync.
    pub(crate) delay: Duration,
    pub(crate) space: Space,
    pub(crate) is_hanging: bool,
    /// Number of full syncs after which the disk hangs. They are the steps of a snapshot, a flush
    /// or a new segment.
    pub(crate) hangs_after: Option<u8>,
    /// The end of a path. If it is set, `hangs_after` waits for a sync of this path, whatever its
    /// number.
    pub(crate) hangs_at: Option<PathBuf>,
    pub(crate) fails_next_sync: bool,
}

#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum Space {
    #[default]
    Plenty,
    /// The disk has less than the minimum, so the node frees what it can.
    Low,
    Exhausted,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum SyncKind {
    Data,
    Full,
}

/// Makes a file or a directory durable. Other threads run in the meantime.
pub(crate) fn sync(file: RawFd, kind: SyncKind) -> nix::Result<()> {
    let hangs_at = with(|kernel| kernel.disk().hangs_at.clone());
    let is_step = kind == SyncKind::Full && hangs_at.is_none_or(|end| path_of(file).ends_with(end));
    let (host, duration) = with(|kernel| (kernel.host(), kernel.begin_sync(is_step)));
    let pending = with(|kernel| kernel.files.begin_sync(file)).expect("the file can be read");
    wait(Event::Disk(host), Some(duration));
    if with(|kernel| kernel.disk().is_hanging) {
        tracing::info!("a sync hangs: {}", path_of(file).display());
    }
    while with(|kernel| kernel.disk().is_hanging && !kernel.is_dead()) {
        wait(Event::Disk(host), Some(HANG_INTERVAL));
    }
    with(|kernel| {
        if kernel.is_dead() {
            return Err(Errno::EIO);
        }
        if std::mem::take(&mut kernel.disk().fails_next_sync) {
            kernel.files.fail_sync(file).expect("the file can be read");
            return Err(Errno::EIO);
        }
        kernel.files.finish_sync(pending);
        Ok(())
    })
}

fn path_of(file: RawFd) -> PathBuf {
    outside(|| std::fs::read_link(format!("/proc/self/fd/{file}"))).unwrap_or_default()
}

impl Kernel {
    /// Returns the disk of the running thread.
    pub(crate) fn disk(&mut self) -> &mut Disk {
        &mut self.hosts[self.host()].disk
    }

    /// Returns the time that the sync takes.
    fn begin_sync(&mut self, is_step: bool) -> Duration {
        let disk = self.disk();
        if is_step && let Some(left) = disk.hangs_after {
            let left = if disk.hangs_at.is_some() { 0 } else { left };
            disk.hangs_after = left.checked_sub(1);
            disk.is_hanging |= left == 0;
        }
        let (delay, max) = (disk.delay, disk.sync_time_max);
        delay + self.random_duration(SYNC_TIME_MIN..max)
    }
}
