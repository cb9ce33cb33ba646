//! The jobs that match a filter.

use ferry_api::{
    ChangeTasksRequest, ChangedTasks, Code, KeyDocument, OldRecords, TaskAction, TaskChanges,
    TaskDocument, TaskFilter, TasksQuery,
};
use ferry_types::QueueName;
use ferry_types::limits::PAGE_MAX;

use super::{App, Job};
use crate::Error;

/// Some jobs of a queue. Each method asks the cluster anew, and fails as the requests of a client do.
#[derive(Clone, Debug)]
pub struct Jobs {
    app: App,
    filter: TaskFilter,
    is_dry_run: bool,
}

impl App {
    /// Selects jobs. The default queue is that of the task in `task_type`, or of the application.
    pub fn jobs(&self, mut filter: TaskFilter) -> Jobs {
        let queue = self.declared.queue_of(filter.task_type.as_deref().unwrap_or_default());
        filter.queue.get_or_insert(queue);
        Jobs { app: self.clone(), filter, is_dry_run: false }
    }
}

impl Jobs {
    /// Returns up to `limit` jobs, oldest first.
    pub async fn list(&self, limit: usize) -> Result<Vec<TaskDocument>, Error> {
        let (mut found, mut query) = (Vec::new(), TasksQuery::from(self.filter.clone()));
        while found.len() < limit {
            query.limit = Some(PAGE_MAX.min(limit - found.len()));
            let page = or_nothing(self.app.client()?.tasks(&query).with_all_values().await)?;
            found.extend(page.tasks);
            query.page_token = page.next_page_token;
            if query.page_token.is_none() {
                break;
            }
        }
        Ok(found)
    }

    /// Returns the oldest job, if there is one.
    pub async fn first<O>(&self) -> Result<Option<Job<O>>, Error> {
        Ok(self.list(1).await?.first().map(|task| self.app.job(task.id)))
    }

    /// Retries the dead jobs, as far as their queue has room. Returns their number.
    pub async fn retry(&self) -> Result<u64, Error> {
        self.change(TaskAction::Retry, None).await
    }

    /// Like [`retry`](Self::retry), but includes the jobs whose failure handlers have run.
    pub async fn retry_with(&self, records: OldRecords) -> Result<u64, Error> {
        self.change(TaskAction::Retry, Some(records)).await
    }

    /// Ends the delays and backoffs of the jobs. Returns their number.
    pub async fn run_now(&self) -> Result<u64, Error> {
        self.change(TaskAction::RunNow, None).await
    }

    /// Cancels the unfinished jobs, even running ones. Returns their number.
    pub async fn cancel(&self) -> Result<u64, Error> {
        self.change(TaskAction::Cancel, None).await
    }

    /// Deletes the jobs, except running ones. Returns their number. The filter needs a state.
    pub async fn purge(&self) -> Result<u64, Error> {
        if self.filter.state.is_none() {
            return Err(Error::Invalid("purge needs a state, such as TaskState::Dead".into()));
        }
        self.change(TaskAction::Delete, None).await
    }

    /// Retries the dead jobs from a durable step, which runs again with all later ones. Returns their number.
    pub async fn retry_from(&self, step: &str) -> Result<u64, Error> {
        self.send(ChangeTasksRequest {
            from_step: Some(step.into()),
            ..self.request(TaskAction::Retry)
        })
        .await
    }

    /// Changes options of the waiting and dead jobs. Returns their number.
    pub async fn update(&self, changes: TaskChanges) -> Result<u64, Error> {
        self.send(ChangeTasksRequest { set: Some(changes), ..self.request(TaskAction::Set) }).await
    }

    /// Enqueues a copy of each succeeded job, which repeats all its effects. Returns their number. Needs
    /// `since` in the filter, or `max`.
    pub async fn copy(&self, max: Option<u64>) -> Result<u64, Error> {
        self.send(ChangeTasksRequest { max, ..self.request(TaskAction::Copy) }).await
    }

    /// Moves the ready, retrying and dead jobs to another queue, or dead letters back. Returns their number.
    pub async fn move_to(&self, to: Option<QueueName>) -> Result<u64, Error> {
        self.send(ChangeTasksRequest { to, ..self.request(TaskAction::Move) }).await
    }

    /// Returns a selection whose changes only count the jobs that they would change.
    #[must_use]
    pub fn dry_run(&self) -> Self {
        Self { is_dry_run: true, ..self.clone() }
    }

    /// Keeps all workers from starting jobs with the key. The filter must have only a key and a queue.
    pub async fn pause(&self) -> Result<(), Error> {
        let (queue, key) = self.only_key()?;
        self.app.client()?.pause_key(queue, key).await
    }

    /// Ends the pause of the key.
    pub async fn resume(&self) -> Result<(), Error> {
        let (queue, key) = self.only_key()?;
        self.app.client()?.resume_key(queue, key).await
    }

    /// Counts the unfinished and dead jobs of up to `limit` keys: the paused ones, and then the largest.
    pub async fn count_by_key(&self, limit: usize) -> Result<Vec<KeyDocument>, Error> {
        let queue = self.filter.queue.as_ref();
        let queue = queue.ok_or(Error::Invalid("count_by_key needs a queue".into()))?;
        Ok(or_nothing(self.app.client()?.keys(queue, self.filter.clone(), limit).await)?.keys)
    }

    fn only_key(&self) -> Result<(&QueueName, &str), Error> {
        let rest = TaskFilter { queue: None, key: None, ..self.filter.clone() };
        let both = self.filter.queue.as_ref().zip(self.filter.key.as_deref());
        let rule = "a pause needs a filter with only a key and a queue, and has no dry run";
        both.filter(|_| rest == TaskFilter::default() && !self.is_dry_run)
            .ok_or(Error::Invalid(rule.into()))
    }

    fn request(&self, action: TaskAction) -> ChangeTasksRequest {
        ChangeTasksRequest {
            dry_run: self.is_dry_run,
            ..ChangeTasksRequest::new(action, self.filter.clone())
        }
    }

    async fn change(&self, action: TaskAction, records: Option<OldRecords>) -> Result<u64, Error> {
        let request = ChangeTasksRequest { records, ..self.request(action) };
        or_nothing(self.app.client()?.change_tasks(&request).await).map(warn_of_skips)
    }

    /// Sends a change that may take long.
    async fn send(&self, request: ChangeTasksRequest) -> Result<u64, Error> {
        let changed = self.app.client()?.change_tasks_in_pages(&request, |_| {}).await;
        // The missing queue may be the target.
        if request.to.is_some() { changed } else { or_nothing(changed) }.map(warn_of_skips)
    }
}

/// Returns the number of changed jobs.
fn warn_of_skips(changed: ChangedTasks) -> u64 {
    for (reason, count) in changed.skipped.unwrap_or_default().reasons() {
        if count > 0 {
            let examples = changed.skipped_examples.get(reason);
            tracing::warn!(reason, count, ?examples, "a change has skipped jobs");
        }
    }
    if changed.stopped.is_some() {
        tracing::warn!(changed = changed.changed, "a change has stopped at a full queue");
    }
    changed.changed
}

/// A queue that does not exist yet has no jobs.
fn or_nothing<T: Default>(response: Result<T, Error>) -> Result<T, Error> {
    match response {
        Err(Error::Refused(problem)) if problem.code == Code::QueueNotFound => Ok(T::default()),
        other => other,
    }
}
