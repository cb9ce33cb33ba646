//! The speed and the faults of a disk. [`files`](super::files) keeps track of its content.

use std::os::fd::RawFd;
use std::time::Duration;

use nix::errno::Errno;

use super::{Event, Kernel, wait, with};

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
    pub(crate) fails_next_sync: bool,
}

#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum Space {
    #[default]
    Plenty,
    /// The disk reports no free space, but still accepts writes.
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
    let (host, duration) = with(|kernel| (kernel.host(), kernel.begin_sync(kind)));
    let pending = with(|kernel| kernel.files.begin_sync(file)).expect("the file can be read");
    wait(Event::Disk(host), Some(duration));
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

impl Kernel {
    /// Returns the disk of the running thread.
    pub(crate) fn disk(&mut self) -> &mut Disk {
        &mut self.hosts[self.host()].disk
    }

    /// Returns the time that the sync takes.
    fn begin_sync(&mut self, kind: SyncKind) -> Duration {
        let disk = self.disk();
        if let (SyncKind::Full, Some(left)) = (kind, disk.hangs_after) {
            disk.hangs_after = left.checked_sub(1);
            disk.is_hanging |= left == 0;
        }
        let (delay, max) = (disk.delay, disk.sync_time_max);
        delay + self.random_duration(SYNC_TIME_MIN..max)
    }
}
