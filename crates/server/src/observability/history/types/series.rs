//! The history of one type in one period. Only the steps with attempts take memory.

use std::collections::VecDeque;

use ferry_api::{Period, Trend};
use serde::{Deserialize, Serialize};

use super::counts::Counts;

/// Quantiles cannot be added, so a period also keeps whole histograms, for this many parts.
const PARTS: u64 = 12;
/// Number of attempts below which a change may be chance.
const TREND_ATTEMPTS_MIN: u64 = 5;
const SLOWER_MS_MIN: u32 = 50;
const FAILING_POINTS_MIN: u32 = 10;
/// Stands for the quantiles of no times.
const NONE: [u32; 2] = [u32::MAX; 2];

#[derive(Default, Serialize, Deserialize)]
pub(super) struct TypeSeries {
    pub(super) points: VecDeque<Point>,
    /// The counts of the last point.
    latest: Counts,
    /// With the first step of each.
    parts: VecDeque<(u64, Counts)>,
}

#[derive(Clone, Copy, Serialize, Deserialize)]
pub(super) struct Point {
    /// Counted from 1970.
    pub(super) step: u32,
    pub(super) succeeded: u32,
    pub(super) failed: u32,
    wait: [u32; 2],
    run: [u32; 2],
}

/// Returns the first step that the figures of a period cover, if `step` is the present one.
pub(super) fn first_covered(period: Period, step: u64) -> u64 {
    start_of_part(period, step).saturating_sub(period.points() as u64)
}

fn start_of_part(period: Period, step: u64) -> u64 {
    step - step % (period.points() as u64 / PARTS)
}

impl Point {
    pub(super) fn wait(&self) -> Option<[u32; 2]> {
        Some(self.wait).filter(|times| *times != NONE)
    }

    pub(super) fn run(&self) -> Option<[u32; 2]> {
        Some(self.run).filter(|times| *times != NONE)
    }

    fn attempts(&self) -> u64 {
        u64::from(self.succeeded) + u64::from(self.failed)
    }
}

impl TypeSeries {
    pub(super) fn add(&mut self, period: Period, step: u64, counts: &Counts) {
        if self.points.pop_back_if(|last| u64::from(last.step) == step).is_none() {
            self.latest = Counts::default();
        }
        self.latest.add(counts);
        let small = |number: u64| u32::try_from(number).unwrap_or(u32::MAX);
        if self.points.len() == self.points.capacity() {
            self.points.reserve_exact(period.points() / PARTS as usize);
        }
        self.points.push_back(Point {
            step: small(step),
            succeeded: small(self.latest.succeeded),
            failed: small(self.latest.failed),
            wait: self.latest.waits.quantiles().unwrap_or(NONE),
            run: self.latest.runs.quantiles().unwrap_or(NONE),
        });
        let start = start_of_part(period, step);
        match self.parts.back_mut().filter(|part| part.0 == start) {
            Some((_, part)) => part.add(counts),
            None => self.parts.push_back((start, counts.clone())),
        }
    }

    /// Drops what is older than the period that ends with `step`.
    pub(super) fn advance(&mut self, period: Period, step: u64) {
        let is_old = |point: &mut Point| u64::from(point.step) + period.points() as u64 <= step;
        while self.points.pop_front_if(is_old).is_some() {}
        while self.parts.pop_front_if(|part| part.0 < first_covered(period, step)).is_some() {}
    }

    pub(super) fn sum(&self) -> Counts {
        let mut sum = Counts::default();
        self.parts.iter().for_each(|(_, part)| sum.add(part));
        sum
    }

    pub(super) fn attempts(&self) -> u64 {
        self.parts.iter().map(|(_, part)| part.attempts()).sum()
    }

    /// Compares the median running time and the share of failures at both ends of the period. A change that
    /// has lasted for all of it still shows against the beginning of a longer one.
    pub(super) fn trends(&self, longer: &Self) -> [Option<Trend>; 2] {
        let ((earlier, latest), (earliest, _)) = (self.ends(), longer.ends());
        let trend = |figure: fn(&[&Point]) -> Option<u32>, rise_min| {
            let latest = figure(&latest)?;
            let has_risen = |earlier: &u32| latest / 2 >= *earlier && latest - earlier >= rise_min;
            let earlier =
                [&earlier, &earliest].into_iter().filter_map(|it| figure(it)).find(has_risen);
            earlier.map(|earlier| Trend::new(earlier, latest))
        };
        [trend(median_run, SLOWER_MS_MIN), trend(failed_percent, FAILING_POINTS_MIN)]
    }

    /// Returns the first and the last points that have attempts.
    fn ends(&self) -> (Vec<&Point>, Vec<&Point>) {
        let points: Vec<_> = self.points.iter().filter(|it| it.attempts() > 0).collect();
        let latest = enough(points.iter().rev().copied(), (points.len() / 4).min(3));
        let others = &points[..points.len() - latest.len()];
        (enough(others.iter().copied(), points.len() / 4), latest)
    }
}

/// Takes at least `count` points, and as many as a trend needs. Returns none if there are too few.
fn enough<'a>(points: impl Iterator<Item = &'a Point>, count: usize) -> Vec<&'a Point> {
    let (mut taken, mut attempts) = (Vec::new(), 0);
    for point in points {
        taken.push(point);
        attempts += point.attempts();
        if taken.len() >= count && attempts >= TREND_ATTEMPTS_MIN {
            return taken;
        }
    }
    Vec::new()
}

/// Returns the median of the medians.
fn median_run(points: &[&Point]) -> Option<u32> {
    let mut medians: Vec<_> = points.iter().filter_map(|point| Some(point.run()?[0])).collect();
    medians.sort_unstable();
    medians.get(medians.len() / 2).copied()
}

fn failed_percent(points: &[&Point]) -> Option<u32> {
    let failed: u64 = points.iter().map(|point| u64::from(point.failed)).sum();
    let percent = (100 * failed).checked_div(points.iter().map(|point| point.attempts()).sum())?;
    u32::try_from(percent).ok()
}
