//! Enqueued calls, whose results any process can fetch.

use std::marker::PhantomData;
use std::time::Duration;

use ferry_api::{Code, Envelope, OldRecords, PageQuery, TaskDocument, TaskState};
use ferry_types::limits::PAGE_MAX;
use ferry_types::{TaskId, WorkflowId};
use serde::de::DeserializeOwned;
use serde_json::value::RawValue;

use super::errors::invalid;
use super::{App, JobError};
use crate::codec::Opening;
use crate::unset::parse_value;
use crate::{Error, Watch};

/// Time between looks while a node can hold no further request.
const PAUSE: Duration = Duration::from_secs(1);
const WAIT: Duration = Duration::from_secs(10);

/// An enqueued call with the result `O`. Its methods fail as the requests of a client do, also once
/// the cluster no longer keeps the job.
#[derive(Clone, Debug)]
pub struct Job<O = ()> {
    pub(super) app: App,
    id: TaskId,
    result: PhantomData<fn() -> O>,
}

impl App {
    /// Returns the job with an id, whichever process has enqueued it.
    pub fn job<O>(&self, id: TaskId) -> Job<O> {
        Job { app: self.clone(), id, result: PhantomData }
    }
}

impl<O> Job<O> {
    /// Returns the id, which is the same in all attempts.
    pub const fn id(&self) -> TaskId {
        self.id
    }

    /// Waits until the job has finished, through all its retries. To give up earlier, drop the future.
    pub async fn result(&self) -> Result<O, JobError>
    where
        O: DeserializeOwned,
    {
        let mut task = match &self.app.records {
            Some(records) => records.end(self.id)?,
            None => self.end().await?,
        };
        if task.state != TaskState::Succeeded {
            // A payload was not fetched from the store.
            task.payload.take_if(|it| Envelope::of_json(it.get().as_bytes()).is_some());
            return Err(JobError::Failed(Box::new(task)));
        }
        let result = parse_value(task.result.as_deref().map_or("null", RawValue::get));
        Ok(result.map_err(|error| invalid(&format!("the result of job {}", self.id), error))?)
    }

    /// Returns the state, the progress and the result without waiting.
    pub async fn status(&self) -> Result<TaskDocument, Error> {
        match &self.app.records {
            Some(records) => records.get(self.id),
            None => self.app.client.task_result(self.id, Duration::ZERO).with_all_values().await,
        }
    }

    /// Follows the state, progress, steps, output and result of the job.
    pub fn watch(&self) -> Watch {
        let watch = self.app.client.opening(Opening::Whole).watch(self.id);
        match &self.app.records {
            Some(records) => watch.with_events(records.events(self.id)),
            None => watch,
        }
    }

    /// Cancels the job, even if it is running, and the rest of its workflow. Returns false if it has
    /// finished.
    pub async fn cancel(&self) -> Result<bool, Error> {
        if let Some(captured) = &self.app.records {
            return captured.cancel(self.id);
        }
        let client = &self.app.client;
        let task = client.task_result(self.id, Duration::ZERO).await?;
        match task.workflow {
            _ if is_finished(&task) => Ok(false),
            Some(workflow) => was_allowed(client.cancel_workflow(workflow).await),
            None => was_allowed(client.cancel(self.id).await),
        }
    }

    /// Runs the job again if it is dead, or else the dead steps of its workflow. Returns false if
    /// nothing was dead. After a failure handler, a job with recorded steps needs
    /// [`retry_with`](Self::retry_with).
    pub async fn retry(&self) -> Result<bool, Error> {
        self.run_again(None).await
    }

    /// Like [`retry`](Self::retry), but says what becomes of the recorded steps.
    pub async fn retry_with(&self, records: OldRecords) -> Result<bool, Error> {
        self.run_again(Some(records)).await
    }

    async fn run_again(&self, records: Option<OldRecords>) -> Result<bool, Error> {
        if let Some(captured) = &self.app.records {
            return captured.retry_with(captured.end(self.id)?.id, records);
        }
        let client = &self.app.client;
        let task = client.task_result(self.id, Duration::ZERO).await?;
        let dead = match task.workflow.filter(|_| task.state != TaskState::Dead) {
            Some(workflow) => self.dead_steps(workflow).await?,
            None => vec![self.id],
        };
        let mut was_dead = false;
        for id in dead {
            was_dead |= was_allowed(
                records.map_or_else(|| client.retry(id), |it| client.retry_with(id, it)).await,
            )?;
        }
        Ok(was_dead)
    }

    /// Runs a dead job again without the records of a step and of all later ones. `occurrence` is the
    /// number of earlier steps with that name. Returns false if the job is not dead.
    pub async fn retry_from(&self, step: &str, occurrence: u32) -> Result<bool, Error> {
        was_allowed(self.app.client()?.retry_from(self.id, step, occurrence).await)
    }

    /// Returns the finished job, or the dead step that stalls its workflow.
    async fn end(&self) -> Result<TaskDocument, Error> {
        let client = self.app.client.opening(Opening::Outcome);
        loop {
            let pause = tokio::time::sleep(PAUSE);
            let task = match client.task_result(self.id, WAIT).await {
                Err(Error::Refused(problem)) if problem.code == Code::TooManyWaiters => {
                    client.task_result(self.id, Duration::ZERO).await?
                }
                task => task?,
            };
            if is_finished(&task) {
                return Ok(task);
            }
            if let Some(dead) = task.stalled_by
                && let step @ TaskDocument { state: TaskState::Dead, .. } =
                    client.task(dead).await?
            {
                return Ok(step);
            }
            pause.await;
        }
    }

    async fn dead_steps(&self, workflow: WorkflowId) -> Result<Vec<TaskId>, Error> {
        let (mut dead, mut query) =
            (Vec::new(), PageQuery { limit: Some(PAGE_MAX), page_token: None });
        loop {
            let page = self.app.client.workflow(workflow, &query).await?;
            dead.extend(
                page.graph.tasks.iter().filter(|it| it.state == TaskState::Dead).map(|it| it.id),
            );
            query.page_token = page.next_page_token;
            if query.page_token.is_none() {
                return Ok(dead);
            }
        }
    }
}

const fn is_finished(task: &TaskDocument) -> bool {
    task.finished_at.is_some()
}

fn was_allowed<T>(written: Result<T, Error>) -> Result<bool, Error> {
    match written {
        Err(Error::Refused(problem))
            if problem.code == Code::WrongState && problem.field.is_none() =>
        {
            Ok(false)
        }
        other => other.map(|_| true),
    }
}
