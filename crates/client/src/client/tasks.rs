use std::time::Duration;

use ferry_api::{
    AckRequest, ChangeTaskRequest, ChangeTasksRequest, ChangedTasks, DequeueRequest,
    DequeueResponse, EnqueueRequest, EnqueuedTask, EnqueuedTasks, ExtendRequest, Extended,
    FailureList, FailuresQuery, ImportRequest, ImportResponse, NackRequest, NewTask, NewWorkflow,
    OldRecords, PageQuery, ReleaseRequest, RetryRequest, SettleRequest, SettleResponse, Settled,
    Settlement, SubmittedWorkflow, TaskBatch, TaskDocument, TaskHistory, TaskList, TasksQuery,
    WorkflowDocument, WorkflowList, WorkflowRequest, WorkflowResults, WorkflowStatus, routes,
};
use ferry_types::{LeaseId, QueueName, TaskId, WorkflowId};
use serde_json::value::RawValue;

use super::Client;
use crate::Request;

/// Tasks, leases and workflows.
/// Number of tasks that a change names for each outcome.
const EXAMPLES_MAX: usize = 10;

impl Client {
    /// Enqueues a task. The response contains its id and state.
    pub fn enqueue(&self, queue: &QueueName, task: NewTask) -> Request<TaskDocument> {
        let request = self.write(routes::ENQUEUE, Some(queue.as_str()), &task);
        // Only a separate request returns the payload of a task that exists already.
        if task.unique.is_some() {
            return request.alone();
        }
        request.without_echo((task.payload, task.payload_base64), |document, payload| {
            (document.payload, document.payload_base64) = payload;
        })
    }

    /// Enqueues a task, and returns only its id. That is less work for the client and the leader.
    pub fn enqueue_id(&self, queue: &QueueName, task: &NewTask) -> Request<EnqueuedTask> {
        self.write(routes::ENQUEUE, Some(queue.as_str()), task).id_only()
    }

    /// Enqueues a task or a batch that is JSON already, and returns the response without payloads.
    pub fn enqueue_json(&self, queue: &QueueName, body: &RawValue) -> Request<Box<RawValue>> {
        self.write(routes::ENQUEUE, Some(queue.as_str()), &body)
            .without_echo((None, None), |_, _| {})
    }

    /// Enqueues 1 to 1,000 tasks atomically.
    pub fn enqueue_many(&self, queue: &QueueName, tasks: Vec<NewTask>) -> Request<EnqueuedTasks> {
        let body = EnqueueRequest::Many(TaskBatch { tasks });
        self.write(routes::ENQUEUE, Some(queue.as_str()), &body).naming_lease()
    }

    /// Adds exported tasks atomically, except those that the cluster has. With a
    /// [key](Request::key), the request can be repeated for 30 days.
    pub fn import_tasks(&self, request: &ImportRequest) -> Request<ImportResponse> {
        self.write(routes::IMPORT_TASKS, None, request)
    }

    /// Returns a task with its payload and, after an ack, its result.
    pub fn task(&self, task: TaskId) -> Request<TaskDocument> {
        self.read(routes::GET_TASK, Some(&task.to_string()), &())
    }

    /// Returns a task once it has finished, or after a wait of up to 60 whole seconds. A dead letter
    /// counts as dead.
    pub fn task_result(&self, task: TaskId, wait: Duration) -> Request<TaskDocument> {
        self.read(routes::GET_TASK_RESULT, Some(&task.to_string()), &()).waiting(wait)
    }

    /// Returns the latest events of a task, oldest first.
    pub fn task_history(&self, task: TaskId) -> Request<TaskHistory> {
        self.read(routes::GET_TASK_HISTORY, Some(&task.to_string()), &())
    }

    /// Returns a page of the matching tasks, without leasing them.
    pub fn tasks(&self, query: &TasksQuery) -> Request<TaskList> {
        self.read(routes::LIST_TASKS, None, query)
    }

    /// Returns the errors of failed attempts, latest first. Similar errors are counted together.
    pub fn failures(&self, query: &FailuresQuery) -> Request<FailureList> {
        self.read(routes::LIST_FAILURES, None, query)
    }

    /// Changes all tasks that match a filter, with one request. A dry run only counts them.
    pub fn change_tasks(&self, request: &ChangeTasksRequest) -> Request<ChangedTasks> {
        self.write(routes::CHANGE_TASKS, None, request)
    }

    /// Like [`change_tasks`](Self::change_tasks), with a request for each page, so that no number of tasks
    /// is too large for the timeout. `on_page` gets the numbers so far.
    ///
    /// # Errors
    /// That of a request. The earlier pages stay changed.
    pub async fn change_tasks_in_pages(
        &self,
        request: &ChangeTasksRequest,
        mut on_page: impl FnMut(&ChangedTasks),
    ) -> Result<ChangedTasks, crate::Error> {
        let (mut request, mut all) =
            (ChangeTasksRequest { paged: true, ..request.clone() }, ChangedTasks::default());
        let add = |examples: &mut Vec<TaskId>, more: Vec<TaskId>| {
            examples.extend(more.into_iter().take(EXAMPLES_MAX.saturating_sub(examples.len())))
        };
        loop {
            let page = self.change_tasks(&request).await?;
            (all.changed, all.stopped, all.skipped) =
                (page.changed, page.stopped.or(all.stopped), page.skipped);
            add(&mut all.examples, page.examples);
            for (reason, ids) in page.skipped_examples {
                add(all.skipped_examples.entry(reason).or_default(), ids);
            }
            on_page(&all);
            request.page_token = page.next_page_token;
            if request.page_token.is_none() {
                return Ok(all);
            }
        }
    }

    /// Changes the payload, time or options of a task that waits, or the options of a dead one.
    pub fn change_task(&self, task: TaskId, request: &ChangeTaskRequest) -> Request<TaskDocument> {
        self.write(routes::CHANGE_TASK, Some(&task.to_string()), request)
    }

    /// Cancels a task. Its worker is notified when it next extends or settles the lease.
    pub fn cancel(&self, task: TaskId) -> Request<TaskDocument> {
        self.act(routes::CANCEL, &task.to_string())
    }

    /// Deletes a task that is not leased, with its payload and history.
    pub fn delete_task(&self, task: TaskId) -> Request<()> {
        self.act(routes::DELETE_TASK, &task.to_string())
    }

    /// Makes a dead task ready again and resets its attempts.
    pub fn retry(&self, task: TaskId) -> Request<TaskDocument> {
        self.act(routes::RETRY, &task.to_string())
    }

    /// Like [`retry`](Self::retry), but says what becomes of the records, as it must after a failure
    /// handler.
    pub fn retry_with(&self, task: TaskId, records: OldRecords) -> Request<TaskDocument> {
        self.write(routes::RETRY, Some(&task.to_string()), &RetryRequest::with_records(records))
    }

    /// Like [`retry`](Self::retry), but voids the records of a step and of all later ones.
    pub fn retry_from(&self, task: TaskId, step: &str, occurrence: u32) -> Request<TaskDocument> {
        self.write(
            routes::RETRY,
            Some(&task.to_string()),
            &RetryRequest::from_step(step, occurrence),
        )
    }

    /// Makes a scheduled or retrying task ready immediately.
    pub fn run_now(&self, task: TaskId) -> Request<TaskDocument> {
        self.act(routes::RUN_NOW, &task.to_string())
    }

    /// Settles the leases in `request.settle`, then leases ready tasks of `request.queues`.
    pub fn dequeue(&self, request: &DequeueRequest) -> Request<DequeueResponse> {
        let dequeue = self.write(routes::DEQUEUE, None, request);
        dequeue.waiting(Duration::from_millis(request.wait_ms)).settling(!request.settle.is_empty())
    }

    /// Completes a task and stores its result.
    pub fn ack(&self, lease: LeaseId, request: &AckRequest) -> Request<Settled> {
        self.write(routes::ACK, Some(&lease.to_string()), request)
    }

    /// Reports a failed attempt. The task is retried after its backoff, or dead after its last
    /// attempt.
    pub fn nack(&self, lease: LeaseId, request: &NackRequest) -> Request<Settled> {
        self.write(routes::NACK, Some(&lease.to_string()), request)
    }

    /// Extends a lease. The response also says if the task was cancelled.
    pub fn extend(&self, lease: LeaseId, request: &ExtendRequest) -> Request<Extended> {
        self.write(routes::EXTEND, Some(&lease.to_string()), request)
    }

    /// Returns a task to its queue, at its old position and without counting the attempt.
    pub fn release(&self, lease: LeaseId, request: &ReleaseRequest) -> Request<Settled> {
        self.write(routes::RELEASE, Some(&lease.to_string()), request)
    }

    /// Settles 1 to 1,000 leases independently of each other.
    pub fn settle(&self, settle: Vec<Settlement>) -> Request<SettleResponse> {
        self.write(routes::SETTLE, None, &SettleRequest { settle })
    }

    /// Submits a workflow atomically.
    pub fn submit_workflow(&self, request: &WorkflowRequest) -> Request<SubmittedWorkflow> {
        self.write(routes::SUBMIT_WORKFLOW, None, request)
    }

    /// Submits a workflow atomically, with its name and its other options.
    pub fn submit_workflow_with_options(
        &self,
        workflow: &NewWorkflow,
    ) -> Request<SubmittedWorkflow> {
        self.write(routes::SUBMIT_WORKFLOW, None, workflow)
    }

    /// Submits a workflow that is JSON already.
    pub fn submit_workflow_json(&self, body: &RawValue) -> Request<Box<RawValue>> {
        self.write(routes::SUBMIT_WORKFLOW, None, &body)
    }

    /// Returns a page of the results of a workflow's tasks.
    pub fn workflow_results(
        &self,
        workflow: WorkflowId,
        page: &PageQuery,
    ) -> Request<WorkflowResults> {
        self.read(routes::GET_WORKFLOW_RESULTS, Some(&workflow.to_string()), page)
    }

    /// Returns a page of the results of a leased task's dependencies within its workflow. The page
    /// is empty unless the workflow has `keep_results`.
    pub fn lease_results(&self, lease: LeaseId, page: &PageQuery) -> Request<WorkflowResults> {
        self.read(routes::GET_LEASE_RESULTS, Some(&lease.to_string()), page)
    }

    /// Lists workflows, newest first.
    pub fn workflows(&self, page: &PageQuery) -> Request<WorkflowList> {
        self.read(routes::LIST_WORKFLOWS, None, page)
    }

    /// Returns the progress of a workflow and a page of its graph.
    pub fn workflow(&self, workflow: WorkflowId, page: &PageQuery) -> Request<WorkflowDocument> {
        self.read(routes::GET_WORKFLOW, Some(&workflow.to_string()), page)
    }

    /// Cancels the unfinished tasks of a workflow.
    pub fn cancel_workflow(&self, workflow: WorkflowId) -> Request<WorkflowStatus> {
        self.act(routes::CANCEL_WORKFLOW, &workflow.to_string())
    }
}
