//! Threads, and the ways in which they wait for each other.

use std::sync::LazyLock;

use nix::errno::Errno;
use nix::libc::{
    self, c_int, c_long, c_uint, c_void, pthread_attr_t, pthread_cond_t, pthread_mutex_t,
    pthread_t, sched_param, timespec,
};

use super::fail;
use super::time::until;
use crate::kernel::{self, Event, ThreadId};

type Main = unsafe extern "C" fn(*mut c_void) -> *mut c_void;

/// A thread-local value whose destructor tells the kernel that the thread has ended.
static EXIT_KEY: LazyLock<libc::pthread_key_t> = LazyLock::new(|| {
    let mut key = 0;
    // SAFETY: the pointer is valid during the call.
    assert_eq!(unsafe { libc::pthread_key_create(&mut key, Some(end_after)) }, 0);
    key
});

replace! { real;
    fn pthread_create(
        handle: *mut pthread_t, attributes: *const pthread_attr_t, main: Main, argument: *mut c_void
    ) -> c_int {
        kernel::with(|kernel| {
            // Rust always passes attributes, and RocksDB never does.
            let id = kernel.add_thread(kernel.process().filter(|_| !attributes.is_null()));
            let start = Box::into_raw(Box::new((id, main, argument)));
            assert_eq!(real(handle, attributes, run_thread, start.cast()), 0, "too many threads");
            kernel.set_handle(id, *handle);
        });
        0
    }

    fn pthread_join(handle: pthread_t, result: *mut *mut c_void) -> c_int {
        if !kernel::with(|kernel| kernel.has_ended(handle)) {
            kernel::wait(Event::Exit(handle), None);
        }
        real(handle, result)
    }

    /// Implements futex(2), on which all of Rust's locks and channels are built.
    fn syscall(
        number: c_long, word: *const u32, operation: c_long, value: c_long,
        deadline: *const timespec, fifth: c_long, sixth: c_long
    ) -> c_long where (number == libc::SYS_futex) {
        let (event, value) = (Event::Futex(word.addr()), value as u32);
        match operation as c_int & !libc::FUTEX_PRIVATE_FLAG {
            libc::FUTEX_WAKE => kernel::with(|kernel| kernel.wake(event, value as usize)) as c_long,
            libc::FUTEX_WAIT_BITSET if *word != value => fail(Errno::EAGAIN),
            libc::FUTEX_WAIT_BITSET if kernel::wait(event, deadline.as_ref().map(until)) => 0,
            libc::FUTEX_WAIT_BITSET => fail(Errno::ETIMEDOUT),
            other => panic!("futex operation {other} is not simulated"),
        }
    }

    fn pthread_mutex_lock(mutex: *mut pthread_mutex_t) -> c_int {
        while libc::pthread_mutex_trylock(mutex) == libc::EBUSY {
            kernel::wait(Event::Pthread(mutex.addr()), None);
        }
        0
    }

    fn pthread_mutex_unlock(mutex: *mut pthread_mutex_t) -> c_int {
        wake(mutex.addr(), 1);
        real(mutex)
    }

    fn pthread_cond_wait(condition: *mut pthread_cond_t, mutex: *mut pthread_mutex_t) -> c_int {
        pthread_cond_timedwait(condition, mutex, std::ptr::null())
    }

    fn pthread_cond_timedwait(
        condition: *mut pthread_cond_t, mutex: *mut pthread_mutex_t, deadline: *const timespec
    ) -> c_int {
        pthread_mutex_unlock(mutex);
        let is_woken = kernel::wait(Event::Pthread(condition.addr()), deadline.as_ref().map(until));
        pthread_mutex_lock(mutex);
        if is_woken { 0 } else { libc::ETIMEDOUT }
    }

    fn pthread_cond_signal(condition: *mut pthread_cond_t) -> c_int {
        wake(condition.addr(), 1)
    }

    fn pthread_cond_broadcast(condition: *mut pthread_cond_t) -> c_int {
        wake(condition.addr(), usize::MAX)
    }

    /// Does nothing, because a thread with a low priority would slow down all others.
    fn setpriority(kind: c_uint, id: c_uint, priority: c_int) -> c_int {
        0
    }

    fn sched_setscheduler(id: c_int, policy: c_int, parameters: *const sched_param) -> c_int {
        0
    }
}

fn wake(address: usize, max: usize) -> c_int {
    kernel::with(|kernel| kernel.wake(Event::Pthread(address), max));
    0
}

unsafe extern "C" fn run_thread(start: *mut c_void) -> *mut c_void {
    // SAFETY: `pthread_create` passes a box of this type, with a function and its argument.
    unsafe {
        let (id, main, argument) = *Box::<(ThreadId, Main, *mut c_void)>::from_raw(start.cast());
        kernel::begin_thread(id);
        libc::pthread_setspecific(*EXIT_KEY, std::ptr::without_provenance(3));
        main(argument)
    }
}

/// Ends the thread after this many rounds of thread-local destructors. The other destructors run in
/// the earlier rounds, while the thread is still simulated.
extern "C" fn end_after(rounds: *mut c_void) {
    if rounds.addr() == 1 {
        return kernel::end_thread();
    }
    // SAFETY: the key exists, and its value is never dereferenced.
    unsafe { libc::pthread_setspecific(*EXIT_KEY, rounds.wrapping_byte_sub(1)) };
}
