//! Dequeues that name queues that do not exist. Workers often start before their producers.

use ferry_core::rejection::Rejection;
use ferry_replica::Answer;
use ferry_types::QueueName;

use super::DequeueOperation;
use crate::response::ApiError;

impl DequeueOperation<'_> {
    /// Proposes the dequeue for the queues that exist. Returns `None` if the leader has to be
    /// determined again.
    pub(super) async fn propose(&mut self) -> Result<Option<Answer>, ApiError> {
        let mut queues = self.queues_to_propose();
        loop {
            let Some(answer) = self.propose_from(&queues).await? else { return Ok(None) };
            let is_missing = matches!(answer.outcome.result, Err(Rejection::QueueNotFound(_)));
            if !is_missing || answer.outcome.replayed {
                return Ok(Some(answer));
            }
            // An entry before the proposal may have deleted or created a queue.
            let current = self.queues_to_propose();
            if current == queues {
                return Ok(Some(answer));
            }
            queues = current;
        }
    }

    /// Returns true if the dequeue waits even if none of its queues exists.
    pub(super) fn waits_for_creation(&self) -> bool {
        self.services.config.auto_create_queues && !self.dequeue.wait.is_zero()
    }

    pub(super) fn lacks_a_queue(&self) -> bool {
        let mut queues = self.dequeue.queues.iter();
        self.services.replica.view(|_, machine| !queues.all(|it| machine.has_queue(it.as_str())))
    }

    /// Returns the queues that exist. An empty list makes the proposal only settle leases. If the
    /// dequeue must fail, returns all queues, so that the state machine rejects it.
    fn queues_to_propose(&self) -> Vec<QueueName> {
        let queues = &self.dequeue.queues;
        let existing: Vec<QueueName> = self.services.replica.view(|_, machine| {
            queues.iter().filter(|queue| machine.has_queue(queue.as_str())).cloned().collect()
        });
        if existing.is_empty() && !self.waits_for_creation() { queues.clone() } else { existing }
    }
}
