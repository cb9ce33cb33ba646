//! Counts the allocations of each thread, so that tests can run in parallel.

#![expect(unsafe_code, reason = "`GlobalAlloc` is an unsafe trait")]

use std::alloc::{GlobalAlloc, Layout, System};
use std::cell::Cell;

struct Counting;

#[global_allocator]
static ALLOCATOR: Counting = Counting;

thread_local! {
    static ALLOCATED: Cell<(u64, u64)> = const { Cell::new((0, 0)) };
    static LIVE: Cell<i64> = const { Cell::new(0) };
}

/// Returns the bytes that this thread has allocated and not freed.
pub(crate) fn live() -> i64 {
    LIVE.get()
}

/// Rounds sizes like jemalloc, which has four classes for each power of two.
fn resize(old: usize, new: usize) {
    let class = |size: usize| size.next_multiple_of((size.next_power_of_two() / 8).max(16)) as i64;
    LIVE.set(LIVE.get() + class(new) - class(old));
}

/// Returns the bytes and the number of allocations since the last call, including freed ones.
pub(crate) fn take() -> (u64, u64) {
    ALLOCATED.take()
}

fn count(added: usize) {
    let (bytes, allocations) = ALLOCATED.get();
    ALLOCATED.set((bytes + added as u64, allocations + 1));
}

// SAFETY: all calls go to the system's allocator unchanged, and counting does not allocate.
unsafe impl GlobalAlloc for Counting {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        count(layout.size());
        resize(0, layout.size());
        unsafe { System.alloc(layout) }
    }

    unsafe fn dealloc(&self, pointer: *mut u8, layout: Layout) {
        resize(layout.size(), 0);
        unsafe { System.dealloc(pointer, layout) }
    }

    unsafe fn realloc(&self, pointer: *mut u8, layout: Layout, size: usize) -> *mut u8 {
        count(size.saturating_sub(layout.size()));
        resize(layout.size(), size);
        unsafe { System.realloc(pointer, layout, size) }
    }
}
