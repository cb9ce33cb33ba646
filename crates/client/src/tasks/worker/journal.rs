//! The log and the events of a worker. Each follows the answer of the cluster.

use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use ferry_api::{ExtendRequest, SettledItem, TaskDocument, TaskState};
use ferry_types::LeaseId;
use serde_json::value::RawValue;
use tracing::{debug, error, info, warn};

use crate::tasks::lock;
use crate::worker::{Event, Outcome, RunningTask};
use crate::{Client, Error};

/// Time by which the cluster may notice a time limit before this worker does.
const LIMIT_MARGIN: Duration = Duration::from_millis(50);

pub(super) type Listener = Arc<dyn Fn(&JobEvent) + Send + Sync>;

/// The ways in which an attempt ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum EventName {
    /// The result is stored.
    Succeeded,
    /// The job will be retried.
    Failed,
    /// The job is not retried.
    Dead,
    /// The attempt does not count.
    Released,
    /// The outcome is discarded, for example because the job was cancelled.
    Lost,
}

/// The end of an attempt, as the cluster has stored it.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct JobEvent {
    /// The way in which it has ended.
    pub name: EventName,
    /// The job, with its payload if that could be opened.
    pub task: RunningTask,
    /// The error with its causes, or the reason of an interruption.
    pub error: Option<String>,
    /// The JSON of the result, unless it is `null`.
    pub result: Option<Box<RawValue>>,
    /// The time since the worker has started the job.
    pub duration: Duration,
    time_limit: Duration,
}

pub(super) struct Journal {
    client: Client,
    listeners: Vec<Listener>,
    open: Mutex<BTreeMap<LeaseId, (JobEvent, Instant)>>,
}

impl Journal {
    pub(super) fn new(client: Client, listeners: Vec<Listener>) -> Self {
        Self { client, listeners, open: Mutex::default() }
    }

    pub(super) fn begin(&self, task: &RunningTask, time_limit: Duration) {
        let event = JobEvent {
            name: EventName::Lost,
            task: task.clone(),
            error: None,
            result: None,
            duration: Duration::ZERO,
            time_limit,
        };
        lock(&self.open).extend(lease_of(task).map(|lease| (lease, (event, Instant::now()))));
    }

    pub(super) fn note(self: &Arc<Self>, event: &Event<'_>) {
        match event {
            Event::Started(_) | Event::Handled(_, Outcome::Released) => {}
            Event::Handled(task, Outcome::Done(ack)) => {
                self.change(lease_of(task), |it| it.result.clone_from(&ack.result))
            }
            Event::Handled(task, Outcome::Failed(nack)) => {
                // No attempt has begun if the payload cannot be opened.
                if lease_of(task).is_some_and(|it| !lock(&self.open).contains_key(&it)) {
                    let task = TaskDocument { payload: None, ..TaskDocument::clone(task) };
                    self.begin(&RunningTask::new(task), Duration::MAX);
                }
                self.change(lease_of(task), |it| it.error.clone_from(&nack.error))
            }
            // The worker now fails the attempt with this reason.
            Event::Settled(item) if matches!(item.status, 400 | 413) => {
                self.change(Some(item.lease), |it| it.error.clone_from(&item.detail))
            }
            Event::Settled(item) if item.code.is_some() => self.lost(item.lease, item.state),
            Event::Settled(item) => self.end(item.lease, |event| name_of(item, event)),
            Event::LeaseLost(task) => {
                drop(lease_of(task).map(|lease| tokio::spawn(self.clone().inquire(lease))))
            }
            Event::Retrying(error) => {
                warn!(%error, cause = error.last_failure().map(ToString::to_string), "a request has failed")
            }
            Event::NameConflict(name) => warn!("another process may use the name {name}"),
        }
    }

    fn change(&self, lease: Option<LeaseId>, change: impl FnOnce(&mut JobEvent)) {
        if let Some(lease) = lease
            && let Some((event, _)) = lock(&self.open).get_mut(&lease)
        {
            change(event);
        }
    }

    /// Asks the cluster what has become of a job whose lease is lost.
    async fn inquire(self: Arc<Self>, lease: LeaseId) {
        let answer = self.client.extend(lease, &ExtendRequest::default()).await;
        self.lost(
            lease,
            if let Err(Error::Refused(problem)) = answer { problem.state } else { None },
        );
    }

    fn lost(&self, lease: LeaseId, state: Option<TaskState>) {
        self.end(lease, |event| {
            event.error.get_or_insert_with(|| {
                "the job was cancelled, or its lease or time limit has ended".into()
            });

            let has_failed = event.duration + LIMIT_MARGIN >= event.time_limit
                && matches!(
                    state,
                    Some(TaskState::Ready | TaskState::Retrying | TaskState::Leased)
                );
            // A dead letter is ready again, in another queue.
            match (
                state == Some(TaskState::Dead) || (has_failed && event.task.last_attempt),
                has_failed,
            ) {
                (true, _) => EventName::Dead,
                (false, true) => EventName::Failed,
                (false, false) => EventName::Lost,
            }
        });
    }

    fn end(&self, lease: LeaseId, judge: impl FnOnce(&mut JobEvent) -> EventName) {
        let Some((mut event, started_at)) = lock(&self.open).remove(&lease) else { return };
        event.duration = started_at.elapsed();
        event.name = judge(&mut event);
        event.result.take_if(|_| event.name != EventName::Succeeded);
        log(&event);
        for listener in &self.listeners {
            // The hook for panics has reported it.
            let _ = catch_unwind(AssertUnwindSafe(|| listener(&event)));
        }
    }
}

fn lease_of(task: &TaskDocument) -> Option<LeaseId> {
    task.lease.as_ref().map(|lease| lease.id)
}

fn name_of(item: &SettledItem, event: &JobEvent) -> EventName {
    match item.state {
        Some(TaskState::Succeeded) => EventName::Succeeded,
        Some(TaskState::Dead) => EventName::Dead,
        _ if item.attempt < Some(event.task.attempt) || event.error.is_none() => {
            EventName::Released
        }
        _ => EventName::Failed,
    }
}

fn log(JobEvent { name: event, task, error, duration, .. }: &JobEvent) {
    let (id, name, attempt) = (task.id, &task.task_type, task.attempt);
    match event {
        EventName::Succeeded => debug!(%id, name, ?duration, "the job has succeeded"),
        EventName::Failed => warn!(%id, name, attempt, error, "the job will be retried"),
        EventName::Dead => error!(%id, name, attempt, error, "the job is dead"),
        EventName::Released if error.is_some() => warn!(%id, name, error, "declined a job"),
        EventName::Released => info!(%id, name, "the job is back in its queue"),
        EventName::Lost => warn!(%id, name, attempt, error, "the outcome was not stored"),
    }
}
