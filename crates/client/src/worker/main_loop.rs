//! The loop of every worker: it fills free slots, starts handlers, and settles their tasks.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;

use ferry_api::{Settlement, TaskDocument};
use ferry_types::LeaseId;
use tokio::sync::{mpsc, watch};
use tokio::task::{JoinSet, yield_now};
use tokio::time::{Instant, sleep_until};

use super::assignment_stream::AssignmentStream;
use super::dequeues::{Dequeued, Dequeues};
use super::prefetch::Prefetch;
use super::settling::unstarted;
use super::{Event, Outcome, RunningTask, Worker, joined, lease_renewal};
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
    Dequeued(Dequeued),
    Settled(LeaseId, Result<(), Error>),
    /// The waiting tasks that must not start.
    Checked(BTreeSet<LeaseId>),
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
            worker: Arc::new(worker),
            handler,
            handlers: JoinSet::new(),
            requests: JoinSet::new(),
            background: JoinSet::new(),
            dequeues: Dequeues::default(),
            prefetch: Prefetch::default(),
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
        if worker.registration.is_none() && worker.fetches_ahead() {
            tokio::select! {
                () = &mut stop => return Ok(()),
                surveyed = worker.update_survey() => surveyed?,
            }
            let worker = worker.clone();
            self.background.spawn(async move { Input::Stop(worker.follow_queues().await) });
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
        let (mut wanted, mut ahead) = (0, 0);
        if !self.is_stopping() {
            self.serve_waiting();
            ahead = self.prefetch.size(&self.worker);
            let held = self.handlers.len() + self.settling + self.prefetch.len();
            wanted = self.dequeues.wanted(self.worker.slots() + ahead, held);
        }
        if !self.prefetch.postpones(wanted, ahead)
            && self.prefetch.returning.is_empty()
            && let Some(dequeue) = self.dequeues.start(&self.worker, wanted, ahead > 0)
        {
            self.requests.spawn(async { Input::Dequeued(dequeue.await) });
        }
        while wanted == 0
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
            Input::Assigned(task) => self.receive(vec![*task]),
            Input::Dequeued(mut dequeued) => {
                self.prefetch.is_busy = self.dequeues.end(&mut dequeued);
                dequeued.rejected.into_iter().for_each(|it| self.settle(it));
                dequeued.outcome.into_iter().for_each(|it| self.stop(it));
                self.receive(dequeued.tasks);
            }
            Input::Settled(lease, result) => {
                self.settling -= 1;
                self.forget(lease);
                result.unwrap_or_else(|error| self.stop(Err(error)));
            }
            Input::Checked(unwanted) => {
                self.prefetch.is_checking = false;
                let unwanted = self.prefetch.take(|lease| unwanted.contains(lease));
                self.hand_back(unwanted);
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

    /// Starts, keeps or releases the tasks of a response, except those with a known lease.
    fn receive(&mut self, tasks: Vec<TaskDocument>) {
        let leased = tasks.into_iter().filter_map(|task| Some((task.lease.as_ref()?.id, task)));
        if self.is_stopping() {
            return leased.for_each(|it| self.release_if_new(it.0));
        }
        let tasks: Vec<_> = leased.filter(|it| self.is_new(it.0)).collect();
        if self.worker.fetches_ahead() {
            let refused = self.prefetch.admit(tasks, self.free_slots(), &self.worker);
            self.hand_back(refused);
        } else {
            tasks.into_iter().for_each(|(lease, task)| self.start(lease, task));
        }
    }

    /// Releases, starts or checks the tasks that were fetched ahead.
    fn serve_waiting(&mut self) {
        let overdue = self.prefetch.take_overdue();
        self.hand_back(overdue);
        while self.free_slots() > 0
            && let Some((lease, task)) = self.prefetch.pop()
        {
            self.start(lease, task);
        }
        if let Some(check) = self.prefetch.begin_check(&self.worker) {
            self.background.spawn(async { Input::Checked(check.await) });
        }
    }

    fn start(&mut self, lease: LeaseId, task: TaskDocument) {
        let (worker, handler) = (self.worker.clone(), self.handler.clone());
        let registration = worker.registration.as_ref();
        // The next task could crash the worker before the ack. Without extra slots, the cluster
        // itself waits for the ack.
        let has_extra_slots =
            registration.map_or(worker.fetches_ahead(), |it| it.has_registered_extra_slots());
        let keeps_slot = has_extra_slots && worker.must_start(&task);
        let silence = lease_renewal::first_report_after(&task);
        self.handlers.spawn(async move {
            let started_at = Instant::now();
            // Spawning copies a future many times, and this one is large.
            let settlement = Box::pin(worker.handle(task, &*handler)).await;
            // The next handler could block the ack until the time limit is over.
            let keeps_slot = keeps_slot || silence.is_some_and(|it| started_at.elapsed() > it);
            Handled { lease, started_at, keeps_slot, settlement }
        });
    }

    /// Frees the slot of a handler, and the slots of all handlers that finish at the same time.
    async fn collect(&mut self, first: Handled) {
        let mut next = Some(first);
        while let Some(Handled { lease, started_at, keeps_slot, settlement }) = next {
            self.prefetch.note_end(started_at);
            self.prefetch.keeping_slots.extend(keeps_slot.then_some(lease));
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
        let waiting = self.prefetch.take(|_| true);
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
        self.prefetch.keeping_slots.remove(&lease);
        self.settled.push_back(lease);
        if self.settled.len() > SETTLED_MAX
            && let Some(oldest) = self.settled.pop_front()
        {
            self.known.remove(&oldest);
        }
    }

    fn free_slots(&self) -> usize {
        self.worker.slots().saturating_sub(self.handlers.len() + self.prefetch.keeping_slots.len())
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
