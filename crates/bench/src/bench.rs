use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use serde::Serialize;

use crate::payloads::random_number;
use crate::scenario::{backlog, failover, mixed, throughput};
use crate::{
    Failover, Listener, Measurement, Options, Plan, RequestError, Scenario, Target, ThreadCost,
};

/// Runs scenarios against a target, in temporary queues.
pub struct Bench<T: Target> {
    target: Arc<T>,
    /// Queues that still have to be deleted.
    queues: Mutex<BTreeSet<String>>,
}

/// Result of a scenario.
#[derive(Clone, Debug, Serialize)]
#[serde(untagged)]
pub enum Outcome {
    /// All scenarios except failover. The backlog scenario has two measurements, the others one.
    Measured(Vec<Measurement>),
    /// Downtime and lost tasks after the leader was killed.
    Failover(Failover),
}

/// The outcome of a scenario, and further results.
#[derive(Clone, Debug, Serialize)]
#[non_exhaustive]
pub struct Findings {
    pub outcome: Outcome,
    /// Threads of the leader, busiest first. Empty unless the same local node led throughout.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub leader_threads: Vec<ThreadCost>,
}

impl From<Outcome> for Findings {
    fn from(outcome: Outcome) -> Self {
        Self { outcome, leader_threads: Vec::new() }
    }
}

impl<T: Target> Bench<T> {
    pub fn new(target: Arc<T>) -> Self {
        Self { target, queues: Mutex::default() }
    }

    /// Runs a scenario and deletes its queues. If the future is dropped, the queues remain until
    /// [`delete_queues`](Self::delete_queues) is called.
    ///
    /// # Errors
    /// If the scenario could not be run, or a queue could not be deleted. Requests that fail during
    /// a measurement are counted in the outcome instead.
    pub async fn run(
        &self,
        scenario: Scenario,
        plan: &Plan,
        listener: Listener<'_>,
    ) -> Result<Outcome, RequestError> {
        let findings = self.measure(scenario, plan, &Options::default(), listener).await;
        let deleted = self.delete_queues().await;
        let outcome = findings?.outcome;
        deleted.map(|()| outcome)
    }

    /// Runs a scenario, but leaves its queues until [`delete_queues`](Self::delete_queues) is called.
    ///
    /// # Errors
    /// If the scenario could not be run.
    pub async fn measure(
        &self,
        scenario: Scenario,
        plan: &Plan,
        options: &Options,
        listener: Listener<'_>,
    ) -> Result<Findings, RequestError> {
        Box::pin(self.run_scenario(scenario, plan, options, listener)).await
    }

    /// Deletes all remaining queues. [`run`](Self::run) does this itself unless it is interrupted.
    ///
    /// # Errors
    /// If a queue could not be deleted.
    pub async fn delete_queues(&self) -> Result<(), RequestError> {
        let queues: Vec<_> = self.queues().iter().cloned().collect();
        for queue in queues {
            self.target.delete_queue(&queue).await?;
            self.queues().remove(&queue);
        }
        Ok(())
    }

    async fn run_scenario(
        &self,
        scenario: Scenario,
        plan: &Plan,
        options: &Options,
        listener: Listener<'_>,
    ) -> Result<Findings, RequestError> {
        match scenario {
            Scenario::Enqueue => throughput::enqueue(self, plan, options, listener).await,
            Scenario::Batch => throughput::batch(self, plan, options, listener).await,
            Scenario::Drain => throughput::drain(self, plan, options, listener).await,
            Scenario::Mixed | Scenario::Pauses => {
                mixed::run(self, scenario, plan, options, listener).await
            }
            Scenario::Backlog => backlog::run(self, plan, options, listener).await,
            Scenario::Failover => {
                Ok(Outcome::Failover(failover::run(self, plan, options.freezes, listener).await?)
                    .into())
            }
        }
    }

    pub(crate) fn target(&self) -> &Arc<T> {
        &self.target
    }

    /// Creates a queue with a random name, which [`delete_queues`](Self::delete_queues) deletes.
    pub(crate) async fn create_queue(&self) -> Result<String, RequestError> {
        let queue = format!("bench-{:016x}", random_number());
        // Recorded first, because a request without a response may have created the queue.
        self.queues().insert(queue.clone());
        self.target.create_queue(&queue).await?;
        Ok(queue)
    }

    fn queues(&self) -> MutexGuard<'_, BTreeSet<String>> {
        // No panic can leave the set in an invalid state.
        self.queues.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
