use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use crate::pauses::Delays;
use crate::{Latencies, NodeActivity, Pause, RequestError};

/// Time between data points in the throughput graph.
pub(crate) const TICK: Duration = Duration::from_millis(100);
/// Maximum number of distinct error messages to keep. All errors are counted.
const SAMPLES_MAX: usize = 5;

/// Collects the results of all producers and workers. Latencies are recorded only during the
/// measurement, errors always.
#[derive(Debug, Default)]
pub(crate) struct Recorder(Mutex<Records>);

/// Results collected by a [`Recorder`].
#[derive(Clone, Debug, Default)]
pub(crate) struct Records {
    started: Option<Instant>,
    ended: Option<Instant>,
    /// Latencies of the tasks enqueued or dequeued during the measurement.
    pub(crate) latencies: Latencies,
    delays: Delays,
    /// Number of these tasks in each [`TICK`] of the measurement.
    pub(crate) ticks: Vec<u64>,
    /// Number of all tasks, including those before and after the measurement.
    pub(crate) done: u64,
    /// Number of all failed requests.
    pub(crate) errors: u64,
    /// The first [`SAMPLES_MAX`] distinct errors.
    pub(crate) samples: Vec<RequestError>,
}

impl Recorder {
    /// Creates a recorder that also reports the errors of an earlier phase.
    pub(crate) fn after(earlier: Records) -> Self {
        let Records { errors, samples, .. } = earlier;
        Self(Mutex::new(Records { errors, samples, ..Records::default() }))
    }

    pub(crate) fn start(&self) {
        self.records().started = Some(Instant::now());
    }

    /// Ends the measurement, and thereby the producers and workers. Later calls have no effect.
    pub(crate) fn close(&self) {
        self.records().ended.get_or_insert_with(Instant::now);
    }

    pub(crate) fn is_closed(&self) -> bool {
        self.records().ended.is_some()
    }

    /// Records tasks that have just been enqueued or dequeued with the same latency.
    pub(crate) fn done(&self, latency: Duration, tasks: usize) {
        let mut records = self.records();
        records.done += tasks as u64;
        let (Some(started), None) = (records.started, records.ended) else { return };
        records.latencies.add(latency, tasks);
        let now = Instant::now();
        records.delays.add(now, latency, tasks as u64);
        let tick = (now - started).as_millis() / TICK.as_millis();
        let tick = usize::try_from(tick).expect("no run lasts long enough to overflow a usize");
        if records.ticks.len() <= tick {
            records.ticks.resize(tick + 1, 0);
        }
        records.ticks[tick] += tasks as u64;
    }

    pub(crate) fn failed(&self, error: &RequestError) {
        let mut records = self.records();
        records.errors += 1;
        if records.samples.len() < SAMPLES_MAX && !records.samples.contains(error) {
            records.samples.push(error.clone());
        }
    }

    /// Returns a copy of the results so far.
    pub(crate) fn snapshot(&self) -> Records {
        self.records().clone()
    }

    pub(crate) fn tasks_done(&self) -> u64 {
        self.records().done
    }

    pub(crate) fn errors(&self) -> u64 {
        self.records().errors
    }

    fn records(&self) -> MutexGuard<'_, Records> {
        // No panic can leave the counters in an invalid state.
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Records {
    /// Returns the pauses during the measurement, or `None` if it has not started.
    pub(crate) fn pauses(&self, activities: &[NodeActivity]) -> Option<Vec<Pause>> {
        Some(self.delays.explain(self.started?, activities))
    }

    pub(crate) fn duration(&self) -> Duration {
        let end = self.ended.unwrap_or_else(Instant::now);
        self.started.map(|started| end.saturating_duration_since(started)).unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn latencies_are_only_recorded_during_the_measurement() {
        let recorder = Recorder::default();
        recorder.done(Duration::from_millis(900), 7);
        recorder.start();
        recorder.done(Duration::from_millis(2), 3);
        recorder.close();
        recorder.done(Duration::from_millis(900), 5);
        let records = recorder.snapshot();
        assert_eq!((records.latencies.count(), records.done), (3, 15));
        assert_eq!(records.ticks.iter().sum::<u64>(), 3);
        assert!(records.latencies.at(1.0) < 900_000);
    }

    #[test]
    fn every_error_counts_and_distinct_messages_are_kept() {
        let recorder = Recorder::default();
        for _ in 0..100 {
            recorder.failed(&RequestError::new("rejected"));
        }
        recorder.failed(&RequestError::new("timed out"));
        let records = recorder.snapshot();
        assert_eq!((records.errors, records.samples.len()), (101, 2));
    }
}
