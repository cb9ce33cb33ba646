//! Replaces functions of the C library with calls to the simulated [`kernel`](crate::kernel).
//!
//! The linker prefers the functions of a program to those of a library. Rust's standard library,
//! Tokio and RocksDB therefore call these functions without knowing it.
//!
//! # Safety
//! Each function has the contract of its manual page, and uses its pointers only as described there.
//! Variadic functions are defined with fixed arguments, which Linux passes in the same registers.

#![expect(unsafe_code, reason = "the functions are called through the C ABI")]

use nix::errno::Errno;
use nix::libc;
use nix::sched::{CpuSet, sched_getaffinity, sched_setaffinity};
use nix::unistd::Pid;

/// Defines C functions. Outside a simulation, or if the condition after `where` is false, they call
/// the function of the C library. Their bodies can call it as `real`.
macro_rules! replace {
    ($real:ident; $(
        $(#[$comment:meta])*
        fn $name:ident($($argument:ident: $type:ty),*) -> $result:ty $(where ($condition:expr))?
        $body:block
    )*) => {$(
        $(#[$comment])*
        #[unsafe(no_mangle)]
        unsafe extern "C" fn $name($($argument: $type),*) -> $result {
            use std::sync::atomic::{AtomicPtr, Ordering::Relaxed};
            type Function = unsafe extern "C" fn($($type),*) -> $result;
            // Not a `OnceLock`, because waiting for it would call one of these functions.
            static REAL: AtomicPtr<libc::c_void> = AtomicPtr::new(std::ptr::null_mut());
            unsafe {
                if REAL.load(Relaxed).is_null() {
                    let name = concat!(stringify!($name), "\0").as_ptr().cast();
                    REAL.store(libc::dlsym(libc::RTLD_NEXT, name), Relaxed);
                }
                let $real = std::mem::transmute::<*mut libc::c_void, Function>(REAL.load(Relaxed));
                if kernel::is_active() $(&& $condition)? $body else { $real($($argument),*) }
            }
        }
    )*};
}

mod files;
mod sockets;
mod threads;
mod time;

/// Reports an error as C functions do.
fn fail<T: From<i8>>(error: Errno) -> T {
    error.set();
    T::from(-1)
}

/// Keeps this thread and its future threads on one of its cores, which makes switching much faster.
pub(crate) fn use_one_core(position: usize) {
    let (this, mut one) = (Pid::from_raw(0), CpuSet::new());
    let allowed = sched_getaffinity(this).unwrap_or_default();
    let mut cores = (0..CpuSet::count()).filter(|core| allowed.is_set(*core) == Ok(true));
    let position = position % cores.clone().count().max(1);
    // Failures only affect the speed.
    let _ = one.set(cores.nth(position).unwrap_or(0)).and_then(|()| sched_setaffinity(this, &one));
    // SAFETY: the pointer is valid during the call.
    unsafe {
        libc::sched_setscheduler(0, libc::SCHED_BATCH, &libc::sched_param { sched_priority: 0 })
    };
}

/// Ends the process without destructors, because those of RocksDB would wait for stopped threads.
pub(crate) fn exit(code: i32) -> ! {
    // SAFETY: the function has no preconditions.
    unsafe { libc::_exit(code) }
}
