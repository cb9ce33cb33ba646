//! Tests of an application without a server.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use ferry_api::{
    Chunk, FailedTask, FailureTask, NewTask, OnDependencyFailure, QueueSettings, Report,
    ReportDocument, RetryPolicy, TaskDocument, TaskState, Wake, WatchEvent,
};
use ferry_types::limits::{DELAY_MAX, FAILURE_SUFFIX};
use ferry_types::{LeaseToken, QueueName, TaskId, Timestamp, WorkflowId};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::value::RawValue;
use serde_json::{Value, json};

use super::context::Ending;
use super::definition::call_alone;
use super::durable::{Memory, backoff_ms};
use super::errors::{Decision, invalid};
use super::plan::Plan;
use super::{App, AppBuilder, Task, TaskError, lock};
use crate::worker::RunningTask;
use crate::{Client, Error, SealingKeys, client};

/// Number of retries in one `run`, beyond which a job is taken for one that fails for ever.
const RETRIES_MAX: u32 = 10_000;

/// The jobs of a test. It knows no delays, priorities, unique keys or limits.
#[derive(Debug)]
pub struct Capture {
    app: App,
    records: Arc<Records>,
    has_retries: bool,
}

#[derive(Debug, Default)]
pub(super) struct Records {
    pub(super) memory: Mutex<Memory>,
    pub(super) tasks: Mutex<BTreeMap<TaskId, TaskDocument>>,
    workflow_handlers: Mutex<BTreeMap<WorkflowId, FailureTask>>,
    output: Mutex<BTreeMap<TaskId, Vec<Chunk>>>,
}

impl<S: Clone + Send + Sync + 'static> AppBuilder<S> {
    /// Creates an application that records its jobs, and sends nothing.
    ///
    /// # Errors
    /// See [`build`](Self::build).
    pub fn capture(self) -> Result<(App, Capture), Error> {
        // The keys and the prefix of the environment do not apply.
        let unused = Client::builder().sealing_keys(SealingKeys::default()).prefix("");
        let unused = unused.server("http://captured.invalid").build()?;
        let records = Arc::<Records>::default();
        let app = App { records: Some(records.clone()), ..self.client(unused).build()? };
        Ok((app.clone(), Capture { app, records, has_retries: false }))
    }
}

impl Capture {
    /// Makes a job that fails or snoozes run again as on a node, but without jitter. Only its last
    /// error then reaches the test. By default, each job has one attempt.
    #[must_use]
    pub fn with_retries(self) -> Self {
        Self { has_retries: true, ..self }
    }

    /// Returns the time that [`run`](Self::run) has skipped in sleeps, timeouts and backoffs.
    pub fn elapsed(&self) -> Duration {
        lock(&self.records.memory).now.saturating_since(Timestamp::default())
    }

    /// Returns all jobs with their options and reports, in the order of their enqueue.
    pub fn jobs(&self) -> Vec<TaskDocument> {
        lock(&self.records.tasks).values().cloned().collect()
    }

    /// Returns the inputs of the jobs of a task.
    ///
    /// # Errors
    /// An input does not fit, for example because it is the result of a step that has not run.
    pub fn inputs<I: DeserializeOwned, O>(&self, task: Task<I, O>) -> serde_json::Result<Vec<I>> {
        let jobs =
            self.jobs().into_iter().filter(|job| job.task_type.as_deref() == Some(&task.name));
        jobs.map(|job| serde_json::from_str(self.records.input_of(&job).get())).collect()
    }

    /// Runs the jobs that have not run, one at a time and in order, including those that they enqueue.
    /// Sleeps and timeouts pass when no job can run. A job that needs a signal stays `scheduled`.
    ///
    /// # Errors
    /// The first error of a function. Its job is dead, and the next call runs its failure handlers.
    /// The error of a child goes to its parent instead.
    pub async fn run(&self) -> Result<(), TaskError> {
        let start_next = || self.records.start_next(|job| self.policy(job).0);
        let after_wait = || {
            self.records.wake_next();
            start_next()
        };
        let mut retries = 0..RETRIES_MAX;
        while let Some(job) = start_next().or_else(after_wait) {
            // As in a worker, each attempt begins with the whole budget of the runtime.
            tokio::task::yield_now().await;
            let (id, earlier, task) = (job.id, job.report.clone(), RunningTask::new(job));
            let ending = self.app.clone().attempt(task.clone(), None, call_alone).await;
            if let Some(Report { progress, log, .. }) = task.report_after(earlier.as_ref()) {
                let at = lock(&self.records.memory).now;
                let report = Some(ReportDocument { attempt: task.attempt, at, progress, log });
                lock(&self.records.tasks).entry(id).and_modify(|job| job.report = report);
            }
            self.records.keep_output(&task);
            if let Some(request) = task.take_start_over() {
                self.records.start_over(id, request);
                continue;
            }
            if let Err(TaskError { decision: Decision::Wait(timeout, wake), .. }) = ending {
                self.records.suspend(id, timeout, wake);
                continue;
            }
            if let Some((delay, failures)) =
                ending.as_ref().err().and_then(|it| self.retry(&task, it))
                && retries.next().is_some()
            {
                self.records.postpone(id, delay, failures, ending);
                continue;
            }
            self.records.finish(id, ending.clone());
            match self.records.get(id) {
                Ok(job) if job.parent.is_some() => lock(&self.records.memory).report(job),
                _ => drop(ending?),
            }
        }
        Ok(())
    }

    /// Returns the number of attempts and the backoff: those of the job, or else of its queue.
    fn policy(&self, job: &TaskDocument) -> (u32, RetryPolicy) {
        let declared = self.app.declared.queues.get(job.queue.as_str());
        let queue = declared.and_then(|it| QueueSettings::deserialize(it).ok()).unwrap_or_default();
        let attempts = match job.failed {
            _ if !self.has_retries => 1,
            Some(_) => QueueSettings::default().max_attempts,
            None => job.max_attempts.unwrap_or(queue.max_attempts),
        };
        (attempts, job.retry.unwrap_or(queue.retry))
    }

    /// Returns the wait before a job runs again, and its number of failed attempts.
    fn retry(&self, job: &TaskDocument, error: &TaskError) -> Option<(Duration, u32)> {
        let delay = match error.decision {
            Decision::Snooze(delay) => return self.has_retries.then_some((delay, job.attempt - 1)),
            Decision::RetryAfter(delay) => delay,
            Decision::Retry | Decision::Unavailable => {
                Duration::from_millis(backoff_ms(self.policy(job).1, job.attempt - 1) as u64)
            }
            Decision::Dead
            | Decision::Final { .. }
            | Decision::Decline
            | Decision::Wait(..)
            | Decision::StartOver => return None,
        };
        (!job.last_attempt).then_some((delay, job.attempt))
    }
}

impl Records {
    fn postpone(&self, id: TaskId, delay: Duration, failures: u32, ending: Ending) {
        self.suspend(id, Some(delay.min(DELAY_MAX)), Wake::default());
        lock(&self.memory).failures.insert(id, failures);
        if let Some(job) = lock(&self.tasks).get_mut(&id).filter(|it| it.attempt == failures) {
            job.last_error = ending.err().map(|it| it.text);
            // The output of the next attempt outdates that of this one.
            job.lease.iter_mut().for_each(|it| it.token = LeaseToken::new(it.token.get() + 1));
        }
    }

    fn keep_output(&self, task: &RunningTask) {
        let token = task.lease.as_ref().map_or(LeaseToken::new(0), |lease| lease.token);
        let mut output = lock(&self.output);
        let chunks = output.entry(task.id).or_default();
        for (value, origin) in task.live().take_chunks() {
            let number = chunks.len() as u64 + 1;
            chunks.push(Chunk::new(number, task.attempt, token, value).with_origin(origin));
        }
    }

    /// Returns the output of a job so far, and its state.
    pub(super) fn events(&self, id: TaskId) -> impl Iterator<Item = WatchEvent> {
        let chunks = lock(&self.output).get(&id).cloned().unwrap_or_default();
        let mut last = WatchEvent::default();
        last.task = self.get(id).ok().map(Box::new);
        (last.removed, last.end) = (last.task.is_none(), true);
        let event = |chunk| {
            let mut event = WatchEvent::default();
            event.chunk = Some(chunk);
            event
        };
        chunks.into_iter().map(event).chain([last])
    }

    /// Returns the id of the last task.
    pub(super) fn add(&self, plan: Plan) -> TaskId {
        let mut tasks = lock(&self.tasks);
        let first = tasks.len() + 1;
        let id = |position: usize| TaskId::new((first + position) as u64);
        let workflow = plan.is_workflow.then(|| WorkflowId::new(id(0)));
        lock(&self.workflow_handlers).extend(workflow.zip(plan.on_failure));
        for planned in plan.tasks {
            let job = insert(&mut tasks, &planned.queue, planned.task);
            job.workflow = workflow;
            job.depends_on.splice(..0, planned.earlier.into_iter().map(id));
        }
        TaskId::new(tasks.len() as u64)
    }

    pub(super) fn get(&self, id: TaskId) -> Result<TaskDocument, Error> {
        lock(&self.tasks)
            .get(&id)
            .cloned()
            .ok_or_else(|| invalid(&id.to_string(), "no such job was captured"))
    }

    /// Returns the job, or the dead step that stalls its workflow.
    pub(super) fn end(&self, id: TaskId) -> Result<TaskDocument, Error> {
        let job = self.get(id)?;
        let stalls =
            |it: &&TaskDocument| it.workflow == job.workflow && it.state == TaskState::Dead;
        let dead = lock(&self.tasks).values().find(stalls).cloned();
        Ok(dead.filter(|_| job.workflow.is_some() && job.state == TaskState::Ready).unwrap_or(job))
    }

    fn start_next(&self, attempts_max: impl Fn(&TaskDocument) -> u32) -> Option<TaskDocument> {
        let mut tasks = lock(&self.tasks);
        let has_succeeded = |id| tasks.get(id).is_none_or(|it| it.state == TaskState::Succeeded);
        let mut ready = tasks.values().filter(|job| job.state == TaskState::Ready);
        let id = ready
            .find(|job| {
                job.on_dependency_failure == OnDependencyFailure::Run
                    || job.depends_on.iter().all(has_succeeded)
            })?
            .id;
        let job = tasks.get_mut(&id)?;
        job.attempt = lock(&self.memory).failures.get(&id).map_or(1, |it| it + 1);
        (job.state, job.last_attempt) = (TaskState::Leased, job.attempt == attempts_max(job));
        Some(job.clone())
    }

    fn finish(&self, id: TaskId, ending: Ending) {
        lock(&self.memory).failures.remove(&id);
        let mut tasks = lock(&self.tasks);
        let Some(job) = tasks.get_mut(&id) else { return };
        match ending {
            Ok(result) => return (job.state, job.result) = (TaskState::Succeeded, Some(result)),
            Err(error) => (job.state, job.last_error) = (TaskState::Dead, Some(error.text)),
        }
        let job = job.clone();
        let children = tasks.values().filter(|it| job.undo && it.parent == Some(id));
        let children: Vec<_> = children.map(|it| it.id).collect();
        self.enqueue_handlers(&mut tasks, job);
        drop(tasks);
        for child in children {
            _ = self.cancel(child);
        }
    }

    /// Cancels a job that is ready or waits, with its children and the rest of its workflow.
    pub(super) fn cancel(&self, id: TaskId) -> Result<bool, Error> {
        let is_open =
            |it: &TaskDocument| matches!(it.state, TaskState::Ready | TaskState::Scheduled);
        let first = self.get(id)?;
        let (mut tasks, mut cancelled) = (lock(&self.tasks), Vec::<TaskDocument>::new());
        // Parents come before their children.
        for job in tasks.values_mut().filter(|it| is_open(&first) && is_open(it)) {
            if job.id == id
                || (job.workflow.is_some() && job.workflow == first.workflow)
                || cancelled.iter().any(|it| job.parent == Some(it.id))
            {
                (job.state, job.wake) = (TaskState::Cancelled, None);
                cancelled.push(job.clone());
            }
        }
        for job in cancelled {
            lock(&self.memory).report(job.clone());
            self.enqueue_handlers(&mut tasks, job);
        }
        Ok(is_open(&first))
    }

    fn enqueue_handlers(&self, tasks: &mut BTreeMap<TaskId, TaskDocument>, job: TaskDocument) {
        let mut failed = FailedTask::default();
        failed.cancelled = job.state == TaskState::Cancelled;
        (failed.id, failed.task_type, failed.attempt, failed.last_error) =
            (Some(job.id), job.task_type.clone(), job.attempt.max(1), job.last_error);
        let own = job
            .task_type
            .filter(|_| job.undo || if failed.cancelled { job.on_cancel } else { job.on_failure })
            .map(|name| (name + FAILURE_SUFFIX, job.payload));
        let of_workflow = job
            .workflow
            .filter(|_| !failed.cancelled)
            .and_then(|it| lock(&self.workflow_handlers).remove(&it));
        for (name, payload) in own.into_iter().chain(
            of_workflow.map(|it| (it.task_type, RawValue::from_string(it.payload_json).ok())),
        ) {
            let task = NewTask {
                task_type: Some(name),
                payload,
                depends_on: job.depends_on.clone(),
                on_dependency_failure: OnDependencyFailure::Run,
                ..NewTask::default()
            };
            insert(tasks, &job.queue, task).failed = Some(failed.clone());
        }
    }

    /// Reads the payloads that steps have. The sources of a job are its first dependencies.
    pub(super) fn input_of(&self, job: &TaskDocument) -> Box<RawValue> {
        let payload = job.payload.clone().unwrap_or_default();
        let call: BTreeMap<&str, &RawValue> =
            serde_json::from_str(payload.get()).unwrap_or_default();
        let list = |name| serde_json::from_str::<Vec<Box<RawValue>>>(call.get(name)?.get()).ok();
        let mut results = job.depends_on.iter().map(|id| self.get(*id).ok()?.result);
        match (list("args"), list("inputs")) {
            (None, _) => payload.clone(),
            (_, Some(sources)) => client::json(&results.take(sources.len()).collect::<Vec<_>>()),
            (Some(mut own), None) => own.pop().or_else(|| results.next()?).unwrap_or_default(),
        }
    }
}

pub(super) fn insert<'a>(
    tasks: &'a mut BTreeMap<TaskId, TaskDocument>,
    queue: &QueueName,
    mut task: NewTask,
) -> &'a mut TaskDocument {
    let (id, payload, start) =
        (TaskId::new(tasks.len() as u64 + 1), task.payload.take(), Timestamp::default());
    task.run_at = task.run_at.or(task.delay_ms.map(Timestamp::from_millis));
    let lease = json!({"id": format!("l{0}.{0}", id.get()), "token": id.get(), "attempt": 1, "expires_at": start.to_string()});
    let mut fields = json!({
        "id": id, "queue": queue, "state": "ready", "priority": 4, "attempt": 0,
        "enqueued_at": start.to_string(), "index": 1, "lease": lease,
    });
    for options in [json!(task.declared.take()), json!(task)] {
        if let (Value::Object(fields), Value::Object(options)) = (&mut fields, options) {
            fields.extend(options);
        }
    }
    let job =
        serde_json::from_str(&fields.to_string()).expect("a document has the options of a task");
    tasks.entry(id).or_insert(TaskDocument { payload, ..job })
}
