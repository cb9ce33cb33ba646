//! Panics if the checkers of `ferry-prove` find a violation.

pub use ferry_prove::check::Minimum;
use ferry_prove::{History, check};
use serde_json::Value;

/// Runs all checks for a workload that has emptied its queue. `tasks` are the final task documents.
pub fn drained(history: &History, tasks: &[Value], minimum: Minimum) {
    assert_none(&check::at_least(history, minimum));
    for property in check::properties(&history.calls(), tasks) {
        assert_none(&property.violations);
    }
}

/// Checks that requests failed only on faulty nodes, and only during the fault.
pub fn only_faulty_nodes_fail(history: &History) {
    assert_none(&check::only_faulty_nodes_fail(history));
}

fn assert_none(violations: &[String]) {
    assert!(violations.is_empty(), "{}", violations.join("\n"));
}
