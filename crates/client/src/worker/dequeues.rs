//! One dequeue at a time waits for tasks. Tasks that finish in the meantime are settled by a second
//! dequeue, which does not wait. One that fetches ahead is alone.

use std::collections::VecDeque;
use std::sync::Arc;

use ferry_api::{Action, Code, DequeueRequest, Settlement, TaskDocument};
use ferry_types::limits::{BODY_BYTES_MAX, DEQUEUE_MAX, TASKS_PER_REQUEST_MAX};

use super::settling::rejects_content;
use super::{RETRY_PAUSE, Worker, bounded_millis};
use crate::Error;

#[derive(Default)]
pub(super) struct Dequeues {
    /// Settlements for the next dequeue, oldest first.
    pub(super) finished: VecDeque<Settlement>,
    /// The number of tasks that each of the two has asked for, or 0 if it is not in progress.
    requested: [usize; 2],
    /// The number of those tasks that would wait for a slot.
    waiting: usize,
    /// True if the last dequeue has brought tasks, and filled all free slots.
    pub(super) is_busy: bool,
    /// True if the throttle was at 0 after the last dequeue.
    was_paused: bool,
    /// Number of dequeues since the last one that has leased or settled a task.
    idle_rounds: u32,
    turns: usize,
    /// True if the last dequeue had no free slot, and has brought nothing.
    keeps_turn: bool,
}

#[derive(Default)]
pub(super) struct Dequeued {
    /// The index in `requested`.
    place: usize,
    /// The number of free slots that it was to fill.
    pub(super) free: usize,
    pub(super) tasks: Vec<TaskDocument>,
    unsettled: Vec<Settlement>,
    /// Settlements that may have caused a rejection.
    pub(super) rejected: Vec<Settlement>,
    /// The result of the worker, if it has to stop.
    pub(super) outcome: Option<Result<(), Error>>,
}

impl Dequeues {
    /// Returns the number of slots that neither hold a task nor are reserved by a dequeue.
    pub(super) fn wanted(&mut self, slots: usize, held: usize) -> usize {
        self.was_paused |= slots == 0;
        slots.saturating_sub(held + self.requested.iter().sum::<usize>() - self.waiting)
    }

    /// Returns the next dequeue, if one is due.
    pub(super) fn start(
        &mut self,
        worker: &Arc<Worker>,
        free: usize,
        waiting: usize,
    ) -> Option<impl Future<Output = Dequeued> + use<>> {
        // The first dequeue may wait for long, but the second one is answered soon.
        let waiting = if self.requested[0] > 0 { 0 } else { waiting };
        if free + waiting == 0 || self.waiting > 0 || waiting > 0 && self.requested[1] > 0 {
            return None;
        }
        let place = self.requested.iter().position(|count| *count == 0);
        let place = place.filter(|it| *it == 0 || !self.finished.is_empty())?;
        let (mut queues, name, lease) = match &worker.registration {
            Some(it) if it.survey.borrow().pull.is_empty() => return None,
            Some(it) => (it.survey.borrow().pull.clone(), Some(it.name.clone()), None),
            None => (worker.queues.clone(), worker.name.clone(), worker.lease),
        };
        // The tasks of one queue may be the cause of the pauses.
        if std::mem::take(&mut self.was_paused) || worker.takes_turns {
            self.turns = (self.turns + usize::from(!self.keeps_turn)) % queues.len().max(1);
            queues.rotate_left(self.turns);
        }
        let settle = self.take_settlements();
        // Each remaining settlement keeps its slot, so that a later dequeue sends it.
        let free = free.saturating_sub(self.finished.len()).max(usize::from(waiting == 0));
        let max = (free + waiting).min(DEQUEUE_MAX as usize);
        (self.requested[place], self.waiting) = (max, max.saturating_sub(free));
        let may_wait = place == 0 && self.finished.is_empty() && waiting == 0;
        self.idle_rounds = if settle.is_empty() { self.idle_rounds.saturating_add(1) } else { 0 };
        let request = DequeueRequest {
            queues,
            max: max as u32,
            wait_ms: if may_wait { worker.wait_ms(self.idle_rounds) } else { 0 },
            lease_ms: lease.map(bounded_millis),
            worker: name,
            settle,
            waiting: Some(self.waiting as u32).filter(|it| *it > 0),
            ..DequeueRequest::default()
        };
        Some(send(worker.clone(), request, place))
    }

    /// Frees the reserved slots. Returns true if the dequeue has fetched ahead, and got all its tasks.
    pub(super) fn end(&mut self, dequeued: &mut Dequeued) -> bool {
        self.finished.extend(dequeued.unsettled.drain(..));
        let (max, leased) =
            (std::mem::take(&mut self.requested[dequeued.place]), dequeued.tasks.len());
        dequeued.free = max - std::mem::take(&mut self.waiting);
        self.idle_rounds *= u32::from(leased == 0);
        self.is_busy = leased >= dequeued.free.max(1);
        self.keeps_turn = leased + dequeued.free == 0;
        leased == max && max > dequeued.free
    }

    /// Takes as many settlements as fit in a request, and at least one if there is any.
    fn take_settlements(&mut self) -> Vec<Settlement> {
        let mut bytes = 0;
        let fits = |settlement: &&Settlement| {
            let is_first = bytes == 0;
            bytes += json_bytes(settlement);
            is_first || bytes <= BODY_BYTES_MAX / 2
        };
        let count = self.finished.iter().take(TASKS_PER_REQUEST_MAX).take_while(fits).count();
        self.finished.drain(..count).collect()
    }
}

async fn send(worker: Arc<Worker>, request: DequeueRequest, place: usize) -> Dequeued {
    let mut dequeued = Dequeued { place, ..Dequeued::default() };
    let is_registered = worker.registration.is_some();
    match worker.client.dequeue(&request).await {
        Ok(response) => {
            worker.report_settled(&response.settled);
            dequeued.tasks = response.tasks;
            if worker.until_empty && dequeued.tasks.is_empty() && !is_registered {
                dequeued.outcome =
                    worker.outcome_after(worker.survey_queues().await.map(|it| it.are_empty));
            }
        }
        // If the settlements are not the cause, the next dequeue is rejected without them.
        Err(Error::Refused(problem)) if !request.settle.is_empty() && rejects_content(&problem) => {
            dequeued.rejected = request.settle;
        }
        // The queues that assign their tasks may exist. The survey checks all queues.
        Err(error)
            if error.has_code(Code::QueueNotFound) && worker.until_empty && is_registered =>
        {
            tokio::time::sleep(RETRY_PAUSE).await;
        }
        Err(error) => {
            dequeued.unsettled = request.settle;
            dequeued.outcome = worker.pause_before_retry(error).await.err().map(Err);
        }
    }
    dequeued
}

/// Returns the size of a settlement in a request. For a plain ack, this is an upper bound.
fn json_bytes(settlement: &Settlement) -> usize {
    const ACK_BYTES_MAX: usize = 100;
    if let Action::Ack(ack) = &settlement.action
        && ack.report.is_none()
    {
        return ACK_BYTES_MAX + ack.result.as_ref().map_or(0, |result| result.get().len());
    }
    crate::client::json(settlement).get().len()
}
