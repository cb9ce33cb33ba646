use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use super::metrics::write_value;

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
    pub(super) fn write(&self, out: &mut String, name: &str, labels: &str) {
        let counts: Vec<u64> =
            self.buckets.iter().map(|bucket| bucket.load(Ordering::Relaxed)).collect();
        let total: u64 = counts.iter().sum();
        if total == 0 {
            return;
        }
        let separator = if labels.is_empty() { "" } else { "," };
        let (bucket, mut below) = (format!("{name}_bucket"), 0);
        for (bound, count) in BOUNDS_MS.iter().zip(&counts) {
            below += count;
            let bound = *bound as f64 / 1_000.0;
            write_value(out, &bucket, &format!("{labels}{separator}le=\"{bound}\""), below);
        }
        write_value(out, &bucket, &format!("{labels}{separator}le=\"+Inf\""), total);
        let seconds = self.micros.load(Ordering::Relaxed) as f64 / 1_000_000.0;
        write_value(out, &format!("{name}_sum"), labels, seconds);
        write_value(out, &format!("{name}_count"), labels, total);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_bucket_counts_durations_up_to_its_bound() {
        let histogram = Histogram::default();
        for nanos in [1_000_000, 1_000_001, 1_970_000] {
            histogram.record(Duration::from_nanos(nanos));
        }
        let mut text = String::new();
        histogram.write(&mut text, "h", "");
        let expected = "h_bucket{le=\"0.001\"} 1\nh_bucket{le=\"0.002\"} 3\n";
        assert!(text.starts_with(expected), "{text}");
    }
}
