//! Periods in which tasks were delayed, and the work of the nodes during them.

use std::collections::BTreeSet;
use std::ops::Range;
use std::time::{Duration, Instant};

use serde::Serialize;

/// Latency above which a task counts as delayed.
const LATENCY_MAX: Duration = Duration::from_millis(10);

/// Work of a node that can delay requests.
#[derive(Clone, Debug)]
pub struct NodeActivity {
    /// The kind of work and the node, such as "flush on node 2".
    pub name: String,
    pub period: Range<Instant>,
}

/// A period in which tasks took longer than 10 ms.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Pause {
    /// Time since the start of the measurement.
    pub at_seconds: f64,
    /// Highest latency of the delayed tasks.
    pub longest_ms: f64,
    /// Number of delayed tasks.
    pub tasks: u64,
    /// Activities that overlap the pause. Without any, the nodes or this program probably had to
    /// wait for a CPU.
    pub causes: BTreeSet<String>,
}

/// Delayed tasks. Those whose times overlap form one delay.
#[derive(Clone, Debug, Default)]
pub(crate) struct Delays(Vec<Delay>);

#[derive(Clone, Debug)]
struct Delay {
    period: Range<Instant>,
    longest: Duration,
    tasks: u64,
}

impl Delays {
    /// Adds tasks that have finished at `now`, if they were delayed.
    pub(crate) fn add(&mut self, now: Instant, latency: Duration, tasks: u64) {
        if latency <= LATENCY_MAX {
            return;
        }
        let mut delay = Delay { period: now - latency..now, longest: latency, tasks };
        while let Some(earlier) = self.0.pop_if(|last| last.period.end >= delay.period.start) {
            delay.period.start = delay.period.start.min(earlier.period.start);
            delay.longest = delay.longest.max(earlier.longest);
            delay.tasks += earlier.tasks;
        }
        self.0.push(delay);
    }

    /// Returns the pauses of a measurement that began at `started`.
    pub(crate) fn explain(&self, started: Instant, activities: &[NodeActivity]) -> Vec<Pause> {
        let pause = |Delay { period, longest, tasks }: &Delay| {
            let overlaps = |activity: &&NodeActivity| {
                activity.period.start < period.end && period.start < activity.period.end
            };
            Pause {
                at_seconds: period.start.saturating_duration_since(started).as_secs_f64(),
                longest_ms: longest.as_secs_f64() * 1_000.0,
                tasks: *tasks,
                causes: activities.iter().filter(overlaps).map(|it| it.name.clone()).collect(),
            }
        };
        self.0.iter().map(pause).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn overlapping_delays_are_one_pause_with_the_activities_of_that_time() {
        let start = Instant::now();
        let at = |millis| start + Duration::from_millis(millis);
        let mut delays = Delays::default();
        for (end, latency) in [(100, 10), (530, 30), (535, 12), (1_020, 20)] {
            delays.add(at(end), Duration::from_millis(latency), 1);
        }
        let activity = |name: &str, period| NodeActivity { name: name.to_owned(), period };
        let activities = [activity("flush", at(400)..at(510)), activity("fsync", at(540)..at(999))];
        let expected = [
            Pause { at_seconds: 0.5, longest_ms: 30.0, tasks: 2, causes: ["flush".into()].into() },
            Pause { at_seconds: 1.0, longest_ms: 20.0, tasks: 1, causes: [].into() },
        ];
        assert_eq!(delays.explain(start, &activities), expected);
    }
}
