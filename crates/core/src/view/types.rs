//! The outcomes and times of the tasks of one type, as this node has counted them.

use ferry_types::{QueueName, Timestamp};

/// A histogram of times.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Durations {
    /// The number of times up to each of [`Self::BOUNDS_MS`], and above the previous one. The last
    /// count has the longer times.
    pub counts: [u64; Self::BOUNDS_MS.len() + 1],
    pub sum_ms: u64,
}

impl Durations {
    /// Ten bounds for each power of ten, up to nine days.
    pub const BOUNDS_MS: [u64; 88] = {
        let small = [0, 1, 2, 3, 4, 5, 6, 8];
        let decade = [10, 12, 15, 20, 25, 30, 40, 50, 60, 80];
        let (mut bounds, mut at) = ([0; _], 0);
        while at < bounds.len() {
            bounds[at] = match at.checked_sub(small.len()) {
                None => small[at],
                Some(at) => decade[at % 10] * 10_u64.pow(at as u32 / 10),
            };
            at += 1;
        }
        bounds
    };

    pub(crate) fn note(&mut self, millis: u64) {
        self.counts[Self::BOUNDS_MS.partition_point(|bound| *bound < millis)] += 1;
        self.sum_ms = self.sum_ms.saturating_add(millis);
    }
}

impl Default for Durations {
    fn default() -> Self {
        Self { counts: [0; _], sum_ms: 0 }
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TypeTotals {
    /// The time of the first count. The counts of an idle type can be dropped, and begin again.
    pub began_at: Timestamp,
    pub succeeded: u64,
    /// Attempts that have failed or lost their lease.
    pub failed: u64,
    pub dead: u64,
    /// As in [`TrafficBucket::waits`](crate::TrafficBucket::waits).
    pub waits: Durations,
    /// The times from a lease to its success or failure.
    pub runs: Durations,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TypeView {
    pub queue: QueueName,
    /// Empty for tasks without a type, and `None` for the types that had no room for their own counts.
    pub task_type: Option<String>,
    pub totals: TypeTotals,
}
