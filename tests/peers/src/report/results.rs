use ferry_bench::{Measurement, Outcome, RequestError};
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
    #[serde(skip_serializing_if = "Option::is_none")]
    outcome: Option<Outcome>,
    #[serde(skip_serializing_if = "Option::is_none")]
    error: Option<String>,
}

/// Extracts a value from the outcome of a run.
pub(super) type Value = fn(&Outcome) -> Option<f64>;

/// Returns the last measurement of an outcome. In the backlog scenario, it describes the dequeues.
pub(super) fn measurement(outcome: &Outcome) -> Option<&Measurement> {
    match outcome {
        Outcome::Measured(measurements) => measurements.last(),
        Outcome::Failover(_) => None,
    }
}

pub(super) fn error_count(outcome: &Outcome) -> Option<f64> {
    Some(measurement(outcome)?.errors as f64)
}

impl Results {
    pub(crate) fn add(
        &mut self,
        round: u32,
        system: System,
        case: &Case,
        outcome: Result<Outcome, RequestError>,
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

    /// Returns the first error if the case failed in every round.
    pub(super) fn error(&self, system: System, case: &str) -> Option<&str> {
        let has_failed = self.runs(system, case).all(|run| run.error.is_some());
        self.runs(system, case).find_map(|run| run.error.as_deref()).filter(|_| has_failed)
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
    use crate::case::CASES;

    /// Returns an outcome with the given rate and one failed request.
    pub(in super::super) fn outcome(rate: f64) -> Outcome {
        Outcome::Measured(vec![Measurement {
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
        }])
    }

    #[test]
    fn the_median_is_the_middle_value() {
        assert_eq!(median(vec![]), None);
        assert_eq!(median(vec![3.0]), Some(3.0));
        assert_eq!(median(vec![9.0, 1.0, 2.0]), Some(2.0));
        assert_eq!(median(vec![9.0, 1.0, 2.0, 4.0]), Some(3.0));
    }

    #[test]
    fn failed_rounds_are_ignored_if_others_succeed() {
        let (system, case) = (System::Nats, &CASES[0]);
        let rate: Value = |outcome| Some(measurement(outcome)?.rate);
        let mut results = Results::default();
        results.add(1, system, case, Err(RequestError::new("no leader")));
        assert_eq!(results.error(system, case.name), Some("no leader"));
        assert_eq!(results.median(system, case.name, rate), None);
        results.add(2, system, case, Ok(outcome(7.0)));
        assert_eq!(results.error(system, case.name), None);
        assert_eq!(results.median(system, case.name, rate), Some(7.0));
        assert_eq!(results.median(System::Ferry, case.name, rate), None);
    }
}
