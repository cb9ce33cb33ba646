//! The part of a task that its leases leave behind.

use std::num::NonZeroU64;
use std::time::Duration;

use ferry_types::Timestamp;
use ferry_types::limits::AHEAD_WAIT_MAX;

use super::Task;
use super::short_time::ShortTime;
use crate::row::{Moved, ReplacedError, Reports, SpilledError, StoredDeath};

/// Data about the last lease, kept after it has ended.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct LastLease {
    /// Its start plus one, so that an `Option` needs no further word.
    start: NonZeroU64,
    /// `None` if all values are defaults, so that equal tasks compare equal.
    past: Option<Box<PastAttempts>>,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct PastAttempts {
    pub(super) error: Option<LastError>,
    /// Number of lost leases.
    pub(super) lost: u32,
    /// Start of the first lease, if there was a later one.
    pub(super) first_started_at: Option<ShortTime>,
    pub(crate) moved: Option<Box<Moved>>,
    /// Encoded `PastLeases`, which take a fifth of the memory in this form.
    pub(super) leases: Option<Box<[u8]>>,
    /// True if they have a `place`, for which the indexes ask often.
    pub(super) has_place: bool,
    /// True if no other task of its key runs before it. Must not change while the task is ready.
    pub(crate) keeps_key: bool,
    /// True if its time to live no longer applies.
    pub(super) has_started: bool,
}

/// The message of the last failure.
#[derive(Clone, Debug, PartialEq)]
pub(super) enum LastError {
    Text(Box<str>),
    Spilled(SpilledError),
}

impl LastLease {
    pub(super) fn new(started_at: Timestamp, past: PastAttempts) -> Self {
        let past = (past != PastAttempts::default()).then(|| Box::new(past));
        Self { past, ..Self::first(started_at) }
    }

    pub(crate) const fn first(started_at: Timestamp) -> Self {
        Self { start: NonZeroU64::MIN.saturating_add(started_at.as_millis()), past: None }
    }

    /// Starts the next lease. `keeps_first` is for [`Feature::FirstStart`](crate::Feature::FirstStart).
    pub(crate) fn next(last: Option<Self>, started_at: Timestamp, keeps_first: bool) -> Self {
        let Some(mut last) = last else { return Self::first(started_at) };
        if keeps_first {
            let earlier = ShortTime::new(last.started_at());
            let past = last.past.get_or_insert_default();
            past.first_started_at.get_or_insert(earlier);
            past.death_mut().into_iter().for_each(|death| death.has_report = false);
        }
        Self { past: last.past, ..Self::first(started_at) }
    }

    pub(crate) const fn started_at(&self) -> Timestamp {
        Timestamp::from_millis(self.start.get() - 1)
    }

    pub(crate) fn change(&mut self, change: impl FnOnce(&mut PastAttempts)) {
        let mut past = self.past.take().unwrap_or_default();
        change(&mut past);
        self.past = (*past != PastAttempts::default()).then_some(past);
    }
}

impl PastAttempts {
    /// A dead letter keeps the error with which it has died.
    pub(crate) fn set_error(&mut self, error: Option<&str>) {
        let old = std::mem::replace(&mut self.error, error.map(|it| LastError::Text(it.into())));
        if let Some(death) = self.death_mut().filter(|death| death.error.is_none()) {
            let (text, spilled) = match old {
                Some(LastError::Text(text)) => (Some(text.into()), None),
                Some(LastError::Spilled(spilled)) => (None, Some(spilled)),
                None => (None, None),
            };
            death.error = Some(Box::new(ReplacedError { text, spilled }));
        }
    }

    pub(crate) fn death_mut(&mut self) -> Option<&mut StoredDeath> {
        self.moved.as_mut()?.death.as_mut()
    }
}

impl Task {
    pub(super) fn past(&self) -> Option<&PastAttempts> {
        self.last_lease()?.past.as_deref()
    }

    pub(crate) fn reports(&self) -> Reports {
        Reports::new(
            self.has_report,
            self.has_report.then(|| self.past_leases()).flatten().as_ref(),
        )
    }

    /// Gives the next report a slot of its own.
    pub(crate) fn keep_report(&mut self) {
        if self.has_report {
            self.change_past_leases(|past| past.is_report_final = true);
        }
    }

    /// Returns the slot for a new report.
    pub(crate) fn begin_report(&mut self) -> u32 {
        if self.has_report && self.past_leases().is_some_and(|past| past.is_report_final) {
            self.change_past_leases(|past| {
                past.earlier_reports = past.earlier_reports.saturating_add(1);
                past.is_report_final = false;
            });
        }
        self.has_report = true;
        self.reports().last_slot().unwrap_or_default()
    }

    /// Returns true if the time limit waits for the worker to report the start.
    pub(crate) fn is_leased_ahead(&self) -> bool {
        self.lease().is_some_and(|lease| lease.is_ahead)
    }

    pub(crate) fn keeps_key(&self) -> bool {
        self.past().is_some_and(|past| past.keeps_key)
    }

    pub(crate) fn has_started(&self) -> bool {
        self.past().is_some_and(|past| past.has_started)
    }

    /// Ends the time to live, or lets it count again from the earliest start.
    pub(crate) fn set_started(&mut self, has_started: bool) {
        if has_started != self.has_started() {
            self.change_past(|past| past.has_started = has_started);
            self.set_ttl_end(self.ttl_end_from(self.due()));
        }
    }

    /// Returns the time at which the current attempt must end, once its start is known. `outage_ms` is
    /// the sum of all outages.
    pub(crate) fn time_limit_end(
        &self,
        limit_ms: Option<u64>,
        outage_ms: u64,
    ) -> Option<Timestamp> {
        let last = self.last_lease().filter(|_| !self.is_leased_ahead())?;
        let excused_ms = outage_ms.saturating_sub(self.lease()?.outage_at_start_ms);
        Some(last.started_at() + Duration::from_millis(limit_ms?.saturating_add(excused_ms)))
    }

    /// Renews the lease from `now`. Returns the time by which the worker must ask again, which is the
    /// time limit if that comes first.
    pub(crate) fn renew_lease(
        &mut self,
        now: Timestamp,
        limit_ms: Option<u64>,
        outage_ms: u64,
    ) -> Timestamp {
        // The worker may be dead, and must not keep the task for a lease that is far longer.
        let unreported = limit_ms.map(|it| now + Duration::from_millis(it) + AHEAD_WAIT_MAX);
        let limit = self.time_limit_end(limit_ms, outage_ms).or(unreported);
        let Some(lease) = self.lease_mut() else { return now };
        let end = now + Duration::from_millis(lease.length_ms);
        let limit = limit.filter(|it| *it > now || !lease.outlasts_limit);
        let announced = limit.map_or(end, |limit| limit.min(end));
        lease.expires_at = if lease.outlasts_limit { end } else { announced };
        lease.outage_at_expiry_ms = outage_ms;
        announced
    }

    /// Moves the start of an attempt that was leased ahead, and so begins its time limit.
    pub(crate) fn note_start(&mut self, at: Timestamp) {
        let was_ahead = self.lease_mut().is_some_and(|lease| std::mem::take(&mut lease.is_ahead));
        if was_ahead && let Some(last) = &mut self.details_mut().last_lease {
            last.start = last.start.max(LastLease::first(at).start);
        }
    }

    /// Returns the last error, unless it is spilled.
    pub(crate) fn last_error(&self) -> Option<&str> {
        if let Some(LastError::Text(text)) = &self.past()?.error { Some(text) } else { None }
    }

    pub(crate) fn spilled_error(&self) -> Option<SpilledError> {
        if let Some(LastError::Spilled(error)) = self.past()?.error { Some(error) } else { None }
    }

    pub(crate) fn has_error(&self) -> bool {
        self.past().is_some_and(|past| past.error.is_some())
    }

    pub(crate) fn moved(&self) -> Option<&Moved> {
        self.past()?.moved.as_deref()
    }

    /// Returns the error with which a dead letter has died, if it has had another since.
    pub(crate) fn replaced_error(&self) -> Option<&ReplacedError> {
        self.moved()?.death.as_ref()?.error.as_deref()
    }

    /// Returns true for a dead letter whose death is only in its history.
    pub(crate) fn lacks_stored_death(&self) -> bool {
        self.moved().is_some_and(|moved| moved.from.is_some() && moved.death.is_none())
    }
}
