use std::time::Duration;

use ferry_api::InvalidField;
use ferry_core::command::{Cron, Recurrence};
use ferry_core::row::TimeOffset;
use ferry_types::Timestamp;

use super::calendar::{Calendar, never_fires};

const UPCOMING_MAX: usize = 5;

/// The times at which a schedule fires.
pub(crate) enum Occurrences {
    /// Calendars are in real time, and all arguments and results in replicated time.
    Calendar(Calendar, TimeOffset),
    /// The time between two firings.
    Interval(Duration),
}

impl Occurrences {
    pub(super) fn parse(recurrence: &Recurrence, offset: TimeOffset) -> Result<Self, InvalidField> {
        match recurrence {
            Recurrence::Cron(Cron { expression, timezone }) => {
                let calendar = Calendar::stored(expression, timezone)?;
                Ok(Self::Calendar(calendar, offset))
            }
            Recurrence::EveryMs(millis) => Ok(Self::Interval(Duration::from_millis(*millis))),
        }
    }

    /// Returns the first firing of a schedule that is created at `now`, and its recurrence with the
    /// expanded expression and the canonical name of the time zone.
    ///
    /// A schedule may keep its `stored` expression even if a new one could not have it, because
    /// clients pause a schedule by writing it back.
    pub(crate) fn first(
        recurrence: Recurrence,
        stored: Option<&Recurrence>,
        now: Timestamp,
        offset: TimeOffset,
    ) -> Result<(Timestamp, Recurrence), InvalidField> {
        let is_stored = |cron: &Cron| matches!(stored, Some(Recurrence::Cron(old)) if old.expression == cron.expression);
        let occurrences = match &recurrence {
            Recurrence::Cron(cron) if !is_stored(cron) => {
                Self::Calendar(Calendar::new(&cron.expression, &cron.timezone)?, offset)
            }
            Recurrence::Cron(_) | Recurrence::EveryMs(_) => Self::parse(&recurrence, offset)?,
        };
        let next = occurrences.next_after(now);
        match (recurrence, occurrences, next) {
            (Recurrence::Cron(_), Self::Calendar(calendar, _), Some(next)) => {
                let expression = calendar.expression().to_owned();
                let timezone = calendar.zone_name().to_owned();
                Ok((next, Recurrence::Cron(Cron { expression, timezone })))
            }
            (Recurrence::Cron(cron), _, None) => Err(never_fires(&cron.expression)),
            (recurrence, _, next) => Ok((next.unwrap_or(Timestamp::MAX), recurrence)),
        }
    }

    /// Returns the firing at `next` and those after it, on the clock of the schedule's time zone.
    pub(crate) fn upcoming(
        recurrence: &Recurrence,
        next: Timestamp,
        offset: TimeOffset,
    ) -> Vec<String> {
        let Ok(occurrences) = Self::parse(recurrence, offset) else { return Vec::new() };
        let zone = match &occurrences {
            Self::Calendar(calendar, _) => calendar.zone.clone(),
            Self::Interval(_) => jiff::tz::TimeZone::UTC,
        };
        let local = |at: Timestamp| {
            let real =
                jiff::Timestamp::from_millisecond(offset.real(at).as_millis().try_into().ok()?);
            Some(real.ok()?.to_zoned_datetime(zone.clone()).strftime("%FT%T%:z").to_string())
        };
        std::iter::successors(Some(next), |at| occurrences.next_after(*at))
            .take(UPCOMING_MAX)
            .map_while(local)
            .collect()
    }

    /// Returns the firing after `at`. For an interval, `at` must be the time of the previous firing
    /// or of the schedule's creation.
    pub(super) fn next_after(&self, at: Timestamp) -> Option<Timestamp> {
        match self {
            Self::Calendar(calendar, offset) => {
                // With the offset of earlier times, the result could be before `at`.
                let real = Timestamp::from_millis(at.as_millis().saturating_sub(offset.ms));
                calendar.next_after(real).map(|next| offset.replicated(next))
            }
            Self::Interval(interval) => Some(at + *interval),
        }
    }

    /// Returns the last firing before `end`. `first` must be an earlier firing. For a calendar,
    /// uses a binary search, since there may be millions of firings in between.
    pub(super) fn last_before(&self, first: Timestamp, end: Timestamp) -> Timestamp {
        if let Self::Interval(interval) = self {
            let span = end.saturating_since(first).saturating_sub(Duration::from_millis(1));
            let whole = span.as_millis() / interval.as_millis().max(1);
            return first + *interval * u32::try_from(whole).unwrap_or(u32::MAX);
        }
        // `last` is always a firing, and there is none between `bound` and `end`.
        let (mut last, mut bound) = (first, end);
        while bound.saturating_since(last) > Duration::from_millis(1) {
            let middle = last + bound.saturating_since(last) / 2;
            match self.next_after(middle).filter(|next| *next < end) {
                Some(next) => last = next,
                None => bound = middle,
            }
        }
        last
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(text: &str) -> Timestamp {
        Timestamp::parse_rfc3339(text).expect("the time is valid")
    }

    #[test]
    fn only_a_stored_expression_can_have_misplaced_names() {
        let cron = |expression: &str| {
            Recurrence::Cron(Cron { expression: expression.into(), timezone: "UTC".into() })
        };
        let (now, offset) = (at("2026-06-01T10:00:00Z"), TimeOffset::default());
        for (expression, next) in [
            ("0 9 * MON-FRI *", "2027-01-01T09:00:00Z"),
            ("0 9 * * MAR", "2026-06-03T09:00:00Z"),
            ("0 9 * * SUN-SUN", "2026-06-02T09:00:00Z"),
        ] {
            let stored = cron(expression);
            let put = |old| Occurrences::first(stored.clone(), old, now, offset).ok();
            assert_eq!(put(Some(&stored)), Some((at(next), stored.clone())));
            assert_eq!(put(None), None, "{expression}");
            let other = cron("0 9 * * *");
            assert!(Occurrences::first(stored.clone(), Some(&other), now, offset).is_err());
            let occurrences = Occurrences::parse(&stored, offset).expect("the leader can read it");
            assert_eq!(occurrences.next_after(now), Some(at(next)));
        }
    }

    #[test]
    fn the_last_of_many_firings_is_found() {
        let cron = |expression: &str| {
            let timezone = "Europe/Berlin".to_owned();
            let cron = Cron { expression: expression.into(), timezone };
            Occurrences::parse(&Recurrence::Cron(cron), TimeOffset::default())
                .expect("the expression is valid")
        };
        let seconds = cron("* * * * * *");
        let (first, end) = (at("2026-01-01T00:00:00Z"), at("2026-12-31T10:00:00Z"));
        assert_eq!(seconds.last_before(first, end), at("2026-12-31T09:59:59Z"));
        // Fires every second of one day, and not for the rest of the year.
        let new_year = cron("* * * 1 1 *");
        assert_eq!(new_year.last_before(first, end), at("2026-01-01T22:59:59Z"));
        assert_eq!(cron("0 1 1 1 *").last_before(first, end), first);
        let every = Occurrences::parse(&Recurrence::EveryMs(1_500), TimeOffset::default())
            .expect("the interval is valid");
        let millis = Timestamp::from_millis;
        assert_eq!(every.last_before(millis(500), millis(5_000)), millis(3_500));
        assert_eq!(every.last_before(millis(500), millis(5_001)), millis(5_000));
        assert_eq!(every.last_before(millis(500), millis(501)), millis(500));
    }
}
