//! The history of task types. The state machine counts, and each measurement adds what is new.

mod counts;
mod deploys;
mod series;

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

use ferry_api::{Deploy, Period, Quantiles, TypeFigures, TypeHistory, TypeList};
use ferry_core::row::TimeOffset;
use ferry_core::{TypeTotals, TypeView};
use ferry_replica::Replica;
use ferry_types::limits::TYPE_SERIES_MAX;
use ferry_types::{NodeId, QueueName, Timestamp};
use serde::{Deserialize, Serialize};

use super::timeline::step_ms;
use super::{PERIODS, position};
use counts::Counts;
use deploys::{Deploys, Versions};
use series::{Point, TypeSeries, first_covered};

/// After a longer time without a measurement, nobody knows in which step the new counts belong.
const GAP_MS: u64 = 60_000;

/// A queue and a type, as in [`TypeView`].
type Key = (String, Option<String>);

#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Types {
    /// The time of the last measurement, or of the start of the node.
    at_ms: u64,
    /// For each period, the steps with their measured milliseconds.
    measured: [VecDeque<(u64, u64)>; PERIODS.len()],
    series: BTreeMap<Key, [TypeSeries; PERIODS.len()]>,
    /// For the queues that have series.
    deploys: BTreeMap<String, Deploys>,
    /// The totals at the last measurement of this process.
    #[serde(skip)]
    previous: Option<BTreeMap<Key, TypeTotals>>,
}

impl Types {
    /// Continues at the start of a node.
    pub(super) fn resume(&mut self, now: Timestamp) {
        if now.as_millis() + GAP_MS < self.at_ms {
            *self = Self::default();
        }
        self.at_ms = self.at_ms.max(now.as_millis());
    }

    /// Does nothing while the node is behind, so that old entries do not count as recent work.
    pub(super) fn measure(&mut self, replica: &Replica) {
        if !replica.is_current() {
            return;
        }
        let (views, versions) = replica.view(|_, machine| {
            let views = machine.types();
            let known = self.series.keys().map(|key| key.0.as_str());
            let queues: BTreeSet<_> =
                known.chain(views.iter().map(|it| it.queue.as_str())).collect();
            let versions = deploys::versions(machine, |queue| queues.contains(queue));
            (views, versions)
        });
        self.add(replica.now(), views, versions);
    }

    fn add(&mut self, now: Timestamp, views: Vec<TypeView>, versions: Versions) {
        let since_ms = self.at_ms;
        self.at_ms = since_ms.max(now.as_millis());
        let totals = views.into_iter().map(|it| ((it.queue.into(), it.task_type), it.totals));
        let totals: BTreeMap<Key, _> = totals.collect();
        let previous = self.previous.take();
        let elapsed_ms = Some(self.at_ms - since_ms).filter(|millis| *millis <= GAP_MS);
        self.advance(elapsed_ms.unwrap_or(0));
        let nothing = TypeTotals::default();
        for (key, after) in totals.iter().filter(|_| elapsed_ms.is_some()) {
            let before = match &previous {
                Some(all) => {
                    all.get(key).filter(|it| it.began_at == after.began_at).unwrap_or(&nothing)
                }
                // A node that starts applies entries again that it has counted before.
                None if after.began_at.as_millis() < since_ms => continue,
                None => &nothing,
            };
            let counts = Counts::between(before, after);
            if !counts.is_empty() {
                self.count(key, &counts, &totals);
            }
        }
        self.previous = Some(totals);
        for (queue, versions) in versions {
            self.deploys.entry(queue).or_default().update(self.at_ms, versions);
        }
        let first_from = |queue: &String| self.series.range((queue.clone(), None)..).next();
        self.deploys.retain(|queue, _| first_from(queue).is_some_and(|(key, _)| key.0 == *queue));
    }

    /// Returns the step to which new counts belong. A measurement at the end of one still does.
    fn step(&self, period: Period) -> u64 {
        self.at_ms.saturating_sub(1_000) / step_ms(period)
    }

    fn advance(&mut self, elapsed_ms: u64) {
        for (at, period) in PERIODS.into_iter().enumerate() {
            let step = self.step(period);
            let measured = &mut self.measured[at];
            let earlier = measured.pop_back_if(|last| last.0 == step).map_or(0, |last| last.1);
            measured.push_back((step, earlier + elapsed_ms));
            while measured.pop_front_if(|first| first.0 < first_covered(period, step)).is_some() {}
            self.series.values_mut().for_each(|series| series[at].advance(period, step));
        }
        self.series.retain(|_, series| series.iter().any(|it| !it.points.is_empty()));
    }

    /// A new type replaces the rarest of those that the state machine no longer counts.
    fn count(&mut self, key: &Key, counts: &Counts, counted: &BTreeMap<Key, TypeTotals>) {
        if !self.series.contains_key(key) && self.series.len() >= TYPE_SERIES_MAX {
            let idle = self.series.iter().filter(|(key, _)| !counted.contains_key(key));
            let rarest = idle.min_by_key(|(_, series)| series[position(Period::Month)].attempts());
            let Some(rarest) = rarest.map(|(key, _)| key.clone()) else { return };
            self.series.remove(&rarest);
        }
        let steps = PERIODS.map(|period| self.step(period));
        let all = self.series.entry(key.clone()).or_default();
        for ((series, period), step) in all.iter_mut().zip(PERIODS).zip(steps) {
            series.add(period, step, counts);
        }
    }

    pub(crate) fn list(&self, period: Period) -> TypeList {
        let mut list = TypeList::default();
        list.measured_ms = self.measured[position(period)].iter().map(|(_, millis)| millis).sum();
        for ((queue, task_type), all) in &self.series {
            let series = &all[position(period)];
            let sum = series.sum();
            if sum.is_empty() {
                continue;
            }
            let mut it = TypeFigures::new(QueueName::from_stored(queue.as_str()));
            (it.other, it.task_type) =
                (task_type.is_none(), task_type.clone().filter(|it| !it.is_empty()));
            (it.succeeded, it.failed, it.dead) = (sum.succeeded, sum.failed, sum.dead);
            it.per_second = sum.attempts() as f64 * 1_000.0 / list.measured_ms.max(1_000) as f64;
            [it.wait, it.run] =
                [sum.waits, sum.runs].map(|times| times.quantiles().map(Quantiles::new));
            [it.slower, it.failing] =
                series.trends(&all[position(period).max(position(Period::Day))]);
            list.types.push(it);
        }
        list.types.sort_by_key(|it| {
            let failing = it.failing.map(|trend| trend.latest - trend.earlier);
            let slower = it.slower.map(|trend| trend.latest / trend.earlier.max(1));
            Reverse((failing, slower, it.succeeded + it.failed))
        });
        list
    }

    pub(crate) fn history(
        &self,
        node: NodeId,
        key: &Key,
        period: Period,
        offset: TimeOffset,
    ) -> TypeHistory {
        let (at, last) = (position(period), self.step(period));
        let first = (last + 1).saturating_sub(period.points() as u64);
        let first_ms = first * step_ms(period);
        let first_at = Timestamp::from_millis(first_ms.saturating_sub(offset.ms));
        let mut history = TypeHistory::new(node, first_at, step_ms(period));
        let measured: BTreeMap<_, _> = self.measured[at].iter().copied().collect();
        let points = self.series.get(key).into_iter().flat_map(|series| &series[at].points);
        let points: BTreeMap<_, _> = points.map(|point| (u64::from(point.step), point)).collect();
        for step in first..=last {
            let (millis, point) = (measured.get(&step), points.get(&step).copied());
            history.measured_ms.push(millis.and_then(|millis| u32::try_from(*millis).ok()));
            history.succeeded.push(millis.map(|_| point.map_or(0, |point| point.succeeded)));
            history.failed.push(millis.map(|_| point.map_or(0, |point| point.failed)));
            let (wait, run) = (point.and_then(Point::wait), point.and_then(Point::run));
            history.wait_p50_ms.push(wait.map(|times| times[0]));
            history.wait_p95_ms.push(wait.map(|times| times[1]));
            history.run_p50_ms.push(run.map(|times| times[0]));
            history.run_p95_ms.push(run.map(|times| times[1]));
        }
        let marks = self.deploys.get(&key.0).into_iter().flat_map(|deploys| &deploys.marks);
        for (at_ms, version) in marks.filter(|(at_ms, _)| *at_ms >= first_ms) {
            let mut deploy = Deploy::default();
            (deploy.at, deploy.version) = (offset.real_of_millis(*at_ms), version.clone());
            history.deploys.push(deploy);
        }
        history
    }
}

#[cfg(test)]
mod tests;
