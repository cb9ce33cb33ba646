use ferry_bench::{Findings, Measurement, Outcome, RequestError};
use serde::Serialize;

use crate::case::Case;
use crate::system::System;

#[derive(Debug, Default, Serialize)]
#[serde(transparent)]
pub(crate) struct Results(Vec<Run>);

#[derive(Debug, Serialize)]
struct Run {
    round: u32,
    system: System,
    case: &'static str,
    #[serde(flatten)]
    outcome: Option<Observation>,
    #[serde(skip_serializing_if = "Option::is_none")]
    error: Option<String>,
}

/// The results of a successful run.
#[derive(Debug, Serialize)]
pub(crate) struct Observation {
    #[serde(flatten)]
    pub(crate) findings: Findings,
    /// Measured round trip through a proxy, if the case delays the traffic between the nodes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) round_trip_ms: Option<f64>,
}

/// Extracts a value from the outcome of a run.
pub(super) type Value = fn(&Observation) -> Option<f64>;

/// Returns the last measurement of an outcome. In the backlog scenario, it describes the dequeues.
pub(super) fn measurement(outcome: &Observation) -> Option<&Measurement> {
    match &outcome.findings.outcome {
        Outcome::Measured(measurements) => measurements.last(),
        Outcome::Failover(_) => None,
    }
}

pub(super) fn error_count(outcome: &Observation) -> Option<f64> {
    Some(measurement(outcome)?.errors as f64)
}

impl Results {
    pub(crate) fn add(
        &mut self,
        round: u32,
        system: System,
        case: &Case,
        outcome: Result<Observation, RequestError>,
    ) {
        let error = outcome.as_ref().err().map(ToString::to_string);
        self.0.push(Run { round, system, case: case.name, outcome: outcome.ok(), error });
    }

    /// Returns the median over all successful rounds.
    pub(super) fn median(&self, system: System, case: &str, value: Value) -> Option<f64> {
        median(self.values(system, case, value))
    }

    /// Returns the sum over all successful rounds.
    pub(super) fn sum(&self, system: System, case: &str, value: Value) -> Option<f64> {
        let values = self.values(system, case, value);
        (!values.is_empty()).then(|| values.iter().sum())
    }

    /// Describes the rounds in which a case failed, with the first error.
    pub(super) fn failure(&self, system: System, case: &str) -> Option<String> {
        let errors: Vec<_> = self.runs(system, case).filter_map(|run| run.error.as_ref()).collect();
        let (error, rounds) = (errors.first()?, self.runs(system, case).count());
        Some(match errors.len() {
            failed if failed == rounds => format!("not measured: {error}"),
            failed => format!("failed in {failed} of {rounds} rounds: {error}"),
        })
    }

    fn values(&self, system: System, case: &str, value: Value) -> Vec<f64> {
        self.runs(system, case).filter_map(|run| value(run.outcome.as_ref()?)).collect()
    }

    fn runs(&self, system: System, case: &str) -> impl Iterator<Item = &Run> {
        self.0.iter().filter(move |run| run.system == system && run.case == case)
    }
}

fn median(mut values: Vec<f64>) -> Option<f64> {
    values.sort_by(f64::total_cmp);
    let middle = values.len() / 2;
    let upper = *values.get(middle)?;
    Some(if values.len() % 2 == 1 { upper } else { f64::midpoint(values[middle - 1], upper) })
}

#[cfg(test)]
pub(super) mod tests {
    use std::time::Duration;

    use ferry_bench::{Measurement, Percentiles};

    use super::*;
    use crate::case::tests::named;

    /// Returns an outcome with the given rate and one failed request.
    pub(in super::super) fn outcome(rate: f64) -> Observation {
        let outcome = Outcome::Measured(vec![Measurement {
            target: String::new(),
            scenario: String::new(),
            concurrency: 1,
            batch: 1,
            payload_bytes: 0,
            waiting: None,
            seconds: Duration::from_secs(1).as_secs_f64(),
            tasks: 1,
            tasks_in_all: 1,
            rate,
            latency_us: Some(Percentiles::default()),
            errors: 1,
            error_samples: Vec::new(),
            server: None,
            resident_bytes_per_waiting_task_and_node: None,
            client_cpu_seconds_per_1000: None,
            pauses: None,
            latency_curve: Vec::new(),
            rate_over_time: Vec::new(),
        }]);
        Observation { findings: outcome.into(), round_trip_ms: None }
    }

    #[test]
    fn the_median_is_the_middle_value() {
        assert_eq!(median(vec![]), None);
        assert_eq!(median(vec![3.0]), Some(3.0));
        assert_eq!(median(vec![9.0, 1.0, 2.0]), Some(2.0));
        assert_eq!(median(vec![9.0, 1.0, 2.0, 4.0]), Some(3.0));
    }

    #[test]
    fn failed_rounds_are_reported_but_do_not_count() {
        let (system, case) = (System::Nats, named("batch"));
        let rate: Value = |outcome| Some(measurement(outcome)?.rate);
        let mut results = Results::default();
        results.add(1, system, case, Err(RequestError::new("no leader")));
        assert_eq!(results.failure(system, case.name).as_deref(), Some("not measured: no leader"));
        assert_eq!(results.median(system, case.name, rate), None);
        results.add(2, system, case, Ok(outcome(7.0)));
        let failure = results.failure(system, case.name);
        assert_eq!(failure.as_deref(), Some("failed in 1 of 2 rounds: no leader"));
        assert_eq!(results.median(system, case.name, rate), Some(7.0));
        assert_eq!(results.median(System::Ferry, case.name, rate), None);
    }
}
