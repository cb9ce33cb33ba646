use ferry_types::Timestamp;
use ferry_types::limits::CLOCK_TOLERANCE;

/// The time by which replicated time is ahead of real time. Replicated time cannot go back, so an
/// operator ends its lead by raising the offset.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct TimeOffset {
    /// The offset in milliseconds. It only increases.
    #[prost(uint64, tag = "1")]
    pub ms: u64,
    /// Replicated times before this one were recorded before the last lead began.
    #[prost(uint64, tag = "2")]
    pub from_ms: u64,
    /// The offset of the times before `from_ms`.
    #[prost(uint64, tag = "3")]
    pub earlier_ms: u64,
    /// The second latest lead. From format level 3.
    #[prost(message, optional, tag = "4")]
    pub second: Option<OlderOffset>,
    /// The third latest lead.
    #[prost(message, optional, tag = "5")]
    pub third: Option<OlderOffset>,
    /// The fourth latest lead.
    #[prost(message, optional, tag = "6")]
    pub fourth: Option<OlderOffset>,
    /// The fifth latest lead.
    #[prost(message, optional, tag = "7")]
    pub fifth: Option<OlderOffset>,
}

/// The offset before a lead. The number of these is fixed, because each request copies them.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct OlderOffset {
    /// Replicated times before this one were recorded before the lead began.
    #[prost(uint64, tag = "1")]
    pub before_ms: u64,
    /// Their offset.
    #[prost(uint64, tag = "2")]
    pub ms: u64,
}

impl TimeOffset {
    /// Converts a replicated time to the real time that clients see.
    pub fn real(&self, at: Timestamp) -> Timestamp {
        self.real_of_millis(at.as_millis())
    }

    /// Like [`real`](Self::real), for a time in a row or a reply.
    pub fn real_of_millis(&self, at_ms: u64) -> Timestamp {
        let older = || self.older().take_while(|older| at_ms < older.before_ms).last();
        let offset = (at_ms < self.from_ms).then(older).flatten().map_or(self.ms, |it| it.ms);
        Timestamp::from_millis(at_ms.saturating_sub(offset))
    }

    /// Converts a real time to the replicated time at which it is reached.
    pub const fn replicated(self, real: Timestamp) -> Timestamp {
        Timestamp::from_millis(real.as_millis().saturating_add(self.ms))
    }

    /// Like [`replicated`](Self::replicated), but reverses [`real`](Self::real) for past times too.
    pub fn recorded(&self, real: Timestamp) -> Timestamp {
        let offsets = [self.ms].into_iter().chain(self.older().map(|older| older.ms));
        let mut times =
            offsets.map(|ms| Timestamp::from_millis(real.as_millis().saturating_add(ms)));
        times.find(|at| self.real(*at) == real).unwrap_or_else(|| self.replicated(real))
    }

    /// Returns the offsets before the leads, latest first.
    fn older(&self) -> impl Iterator<Item = OlderOffset> {
        let first = OlderOffset { before_ms: self.from_ms, ms: self.earlier_ms };
        [Some(first), self.second, self.third, self.fourth, self.fifth].into_iter().flatten()
    }

    /// Returns the offset after a lead has ended at `now`. Returns `None` if `ms` is hardly larger
    /// than this offset, as when two operators end the same lead.
    pub(crate) fn raised(self, ms: u64, now: Timestamp, keeps_older: bool) -> Option<Self> {
        let lead_ms = ms.saturating_sub(self.ms);
        // Without the lead, replicated time would be at `from_ms`. Earlier records are not later.
        let from_ms = now.as_millis().saturating_sub(lead_ms);
        let is_lead = u128::from(lead_ms) > CLOCK_TOLERANCE.as_millis();
        is_lead.then(|| {
            let mut older = self.older().filter(|older| keeps_older && older.before_ms > 0);
            let [second, third, fourth, fifth] = std::array::from_fn(|_| older.next());
            Self { ms, from_ms, earlier_ms: self.ms, second, third, fourth, fifth }
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn at(seconds: u64) -> Timestamp {
        Timestamp::from_millis(seconds * 1_000)
    }

    /// Time jumps from 1,000 to 9,000 seconds, and the lead ends 100 seconds later.
    #[test]
    fn times_before_and_during_a_lead_become_real() {
        let offset =
            TimeOffset::default().raised(8_000_000, at(9_100), true).expect("it is a lead");
        assert_eq!(
            [999, 9_050, 9_700].map(|time| offset.real(at(time))),
            [999, 1_050, 1_700].map(at)
        );
        assert_eq!(offset.replicated(at(1_700)), at(9_700));
        assert_eq!(offset.raised(8_000_005, at(9_101), true), None);
        assert_eq!(offset.raised(0, at(9_101), true), None);
    }

    #[test]
    fn times_stay_through_five_leads() {
        let (mut offset, mut recorded) = (TimeOffset::default(), Vec::new());
        for round in 1..=5 {
            let real = at(round * 1_000);
            recorded.push((offset.replicated(real), real));
            let now = offset.replicated(at(round * 1_000 + 8_100));
            offset = offset.raised(round * 8_000_000, now, true).expect("it is a lead");
            for (replicated, real) in &recorded {
                assert_eq!(offset.real(*replicated), *real);
                assert_eq!(offset.real(offset.recorded(*real)), *real);
            }
        }
    }
}
