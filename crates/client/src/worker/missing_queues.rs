//! Serves the queues that exist on nodes of earlier releases, which reject a dequeue if any of its
//! queues is missing.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard};
use std::time::Duration;

use ferry_api::{Code, DequeueRequest, DequeueResponse};
use ferry_types::QueueName;
use tokio::time::Instant;

use crate::{Client, Error};

/// Time for which dequeues leave out a queue that does not exist.
const SKIP_TIME: Duration = Duration::from_secs(2);

/// The queues that a node has reported as missing, with the time of the report.
#[derive(Default)]
pub(super) struct MissingQueues(Mutex<BTreeMap<QueueName, Instant>>);

impl MissingQueues {
    /// Sends a dequeue, and removes the queues that do not exist from it.
    ///
    /// # Errors
    /// The request fails, or none of the queues exists.
    pub(super) async fn dequeue(
        &self,
        client: &Client,
        request: &mut DequeueRequest,
    ) -> Result<DequeueResponse, Error> {
        self.skip(&mut request.queues);
        loop {
            let problem = match client.dequeue(request).await {
                Err(Error::Refused(problem)) if problem.code == Code::QueueNotFound => problem,
                response => return response,
            };
            let is_named = |queue: &QueueName| problem.queue.as_ref() == Some(queue);
            match request.queues.iter().position(is_named) {
                Some(position) if request.queues.len() > 1 => {
                    self.reports().insert(request.queues.remove(position), Instant::now());
                }
                Some(_) | None => return Err(Error::Refused(problem)),
            }
        }
    }

    /// Removes the queues that were missing a moment ago, unless no other would remain.
    fn skip(&self, queues: &mut Vec<QueueName>) {
        let mut reports = self.reports();
        reports.retain(|_, reported_at| reported_at.elapsed() < SKIP_TIME);
        if queues.iter().any(|queue| !reports.contains_key(queue)) {
            queues.retain(|queue| !reports.contains_key(queue));
        }
    }

    fn reports(&self) -> MutexGuard<'_, BTreeMap<QueueName, Instant>> {
        self.0.lock().expect("no thread panics while it holds the lock")
    }
}
