//! Detects a fork. The child must not use its parent's connections and background tasks.

use std::sync::LazyLock;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::SeqCst;

/// Differs from the value of each process from which this one was forked.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Process(usize);

/// A number that is higher than in all ancestors. A process id can be equal in another namespace.
static GENERATION: LazyLock<Option<&AtomicUsize>> = LazyLock::new(wiped_by_forks);
/// At least the generation. Children inherit it.
static INHERITED: AtomicUsize = AtomicUsize::new(0);

impl Process {
    pub(crate) fn current() -> Self {
        let Some(generation) = *GENERATION else { return Self(std::process::id() as usize) };
        if generation.load(SeqCst) == 0 {
            // Another thread may be faster.
            let _ =
                generation.compare_exchange(0, INHERITED.fetch_add(1, SeqCst) + 1, SeqCst, SeqCst);
        }
        Self(generation.load(SeqCst))
    }
}

/// Returns a number that is zero at first, and again in each forked child.
#[cfg(target_os = "linux")]
#[expect(unsafe_code, reason = "the standard library cannot map memory")]
fn wiped_by_forks() -> Option<&'static AtomicUsize> {
    let size = size_of::<AtomicUsize>();
    let access = libc::PROT_READ | libc::PROT_WRITE;
    let kind = libc::MAP_PRIVATE | libc::MAP_ANONYMOUS;
    // SAFETY: A new page is aligned and zeroed. Nothing else refers to it, and it is never unmapped.
    unsafe {
        let page = libc::mmap(std::ptr::null_mut(), size, access, kind, -1, 0);
        let is_wiped =
            page != libc::MAP_FAILED && libc::madvise(page, size, libc::MADV_WIPEONFORK) == 0;
        is_wiped.then(|| AtomicUsize::from_ptr(page.cast()))
    }
}

#[cfg(not(target_os = "linux"))]
fn wiped_by_forks() -> Option<&'static AtomicUsize> {
    None
}
