//! The calls that differ between Linux and macOS. `docs/internals/systems.md` has the sources.
//!
//! Each call that only Linux has comes with a fallback that works on both systems. The variable
//! [`FALLBACKS`] forces the fallbacks, so that the tests can run them on Linux.

pub mod allocator;
pub mod files;
pub mod process;
pub mod process_list;
pub mod sockets;

use std::sync::LazyLock;

/// If this environment variable is `1`, Linux is treated like any other system.
pub const FALLBACKS: &str = "FERRY_FALLBACKS";

/// Returns true if `/proc` and the system calls of Linux may be used.
pub fn is_linux() -> bool {
    static IS_FORCED: LazyLock<bool> =
        LazyLock::new(|| std::env::var_os(FALLBACKS).is_some_and(|value| value == "1"));
    cfg!(target_os = "linux") && !*IS_FORCED
}
