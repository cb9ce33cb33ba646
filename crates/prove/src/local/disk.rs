use std::fs::{self, File};
use std::io;
use std::os::fd::AsRawFd;
use std::path::PathBuf;
use std::process::Command;

use nix::errno::Errno;
use nix::fcntl::posix_fallocate;
use nix::libc;

use super::run;

const IMAGE_BYTES: u64 = 4 << 30;
/// `EXT4_IOC_SHUTDOWN` stops a file system at once.
const SHUTDOWN: libc::Ioctl = 0x8004_587d_u32 as libc::Ioctl;
/// `EXT4_GOING_FLAGS_NOLOGFLUSH`: writes neither the data nor the journal first.
const WITHOUT_FLUSH: u32 = 2;

/// An ext4 file system in a file, which can fail. Needs root privileges.
pub(super) struct Disk {
    /// The directory at which the file system is mounted.
    path: PathBuf,
}

impl Disk {
    pub(super) fn create(path: PathBuf) -> io::Result<Self> {
        fs::create_dir(&path)?;
        let disk = Self { path };
        File::create(disk.image())?.set_len(IMAGE_BYTES)?;
        run(Command::new("mkfs.ext4").arg("-q").arg(disk.image()))?;
        disk.mount()?;
        Ok(disk)
    }

    /// Discards everything that was not synced. No process may use the disk.
    #[expect(unsafe_code, reason = "there is no safe wrapper for this system call")]
    pub(super) fn lose_power(&self) -> io::Result<()> {
        let directory = File::open(&self.path)?;
        // SAFETY: the descriptor is open, and the kernel only reads the 32 bits of the flags.
        Errno::result(unsafe { libc::ioctl(directory.as_raw_fd(), SHUTDOWN, &WITHOUT_FLUSH) })?;
        drop(directory);
        self.unmount()?;
        self.mount()
    }

    /// Blocks all writes. Even SIGKILL cannot end a process that waits for one.
    pub(super) fn freeze(&self) -> io::Result<()> {
        run(Command::new("fsfreeze").arg("--freeze").arg(&self.path))
    }

    pub(super) fn thaw(&self) -> io::Result<()> {
        run(Command::new("fsfreeze").arg("--unfreeze").arg(&self.path))
    }

    /// Uses all free space until the returned file is closed.
    pub(super) fn fill(&self) -> io::Result<File> {
        let filler = tempfile::tempfile_in(&self.path)?;
        match posix_fallocate(&filler, 0, IMAGE_BYTES.cast_signed()) {
            Ok(()) | Err(Errno::ENOSPC) => Ok(filler),
            Err(error) => Err(error.into()),
        }
    }

    fn mount(&self) -> io::Result<()> {
        // Without periodic commits, a missing fsync is not hidden.
        run(Command::new("mount").args(["-o", "loop,commit=300"]).arg(self.image()).arg(&self.path))
    }

    fn unmount(&self) -> io::Result<()> {
        run(Command::new("umount").arg(&self.path))
    }

    fn image(&self) -> PathBuf {
        self.path.with_extension("img")
    }
}

impl Drop for Disk {
    fn drop(&mut self) {
        // Fails if the disk could not be mounted.
        let _ = self.unmount();
    }
}
