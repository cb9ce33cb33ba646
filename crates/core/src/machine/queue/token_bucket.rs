use ferry_types::Timestamp;

use crate::command::Rate;

const NANOS_PER_MILLI: u64 = 1_000_000;
/// Nanoseconds per second, multiplied by 1,000 because rates are in thousandths.
const NANOS_PER_SECOND_MILLI: u64 = 1_000_000_000_000;

/// Token bucket of a rate limit, stored as the time at which it will be full again.
///
/// This is the theoretical arrival time of the Generic Cell Rate Algorithm (ITU-T I.371, annex A,
/// virtual scheduling), in nanoseconds since the epoch. Each lease advances it by the interval of
/// the rate. A lease is allowed while this time is at most `burst - 1` intervals in the future.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(crate) struct TokenBucket {
    full_at_ns: u64,
}

impl TokenBucket {
    pub(crate) const fn from_row(full_at_ns: u64) -> Self {
        Self { full_at_ns }
    }

    pub(crate) const fn to_row(self) -> u64 {
        self.full_at_ns
    }

    /// Returns the time of the next allowed lease, or `None` if one is allowed now.
    pub(crate) fn not_before(self, rate: Option<&Rate>, now: Timestamp) -> Option<Timestamp> {
        Some(self.next_at(rate?)).filter(|at| *at > now)
    }

    /// Returns the time from which it has a token.
    pub(crate) fn next_at(self, rate: &Rate) -> Timestamp {
        let slack_ns = interval_ns(rate).saturating_mul(rate.most_at_once() - 1);
        Timestamp::from_millis(self.full_at_ns.saturating_sub(slack_ns).div_ceil(NANOS_PER_MILLI))
    }

    pub(crate) const fn full_at(self) -> Timestamp {
        Timestamp::from_millis(self.full_at_ns.div_ceil(NANOS_PER_MILLI))
    }

    /// Returns the number of leases allowed now.
    pub(crate) fn available(self, rate: Option<&Rate>, now: Timestamp) -> u64 {
        let Some(rate) = rate else { return u64::MAX };
        let interval_ns = interval_ns(rate);
        let slack_ns = interval_ns.saturating_mul(rate.most_at_once() - 1);
        let until_ns = nanos(now).saturating_add(slack_ns);
        let ahead_ns = until_ns.checked_sub(self.full_at_ns.max(nanos(now)));
        ahead_ns.map_or(0, |ahead_ns| ahead_ns / interval_ns + 1)
    }

    /// Consumes a token. Returns false if there is no rate.
    pub(crate) fn consume(&mut self, rate: Option<&Rate>, now: Timestamp) -> bool {
        let Some(rate) = rate else { return false };
        self.full_at_ns = self.full_at_ns.max(nanos(now)).saturating_add(interval_ns(rate));
        true
    }

    /// Puts back the token of a task that has not started. Returns false if there is no rate.
    pub(crate) fn refund(&mut self, rate: Option<&Rate>) -> bool {
        let Some(rate) = rate else { return false };
        self.full_at_ns = self.full_at_ns.saturating_sub(interval_ns(rate));
        true
    }

    /// Converts the consumed tokens to a new rate, up to its burst. If a rate is added or removed,
    /// the bucket becomes full.
    pub(crate) fn change_rate(&mut self, old: Option<&Rate>, new: Option<&Rate>, now: Timestamp) {
        let (Some(old), Some(new)) = (old, new) else {
            *self = Self::default();
            return;
        };
        if old == new {
            return;
        }
        let debt_ns = u128::from(self.full_at_ns.saturating_sub(nanos(now)));
        let (old_ns, new_ns) = (interval_ns(old), interval_ns(new));
        let debt_ns = debt_ns * u128::from(new_ns) / u128::from(old_ns);
        let debt_max_ns = new_ns.saturating_mul(new.most_at_once());
        let debt_ns = u64::try_from(debt_ns).unwrap_or(u64::MAX).min(debt_max_ns);
        self.full_at_ns = nanos(now).saturating_add(debt_ns);
    }
}

fn nanos(at: Timestamp) -> u64 {
    at.as_millis().saturating_mul(NANOS_PER_MILLI)
}

/// Returns the time between two leases. The API rejects a rate of zero; in a log entry, it counts
/// as the lowest rate.
fn interval_ns(rate: &Rate) -> u64 {
    let per_second_milli = rate.per_second_milli.max(1);
    if rate.divisor == 0 {
        return (NANOS_PER_SECOND_MILLI / per_second_milli).max(1);
    }
    let period = u128::from(NANOS_PER_SECOND_MILLI) * u128::from(rate.divisor);
    u64::try_from(period / u128::from(per_second_milli)).unwrap_or(u64::MAX).max(1)
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn at(ms: u64) -> Timestamp {
        Timestamp::from_millis(1_800_000_000_000 + ms)
    }

    fn rate(per_second_milli: u64, burst: Option<u64>) -> Rate {
        Rate { per_second_milli, burst, divisor: 0 }
    }

    /// Consumes all tokens that are available now and returns their number.
    fn consume_all(bucket: &mut TokenBucket, rate: &Rate, now: Timestamp) -> u32 {
        let left = bucket.available(Some(rate), now);
        let mut count = 0;
        while bucket.not_before(Some(rate), now).is_none() {
            bucket.consume(Some(rate), now);
            count += 1;
        }
        assert_eq!(left, u64::from(count));
        count
    }

    #[test]
    fn burst_is_followed_by_one_lease_per_interval() {
        let (mut bucket, rate) = (TokenBucket::default(), rate(2_000, Some(3)));
        assert_eq!(consume_all(&mut bucket, &rate, at(0)), 3);
        assert_eq!(bucket.not_before(Some(&rate), at(0)), Some(at(500)));
        assert_eq!(bucket.not_before(Some(&rate), at(499)), Some(at(500)));
        assert_eq!(consume_all(&mut bucket, &rate, at(500)), 1);
        assert_eq!(consume_all(&mut bucket, &rate, at(1_600)), 2);
        assert_eq!(
            consume_all(&mut bucket, &rate, at(60_000)),
            3,
            "the bucket must not exceed its size"
        );
    }

    #[test]
    fn default_burst_covers_one_second() {
        assert_eq!(consume_all(&mut TokenBucket::default(), &rate(5_000, None), at(0)), 5);
        assert_eq!(consume_all(&mut TokenBucket::default(), &rate(100, None), at(0)), 1);
        assert_eq!(consume_all(&mut TokenBucket::default(), &rate(100, Some(0)), at(0)), 1);
    }

    #[test]
    fn long_term_rate_is_exact() {
        let (mut bucket, rate) = (TokenBucket::default(), rate(3_000, Some(1)));
        let sum: u32 = (0..100_000).map(|ms| consume_all(&mut bucket, &rate, at(ms))).sum();
        assert!((299..=301).contains(&sum), "{sum} tokens in 100 seconds at 3 per second");
    }

    #[test]
    fn consumed_tokens_stay_consumed_when_the_rate_changes() {
        let mut bucket = TokenBucket::default();
        let (slow, fast) = (rate(1, Some(2)), rate(10_000, Some(4)));
        assert_eq!(consume_all(&mut bucket, &slow, at(0)), 2);
        bucket.change_rate(Some(&slow), Some(&fast), at(0));
        assert_eq!(consume_all(&mut bucket, &fast, at(0)), 2);
        assert_eq!(bucket.not_before(Some(&fast), at(0)), Some(at(100)));
        bucket.change_rate(Some(&fast), None, at(0));
        assert_eq!(bucket, TokenBucket::default());
    }

    #[test]
    fn extreme_rates_do_not_overflow() {
        let late = Timestamp::MAX;
        let slowest = Rate { divisor: u64::MAX, ..rate(1, Some(u64::MAX)) };
        for rate in [rate(0, None), rate(u64::MAX, None), rate(1, Some(u64::MAX)), slowest] {
            let mut bucket = TokenBucket::default();
            assert!(bucket.consume(Some(&rate), late));
            bucket.not_before(Some(&rate), late);
            bucket.change_rate(Some(&rate), Some(&Rate::default()), late);
        }
    }
}
