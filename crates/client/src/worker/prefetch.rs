//! Keeps the tasks that wait for a slot, and decides how many a worker fetches ahead.
//!
//! `docs/reference/jobs.md` has the rules, which all libraries share.

use std::collections::{BTreeSet, VecDeque};
use std::time::Duration;

use ferry_api::TaskDocument;
use ferry_types::LeaseId;
use tokio::time::Instant;

use super::running_task::lease_duration;

/// Most tasks that may wait, unless the application chooses a number.
const SIZE_MAX: usize = 200;
/// Longest wait for a slot. A quarter of the lease applies if that is shorter.
const WAIT_MAX: Duration = Duration::from_millis(400);
/// A worker fetches as many ahead as have started and ended in this time.
const RATE_PERIOD: Duration = Duration::from_millis(50);
/// Longest delay of a dequeue while more than half of the waiting tasks are left.
const REFILL_TIME: Duration = Duration::from_millis(20);

#[derive(Default)]
pub(super) struct Prefetch {
    /// Oldest first.
    waiting: VecDeque<(LeaseId, TaskDocument)>,
    /// The time at which each of them has waited too long.
    deadlines: VecDeque<Instant>,
    /// The releases that the cluster has not confirmed. A dequeue would overtake their tasks.
    pub(super) returning: BTreeSet<LeaseId>,
    /// True if the last dequeue has brought all the waiting tasks that it asked for.
    pub(super) may_refill: bool,
    /// True if it took so long that its tasks had little time left to wait.
    is_slow: bool,
    max: usize,
    /// True while the number that the application has chosen applies, whatever the rate.
    is_fixed: bool,
    /// The starts of the tasks that ended last.
    recent: VecDeque<Instant>,
    refill_at: Option<Instant>,
}

impl Prefetch {
    pub(super) fn new(chosen: Option<usize>) -> Self {
        Self { max: chosen.unwrap_or(SIZE_MAX), is_fixed: chosen.is_some(), ..Self::default() }
    }

    pub(super) fn len(&self) -> usize {
        self.waiting.len()
    }

    /// Returns the number of tasks that may wait at the moment.
    pub(super) fn size(&mut self) -> usize {
        let now = Instant::now();
        while self.recent.pop_front_if(|start| now - *start > RATE_PERIOD).is_some() {}
        let rate = if self.is_slow { 0 } else { self.recent.len() };
        if self.is_fixed { self.max } else { rate }
    }

    pub(super) fn note_dequeue(&mut self, sent_at: Instant, may_refill: bool) {
        (self.is_slow, self.may_refill) = (sent_at.elapsed() > WAIT_MAX / 2, may_refill);
    }

    /// Returns true if a dequeue should wait, so that more tasks share its log entry.
    pub(super) fn postpones(&mut self, size: usize) -> bool {
        let is_early = self.len() > size / 2 && self.may_refill;
        let end = is_early.then(|| self.refill_at.unwrap_or_else(|| Instant::now() + REFILL_TIME));
        self.refill_at = end.filter(|end| *end > Instant::now());
        self.refill_at.is_some()
    }

    pub(super) fn push(&mut self, lease: LeaseId, task: TaskDocument, since: Instant) {
        self.deadlines.push_back(since + WAIT_MAX.min(lease_duration(&task) / 4));
        self.waiting.push_back((lease, task));
    }

    pub(super) fn pop(&mut self) -> Option<(LeaseId, TaskDocument)> {
        self.deadlines.pop_front();
        self.waiting.pop_front()
    }

    pub(super) fn note_end(&mut self, started_at: Instant) {
        if started_at.elapsed() < RATE_PERIOD {
            self.recent.push_back(started_at);
            self.recent.drain(..self.recent.len().saturating_sub(self.max));
        }
    }

    /// Returns the next time at which a task is overdue, or a dequeue is due.
    pub(super) fn due_at(&self) -> Option<Instant> {
        self.deadlines.iter().copied().chain(self.refill_at).min()
    }

    /// Removes all tasks if one has waited too long, so that they keep their order.
    pub(super) fn take_overdue(&mut self) -> Vec<LeaseId> {
        let now = Instant::now();
        if self.deadlines.iter().all(|it| *it > now) {
            return Vec::new();
        }
        self.is_fixed = false;
        self.take()
    }

    pub(super) fn take(&mut self) -> Vec<LeaseId> {
        self.may_refill = false;
        self.deadlines.clear();
        self.waiting.drain(..).map(|it| it.0).collect()
    }
}
