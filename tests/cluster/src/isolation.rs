//! Lets a test that measures delays have the machine to itself.
//!
//! Each cluster holds a shared lock on the executable of the tests, and such a test holds the
//! exclusive one. That works with a thread or a process for each test.

use std::cell::Cell;
use std::fs::File;
use std::sync::LazyLock;

use crate::binary::EXECUTABLE;

thread_local! {
    static IS_ALONE: Cell<bool> = const { Cell::new(false) };
}

/// Keeps other tests from starting a cluster until it is dropped.
#[must_use]
pub struct Alone {
    _lock: File,
}

/// Waits until no other test has a cluster. Call it before the test starts its own.
pub fn alone() -> Alone {
    let lock = open_lock();
    lock.lock().expect("the file can be locked");
    IS_ALONE.set(true);
    Alone { _lock: lock }
}

impl Drop for Alone {
    fn drop(&mut self) {
        IS_ALONE.set(false);
    }
}

/// Waits while another test runs alone. None does until the file is closed.
pub(crate) fn share_machine() -> File {
    // A build must not count towards the time limits of a test.
    LazyLock::force(&EXECUTABLE);
    let lock = open_lock();
    if !IS_ALONE.get() {
        lock.lock_shared().expect("the file can be locked");
    }
    lock
}

fn open_lock() -> File {
    std::env::current_exe().and_then(File::open).expect("the executable is readable")
}
