//! Checks Ferry's guarantees from the outside. `ferry prove`, the simulator and the cluster tests
//! use this crate.
//!
//! A [`Workload`] sends requests and records them in a [`History`]. Meanwhile, [`run`] causes faults
//! in a [`LocalCluster`]. The functions in [`check`] then search the history for violations, and a
//! [`Verdict`] summarizes them. A run in which too little happened does not pass.

pub mod check;

mod experiment;
mod history;
mod local;
mod orders;
mod report;
mod run;
mod server;
mod verdict;
mod workload;

use std::time::{Duration, Instant};

pub use experiment::{Experiment, Limits, common_leader};
pub use history::{
    Attempt, AttemptResult, Call, Failure, Fault, FaultKind, Grant, History, Operation, Outcome,
};
pub use local::LocalCluster;
pub use orders::Orders;
pub use report::report;
pub use run::{Subject, run};
pub use server::Server;
pub use verdict::{FaultSummary, Property, Verdict};
pub use workload::{RunningWorkload, Workload, send_expensive_requests};

const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// The reason why a run could not be completed.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct Error(String);

impl Error {
    /// Returns a function that adds the failed action to an error.
    fn cannot<E: std::fmt::Display>(action: &str) -> impl Fn(E) -> Self {
        move |error| Self(format!("cannot {action}: {error}"))
    }
}

/// Calls `find` until it returns a value. `what` describes the value for the error message.
async fn wait_for<T>(
    what: &str,
    timeout: Duration,
    mut find: impl AsyncFnMut() -> Option<T>,
) -> Result<T, Error> {
    let start = Instant::now();
    while start.elapsed() < timeout {
        if let Some(value) = find().await {
            return Ok(value);
        }
        tokio::time::sleep(POLL_INTERVAL.max(start.elapsed() / 10)).await;
    }
    Err(Error(format!("timed out after {} seconds while waiting for {what}", timeout.as_secs())))
}
