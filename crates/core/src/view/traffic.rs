//! Recent traffic of a queue as integer sums. The crate `ferry-forecast` calculates forecasts from
//! them.

use std::time::Duration;

use ferry_types::Timestamp;

/// Count, sum and sum of squares of a series of numbers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Sums {
    pub count: u64,
    pub sum: u64,
    pub squares: u128,
}

/// Traffic of a queue during one interval of replicated time. Times are in milliseconds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct TrafficBucket {
    /// Start of the interval, as a multiple of [`TrafficView::BUCKET`] since the epoch.
    pub number: u64,
    /// Sizes of batches. A batch consists of the tasks that became ready within the same
    /// millisecond.
    pub batches: Sums,
    /// Time between two batches. Gaps longer than the window are ignored.
    pub gaps: Sums,
    /// Time between a lease and its ack or nack.
    pub services: Sums,
    /// Time from the earliest start of a task to the lease of its first attempt. Tasks with
    /// dependencies are excluded.
    pub waits: Sums,
    /// Total slots of the named workers that leased tasks. An unregistered worker counts as one
    /// slot.
    pub slots: u64,
    /// Maximum number of tasks that were leased at the same time.
    pub leased: u64,
    /// True if some of them have waited in their workers.
    pub has_prefetch: bool,
}

impl TrafficBucket {
    /// Returns the number of tasks that ran at the same time. Workers fetch ahead only while all their
    /// slots are busy, so the service times then show it.
    pub fn running(&self) -> u64 {
        let busy = self.services.sum.div_ceil(TrafficView::BUCKET.as_secs() * 1_000);
        if self.has_prefetch { self.leased.min(busy) } else { self.leased }
    }
}

/// Recent traffic of a queue as this node has seen it since it started. Not part of the replicated
/// state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TrafficView {
    /// At most [`TrafficView::BUCKETS`], sorted by number. Intervals without traffic may be
    /// missing.
    pub buckets: Vec<TrafficBucket>,
    /// Start of the measurement.
    pub began_at: Timestamp,
    /// Time at which the last task became ready.
    pub last_arrival_at: Option<Timestamp>,
    /// Total slots of the workers that leased tasks within the window, but at least the maximum
    /// number of tasks that were leased at the same time.
    pub workers: u64,
}

impl Sums {
    pub(crate) fn note(&mut self, number: u64) {
        self.count += 1;
        self.grow(0, number);
    }

    /// Replaces a value with a larger one.
    pub(crate) fn grow(&mut self, from: u64, to: u64) {
        let square = |number| u128::from(number).pow(2);
        self.sum = self.sum.saturating_add(to - from);
        self.squares = self.squares.saturating_add(square(to) - square(from));
    }
}

impl TrafficView {
    /// Length of the interval that a bucket covers.
    pub const BUCKET: Duration = Duration::from_secs(15);
    /// Number of buckets used for forecasts.
    pub const WINDOW: u64 = 20;
    /// Number of buckets kept: the current and the previous window.
    pub const BUCKETS: u64 = 2 * Self::WINDOW;
}
