//! Chooses the first task id, fencing token and log index of a restored cluster.
//!
//! Nobody knows how many numbers the old cluster issued after its backup, or which other clusters
//! were restored from it. But no cluster issues them faster than [`NUMBERS_PER_MS`], so a number that
//! grows with the clock at that rate is above all of them.

use ferry_types::Timestamp;

/// Four million a second.
const NUMBERS_PER_MS: u64 = 4_000;
/// 2026-01-01, before the first cluster was created.
const START: Timestamp = Timestamp::from_millis(1_767_225_600_000);
/// Numbers up to 2^53 are exact in every JSON parser. This leaves room for 10^14 more.
const FIRST_MAX: u64 = (1 << 53) - 100_000_000_000_000;

/// Returns the first number for a state whose numbers were below `next` at the time `saved_at`.
/// Returns `None` if it is too large, because `now` is after the year 2095.
pub(super) fn first_number(next: u64, saved_at: Timestamp, now: Timestamp) -> Option<u64> {
    let since = |time: Timestamp| {
        now.as_millis().saturating_sub(time.as_millis()).saturating_mul(NUMBERS_PER_MS)
    };
    // The second term counts if the state descends from a restore whose clock was ahead.
    Some(since(START).max(next.saturating_add(since(saved_at)))).filter(|first| *first <= FIRST_MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR: u64 = 3_600_000;
    const YEAR: u64 = 8_766 * HOUR;

    fn first(next: u64, saved_at: u64, now: u64) -> Option<u64> {
        let time = |ms| Timestamp::from_millis(START.as_millis() + ms);
        first_number(next, time(saved_at), time(now))
    }

    #[test]
    fn a_later_restore_begins_above_what_an_earlier_one_can_have_issued() {
        let old = first(7, YEAR, YEAR + 9 * HOUR).expect("in range");
        for (next, saved_at) in
            [(7, YEAR), (1, 0), (9_000, YEAR + 8 * HOUR), (old, YEAR + 9 * HOUR)]
        {
            assert!(first(next, saved_at, YEAR + 10 * HOUR) >= Some(old + HOUR * NUMBERS_PER_MS));
        }
    }

    #[test]
    fn numbers_rise_after_a_restore_whose_clock_was_ahead() {
        let early = first(1, 0, 5 * YEAR).expect("in range");
        assert_eq!(first(early, YEAR, YEAR + HOUR), Some(early + HOUR * NUMBERS_PER_MS));
    }

    #[test]
    fn numbers_stay_exact_in_json() {
        assert!(first(1, 0, 70 * YEAR).is_some_and(|first| first < 1 << 53));
        assert_eq!(first(1, 0, 71 * YEAR), None);
        assert_eq!(first(u64::MAX, 0, HOUR), None);
    }
}
