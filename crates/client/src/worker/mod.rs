//! [`Worker`] runs a handler for each task of its queues.
//!
//! All workers run `main_loop`, which sends `dequeues`. A registration adds the tasks that the cluster
//! assigns (`assignment_stream`), and `prefetch` those that wait for a slot.
//!
//! 1. A plain worker settles its finished tasks and fills all free slots with one dequeue. A
//!    registered one settles each at once, because assignments and suspects wait for that.
//! 2. The lease is extended each time a third of its duration has passed while the handler runs. If
//!    the lease is lost, the handler is dropped, because another worker may already run the task.
//!    Each extension also contains the progress and the log of the task.
//! 3. A registered worker ignores assignments whose lease it knows: after a reconnect the cluster
//!    sends all live leases again.
//! 4. A worker that is asked to stop takes no new tasks, releases tasks that it has not started,
//!    and finishes the others. A registered worker keeps its session until then.
//! 5. The name of a registered worker must be unique. The cluster only sends assignments to the
//!    most recent connection of a name.

mod assignment_stream;
mod dequeues;
mod input;
mod lease_renewal;
mod live;
mod main_loop;
mod prefetch;
mod queue_survey;
mod registration;
mod running_task;
mod settling;

use ferry_types::TaskId;
use std::collections::BTreeSet;
use std::fmt;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::{Arc, Mutex};
use std::task::Poll;
use std::time::Duration;

use ferry_api::{
    AckRequest, Action, Code, Envelope, ExtendRequest, NackRequest, ReleaseRequest, Report,
    SettledItem, Settlement, TaskDocument, Wake, WorkerSettings,
};
use ferry_types::{QueueName, WorkerName};
use tokio::sync::watch;
use tokio::task::JoinError;

use crate::codec::Opening;
use crate::{Client, Error};
use main_loop::MainLoop;
pub(crate) use registration::Registration;

pub use running_task::RunningTask;
pub(crate) use running_task::bounded_millis;
pub(crate) use running_task::checked_chunk;
pub(crate) use settling::check_result;

/// Pause after a failed request. The client has already retried the request until its time limit.
const RETRY_PAUSE: Duration = Duration::from_millis(500);
/// Time for which the last report may hold up the release of a waiting task.
const REPORT_TIMEOUT: Duration = Duration::from_secs(2);

/// Result of a handler.
#[derive(Clone, Debug)]
pub enum Outcome {
    /// The task is complete. If the cluster cannot store the result, for example because it is too
    /// large, the task is dead instead, and its error gives the reason.
    Done(AckRequest),
    /// The attempt failed.
    Failed(NackRequest),
    /// The task returns to its queue without using up an attempt, for example because it was not
    /// started. [`RunningTask::snooze`] adds a delay, and [`RunningTask::suspend`] a wait.
    Released,
}

impl Outcome {
    fn with_report(self, report: Option<Report>) -> Self {
        match self {
            Self::Done(ack) => Self::Done(AckRequest { report, ..ack }),
            Self::Failed(nack) => Self::Failed(NackRequest { report, ..nack }),
            Self::Released => Self::Released,
        }
    }
}

impl From<Outcome> for Action {
    fn from(outcome: Outcome) -> Self {
        match outcome {
            Outcome::Done(ack) => Self::Ack(ack),
            Outcome::Failed(nack) => Self::Nack(nack),
            Outcome::Released => Self::Release(ReleaseRequest::default()),
        }
    }
}

/// Event reported to the [listener](Worker::listener). The payloads of its tasks are not opened.
#[derive(Debug)]
pub enum Event<'a> {
    /// A handler has started.
    Started(&'a TaskDocument),
    /// A handler has finished.
    Handled(&'a TaskDocument, &'a Outcome),
    /// The cluster has accepted a settlement or, if the item has a code, rejected it.
    Settled(&'a SettledItem),
    /// A lease was lost, and its handler was dropped.
    LeaseLost(&'a TaskDocument),
    /// A request failed. It is retried, unless the failure is permanent.
    Retrying(&'a Error),
    /// The connection of a registered worker keeps closing. Another process may use the same name.
    NameConflict(&'a WorkerName),
}

/// Configures and runs a worker.
#[derive(Clone)]
pub struct Worker {
    client: Client,
    queues: Vec<QueueName>,
    name: Option<WorkerName>,
    registration: Option<Registration>,
    concurrency: usize,
    throttle: Option<watch::Receiver<usize>>,
    prefetch: Option<usize>,
    lease: Option<Duration>,
    wait: Duration,
    until_empty: bool,
    /// The tasks that a worker with `until_empty` has left to others.
    declined: Arc<Mutex<BTreeSet<TaskId>>>,
    /// True if each dequeue of a registered worker begins with another queue.
    takes_turns: bool,
    listener: Arc<dyn Fn(Event<'_>) + Send + Sync>,
}

impl Worker {
    /// Creates a worker for these queues, in order of preference.
    pub fn new(client: Client, queues: Vec<QueueName>) -> Self {
        Self {
            client: client.opening(Opening::Worker),
            queues,
            name: None,
            registration: None,
            concurrency: 1,
            throttle: None,
            prefetch: None,
            lease: None,
            wait: Duration::from_secs(3),
            until_empty: false,
            declined: Arc::default(),
            takes_turns: false,
            listener: Arc::new(|_| {}),
        }
    }

    /// Sets the name shown on the worker's leases.
    #[must_use]
    pub fn name(self, name: WorkerName) -> Self {
        Self { name: Some(name), ..self }
    }

    /// Registers the worker, so that the cluster can assign tasks to it. The number of slots
    /// determines how many handlers run at a time. No other process may use the name. An earlier
    /// registration with this name is replaced, and its leases count as lost.
    #[must_use]
    pub fn registered(self, name: WorkerName, settings: WorkerSettings) -> Self {
        let settings = WorkerSettings { queues: self.queues.clone(), ..settings };
        Self { registration: Some(Registration::new(name, settings)), ..self }
    }

    pub(crate) fn lane(client: Client, registration: Registration, prefetch: Option<u32>) -> Self {
        let new = Self::new(client, registration.settings.queues.clone());
        let prefetch = prefetch.map(|it| it as usize);
        Self { registration: Some(registration), takes_turns: true, prefetch, ..new }
    }

    /// Sets how many handlers run at a time. The default is 1.
    #[must_use]
    pub fn concurrency(self, concurrency: usize) -> Self {
        Self { concurrency: concurrency.max(1), ..self }
    }

    /// Lowers the concurrency to a number that can change, also to 0. Running handlers and dequeues
    /// continue. After each 0, one dequeue begins with the next queue. A registered worker ignores this.
    #[must_use]
    pub fn throttle(self, slots: watch::Receiver<usize>) -> Self {
        Self { throttle: Some(slots), ..self }
    }

    /// Sets how many tasks a busy worker fetches ahead, unless it is throttled: 0 to 1,000. By default,
    /// it fetches up to 200 while its tasks are short.
    #[must_use]
    pub fn prefetch(self, tasks: usize) -> Self {
        Self { prefetch: Some(tasks.min(ferry_types::limits::TASKS_PER_REQUEST_MAX)), ..self }
    }

    /// Sets the duration of the leases. By default, the task or its queue determines it.
    #[must_use]
    pub fn lease(self, lease: Duration) -> Self {
        Self { lease: Some(lease), ..self }
    }

    /// Sets how long a dequeue waits for a task. Stopping the worker may take as long. The default
    /// is 3 seconds, the maximum 60 seconds.
    #[must_use]
    pub fn wait(self, wait: Duration) -> Self {
        Self { wait, ..self }
    }

    /// Makes the worker stop when its queues have no unfinished tasks but those that it has
    /// declined as failure tasks, or for an unavailable value.
    #[must_use]
    pub fn until_empty(self) -> Self {
        Self { until_empty: true, ..self }
    }

    /// Sets a function to call for each event. It must not block.
    #[must_use]
    pub fn listener(self, listener: impl Fn(Event<'_>) + Send + Sync + 'static) -> Self {
        Self { listener: Arc::new(listener), ..self }
    }

    /// Runs until `stop` completes or, if configured, until the queues are empty. Dropping the
    /// future drops the handlers, and their leases expire. A handler that panics fails its attempt.
    ///
    /// # Errors
    /// The first rejection by the cluster, for example because a permission is missing. Other
    /// failures are reported to the listener and retried, as are rejections with a code that this
    /// library does not know. Queues that do not exist are served once they do. If none exists, a
    /// worker that stops when its queues are empty fails.
    pub async fn run<H, F>(self, handler: H, stop: impl Future<Output = ()>) -> Result<(), Error>
    where
        H: Fn(RunningTask) -> F + Send + Sync + 'static,
        F: Future<Output = Outcome> + Send + 'static,
    {
        MainLoop::new(self, Arc::new(handler)).run(stop).await
    }

    /// Returns how many handlers may run at the moment.
    fn slots(&self) -> usize {
        match (&self.registration, &self.throttle) {
            (Some(registration), _) => *registration.slots.borrow() as usize,
            (None, Some(throttle)) => self.concurrency.min(*throttle.borrow()),
            (None, None) => self.concurrency,
        }
    }

    fn is_throttled(&self) -> bool {
        self.registration.is_none() && self.slots() < self.concurrency
    }

    /// Runs the handler for a task. Returns `None` if the lease was lost.
    async fn handle<F: Future<Output = Outcome>>(
        &self,
        task: TaskDocument,
        handler: impl FnOnce(RunningTask) -> F,
    ) -> Option<Settlement> {
        let lease = task.lease.as_ref()?.id;
        let task = RunningTask::new(task);
        self.report(Event::Started(&task));
        let (mut envelope, mut lacks_value) = (None, false);
        let work = async {
            let ended = self.run_opened(&task, lease, handler).await;
            lacks_value = ended.is_err();
            let failed = |error| (Outcome::Failed(settling::without_value(&error)), None);
            let outcome;
            (outcome, envelope) = ended.unwrap_or_else(failed);
            outcome
        };
        let Some(outcome) = lease_renewal::run(&self.client, &task, work).await else {
            // Other tasks wait until the cluster knows that the handler has ended.
            if task.must_stop() {
                let release = ReleaseRequest::default();
                let send = || async { self.client.release(lease, &release).await.map(drop) };
                let _ = Box::pin(self.retrying(send)).await;
            }
            self.report(Event::LeaseLost(&task));
            return None;
        };
        let outcome = outcome.within_limits(&self.client.codec);
        self.report(Event::Handled(&task, &outcome));
        let is_declined = matches!(&outcome, Outcome::Failed(nack) if nack.decline_ms.is_some());
        let is_closed = || {
            let envelope =
                task.payload.as_ref().and_then(|it| Envelope::of_json(it.get().as_bytes()));
            lacks_value || envelope.is_some() && !self.client.announces_keys()
        };
        if self.until_empty && is_declined && (task.failed.is_some() || is_closed()) {
            self.declined().insert(task.id);
        }
        if matches!(outcome, Outcome::Released) {
            // A release cannot carry the report, which people look at while the task waits.
            let is_wait = task.release().wake.is_some();
            let report = if is_wait { task.whole_report(&self.client).await } else { None };
            if let report @ Some(_) = task.live().add_to(report, false) {
                let has_output = report.as_ref().is_some_and(|it| !it.output.is_empty());
                let request = ExtendRequest { report, ..ExtendRequest::default() };
                let send = || async {
                    let sent = self.client.extend(lease, &request).timeout(REPORT_TIMEOUT).await;
                    if has_output { sent.map(drop) } else { Ok(()) }
                };
                let _ = Box::pin(self.retrying(send)).await;
            }
            if let Some(request) = task.take_start_over() {
                return Box::pin(self.start_over(lease, request, task.decline_ms())).await;
            }
        }
        let mut action = outcome.into();
        if let Action::Ack(ack) = &mut action {
            ack.result = envelope.or(ack.result.take());
        } else if let Action::Release(release) = &mut action {
            *release = *task.release();
            // A task that waits for nothing keeps its place and its key.
            release.wake.take_if(|it| release.delay_ms == 0 && *it == Wake::default());
        }
        Some(Settlement { lease, action })
    }

    fn report(&self, event: Event<'_>) {
        (self.listener)(event);
    }

    /// Reports a failure that can be retried.
    ///
    /// # Errors
    /// Returns the error if retrying does not help.
    fn report_retry(&self, error: Error) -> Result<(), Error> {
        let is_temporary = match &error {
            // Producers may start after the worker.
            Error::Refused(problem) if problem.code == Code::QueueNotFound => !self.until_empty,
            Error::Refused(problem) => {
                // The worker registers again after its session has expired. An unknown code comes
                // from a newer node, and its cause may pass.
                matches!(
                    problem.code,
                    Code::TooManyWaiters | Code::WorkerNotFound | Code::Unrecognized
                )
            }
            Error::Invalid(_) => false,
            Error::Unanswered { .. } | Error::NotWritten { .. } | Error::Unknown { .. } => true,
        };
        if !is_temporary {
            return Err(error);
        }
        self.report(Event::Retrying(&error));
        Ok(())
    }

    /// Reports a failure that can be retried, and pauses before the next attempt.
    ///
    /// # Errors
    /// The errors of [`report_retry`](Self::report_retry).
    async fn pause_before_retry(&self, error: Error) -> Result<(), Error> {
        self.report_retry(error)?;
        tokio::time::sleep(RETRY_PAUSE).await;
        Ok(())
    }

    async fn retrying<F>(&self, request: impl Fn() -> F) -> Result<(), Error>
    where
        F: Future<Output = Result<(), Error>>,
    {
        while let Err(error) = request().await {
            self.pause_before_retry(error).await?;
        }
        Ok(())
    }
}

/// Runs a handler. Its panic would otherwise end the worker, and leave all its tasks leased.
pub(crate) async fn catching_panic<T>(work: impl Future<Output = T>) -> Result<T, String> {
    let mut work = std::pin::pin!(work);
    std::future::poll_fn(|context| {
        let poll = AssertUnwindSafe(|| work.as_mut().poll(context).map(Ok));
        catch_unwind(poll).unwrap_or_else(|panic| {
            let text = panic.downcast_ref::<String>().map(String::as_str);
            let text = text.or_else(|| panic.downcast_ref::<&str>().copied());
            let text = text.unwrap_or("without a message");
            Poll::Ready(Err(format!("the handler panicked: {text}")))
        })
    })
    .await
}

/// Returns the result of a spawned future and propagates its panic.
pub(crate) fn joined<T>(ended: Result<T, JoinError>) -> T {
    ended.unwrap_or_else(|panic| std::panic::resume_unwind(panic.into_panic()))
}

impl fmt::Debug for Worker {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.debug_struct("Worker")
            .field("queues", &self.queues)
            .field("name", &self.name)
            .field("concurrency", &self.concurrency)
            .finish_non_exhaustive()
    }
}
