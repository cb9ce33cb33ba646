//! The file operations that can fail, take time or make data durable. All others are real.

use std::ffi::CStr;
use std::ops::Range;

use nix::errno::Errno;
use nix::libc::{self, c_char, c_int, c_void};

use super::fail;
use crate::kernel::{self, Space, SyncKind, is_simulated};

replace! { real;
    /// Hides the state of the real machine, such as its free memory.
    fn open64(path: *const c_char, flags: c_int, mode: c_int) -> c_int
    where (CStr::from_ptr(path).to_bytes().starts_with(b"/proc/")) {
        fail(Errno::ENOENT)
    }

    fn write(file: c_int, data: *const c_void, length: usize) -> isize {
        if is_simulated(file) {
            kernel::with(|kernel| kernel.notify(file));
            return length.cast_signed();
        }
        let at = libc::lseek(file, 0, libc::SEEK_CUR).max(0) as usize;
        begin_write(file, at..at + length).map_or_else(fail, |()| real(file, data, length))
    }

    fn pwrite64(file: c_int, data: *const c_void, length: usize, at: usize) -> isize {
        begin_write(file, at..at + length).map_or_else(fail, |()| real(file, data, length, at))
    }

    fn fsync(file: c_int) -> c_int {
        kernel::sync(file, SyncKind::Full).map_or_else(fail, |()| 0)
    }

    fn fdatasync(file: c_int) -> c_int {
        kernel::sync(file, SyncKind::Data).map_or_else(fail, |()| 0)
    }

    /// Does nothing, because RocksDB would reserve megabytes of memory for each small file.
    fn fallocate(file: c_int, mode: c_int, at: usize, length: usize) -> c_int {
        0
    }

    fn statvfs(path: *const c_char, out: *mut libc::statvfs) -> c_int {
        let result = real(path, out);
        (*out).f_bavail = match space() {
            Space::Plenty => 1 << 30,
            Space::Low => (100 << 20) / (*out).f_frsize.max(1),
            Space::Exhausted => 0,
        };
        (*out).f_bfree = (*out).f_bavail;
        result
    }
}

fn begin_write(file: c_int, bytes: Range<usize>) -> nix::Result<()> {
    if space() == Space::Exhausted {
        return Err(Errno::ENOSPC);
    }
    kernel::with(|kernel| kernel.files.overwrite(file, bytes));
    Ok(())
}

fn space() -> Space {
    kernel::with(|kernel| kernel.disk().space)
}
