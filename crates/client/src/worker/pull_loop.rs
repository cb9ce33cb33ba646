use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use ferry_api::{Action, DequeueRequest, Settlement, TaskDocument};
use ferry_types::limits::{BODY_BYTES_MAX, DEQUEUE_MAX, TASKS_PER_REQUEST_MAX};
use tokio::task::{JoinSet, yield_now};

use super::settling::{is_wait, rejects_content};
use super::{Outcome, RunningTask, Worker, joined};
use crate::Error;

/// Runs a worker that is not registered. Each dequeue settles all finished tasks and asks for as
/// many new ones as there are free slots.
///
/// One dequeue at a time waits for tasks. Tasks that finish in the meantime are settled by a second
/// dequeue, which does not wait.
pub(super) struct PullLoop<H> {
    worker: Arc<Worker>,
    handler: Arc<H>,
    /// Slots that neither run a handler nor are reserved by a dequeue.
    free_slots: usize,
    /// True if the throttle was at 0 after the last dequeue.
    was_paused: bool,
    /// Number of dequeues after such a pause.
    probes: usize,
    /// Settlements that are not sent yet, oldest first.
    finished: VecDeque<Settlement>,
    handlers: JoinSet<Option<Settlement>>,
    /// Contains at most one dequeue.
    waiting: JoinSet<Dequeued>,
    /// Contains at most one dequeue.
    immediate: JoinSet<Dequeued>,
    /// Settlements of a worker that is stopping.
    settling: JoinSet<Result<(), Error>>,
    /// The result of the worker, as soon as it is stopping.
    outcome: Option<Result<(), Error>>,
}

/// The result of a dequeue.
#[derive(Default)]
struct Dequeued {
    slots: usize,
    tasks: Vec<TaskDocument>,
    /// Settlements of a dequeue that has failed.
    unsettled: Vec<Settlement>,
    /// The result of the worker, if it has to stop.
    outcome: Option<Result<(), Error>>,
}

impl<H, F> PullLoop<H>
where
    H: Fn(RunningTask) -> F + Send + Sync + 'static,
    F: Future<Output = Outcome> + Send + 'static,
{
    pub(super) fn new(worker: Worker, handler: H) -> Self {
        Self {
            free_slots: worker.concurrency,
            was_paused: false,
            probes: 0,
            worker: Arc::new(worker),
            handler: Arc::new(handler),
            finished: VecDeque::new(),
            handlers: JoinSet::new(),
            waiting: JoinSet::new(),
            immediate: JoinSet::new(),
            settling: JoinSet::new(),
            outcome: None,
        }
    }

    /// Runs until `stop` completes or, if configured, until the queues are empty. Then finishes the
    /// running handlers.
    pub(super) async fn run(mut self, stop: impl Future<Output = ()>) -> Result<(), Error> {
        let mut stop = std::pin::pin!(stop);
        let mut throttle = self.worker.throttle.clone();
        loop {
            match self.outcome {
                None => self.start_dequeue(),
                Some(_) => self.settle_separately(),
            }
            tokio::select! {
                biased;
                () = &mut stop, if self.outcome.is_none() => self.stop(Ok(())),
                Some(dequeued) = self.waiting.join_next() => self.receive(joined(dequeued)),
                Some(dequeued) = self.immediate.join_next() => self.receive(joined(dequeued)),
                Some(settled) = self.settling.join_next() => self.stop(joined(settled)),
                Some(handled) = self.handlers.join_next() => self.collect(joined(handled)).await,
                Some(()) = async { throttle.as_mut()?.changed().await.ok() }, if self.outcome.is_none() => {}
                else => return self.outcome.unwrap_or(Ok(())),
            }
        }
    }

    /// Stops taking tasks. The first error becomes the result of the worker.
    fn stop(&mut self, outcome: Result<(), Error>) {
        self.outcome = Some(self.outcome.take().unwrap_or(Ok(())).and(outcome));
    }

    fn start_dequeue(&mut self) {
        let may_wait = self.waiting.is_empty();
        let can_send = may_wait || (self.immediate.is_empty() && !self.finished.is_empty());
        let allowed = self.worker.throttle.as_ref().map_or(usize::MAX, |slots| *slots.borrow());
        self.was_paused |= allowed == 0;
        if !can_send {
            return;
        }
        let allowed =
            self.free_slots.saturating_sub(self.worker.concurrency.saturating_sub(allowed));
        if allowed == 0 {
            if self.immediate.is_empty() && !self.finished.is_empty() {
                let (worker, settlements) = (self.worker.clone(), self.take_settlements());
                self.immediate.spawn(async move { settle_each(&worker, settlements).await });
            }
            return;
        }
        let settle = self.take_settlements();
        // Each remaining settlement keeps its slot, so that a later dequeue sends it.
        let slots = self
            .free_slots
            .saturating_sub(self.finished.len())
            .clamp(1, allowed)
            .min(DEQUEUE_MAX as usize);
        self.free_slots -= slots;
        let worker = self.worker.clone();
        let mut queues = worker.queues.clone();
        if std::mem::take(&mut self.was_paused) {
            // The tasks of one queue may be the cause of the pauses.
            self.probes += 1;
            queues.rotate_left(self.probes % worker.queues.len().max(1));
        }
        let request = DequeueRequest {
            queues,
            max: slots as u32,
            wait_ms: if may_wait && self.finished.is_empty() { worker.wait_ms() } else { 0 },
            lease_ms: worker.lease.map(millis),
            worker: worker.name.clone(),
            settle,
            key_batch: false,
            ends_on_delete: false,
            on_loss: None,
        };
        let dequeues = if may_wait { &mut self.waiting } else { &mut self.immediate };
        dequeues.spawn(async move { Dequeued { slots, ..dequeue(&worker, request).await } });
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

    /// Starts a handler for each task. Releases the tasks if the worker is stopping.
    fn receive(&mut self, Dequeued { slots, tasks, unsettled, outcome }: Dequeued) {
        self.free_slots += slots.saturating_sub(tasks.len());
        self.finished.extend(unsettled);
        if let Some(outcome) = outcome {
            self.stop(outcome);
        }
        for task in tasks {
            if self.outcome.is_none() {
                let (worker, handler) = (self.worker.clone(), self.handler.clone());
                self.handlers.spawn(async move { worker.handle(task, &*handler).await });
            } else if let Some(lease) = task.lease {
                let action = Outcome::Released.into();
                self.finished.push_back(Settlement { lease: lease.id, action });
            }
        }
    }

    /// Frees the slot of a handler, and the slots of all handlers that finish at the same time.
    async fn collect(&mut self, first: Option<Settlement>) {
        let mut next = Some(first);
        while let Some(settlement) = next {
            self.free_slots += 1;
            self.finished.extend(settlement);
            next = self.handlers.try_join_next().map(joined);
            if next.is_none() && !self.handlers.is_empty() {
                yield_now().await;
                next = self.handlers.try_join_next().map(joined);
            }
        }
    }

    /// Sends each settlement as its own write, so that an invalid one does not affect the others.
    fn settle_separately(&mut self) {
        for settlement in self.finished.drain(..) {
            let worker = self.worker.clone();
            self.settling.spawn(async move {
                // Waits for an unreachable cluster, because the task would run again otherwise.
                worker.settle(settlement, Some(worker.client.shared.timeout)).await
            });
        }
    }
}

async fn dequeue(worker: &Arc<Worker>, mut request: DequeueRequest) -> Dequeued {
    let response = match worker.missing_queues.dequeue(&worker.client, &mut request).await {
        Ok(response) => response,
        // If the settlements are not the cause, the next dequeue is rejected without them.
        Err(Error::Refused(problem))
            if request.settle.iter().any(|item| {
                rejects_content(&problem) || declines(item) || is_wait(&item.action)
            }) =>
        {
            return settle_each(worker, request.settle).await;
        }
        Err(error) => {
            let outcome = worker.pause_before_retry(error).await.err().map(Err);
            return Dequeued { unsettled: request.settle, outcome, ..Dequeued::default() };
        }
    };
    worker.report_settled(&response.settled);
    let mut outcome = None;
    if worker.until_empty && response.tasks.is_empty() {
        outcome = match worker.survey_queues().await {
            Ok(survey) => survey.are_empty.then_some(Ok(())),
            Err(error) => worker.report_retry(error).err().map(Err),
        };
    }
    Dequeued { tasks: response.tasks, outcome, ..Dequeued::default() }
}

/// Sends settlements without a dequeue, and one by one, so that only the invalid ones fail.
async fn settle_each(worker: &Arc<Worker>, settlements: Vec<Settlement>) -> Dequeued {
    let mut requests = JoinSet::new();
    for settlement in settlements {
        let worker = worker.clone();
        requests.spawn(async move {
            let error = worker.settle(settlement.clone(), None).await.err()?;
            Some((settlement, worker.pause_before_retry(error).await))
        });
    }
    let mut dequeued = Dequeued::default();
    for (settlement, retry) in requests.join_all().await.into_iter().flatten() {
        dequeued.unsettled.push(settlement);
        dequeued.outcome = dequeued.outcome.or(retry.err().map(Err));
    }
    dequeued
}

const fn declines(settlement: &Settlement) -> bool {
    matches!(&settlement.action, Action::Nack(nack) if nack.decline_ms.is_some())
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

fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}
