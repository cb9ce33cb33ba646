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

/// Keeps this thread and its future threads on one core, which makes switching much faster.
pub(crate) fn stay_on_this_core() {
    // SAFETY: zeros are a valid empty set, and the pointers are valid during the calls. Failures
    // only affect the speed.
    unsafe {
        let mut cores = std::mem::zeroed();
        libc::CPU_SET(libc::sched_getcpu().max(0) as usize, &mut cores);
        libc::sched_setaffinity(0, size_of_val(&cores), &cores);
        libc::sched_setscheduler(0, libc::SCHED_BATCH, &libc::sched_param { sched_priority: 0 });
    }
}

/// Ends the process without destructors, because those of RocksDB would wait for stopped threads.
pub(crate) fn exit(code: i32) -> ! {
    // SAFETY: the function has no preconditions.
    unsafe { libc::_exit(code) }
}
