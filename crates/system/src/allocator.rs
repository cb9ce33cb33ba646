//! Returns freed memory to the system. jemalloc does so only for threads that keep allocating.

use std::sync::OnceLock;

static PURGE: OnceLock<fn()> = OnceLock::new();

/// Registers the function of the allocator that the program has chosen.
pub fn set_purge(purge: fn()) {
    PURGE.get_or_init(|| purge);
}

pub fn purge() {
    if let Some(purge) = PURGE.get() {
        purge();
    }
}
