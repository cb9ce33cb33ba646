//! Time series with a common step, in ring buffers.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use ferry_api::{EventSeries, FsyncSeries, Period, Series, TaskSeries, WaitSeries};
use ferry_core::{QueueLoad, QueueTotals};
use ferry_replica::FsyncTimes;
use ferry_types::Timestamp;
use serde::{Deserialize, Serialize};

/// Maximum number of queues with time series, which need 131 KB for each queue.
pub(super) const QUEUES_MAX: usize = 200;

/// Part of a queue's activity that is forgotten with each step.
const FORGOTTEN: u64 = 64;

/// Number that stands for an unknown value.
const UNKNOWN: u32 = u32::MAX;

/// Measurements at the end of a step.
pub(super) struct Sample {
    pub(super) at: Timestamp,
    /// Sums over all queues.
    pub(super) cluster: QueueLoad,
    /// Sorted by number.
    pub(super) queues: Vec<QueueLoad>,
    pub(super) fsyncs: FsyncTimes,
}

/// The time series of all queues with one step.
#[derive(Serialize, Deserialize)]
pub(super) struct Timeline {
    period: Period,
    /// Number of the last step, counted from 1970.
    last: u64,
    /// The sample of the last step, if there is one.
    #[serde(skip)]
    previous: Option<Arc<Sample>>,
    cluster: Ring<LOAD_VALUES>,
    fsyncs: Ring<2>,
    /// By number.
    queues: BTreeMap<u32, QueueSeries>,
}

#[derive(Serialize, Deserialize)]
struct QueueSeries {
    ring: Ring<LOAD_VALUES>,
    /// Sum of the latest events. Older events count less.
    activity: u64,
}

impl Timeline {
    /// Creates empty series. `last` is the number of the step before the first one.
    pub(super) fn new(period: Period, last: u64) -> Self {
        let points = period.points();
        let (cluster, fsyncs) = (Ring::new(points), Ring::new(points));
        Self { period, last, previous: None, cluster, fsyncs, queues: BTreeMap::new() }
    }

    /// Adds the sample at the end of a step, or a gap if it is `None`. `number` counts the steps
    /// since 1970. If steps are missing, they become gaps.
    pub(super) fn record(&mut self, number: u64, sample: Option<Arc<Sample>>) {
        if number == self.last {
            return;
        }
        if number < self.last {
            // After a restart, a node adopts the time of the leader, which may be earlier.
            *self = Self::new(self.period, number - 1);
        }
        let missing = number - self.last - 1;
        self.last = number;
        if missing > 0 {
            self.previous = None;
        }
        for _ in 0..missing.min(self.period.points() as u64) {
            self.add_gap();
        }
        match &sample {
            Some(sample) => self.add(sample),
            None => self.add_gap(),
        }
        self.previous = sample;
    }

    fn add_gap(&mut self) {
        self.cluster.push([UNKNOWN; _]);
        self.fsyncs.push([UNKNOWN; _]);
        self.queues.values_mut().for_each(|queue| queue.ring.push([UNKNOWN; _]));
    }

    fn add(&mut self, sample: &Sample) {
        let previous = self.previous.take();
        let events = previous.as_ref().map(|at| sample.cluster.totals.since(&at.cluster.totals));
        self.cluster.push(load_values(sample.at, &sample.cluster, events));
        let fsyncs = previous.as_ref().map(|previous| sample.fsyncs.since(&previous.fsyncs));
        let micros = |percent| Some(fsyncs?.percentile(percent)?.as_micros());
        self.fsyncs.push([50, 99].map(|percent| micros(percent).map_or(UNKNOWN, value)));

        self.queues.retain(|number, _| find(&sample.queues, *number).is_some());
        for queue in &sample.queues {
            let events = previous.as_ref().map(|previous| {
                let before = find(&previous.queues, queue.number);
                queue.totals.since(&before.map(|before| before.totals).unwrap_or_default())
            });
            let count = events.map_or(0, |events| events.enqueued + events.started + events.failed);
            if let Some(series) = self.series(queue, count) {
                series.activity += count;
                series.activity -= series.activity.div_ceil(FORGOTTEN);
                series.ring.push(load_values(sample.at, queue, events));
            }
        }
    }

    /// Returns the series of a queue. Creates them if the queue is not idle, and if there are few
    /// others or one of them is less active.
    fn series(&mut self, queue: &QueueLoad, events: u64) -> Option<&mut QueueSeries> {
        let number = queue.number;
        if !self.queues.contains_key(&number) {
            let is_full = self.queues.len() >= QUEUES_MAX;
            let is_empty = queue.counts.unfinished() + queue.counts.dead == 0;
            if events == 0 && (is_full || is_empty) {
                return None;
            }
            if is_full {
                let activity = |(number, series): (&u32, &QueueSeries)| (series.activity, *number);
                let (least, quietest) = self.queues.iter().map(activity).min()?;
                if least >= events {
                    return None;
                }
                self.queues.remove(&quietest);
            }
            let ring = Ring::new(self.period.points());
            self.queues.insert(number, QueueSeries { ring, activity: 0 });
        }
        self.queues.get_mut(&number)
    }

    /// Returns the time of the first point of all series.
    pub(super) fn first_at(&self) -> Timestamp {
        let first = (self.last + 1).saturating_sub(self.period.points() as u64);
        Timestamp::from_millis(first * step_ms(self.period))
    }

    /// Returns the series of a queue, or of the whole cluster if `queue` is `None`.
    pub(super) fn load(&self, queue: Option<u32>) -> (EventSeries, TaskSeries, WaitSeries) {
        let none = Ring::new(self.period.points());
        let ring = match queue {
            Some(number) => self.queues.get(&number).map_or(&none, |series| &series.ring),
            None => &self.cluster,
        };
        // `load_values` uses this order.
        let [enqueued, started, completed, failed, died, tasks @ .., oldest_ready_ms, mean_ms] =
            ring.series();
        let [scheduled, blocked, ready, leased, retrying, dead] = tasks;
        (
            EventSeries { enqueued, started, completed, failed, dead: died },
            TaskSeries { scheduled, blocked, ready, leased, retrying, dead },
            WaitSeries { oldest_ready_ms, mean_ms },
        )
    }

    /// Returns the number of queues with series.
    #[cfg(test)]
    pub(super) fn queues(&self) -> usize {
        self.queues.len()
    }

    pub(super) fn fsyncs(&self) -> FsyncSeries {
        let [p50_us, p99_us] = self.fsyncs.series();
        FsyncSeries { p50_us, p99_us }
    }
}

pub(super) const fn step_ms(period: Period) -> u64 {
    period.step().as_secs() * 1_000
}

fn find(queues: &[QueueLoad], number: u32) -> Option<&QueueLoad> {
    queues.binary_search_by_key(&number, |queue| queue.number).ok().map(|index| &queues[index])
}

const LOAD_VALUES: usize = 13;

/// Returns the values of a point. `events` are those since the previous point, if known.
fn load_values(at: Timestamp, load: &QueueLoad, events: Option<QueueTotals>) -> [u32; LOAD_VALUES] {
    let event = |count: fn(QueueTotals) -> u64| events.map_or(UNKNOWN, |all| value(count(all)));
    let oldest = load.oldest_ready_at.map_or(Duration::ZERO, |oldest| at.saturating_since(oldest));
    let mean = events.and_then(|events| events.waited_ms.checked_div(events.waits));
    let counts = &load.counts;
    [
        event(|events| events.enqueued),
        event(|events| events.started),
        event(|events| events.completed),
        event(|events| events.failed),
        event(|events| events.dead),
        value(counts.scheduled),
        value(counts.blocked),
        value(counts.ready),
        value(counts.leased),
        value(counts.retrying),
        value(counts.dead),
        value(oldest.as_millis()),
        mean.map_or(UNKNOWN, value),
    ]
}

/// Returns a number as it is stored. Very large numbers are replaced by the highest one.
fn value(number: impl TryInto<u32>) -> u32 {
    number.try_into().unwrap_or(UNKNOWN).min(UNKNOWN - 1)
}

/// The latest points, with `N` values each.
#[derive(Serialize, Deserialize)]
struct Ring<const N: usize> {
    values: VecDeque<u32>,
    points_max: usize,
}

impl<const N: usize> Ring<N> {
    fn new(points_max: usize) -> Self {
        Self { values: VecDeque::new(), points_max }
    }

    fn push(&mut self, point: [u32; N]) {
        let kept = N * (self.points_max - 1);
        self.values.drain(..self.values.len().saturating_sub(kept));
        self.values.reserve_exact(kept + N - self.values.len());
        self.values.extend(point);
    }

    /// Returns a series for each value. They end with the last point and have the full length.
    fn series(&self) -> [Series; N] {
        let missing = self.points_max - self.values.len() / N;
        std::array::from_fn(|index| {
            let values = self.values.iter().skip(index).step_by(N);
            let known = values.map(|value| Some(*value).filter(|value| *value != UNKNOWN));
            std::iter::repeat_n(None, missing).chain(known).collect()
        })
    }
}
