use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use super::exposition::Metric;

/// Inclusive upper bounds of the buckets. One more bucket counts longer durations.
const BOUNDS_MS: [u64; 12] = [1, 2, 5, 10, 25, 50, 100, 250, 1_000, 5_000, 15_000, 60_000];

#[derive(Default)]
pub(crate) struct Histogram {
    buckets: [AtomicU64; BOUNDS_MS.len() + 1],
    micros: AtomicU64,
}

impl Histogram {
    pub(crate) fn record(&self, duration: Duration) {
        let bucket = BOUNDS_MS.partition_point(|&bound| Duration::from_millis(bound) < duration);
        self.buckets[bucket].fetch_add(1, Ordering::Relaxed);
        let micros = u64::try_from(duration.as_micros()).unwrap_or(u64::MAX);
        self.micros.fetch_add(micros, Ordering::Relaxed);
    }

    /// Writes the histogram in seconds. Writes nothing if it is empty.
    pub(super) fn write(&self, metric: &mut Metric<'_>, labels: &[(&str, &str)]) {
        let counts = self.buckets.each_ref().map(|bucket| bucket.load(Ordering::Relaxed));
        if counts.iter().all(|count| *count == 0) {
            return;
        }
        let buckets = (0..BOUNDS_MS.len()).map(|at| (BOUNDS_MS[at], counts[..=at].iter().sum()));
        let seconds = self.micros.load(Ordering::Relaxed) as f64 / 1_000_000.0;
        metric.buckets(labels, buckets, counts.iter().sum(), seconds);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::observability::exposition::Exposition;

    #[test]
    fn a_bucket_counts_durations_up_to_its_bound() {
        let histogram = Histogram::default();
        for nanos in [1_000_000, 1_000_001, 1_970_000] {
            histogram.record(Duration::from_nanos(nanos));
        }
        let mut out = Exposition::default();
        histogram.write(&mut out.histogram("h", "Help."), &[]);
        let text = out.into_text();
        let expected = "histogram\nh_bucket{le=\"0.001\"} 1\nh_bucket{le=\"0.002\"} 3\n";
        assert!(text.contains(expected), "{text}");
    }
}
