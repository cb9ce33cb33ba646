//! The outcomes and times of a type in some period.

use ferry_core::{Durations, TypeTotals};
use serde::{Deserialize, Serialize};

/// A histogram with the buckets of [`Durations`], without the empty ones at its end.
#[derive(Clone, Default, Serialize, Deserialize)]
pub(super) struct Times(Vec<u32>);

#[derive(Clone, Default, Serialize, Deserialize)]
pub(super) struct Counts {
    pub(super) succeeded: u64,
    pub(super) failed: u64,
    pub(super) dead: u64,
    pub(super) waits: Times,
    pub(super) runs: Times,
}

impl Times {
    fn between(before: &Durations, after: &Durations) -> Self {
        let new = |(before, after): (&u64, &u64)| {
            u32::try_from(after.saturating_sub(*before)).unwrap_or(u32::MAX)
        };
        let mut counts: Vec<_> = before.counts.iter().zip(&after.counts).map(new).collect();
        counts.truncate(counts.iter().rposition(|count| *count > 0).map_or(0, |last| last + 1));
        Self(counts)
    }

    fn add(&mut self, other: &Self) {
        self.0.reserve_exact(other.0.len().saturating_sub(self.0.len()));
        self.0.resize(self.0.len().max(other.0.len()), 0);
        self.0.iter_mut().zip(&other.0).for_each(|(sum, count)| *sum = sum.saturating_add(*count));
    }

    /// Returns the median and the 95th percentile in milliseconds, unless there are no times.
    pub(super) fn quantiles(&self) -> Option<[u32; 2]> {
        Some([self.quantile(0.5)?, self.quantile(0.95)?])
    }

    /// Assumes that the times are spread evenly within their bucket.
    fn quantile(&self, share: f64) -> Option<u32> {
        let bound = |at: usize| Durations::BOUNDS_MS[at.min(Durations::BOUNDS_MS.len() - 1)] as f64;
        let mut rank = share * self.0.iter().map(|count| f64::from(*count)).sum::<f64>();
        for (at, count) in self.0.iter().map(|count| f64::from(*count)).enumerate() {
            if count > 0.0 && rank <= count {
                let lower = bound(at.saturating_sub(1));
                return Some((lower + (bound(at) - lower) * rank / count).ceil() as u32);
            }
            rank -= count;
        }
        None
    }
}

impl Counts {
    pub(super) fn between(before: &TypeTotals, after: &TypeTotals) -> Self {
        Self {
            succeeded: after.succeeded.saturating_sub(before.succeeded),
            failed: after.failed.saturating_sub(before.failed),
            dead: after.dead.saturating_sub(before.dead),
            waits: Times::between(&before.waits, &after.waits),
            runs: Times::between(&before.runs, &after.runs),
        }
    }

    pub(super) fn add(&mut self, other: &Self) {
        self.succeeded += other.succeeded;
        self.failed += other.failed;
        self.dead += other.dead;
        self.waits.add(&other.waits);
        self.runs.add(&other.runs);
    }

    pub(super) const fn attempts(&self) -> u64 {
        self.succeeded + self.failed
    }

    pub(super) const fn is_empty(&self) -> bool {
        self.attempts() == 0 && self.waits.0.is_empty()
    }
}
