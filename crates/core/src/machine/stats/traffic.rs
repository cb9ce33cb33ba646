//! Arrivals, waiting times, service times and workers of a queue, as input for forecasts.

use std::collections::{BTreeMap, VecDeque};

use ferry_types::Timestamp;
use ferry_types::limits::WORKERS_SEEN_MAX;

use crate::view::traffic::{TrafficBucket, TrafficView};

const BUCKET_MS: u64 = TrafficView::BUCKET.as_millis() as u64;
const WINDOW_MS: u64 = BUCKET_MS * TrafficView::WINDOW;

/// Sums of the measured values, in buckets of replicated time.
#[derive(Debug)]
pub(crate) struct Traffic {
    began_at: Timestamp,
    buckets: VecDeque<TrafficBucket>,
    last_arrival_at: Option<Timestamp>,
    /// Number of tasks that became ready at `last_arrival_at`.
    arrived_together: u64,
    /// By name.
    workers: BTreeMap<Box<str>, ActiveWorker>,
}

/// A worker that leased tasks recently.
#[derive(Debug)]
struct ActiveWorker {
    /// Number of the last bucket in which it leased a task.
    number: u64,
    /// `None` if it was not registered, and counts as one slot.
    slots: Option<u64>,
}

impl Traffic {
    pub(crate) fn new(now: Timestamp) -> Self {
        Self {
            began_at: now,
            buckets: VecDeque::new(),
            last_arrival_at: None,
            arrived_together: 0,
            workers: BTreeMap::new(),
        }
    }

    pub(crate) fn record_arrivals(&mut self, now: Timestamp, tasks: u64) {
        let (last, before) = (self.last_arrival_at, self.arrived_together);
        let bucket = self.bucket(now);
        if last == Some(now) {
            let total = before.saturating_add(tasks);
            bucket.batches.grow(before, total);
            self.arrived_together = total;
            return;
        }
        bucket.batches.note(tasks);
        let gap = last.map(|last| millis(last, now));
        // A gap that is longer than the window is ignored, as if this were the first arrival.
        if let Some(gap) = gap.filter(|gap| *gap <= WINDOW_MS) {
            bucket.gaps.note(gap);
        }
        (self.last_arrival_at, self.arrived_together) = (Some(now), tasks);
    }

    /// Records the time from a lease to its ack or nack.
    pub(crate) fn record_service(&mut self, now: Timestamp, started_at: Timestamp) {
        self.bucket(now).services.note(millis(started_at, now));
    }

    /// Records a new lease. `due` is the time at which the task became ready. `leased` is the
    /// number of leased tasks of the queue, including this one.
    pub(crate) fn record_pickup(
        &mut self,
        now: Timestamp,
        due: Option<Timestamp>,
        worker: Option<&str>,
        slots: impl FnOnce(&str) -> Option<u64>,
        leased: u64,
    ) {
        let new_slots = worker.map_or(0, |worker| self.record_worker(worker, slots, number(now)));
        let bucket = self.bucket(now);
        if let Some(due) = due {
            bucket.waits.note(millis(due, now));
        }
        bucket.slots = bucket.slots.saturating_add(new_slots);
        bucket.leased = bucket.leased.max(leased);
    }

    /// Records that a leased task waits in its worker.
    pub(crate) fn record_prefetch(&mut self, now: Timestamp) {
        self.bucket(now).has_prefetch = true;
    }

    /// Returns the traffic as input for a forecast at `now`. Workers whose session has ended do not count.
    pub(crate) fn view(&self, now: Timestamp, is_registered: impl Fn(&str) -> bool) -> TrafficView {
        let oldest = (number(now) + 1).saturating_sub(TrafficView::WINDOW);
        let (mut slots, mut gone) = (0_u64, 0_u64);
        for (name, worker) in self.workers.iter().filter(|(_, it)| it.number >= oldest) {
            let sum =
                if worker.slots.is_none() || is_registered(name) { &mut slots } else { &mut gone };
            *sum = sum.saturating_add(worker.slots.unwrap_or(1));
        }
        let recent = self.buckets.iter().filter(|bucket| bucket.number >= oldest);
        TrafficView {
            buckets: self.buckets.iter().copied().collect(),
            began_at: self.began_at,
            last_arrival_at: self.last_arrival_at,
            workers: recent.map(|it| it.running().saturating_sub(gone)).fold(slots, u64::max),
        }
    }

    /// Records an active worker. Returns its slots, or 0 if the worker is already counted in this
    /// bucket. Workers beyond the limit are ignored.
    fn record_worker(
        &mut self,
        worker: &str,
        slots: impl FnOnce(&str) -> Option<u64>,
        number: u64,
    ) -> u64 {
        let has_capacity = self.workers.len() < WORKERS_SEEN_MAX;
        match self.workers.get_mut(worker) {
            Some(known) if known.number == number => 0,
            Some(known) => {
                *known = ActiveWorker { number, slots: slots(worker) };
                known.slots.unwrap_or(1)
            }
            None if has_capacity => {
                let slots = slots(worker);
                self.workers.insert(worker.into(), ActiveWorker { number, slots });
                slots.unwrap_or(1)
            }
            None => 0,
        }
    }

    /// Returns the current bucket. Creating one drops expired buckets.
    fn bucket(&mut self, now: Timestamp) -> &mut TrafficBucket {
        let number = number(now);
        if self.buckets.back().is_none_or(|newest| newest.number < number) {
            let is_old = |at: u64, kept: u64| at + kept <= number;
            while self.buckets.front().is_some_and(|at| is_old(at.number, TrafficView::BUCKETS)) {
                self.buckets.pop_front();
            }
            self.workers.retain(|_, worker| !is_old(worker.number, TrafficView::WINDOW));
            self.buckets.push_back(TrafficBucket { number, ..TrafficBucket::default() });
        }
        self.buckets.back_mut().expect("a missing bucket has just been added")
    }
}

fn number(now: Timestamp) -> u64 {
    now.as_millis() / BUCKET_MS
}

fn millis(from: Timestamp, to: Timestamp) -> u64 {
    to.as_millis().saturating_sub(from.as_millis())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::view::traffic::Sums;

    const BEGIN: u64 = 1_000_000 * BUCKET_MS;

    fn at(millis: u64) -> Timestamp {
        Timestamp::from_millis(BEGIN + millis)
    }

    /// Returns the slots of an unregistered worker.
    fn one(_: &str) -> Option<u64> {
        None
    }

    fn sums(numbers: &[u64]) -> Sums {
        let squares = numbers.iter().map(|number| u128::from(number * number)).sum();
        Sums { count: numbers.len() as u64, sum: numbers.iter().sum(), squares }
    }

    #[test]
    fn tasks_of_the_same_millisecond_are_one_arrival() {
        let mut traffic = Traffic::new(at(0));
        for (millis, tasks) in [(0, 2), (0, 3), (40, 1), (40, 1), (100, 7)] {
            traffic.record_arrivals(at(millis), tasks);
        }
        let view = traffic.view(at(100), |_| true);
        assert_eq!(view.buckets[0].batches, sums(&[5, 2, 7]));
        assert_eq!(view.buckets[0].gaps, sums(&[40, 60]));
        assert_eq!((view.began_at, view.last_arrival_at), (at(0), Some(at(100))));
    }

    #[test]
    fn gaps_longer_than_the_window_are_ignored() {
        let mut traffic = Traffic::new(at(0));
        traffic.record_arrivals(at(0), 1);
        traffic.record_arrivals(at(WINDOW_MS), 1);
        traffic.record_arrivals(at(2 * WINDOW_MS + 1), 1);
        let gaps = |view: &TrafficView| view.buckets.iter().map(|at| at.gaps.sum).sum::<u64>();
        assert_eq!(gaps(&traffic.view(at(2 * WINDOW_MS + 1), |_| true)), WINDOW_MS);
    }

    #[test]
    fn times_count_in_the_bucket_in_which_they_end() {
        let mut traffic = Traffic::new(at(0));
        traffic.record_pickup(at(30), Some(at(10)), Some("ann"), one, 1);
        traffic.record_pickup(at(60), None, None, one, 2);
        traffic.record_service(at(BUCKET_MS), at(30));
        let view = traffic.view(at(BUCKET_MS), |_| true);
        assert_eq!((view.buckets[0].waits, view.buckets[0].services), (sums(&[20]), sums(&[])));
        assert_eq!(view.buckets[1].services, sums(&[BUCKET_MS - 30]));
    }

    #[test]
    fn workers_are_counted_by_name_or_by_leases() {
        let mut traffic = Traffic::new(at(0));
        for (millis, worker) in [(0, "ann"), (1, "bob"), (2, "ann"), (BUCKET_MS, "ann")] {
            traffic.record_pickup(at(millis), None, Some(worker), one, 1);
        }
        let view = traffic.view(at(BUCKET_MS), |_| true);
        assert_eq!(view.buckets.iter().map(|at| at.slots).collect::<Vec<_>>(), [2, 1]);
        assert_eq!(view.workers, 2);
        assert_eq!(traffic.view(at(WINDOW_MS), |_| true).workers, 1, "bob is no longer active");
        traffic.record_pickup(at(BUCKET_MS), None, Some("eve"), |_| Some(4), 1);
        assert_eq!(traffic.view(at(BUCKET_MS), |_| true).workers, 6, "eve has four slots");
        assert_eq!(traffic.view(at(BUCKET_MS), |_| false).workers, 2, "her session has ended");
        traffic.record_pickup(at(BUCKET_MS), None, None, one, 9);
        assert_eq!(traffic.view(at(BUCKET_MS), |_| true).workers, 9);
        assert_eq!(traffic.view(at(3 * WINDOW_MS), |_| true).workers, 0);
    }

    #[test]
    fn old_buckets_expire_and_worker_names_are_limited() {
        let mut traffic = Traffic::new(at(0));
        for number in 0..200 {
            traffic.record_service(at(number * BUCKET_MS), at(0));
            let names = (0..30).map(|worker| format!("{number}-{worker}"));
            names.for_each(|name| {
                traffic.record_pickup(at(number * BUCKET_MS), None, Some(&name), one, 1)
            });
        }
        let view = traffic.view(at(199 * BUCKET_MS), |_| true);
        assert_eq!(view.buckets.len() as u64, TrafficView::BUCKETS);
        assert_eq!(view.workers, 20 * 30);
        (0..2 * WORKERS_SEEN_MAX).for_each(|name| {
            traffic.record_pickup(at(199 * BUCKET_MS), None, Some(&name.to_string()), one, 1)
        });
        assert_eq!(traffic.view(at(199 * BUCKET_MS), |_| true).workers, WORKERS_SEEN_MAX as u64);
    }
}
