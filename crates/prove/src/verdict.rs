use std::collections::BTreeSet;

use serde::Serialize;

use crate::check::{self, Minimum};
use crate::{Error, FaultKind, History, Outcome};

/// Number of tasks that a run must enqueue and complete.
const TASKS_MIN: usize = 500;

/// The result of a run.
#[derive(Debug, Serialize)]
pub struct Verdict {
    /// True if the run was completed, no property was violated, and enough happened.
    pub passed: bool,
    pub calls: usize,
    /// Calls that the cluster rejected, such as acks of expired leases.
    pub rejected_calls: usize,
    /// Calls whose outcome was still unknown after all retries.
    pub unknown_calls: usize,
    pub confirmed_tasks: usize,
    /// Longest time without a confirmed task.
    pub longest_interruption_ms: u128,
    pub faults: Vec<FaultSummary>,
    pub properties: Vec<Property>,
    /// Reasons why the run is too small to prove anything.
    pub too_little: BTreeSet<String>,
    /// The reason why the run ended early. Only some properties are checked in that case.
    pub error: Option<String>,
}

/// A promise of Ferry, with the evidence against it.
#[derive(Debug, Serialize)]
pub struct Property {
    pub name: &'static str,
    pub violations: Vec<String>,
}

/// The faults of one kind, and percentiles of the time for which they interrupted enqueues.
#[derive(Debug, Serialize)]
pub struct FaultSummary {
    pub kind: FaultKind,
    pub count: usize,
    pub median_ms: u128,
    pub p90_ms: u128,
    pub max_ms: u128,
}

impl Verdict {
    /// Judges a run. It must contain each of the `planned` faults.
    pub(crate) fn new(
        history: &History,
        checked: Result<Vec<Property>, Error>,
        planned: &[FaultKind],
    ) -> Self {
        let calls = history.calls();
        let error = checked.as_ref().err().map(Error::to_string);
        let properties = checked.unwrap_or_else(|_| check::properties_of_calls(&calls));
        let planned: BTreeSet<_> = planned.iter().copied().collect();
        let minimum = |faults| Minimum { enqueues: TASKS_MIN, acks: TASKS_MIN, faults };
        // Without planned faults, only the numbers of calls are checked.
        let faults = planned.iter().map(|kind| (*kind, 1)).chain([(FaultKind::Killed, 0)]);
        let too_little: BTreeSet<_> = faults
            .flat_map(|faults| check::at_least(history, minimum(faults)))
            .chain(check::has_variations(&calls))
            .collect();
        let count = |is_wanted: fn(Outcome) -> bool| {
            calls.iter().filter(|call| is_wanted(call.outcome)).count()
        };
        Self {
            passed: error.is_none()
                && too_little.is_empty()
                && properties.iter().all(|it| it.violations.is_empty()),
            calls: calls.len(),
            rejected_calls: count(|outcome| matches!(outcome, Outcome::Rejected(_))),
            unknown_calls: count(|outcome| outcome == Outcome::Unknown),
            confirmed_tasks: history.acknowledged_enqueues(),
            longest_interruption_ms: history.longest_interruption().as_millis(),
            faults: planned.into_iter().filter_map(|kind| summary(history, kind)).collect(),
            properties,
            too_little,
            error,
        }
    }

    /// Returns the result in one sentence.
    pub fn headline(&self) -> String {
        let violated = self.properties.iter().filter(|it| !it.violations.is_empty()).count();
        match (&self.error, self.too_little.first()) {
            _ if violated > 0 => format!("Failed: {violated} of the properties did not hold."),
            (Some(_), _) => "Failed: the run ended early, so some checks are missing.".to_owned(),
            (None, Some(reason)) => format!("Inconclusive: {reason}. Increase --minutes."),
            (None, None) => "Passed: every property held.".to_owned(),
        }
    }

    /// Describes the size of the run.
    pub fn totals(&self) -> String {
        let Self { calls, rejected_calls, unknown_calls, confirmed_tasks, .. } = self;
        format!(
            "{calls} calls: {rejected_calls} rejected (workers send some acks too late on purpose), \
             {unknown_calls} with an unknown outcome.\n\
             {confirmed_tasks} tasks confirmed. The longest interruption took {} ms.",
            self.longest_interruption_ms
        )
    }
}

fn summary(history: &History, kind: FaultKind) -> Option<FaultSummary> {
    let faults = history.faults().into_iter().filter(|fault| fault.kind == kind);
    let gaps = faults.filter_map(|fault| Some(history.longest_write_gap(fault.from, fault.until?)));
    let mut gaps: Vec<_> = gaps.map(|gap| gap.as_millis()).collect();
    gaps.sort_unstable();
    let (count, max_ms) = (gaps.len(), *gaps.last()?);
    Some(FaultSummary {
        kind,
        count,
        median_ms: gaps[count / 2],
        p90_ms: gaps[count * 9 / 10],
        max_ms,
    })
}
