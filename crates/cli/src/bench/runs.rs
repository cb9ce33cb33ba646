use std::fmt;

use clap::ValueEnum;
use ferry_bench::Scenario;

/// A scenario on the command line.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(super) enum ScenarioName {
    /// Producers that enqueue one task per request
    Enqueue,
    /// Producers that enqueue many tasks per request
    Batch,
    /// Workers that empty a queue
    Drain,
    /// Producers and workers at a fixed rate; measures latency from enqueue to delivery
    Mixed,
    /// Like mixed; lists each pause above 10 ms with its time and cause
    Pauses,
    /// Producers and workers while many tasks are waiting (see --waiting)
    Backlog,
    /// Producers while the leader is killed; requires --cluster
    Failover,
}

/// A scenario with its concurrency and its batch size.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Run {
    pub(super) scenario: Scenario,
    pub(super) concurrency: usize,
    pub(super) batch: usize,
}

/// Default number of tasks per request in scenarios with batches.
const BATCH: usize = 100;

impl fmt::Display for Run {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{} x{}", self.scenario, self.concurrency)?;
        if self.batch > 1 { write!(out, ", batch {}", self.batch) } else { Ok(()) }
    }
}

impl ScenarioName {
    fn default_run(self) -> Run {
        let run = |scenario, concurrency, batch| Run { scenario, concurrency, batch };
        match self {
            Self::Enqueue => run(Scenario::Enqueue, 64, 1),
            Self::Batch => run(Scenario::Batch, 16, BATCH),
            Self::Drain => run(Scenario::Drain, 64, 1),
            Self::Mixed => run(Scenario::Mixed, 16, 1),
            Self::Pauses => run(Scenario::Pauses, 16, 1),
            Self::Backlog => run(Scenario::Backlog, 16, 1),
            Self::Failover => run(Scenario::Failover, 16, 1),
        }
    }
}

/// Returns the requested runs, or the standard ones if no scenario is given. Each value of
/// `concurrency` is a separate run.
pub(super) fn runs(
    scenarios: &[ScenarioName],
    concurrency: &[usize],
    batch: Option<usize>,
) -> Vec<Run> {
    let defaults: Vec<Run> = if scenarios.is_empty() {
        use ScenarioName::{Batch, Drain, Enqueue, Mixed};
        let drain_batches = Run { concurrency: 16, batch: BATCH, ..Drain.default_run() };
        let [enqueue, batch, drain, mixed] =
            [Enqueue, Batch, Drain, Mixed].map(ScenarioName::default_run);
        vec![enqueue, batch, drain, drain_batches, mixed]
    } else {
        scenarios.iter().map(|scenario| scenario.default_run()).collect()
    };
    let mut runs = Vec::new();
    for run in defaults {
        let has_batches = matches!(run.scenario, Scenario::Batch | Scenario::Drain);
        let batch = batch.filter(|_| has_batches).unwrap_or(run.batch);
        let run = Run { batch, ..run };
        match concurrency {
            [] => runs.push(run),
            values => runs.extend(values.iter().map(|&concurrency| Run { concurrency, ..run })),
        }
    }
    runs.dedup();
    runs
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn standard_runs_drain_with_and_without_batches() {
        let runs = runs(&[], &[], None);
        let drains = runs.iter().filter(|run| run.scenario == Scenario::Drain);
        assert_eq!(drains.map(|run| run.batch).collect::<Vec<_>>(), [1, 100]);
        assert!(runs.iter().any(|run| run.scenario == Scenario::Enqueue));
    }

    #[test]
    fn each_concurrency_is_a_run() {
        let runs = runs(&[ScenarioName::Enqueue], &[1, 16], None);
        assert_eq!(runs.iter().map(|run| run.concurrency).collect::<Vec<_>>(), [1, 16]);
    }

    #[test]
    fn batch_only_applies_to_scenarios_with_batches() {
        let runs = runs(&[ScenarioName::Drain, ScenarioName::Enqueue], &[], Some(50));
        assert_eq!(runs.iter().map(|run| run.batch).collect::<Vec<_>>(), [50, 1]);
    }
}
