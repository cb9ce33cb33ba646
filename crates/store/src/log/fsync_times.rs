use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// Each power of two is divided into this number of buckets, so a duration is exact to 25 %.
const PARTS: usize = 4;
/// The last bucket also counts durations above 70 minutes.
const BUCKETS: usize = 32 * PARTS;

/// Numbers of fsyncs since the log was opened, by duration.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FsyncTimes([u64; BUCKETS]);

impl Default for FsyncTimes {
    fn default() -> Self {
        Self([0; BUCKETS])
    }
}

impl FsyncTimes {
    /// Returns the number of fsyncs.
    pub fn count(&self) -> u64 {
        self.0.iter().sum()
    }

    /// Returns the fsyncs after an earlier state of the same log.
    #[must_use]
    pub fn since(&self, earlier: &Self) -> Self {
        Self(std::array::from_fn(|bucket| self.0[bucket].saturating_sub(earlier.0[bucket])))
    }

    /// Returns the duration that `percent` of the fsyncs did not exceed; `None` if there were none.
    pub fn percentile(&self, percent: u64) -> Option<Duration> {
        let rank = (self.count() * percent).div_ceil(100).max(1);
        let mut counted = 0;
        let bucket = self.0.iter().position(|count| {
            counted += count;
            counted >= rank
        });
        bucket.map(upper_bound)
    }
}

/// Counts the fsyncs of a log while other threads read the numbers.
pub(super) struct FsyncRecorder {
    buckets: [AtomicU64; BUCKETS],
    last_us: AtomicU64,
}

impl FsyncRecorder {
    pub(super) fn new() -> Self {
        Self { buckets: std::array::from_fn(|_| AtomicU64::new(0)), last_us: AtomicU64::new(0) }
    }

    pub(super) fn record(&self, duration: Duration) {
        self.buckets[bucket(duration)].fetch_add(1, Ordering::Relaxed);
        self.last_us.store(duration.as_micros().try_into().unwrap_or(u64::MAX), Ordering::Relaxed);
    }

    pub(super) fn last(&self) -> Duration {
        Duration::from_micros(self.last_us.load(Ordering::Relaxed))
    }

    pub(super) fn times(&self) -> FsyncTimes {
        FsyncTimes(std::array::from_fn(|bucket| self.buckets[bucket].load(Ordering::Relaxed)))
    }
}

fn bucket(duration: Duration) -> usize {
    let micros = u64::try_from(duration.as_micros()).unwrap_or(u64::MAX).max(PARTS as u64);
    let power = micros.ilog2();
    let part = (micros >> (power - PARTS.ilog2())) as usize - PARTS;
    (power as usize * PARTS + part).min(BUCKETS - 1)
}

/// Returns the shortest duration above those of a bucket.
fn upper_bound(bucket: usize) -> Duration {
    let (power, part) = (bucket / PARTS, bucket % PARTS);
    Duration::from_micros((((PARTS + part + 1) as u64) << power) / PARTS as u64)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn percentiles_are_exact_to_a_quarter() {
        let recorder = FsyncRecorder::new();
        assert_eq!(recorder.times().percentile(50), None);
        let before = recorder.times();
        (0..99).for_each(|_| recorder.record(Duration::from_micros(700)));
        recorder.record(Duration::from_millis(40));
        let times = recorder.times().since(&before);
        assert_eq!(times.count(), 100);
        assert_eq!(times.percentile(50), Some(Duration::from_micros(768)));
        assert_eq!(times.percentile(99), Some(Duration::from_micros(768)));
        assert_eq!(times.percentile(100), Some(Duration::from_micros(40_960)));
    }

    #[test]
    fn every_duration_has_a_bucket() {
        for micros in (0..100_000).chain([u64::MAX]) {
            let bucket = bucket(Duration::from_micros(micros));
            let is_last = bucket == BUCKETS - 1;
            assert!(is_last || Duration::from_micros(micros) < upper_bound(bucket), "{micros}");
        }
    }
}
