//! Choices of a run. They all depend on its seed.

use std::ops::Range;
use std::time::Duration;

use crate::kernel;

pub(crate) fn below(end: usize) -> usize {
    kernel::with(|kernel| kernel.random.usize(..end))
}

pub(crate) fn one_in(count: usize) -> bool {
    below(count) == 0
}

pub(crate) fn pick<T: Clone>(items: &[T]) -> T {
    items[below(items.len())].clone()
}

pub(crate) fn millis(range: Range<u64>) -> Duration {
    let range = Duration::from_millis(range.start)..Duration::from_millis(range.end);
    kernel::with(|kernel| kernel.random_duration(range))
}
