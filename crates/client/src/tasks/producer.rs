//! The requests that enqueue steps.

use ferry_api::{NewTask, NewWorkflow, WorkflowTask};
use ferry_types::TaskId;
use ferry_types::limits::{BODY_BYTES_MAX, TASKS_PER_REQUEST_MAX};

use super::errors::invalid;
use super::plan::{Plan, Planned};
use super::{App, Job, PartlyEnqueued, Step, safe_name};
use crate::{Client, Error, Request, Response, client};

impl App {
    /// Enqueues a step and those that it waits for, all or none. Once this returns, they are on disk
    /// on a majority of nodes.
    ///
    /// # Errors
    /// `Invalid` for an option or an input that cannot work. Otherwise see [`Error`].
    pub async fn enqueue<O>(&self, step: Step<O>) -> Result<Job<O>, Error> {
        let plan = self.declared.plan(&step)?;
        let id = match &self.records {
            Some(records) => records.add(plan),
            None => send(&self.client, plan).await?,
        };
        Ok(self.job(id))
    }

    /// Enqueues steps in order, up to 1,000 of one queue with each request. All are checked first.
    ///
    /// # Errors
    /// A request has failed. Each enqueues all of its jobs or none.
    pub async fn enqueue_many<O>(
        &self,
        steps: impl IntoIterator<Item = Step<O>>,
    ) -> Result<Vec<Job<O>>, PartlyEnqueued> {
        let tasks: Result<Vec<_>, _> =
            steps.into_iter().map(|step| self.declared.single(&step)).collect();
        let tasks = tasks.map_err(|error| PartlyEnqueued { count: 0, error })?;
        if let Some(records) = &self.records {
            let alone = |task| Plan { tasks: vec![task], is_workflow: false, on_failure: None };
            return Ok(tasks.into_iter().map(|task| self.job(records.add(alone(task)))).collect());
        }
        let mut jobs = Vec::with_capacity(tasks.len());
        while let rest @ [first, ..] = &tasks[jobs.len()..] {
            let request = self.client.enqueue_many(&first.queue, next_batch(rest));
            let sent = first
                .send(request)
                .await
                .map_err(|error| PartlyEnqueued { count: jobs.len(), error })?;
            jobs.extend(sent.tasks.iter().map(|task| self.job(task.id)));
        }
        Ok(jobs)
    }
}

/// Returns the first task, and the following ones that can share its request.
pub(super) fn next_batch(tasks: &[Planned]) -> Vec<NewTask> {
    let (first, mut bytes, mut uniques) = (&tasks[0], 0, std::collections::BTreeSet::new());
    let fits = tasks.iter().take(TASKS_PER_REQUEST_MAX).take_while(|it| {
        bytes += client::json(&it.task).get().len();
        bytes < BODY_BYTES_MAX / 2
            && (&it.queue, &it.traceparent, &it.idempotency_key)
                == (&first.queue, &first.traceparent, &None)
            && it.task.unique.as_ref().is_none_or(|unique| uniques.insert(&unique.key))
    });
    tasks[..fits.count().max(1)].iter().map(|it| it.task.clone()).collect()
}

/// Returns the id of the last task.
async fn send(
    client: &Client,
    Plan { tasks, is_workflow, on_failure }: Plan,
) -> Result<TaskId, Error> {
    let last = tasks.last().expect("a plan has the task of its step");
    if !is_workflow {
        return Ok(last.send(client.enqueue_id(&last.queue, &last.task)).await?.id);
    }
    let mut workflow = NewWorkflow::new((0..tasks.len()).map(|at| member(&tasks, at)).collect());
    (workflow.name, workflow.on_failure) = (last.task.task_type.clone(), on_failure);
    (workflow.keep_results, workflow.wait_for_retry) = (true, true);
    // A node would close the connection, which leaves the outcome unknown.
    if client.codec.store.is_none() && client::json(&workflow).get().len() > BODY_BYTES_MAX {
        return Err(invalid(
            "the workflow",
            format!("it has more than {BODY_BYTES_MAX} bytes as JSON"),
        ));
    }
    let submitted = last.send(client.submit_workflow_with_options(&workflow)).await?;
    Ok(submitted
        .tasks
        .last()
        .ok_or_else(|| invalid("the workflow", "the response has no tasks"))?
        .id)
}

fn member(tasks: &[Planned], position: usize) -> WorkflowTask {
    // Workers read the position of a result from its `ref`.
    let name = |at: usize| {
        safe_name(&format!("{at}-{}", tasks[at].task.task_type.as_deref().unwrap_or_default()))
    };
    let Planned { queue, task, earlier, .. } = &tasks[position];
    let inside: std::collections::BTreeSet<_> = earlier.iter().map(|at| name(*at)).collect();
    WorkflowTask {
        task_ref: name(position).parse().expect("the name is safe"),
        queue: queue.clone(),
        depends_on: task
            .depends_on
            .iter()
            .map(TaskId::to_string)
            .chain(inside)
            .map(|it| it.parse().expect("the name is safe"))
            .collect(),
        task: NewTask { depends_on: Vec::new(), ..task.clone() },
    }
}

impl Planned {
    /// Sends a request with the idempotency key and the trace context of this task.
    async fn send<T: Response>(&self, mut request: Request<T>) -> Result<T, Error> {
        if let Some(key) = &self.idempotency_key {
            request = request.key(key.parse().map_err(|rule| invalid("idempotency_key", rule))?);
        }
        if let Some(parent) = &self.traceparent {
            request = request.traceparent(parent);
        }
        request.send().await
    }
}
