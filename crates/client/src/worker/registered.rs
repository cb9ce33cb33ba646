use std::collections::{BTreeSet, VecDeque};
use std::pin::Pin;
use std::sync::Arc;

use ferry_api::{Code, DequeueRequest, Settlement, TaskDocument};
use ferry_types::{LeaseId, QueueName};
use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;

use super::assignment_stream::AssignmentStream;
use super::queue_survey::QueueSurvey;
use super::registration::{self, Registration};

use super::{Event, Outcome, RETRY_PAUSE, RunningTask, Worker, joined};
use crate::Error;

/// Number of settled leases to remember: ten times the maximum number of leases of a worker.
const SETTLED_MAX: usize = 10_000;

/// Runs a registered worker. It handles the tasks assigned to it, and sends dequeues for queues
/// that do not assign their tasks. The cluster counts both against the worker's slots.
pub(super) struct Registered<H> {
    worker: Arc<Worker>,
    handler: Arc<H>,
    registration: Arc<Registration>,
    /// Leases that are being handled or were settled recently. A new stream starts with all live
    /// leases, and some of them may be settled before they arrive here.
    known: BTreeSet<LeaseId>,
    /// Settled leases, oldest first.
    settled: VecDeque<LeaseId>,
    handlers: JoinSet<LeaseId>,
    /// Queues that do not assign their tasks, so that the worker has to send dequeues.
    pull: Vec<QueueName>,
    /// Contains at most one dequeue.
    dequeue: JoinSet<Result<Vec<TaskDocument>, Error>>,
    /// Contains the next survey of the queues.
    survey: JoinSet<Result<QueueSurvey, Error>>,
    stream: JoinSet<Error>,
    slots: watch::Receiver<u32>,
}

/// An event that the main loop handles.
enum Input {
    Stop,
    Tasks(Vec<TaskDocument>),
    Survey(QueueSurvey),
    Handled(LeaseId),
    Rejected(Error),
}

impl<H, F> Registered<H>
where
    H: Fn(RunningTask) -> F + Send + Sync + 'static,
    F: Future<Output = Outcome> + Send + 'static,
{
    pub(super) fn new(worker: Worker, handler: H, registration: Registration) -> Self {
        Self {
            worker: Arc::new(worker),
            handler: Arc::new(handler),
            slots: registration.slots.subscribe(),
            registration: Arc::new(registration),
            known: BTreeSet::new(),
            settled: VecDeque::new(),
            handlers: JoinSet::new(),
            pull: Vec::new(),
            dequeue: JoinSet::new(),
            survey: JoinSet::new(),
            stream: JoinSet::new(),
        }
    }

    /// Runs until `stop` completes or, if configured, until the queues are empty. Then finishes the
    /// running handlers and ends the session.
    pub(super) async fn run(mut self, stop: impl Future<Output = ()>) -> Result<(), Error> {
        let mut stop = std::pin::pin!(stop);
        // Until then, the leases under this name belong to another process.
        tokio::select! {
            () = &mut stop => return Ok(()),
            ended = self.end_earlier_session() => ended?,
        }
        let survey = tokio::select! {
            () = &mut stop => return self.shut_down().await,
            registered = self.register() => registered?,
        };
        self.apply_survey(survey);
        let (assigned, mut assignments) = mpsc::channel(1);
        let (worker, registration) = (self.worker.clone(), self.registration.clone());
        self.stream.spawn(AssignmentStream { worker, registration, assigned }.run());
        let outcome = loop {
            self.start_dequeue();
            match self.next_input(&mut assignments, &mut stop).await {
                Input::Stop => break Ok(()),
                Input::Tasks(tasks) => tasks.into_iter().for_each(|task| self.handle(task)),
                Input::Survey(survey) if self.worker.until_empty && survey.are_empty => {
                    break Ok(());
                }
                Input::Survey(survey) => self.apply_survey(survey),
                Input::Handled(lease) => self.remember_settled(lease),
                Input::Rejected(error) => break Err(error),
            }
        };
        let shut_down = self.shut_down().await;
        outcome.and(shut_down)
    }

    async fn next_input(
        &mut self,
        assignments: &mut mpsc::Receiver<TaskDocument>,
        stop: &mut Pin<&mut impl Future<Output = ()>>,
    ) -> Input {
        tokio::select! {
            () = stop => Input::Stop,
            Ok(()) = self.slots.changed() => Input::Tasks(Vec::new()),
            Some(task) = assignments.recv() => Input::Tasks(vec![task]),
            Some(dequeued) = self.dequeue.join_next() => match joined(dequeued) {
                Ok(tasks) => Input::Tasks(tasks),
                Err(error) => Input::Rejected(error),
            },
            Some(surveyed) = self.survey.join_next() => match joined(surveyed) {
                Ok(survey) => Input::Survey(survey),
                Err(error) => Input::Rejected(error),
            },
            Some(handled) = self.handlers.join_next() => Input::Handled(joined(handled)),
            Some(rejection) = self.stream.join_next() => Input::Rejected(joined(rejection)),
        }
    }

    async fn end_earlier_session(&self) -> Result<(), Error> {
        while let Err(error) = self.registration.end_earlier_session(&self.worker.client).await {
            self.worker.pause_before_retry(error).await?;
        }
        Ok(())
    }

    /// Surveys the queues, and registers the worker.
    async fn register(&self) -> Result<QueueSurvey, Error> {
        let client = &self.worker.client;
        loop {
            let registered = match self.worker.survey_queues().await {
                Ok(survey) => self.registration.register(client).await.map(|()| survey),
                Err(error) => Err(error),
            };
            match registered {
                Ok(survey) => return Ok(survey),
                Err(error) => self.worker.pause_before_retry(error).await?,
            }
        }
    }

    /// Stores the result of a survey and schedules the next one.
    fn apply_survey(&mut self, survey: QueueSurvey) {
        self.pull = survey.pull;
        self.registration.time_limits_ms.send_replace(survey.time_limits_ms);
        self.worker.suspects.set_limits(survey.max_lost_leases);
        let worker = self.worker.clone();
        self.survey.spawn(async move {
            loop {
                tokio::time::sleep(worker.survey_interval()).await;
                match worker.survey_queues().await {
                    Ok(survey) => return Ok(survey),
                    Err(error) => worker.report_retry(error)?,
                }
            }
        });
    }

    /// Sends a dequeue if a queue needs one, a slot is free, and no other dequeue is in progress.
    fn start_dequeue(&mut self) {
        let slots = usize::try_from(*self.slots.borrow_and_update()).unwrap_or(usize::MAX);
        let free_slots = slots.saturating_sub(self.handlers.len());
        if self.pull.is_empty() || free_slots == 0 || !self.dequeue.is_empty() {
            return;
        }
        self.pull.rotate_left(self.worker.takes_turns.into());
        let mut request = DequeueRequest {
            queues: self.pull.clone(),
            max: u32::try_from(free_slots).unwrap_or(u32::MAX),
            wait_ms: self.worker.wait_ms(),
            worker: Some(self.registration.name.clone()),
            ..DequeueRequest::default()
        };
        let worker = self.worker.clone();
        self.dequeue.spawn(async move {
            match worker.missing_queues.dequeue(&worker.client, &mut request).await {
                Ok(response) => Ok(response.tasks),
                // The queues that assign their tasks may exist. The survey checks all queues.
                Err(Error::Refused(problem))
                    if problem.code == Code::QueueNotFound && worker.until_empty =>
                {
                    tokio::time::sleep(RETRY_PAUSE).await;
                    Ok(Vec::new())
                }
                Err(error) => worker.pause_before_retry(error).await.map(|()| Vec::new()),
            }
        });
    }

    /// Starts the handler for a task, unless its lease is known.
    fn handle(&mut self, task: TaskDocument) {
        let Some(lease) = task.lease.as_ref().map(|lease| lease.id) else { return };
        if !self.known.insert(lease) {
            return;
        }
        let (worker, handler) = (self.worker.clone(), self.handler.clone());
        let admission = self.worker.suspects.admit(lease, &task);
        self.handlers.spawn(async move {
            let settlement = match admission.wait().await {
                Ok(()) => worker.handle(task, &*handler).await,
                Err(action) => Some(Settlement { lease, action }),
            };
            if let Some(settlement) = settlement {
                settle(&worker, settlement).await;
            }
            lease
        });
    }

    /// Releases tasks that have not been started, waits for the running handlers, and ends the
    /// session.
    async fn shut_down(mut self) -> Result<(), Error> {
        self.stream.shutdown().await;
        let (worker, registration) = (self.worker.clone(), self.registration.clone());
        let mut heartbeats = JoinSet::new();
        heartbeats.spawn(async move { registration.send_heartbeats(&worker.client).await });
        let is_drained = self.drain().await;
        while let Some(handled) = self.handlers.join_next().await {
            joined(handled);
        }
        if !is_drained {
            // The first attempt failed, perhaps because there was no leader.
            self.drain().await;
        }
        self.registration.unregister(&self.worker.client).await
    }

    /// Stops new assignments and releases tasks that have not been started. Returns false if a
    /// request failed.
    async fn drain(&mut self) -> bool {
        let client = &self.worker.client;
        let mut released = self.registration.drain(client, &mut self.known).await;
        // Without this wait, the tasks of the last dequeue would stay leased until the session
        // ends.
        while let Some(dequeued) = self.dequeue.join_next().await {
            let tasks = joined(dequeued).unwrap_or_default();
            let leases = tasks.iter().filter_map(|task| Some(task.lease.as_ref()?.id));
            released = released.and(registration::release(client, leases, &mut self.known).await);
        }
        if let Err(error) = &released {
            self.worker.report(Event::Retrying(error));
        }
        released.is_ok()
    }

    fn remember_settled(&mut self, lease: LeaseId) {
        self.settled.push_back(lease);
        if self.settled.len() > SETTLED_MAX
            && let Some(oldest) = self.settled.pop_front()
        {
            self.known.remove(&oldest);
        }
    }
}

/// Sends a settlement until the cluster accepts or rejects it.
async fn settle(worker: &Worker, settlement: Settlement) {
    loop {
        match worker.settle(settlement.clone(), None).await {
            Ok(()) => return,
            // Endless retries would occupy the slot and keep the worker from stopping.
            Err(Error::Refused(problem)) if problem.code == Code::Unrecognized => {
                worker.report(Event::Retrying(&Error::Refused(problem)));
                return;
            }
            Err(error) => {
                if let Err(rejection) = worker.pause_before_retry(error).await {
                    worker.report(Event::Retrying(&rejection));
                    return;
                }
            }
        }
    }
}
