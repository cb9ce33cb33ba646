//! The loop of every worker: it fills free slots, starts handlers, and settles their tasks.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;

use ferry_api::{Action, Settlement, TaskDocument};
use ferry_types::LeaseId;
use tokio::sync::{mpsc, watch};
use tokio::task::{JoinSet, yield_now};
use tokio::time::{Instant, sleep_until};

use super::assignment_stream::AssignmentStream;
use super::dequeues::{Dequeued, Dequeues};
use super::prefetch::Prefetch;
use super::settling::unstarted;
use super::{Event, Outcome, RunningTask, Worker, bounded_millis, joined, lease_renewal};
use crate::Error;

/// Number of settled leases to remember: ten times the maximum number of leases of a worker.
const SETTLED_MAX: usize = 10_000;

type Handler<F> = Arc<dyn Fn(RunningTask) -> F + Send + Sync>;

pub(super) struct MainLoop<F> {
    worker: Arc<Worker>,
    handler: Handler<F>,
    handlers: JoinSet<Handled>,
    /// Dequeues, settlements and drains. A stopping worker waits for them.
    requests: JoinSet<Input>,
    /// Work that a stop ends.
    background: JoinSet<Input>,
    dequeues: Dequeues,
    prefetch: Prefetch,
    /// The finished tasks that occupy a slot until they are settled.
    keeping_slots: BTreeSet<LeaseId>,
    /// Number of settlements in `requests`.
    settling: usize,
    /// The open and recently settled leases of a registered worker. A new stream starts with all live
    /// leases, and some of them may be settled before they arrive here.
    known: BTreeSet<LeaseId>,
    /// Oldest first.
    settled: VecDeque<LeaseId>,
    failed_drains: u32,
    is_stopping: watch::Sender<bool>,
    error: Option<Error>,
}

pub(super) enum Input {
    /// The slots, the queues or the time have changed.
    Changed,
    Stop(Result<(), Error>),
    Assigned(Box<TaskDocument>),
    /// With the time of its request.
    Dequeued(Dequeued, Instant),
    Settled(LeaseId, Result<(), Error>),
    /// All leases of the worker.
    Drained(Result<Vec<LeaseId>, Error>),
}

struct Handled {
    lease: LeaseId,
    started_at: Instant,
    keeps_slot: bool,
    /// `None` if the lease was lost.
    settlement: Option<Settlement>,
}

impl<F: Future<Output = Outcome> + Send + 'static> MainLoop<F> {
    pub(super) fn new(worker: Worker, handler: Handler<F>) -> Self {
        Self {
            prefetch: Prefetch::new(worker.prefetch),
            worker: Arc::new(worker),
            handler,
            handlers: JoinSet::new(),
            requests: JoinSet::new(),
            background: JoinSet::new(),
            dequeues: Dequeues::default(),
            keeping_slots: BTreeSet::new(),
            settling: 0,
            known: BTreeSet::new(),
            settled: VecDeque::new(),
            failed_drains: 0,
            is_stopping: watch::Sender::new(false),
            error: None,
        }
    }

    pub(super) async fn run(mut self, stop: impl Future<Output = ()>) -> Result<(), Error> {
        let (worker, mut stop) = (self.worker.clone(), std::pin::pin!(stop));
        // While the channel is full, further assignments wait in the cluster.
        let (inputs, mut received) = mpsc::channel(1);
        if let Some(registration) = worker.registration.clone() {
            // Until then, the leases under this name belong to another process.
            tokio::select! {
                () = &mut stop => return Ok(()),
                ended = worker.retrying(|| registration.end_earlier_session(&worker.client)) => ended?,
            }
            self.background.spawn(follow(registration.slots.subscribe(), inputs.clone()));
            self.background.spawn(follow(registration.survey.subscribe(), inputs.clone()));
            let stream = AssignmentStream { worker: worker.clone(), registration, inputs };
            tokio::select! {
                () = &mut stop => self.stop(Ok(())),
                registered = worker.retrying(|| stream.register()) => {
                    registered?;
                    self.background.spawn(stream.run());
                }
            }
        } else if let Some(throttle) = worker.throttle.clone() {
            self.background.spawn(follow(throttle, inputs));
        }
        while self.advance() {
            let due_at = self.prefetch.due_at();
            tokio::select! {
                biased;
                () = &mut stop, if !self.is_stopping() => self.stop(Ok(())),
                Some(input) = self.background.join_next() => self.apply(joined(input)),
                Some(input) = self.requests.join_next() => self.apply(joined(input)),
                Some(handled) = self.handlers.join_next() => self.collect(joined(handled)).await,
                Some(input) = received.recv() => self.apply(input),
                Some(()) = async { sleep_until(due_at?).await; Some(()) } => {}
            }
            // One dequeue fills the slots of all settlements that have shared a request.
            while let Some(input) = self.requests.try_join_next() {
                self.apply(joined(input));
            }
        }
        let outcome = self.error.map_or(Ok(()), Err);
        let Some(registration) = &worker.registration else { return outcome };
        outcome.and(registration.unregister(&worker.client).await)
    }

    /// Starts the handlers and requests that are due. Returns false if the worker has stopped.
    fn advance(&mut self) -> bool {
        let (mut free, mut size) = (0, 0);
        if !self.is_stopping() {
            self.serve_waiting();
            let held = self.handlers.len() + self.settling + self.prefetch.len();
            free = self.dequeues.wanted(self.worker.slots(), held);
            if self.dequeues.is_busy && !self.worker.is_throttled() {
                size = self.prefetch.size();
            }
        }
        let may_ask = free > 0 || self.prefetch.may_refill;
        let waiting = if may_ask { size.saturating_sub(self.prefetch.len()) } else { 0 };
        let is_postponed = self.prefetch.postpones(size);
        if !is_postponed
            && self.prefetch.returning.is_empty()
            && let Some(dequeue) = self.dequeues.start(&self.worker, free, waiting)
        {
            let sent_at = Instant::now();
            self.requests.spawn(async move { Input::Dequeued(dequeue.await, sent_at) });
        }
        while free + waiting == 0
            && !is_postponed
            && let Some(settlement) = self.dequeues.finished.pop_front()
        {
            self.settle(settlement);
        }
        if self.failed_drains == 1 && self.is_idle() {
            // The cluster may have a leader again.
            self.drain();
        }
        !(self.is_stopping() && self.is_idle())
    }

    fn apply(&mut self, input: Input) {
        match input {
            Input::Changed => {}
            Input::Stop(outcome) => self.stop(outcome),
            Input::Assigned(task) => self.receive(vec![*task], 1, Instant::now()),
            Input::Dequeued(mut dequeued, sent_at) => {
                self.prefetch.note_dequeue(sent_at, self.dequeues.end(&mut dequeued));
                dequeued.rejected.into_iter().for_each(|it| self.settle(it));
                dequeued.outcome.into_iter().for_each(|it| self.stop(it));
                self.receive(dequeued.tasks, dequeued.free, sent_at);
            }
            Input::Settled(lease, result) => {
                self.settling -= 1;
                self.forget(lease);
                result.unwrap_or_else(|error| self.stop(Err(error)));
            }
            Input::Drained(Ok(leases)) => {
                self.failed_drains = 0;
                leases.into_iter().for_each(|lease| self.release_if_new(lease));
            }
            Input::Drained(Err(error)) => {
                self.failed_drains += 1;
                self.worker.report(Event::Retrying(&error));
            }
        }
    }

    /// Starts, keeps or releases the tasks of a response, except those with a known lease. Those beyond
    /// the `free` slots have waited since `sent_at`, because a response can be late.
    fn receive(&mut self, tasks: Vec<TaskDocument>, free: usize, sent_at: Instant) {
        let leased = tasks.into_iter().filter_map(|task| Some((task.lease.as_ref()?.id, task)));
        if self.is_stopping() {
            return leased.for_each(|it| self.release_if_new(it.0));
        }
        for (position, (lease, task)) in leased.enumerate() {
            if !self.is_new(lease) {
                continue;
            }
            // A dequeue keeps its slots, even if the worker has been throttled since.
            let has_slot = self.worker.registration.is_none()
                || self.free_slots() > 0 && self.prefetch.len() == 0;
            if position >= free {
                self.prefetch.push(lease, task, sent_at);
            } else if has_slot {
                self.start(lease, task, false);
            } else {
                self.prefetch.push(lease, task, Instant::now());
            }
        }
    }

    /// Releases or starts the tasks that were fetched ahead.
    fn serve_waiting(&mut self) {
        let overdue = self.prefetch.take_overdue();
        self.hand_back(overdue);
        while self.free_slots() > 0
            && let Some((lease, task)) = self.prefetch.pop()
        {
            self.start(lease, task, true);
        }
    }

    fn start(&mut self, lease: LeaseId, task: TaskDocument, has_waited: bool) {
        let (worker, handler) = (self.worker.clone(), self.handler.clone());
        let silence = lease_renewal::first_report_after(&task);
        self.handlers.spawn(async move {
            let started_at = Instant::now();
            // Spawning copies a future many times, and this one is large.
            let mut settlement = Box::pin(worker.handle(task, &*handler)).await;
            let running = started_at.elapsed();
            if let Some(Settlement { action: Action::Ack(ack), .. }) = &mut settlement {
                ack.running_ms = has_waited.then(|| bounded_millis(running));
            }
            // The next handler could block the ack until the time limit is over.
            let keeps_slot = silence.is_some_and(|it| running > it);
            Handled { lease, started_at, keeps_slot, settlement }
        });
    }

    /// Frees the slot of a handler, and the slots of all handlers that finish at the same time.
    async fn collect(&mut self, first: Handled) {
        let mut next = Some(first);
        while let Some(Handled { lease, started_at, keeps_slot, settlement }) = next {
            self.prefetch.note_end(started_at);
            self.keeping_slots.extend(keeps_slot.then_some(lease));
            match settlement {
                Some(it) if keeps_slot || self.worker.registration.is_some() => self.settle(it),
                Some(it) => self.dequeues.finished.push_back(it),
                None => self.forget(lease),
            }
            next = self.handlers.try_join_next().map(joined);
            if next.is_none() && !self.handlers.is_empty() && !self.dequeues.finished.is_empty() {
                yield_now().await;
                next = self.handlers.try_join_next().map(joined);
            }
        }
    }

    /// Sends a settlement as its own write, so that an invalid one does not affect others.
    fn settle(&mut self, settlement: Settlement) {
        let (worker, is_stopping) = (self.worker.clone(), self.is_stopping.subscribe());
        self.settling += 1;
        self.requests.spawn(async move {
            let result = worker.settle_with_retries(&settlement, is_stopping).await;
            Input::Settled(settlement.lease, result)
        });
    }

    fn hand_back(&mut self, leases: Vec<LeaseId>) {
        for lease in leases {
            self.prefetch.returning.insert(lease);
            self.settle(Settlement { lease, action: unstarted(0, None) });
        }
    }

    fn release_if_new(&mut self, lease: LeaseId) {
        if self.is_new(lease) {
            self.settle(Settlement { lease, action: Outcome::Released.into() });
        }
    }

    /// Stops taking tasks. The first error becomes the result of the worker.
    fn stop(&mut self, outcome: Result<(), Error>) {
        // The end of its session makes up for the last requests of a registered worker.
        if self.is_stopping.send_replace(true) && self.worker.registration.is_some() {
            return;
        }
        self.error = self.error.take().or(outcome.err());
        let waiting = self.prefetch.take();
        self.hand_back(waiting);
        self.drain();
    }

    /// Replaces the assignments of a registered worker with heartbeats.
    fn drain(&mut self) {
        let Some(registration) = &self.worker.registration else { return };
        self.background = JoinSet::new();
        let heartbeats = registration.clone().send_heartbeats(self.worker.client.clone());
        self.background.spawn(async {
            heartbeats.await;
            Input::Changed
        });
        let drain = registration.clone().drain(self.worker.client.clone());
        self.requests.spawn(async { Input::Drained(drain.await) });
    }

    /// Returns true for the first arrival of a lease.
    fn is_new(&mut self, lease: LeaseId) -> bool {
        self.worker.registration.is_none() || self.known.insert(lease)
    }

    fn forget(&mut self, lease: LeaseId) {
        self.prefetch.returning.remove(&lease);
        self.keeping_slots.remove(&lease);
        self.settled.push_back(lease);
        if self.settled.len() > SETTLED_MAX
            && let Some(oldest) = self.settled.pop_front()
        {
            self.known.remove(&oldest);
        }
    }

    fn free_slots(&self) -> usize {
        self.worker.slots().saturating_sub(self.handlers.len() + self.keeping_slots.len())
    }

    fn is_stopping(&self) -> bool {
        *self.is_stopping.borrow()
    }

    fn is_idle(&self) -> bool {
        self.handlers.is_empty() && self.requests.is_empty()
    }
}

/// Wakes the loop after each change of a value.
async fn follow<T>(mut value: watch::Receiver<T>, inputs: mpsc::Sender<Input>) -> Input {
    while value.changed().await.is_ok() && inputs.send(Input::Changed).await.is_ok() {}
    Input::Changed
}
