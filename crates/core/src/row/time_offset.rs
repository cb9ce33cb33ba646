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
}

impl TimeOffset {
    /// Converts a replicated time to the real time that clients see.
    pub const fn real(self, at: Timestamp) -> Timestamp {
        self.real_of_millis(at.as_millis())
    }

    /// Like [`real`](Self::real), for a time in a row or a reply.
    pub const fn real_of_millis(self, at_ms: u64) -> Timestamp {
        let offset = if at_ms < self.from_ms { self.earlier_ms } else { self.ms };
        Timestamp::from_millis(at_ms.saturating_sub(offset))
    }

    /// Converts a real time to the replicated time at which it is reached.
    pub const fn replicated(self, real: Timestamp) -> Timestamp {
        Timestamp::from_millis(real.as_millis().saturating_add(self.ms))
    }

    /// Returns the offset after a lead has ended at `now`. Returns `None` if `ms` is hardly larger
    /// than this offset, as when two operators end the same lead.
    pub(crate) fn raised(self, ms: u64, now: Timestamp) -> Option<Self> {
        let lead_ms = ms.saturating_sub(self.ms);
        // Without the lead, replicated time would be at `from_ms`. Earlier records are not later.
        let from_ms = now.as_millis().saturating_sub(lead_ms);
        let is_lead = u128::from(lead_ms) > CLOCK_TOLERANCE.as_millis();
        is_lead.then_some(Self { ms, from_ms, earlier_ms: self.ms })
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
        let offset = TimeOffset::default().raised(8_000_000, at(9_100)).expect("it is a lead");
        assert_eq!(
            [999, 9_050, 9_700].map(|time| offset.real(at(time))),
            [999, 1_050, 1_700].map(at)
        );
        assert_eq!(offset.replicated(at(1_700)), at(9_700));
        assert_eq!(offset.raised(8_000_005, at(9_101)), None);
        assert_eq!(offset.raised(0, at(9_101)), None);
    }
}
