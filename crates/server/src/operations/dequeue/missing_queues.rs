//! Dequeues that name queues that do not exist. Workers often start before their producers.

use ferry_core::rejection::Rejection;
use ferry_replica::Answer;
use ferry_types::{LogIndex, QueueName};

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
        self.services.config.auto_create_queues
            && !self.dequeue.wait.is_zero()
            && !self.dequeue.ends_on_delete
    }

    /// Returns the numbers of the queues whose deletion ends the dequeue.
    pub(super) fn watched_queues(&self) -> Vec<u32> {
        let number =
            |queue: &QueueName| self.services.replica.view(|_, it| it.queue_number(queue.as_str()));
        self.dequeue
            .queues
            .iter()
            .filter(|_| self.dequeue.ends_on_delete)
            .filter_map(number)
            .collect()
    }

    /// Returns the index of a state in which one of these queues is deleted, unless the dequeue has
    /// leased tasks already.
    pub(super) fn has_lost_a_queue(&self, watched: &[u32]) -> Option<LogIndex> {
        let deleted = |number: &u32| {
            self.services
                .replica
                .view(|index, it| it.queue_name(*number).is_none().then_some(index))
        };
        watched.iter().find_map(deleted).filter(|_| !self.has_stored_reply())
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
