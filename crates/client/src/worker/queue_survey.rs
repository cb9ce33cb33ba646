use std::collections::{BTreeMap, BTreeSet};
use std::sync::{MutexGuard, PoisonError};
use std::time::Duration;

use ferry_api::{AssignPolicy, Code, TaskState};
use ferry_types::{QueueName, TaskId};
use serde_json::Value;
use serde_json::value::RawValue;

use super::{Worker, bounded_millis};
use crate::Error;

/// Time between surveys of a worker that stops when its queues are empty.
const INTERVAL_UNTIL_EMPTY: Duration = Duration::from_millis(500);
/// First wait of such a worker for further tasks.
const WAIT_FIRST: Duration = Duration::from_millis(8);
/// Time between surveys of other registered workers. Their surveys detect changed assignment
/// policies.
const INTERVAL: Duration = Duration::from_secs(30);

/// State of a worker's queues.
#[derive(Debug, Default)]
pub(super) struct QueueSurvey {
    /// Queues that do not assign their tasks, so that the worker has to send dequeues.
    pub(super) pull: Vec<QueueName>,
    /// True if no queue has unfinished tasks.
    pub(super) are_empty: bool,
    pub(super) time_limits_ms: BTreeMap<QueueName, u64>,
}

impl Worker {
    /// Requests the state of each queue that this worker serves. A queue that does not exist counts
    /// as the empty queue that its first enqueue would create.
    ///
    /// # Errors
    /// A request fails, or none of the queues exists and the worker stops when they are empty.
    pub(super) async fn survey_queues(&self) -> Result<QueueSurvey, Error> {
        let mut survey = QueueSurvey { are_empty: true, ..QueueSurvey::default() };
        let (mut missing, mut unfinished) = (0, 0);
        for queue in &self.queues {
            let (document, json) = match self.client.queue(queue).send_with_json().await {
                Err(Error::Refused(problem)) if problem.code == Code::QueueNotFound => {
                    missing += 1;
                    if self.until_empty && missing == self.queues.len() {
                        return Err(Error::Refused(problem));
                    }
                    survey.pull.push(queue.clone());
                    continue;
                }
                response => response?,
            };
            // `bytes` counts all unfinished tasks, including those in states of a newer node.
            let has_unknown_work = document.bytes > 0 && has_unknown_states(&json);
            survey.are_empty &= !has_unknown_work;
            unfinished += document.counts.unfinished();
            survey
                .time_limits_ms
                .extend(document.settings.time_limit_ms.map(|limit| (queue.clone(), limit)));
            if document.settings.assign == AssignPolicy::Pull {
                survey.pull.push(queue.clone());
            }
        }
        survey.are_empty &= unfinished == 0 || self.are_all_declined(unfinished).await?;
        Ok(survey)
    }

    pub(super) fn declined(&self) -> MutexGuard<'_, BTreeSet<TaskId>> {
        self.declined.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns true if that many declined tasks still wait for another worker.
    async fn are_all_declined(&self, unfinished: u64) -> Result<bool, Error> {
        let are_enough = || self.declined().len() as u64 >= unfinished;
        let declined = if are_enough() { self.declined().clone() } else { return Ok(false) };
        for id in declined {
            match self.client.task(id).await {
                Ok(task) if !task.state.is_finished() => {}
                Err(error) if !error.has_code(Code::TaskNotFound) => return Err(error),
                _ => _ = self.declined().remove(&id),
            }
        }
        Ok(are_enough())
    }

    /// Returns the result of the worker, if a survey stops it.
    pub(super) fn outcome_after(
        &self,
        are_empty: Result<bool, Error>,
    ) -> Option<Result<(), Error>> {
        match are_empty {
            Ok(are_empty) => (are_empty && self.until_empty).then_some(Ok(())),
            Err(error) => self.report_retry(error).err().map(Err),
        }
    }

    pub(super) const fn survey_interval(&self) -> Duration {
        if self.until_empty { INTERVAL_UNTIL_EMPTY } else { INTERVAL }
    }

    /// Returns how long a dequeue waits, in milliseconds. It must not delay the next survey, which
    /// comes sooner while the last task may just have ended.
    pub(super) fn wait_ms(&self, idle_rounds: u32) -> u64 {
        let patience = WAIT_FIRST.saturating_mul(2_u32.saturating_pow(idle_rounds));
        let wait =
            if self.until_empty { patience.min(INTERVAL_UNTIL_EMPTY) } else { Duration::MAX };
        bounded_millis(self.wait.min(wait))
    }
}

/// Returns true if a queue has tasks in a state that this library does not know.
fn has_unknown_states(queue: &RawValue) -> bool {
    let queue: Value = serde_json::from_str(queue.get()).unwrap_or_default();
    let mut counts = queue["counts"].as_object().into_iter().flatten();
    counts.any(|(state, count)| state.parse::<TaskState>().is_err() && *count != 0)
}
