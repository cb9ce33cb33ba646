//! Changes one task, or all that match a filter.

use std::io::{self, IsTerminal};

use clap::{ArgGroup, Args};
use ferry_api::{
    ChangeTaskRequest, ChangeTasksRequest, ChangedTasks, RetryPolicy, TaskAction, TaskChanges,
    TaskDocument, TaskState,
};
use ferry_client::{Client, Error, Request};
use ferry_types::{TaskId, Timestamp};

use super::Filter;
use crate::arguments::{self, Global};
use crate::command::failures::point_to_dead_letters;
use crate::command::records::{skipped_with, some_of};
use crate::document::fetch;
use crate::failure::Failure;
use crate::recovery::progress_bar;
use crate::{output, payload};

/// Number of tasks above which a change shows its progress on a terminal.
const SILENT_MAX: u64 = 10_000;

#[derive(Debug, Args)]
#[command(group = ArgGroup::new("change").required(true).multiple(true))]
pub(super) struct Set {
    #[command(flatten)]
    tasks: OneOrMany,
    /// New payload of one task; text that is not JSON is sent as a JSON string
    #[arg(long, value_name = "JSON", group = "change", conflicts_with = "filter")]
    payload: Option<String>,
    /// New priority from 0 (lowest) to 9 (highest)
    #[arg(long, value_name = "N", group = "change")]
    priority: Option<u8>,
    /// New time at which the task is due, for example 2026-01-31T12:00:00Z
    #[arg(long, value_name = "TIME", value_parser = arguments::timestamp, group = "change")]
    run_at: Option<Timestamp>,
    /// New delay from now until the task is due, such as 30s
    #[arg(long, value_name = "DURATION", value_parser = arguments::duration, group = "change")]
    #[arg(conflicts_with = "run_at")]
    delay: Option<u64>,
    /// New number of failed attempts before the task is dead; 0 means no limit
    #[arg(long, value_name = "N", group = "change")]
    max_attempts: Option<u32>,
    /// New maximum duration of an attempt, such as 10m
    #[arg(long, value_name = "DURATION", value_parser = arguments::duration, group = "change")]
    time_limit: Option<u64>,
    /// New backoff after the first failed attempt; replaces the whole backoff
    #[arg(long, value_name = "DURATION", value_parser = arguments::duration, group = "change")]
    retry_initial: Option<u64>,
    /// Factor by which the new backoff grows with each attempt [default: 2]
    #[arg(long, value_name = "FACTOR", requires = "retry_initial")]
    retry_multiplier: Option<f64>,
    /// Maximum of the new backoff [default: 1h, or --retry-initial if that is longer]
    #[arg(long, value_name = "DURATION", value_parser = arguments::duration, requires = "retry_initial")]
    retry_max: Option<u64>,
}

#[derive(Debug, Args)]
pub(super) struct OneOrMany {
    /// Task id
    #[arg(required_unless_present = "filter", conflicts_with_all = ["filter", "max", "dry_run"])]
    task: Option<TaskId>,
    #[command(flatten)]
    many: Many,
}

#[derive(Debug, Args)]
pub(super) struct Many {
    #[command(flatten)]
    filter: Filter,
    /// Maximum number of tasks, oldest first [default: all]
    #[arg(long, value_name = "N")]
    max: Option<u64>,
    /// Count the tasks without changing them
    #[arg(long)]
    dry_run: bool,
}

impl Set {
    pub(super) async fn run(self, client: &Client, global: &Global) -> Result<(), Failure> {
        let standard = RetryPolicy::default();
        let changes = TaskChanges {
            priority: self.priority,
            run_at: self.run_at,
            delay_ms: self.delay,
            max_attempts: self.max_attempts,
            retry: self.retry_initial.map(|initial_ms| RetryPolicy {
                initial_ms,
                multiplier: self.retry_multiplier.unwrap_or(standard.multiplier),
                max_ms: self.retry_max.unwrap_or(standard.max_ms.max(initial_ms)),
                ..standard
            }),
            time_limit_ms: self.time_limit,
        };
        let payload = self.payload.as_deref().map(payload::argument).transpose()?;
        let one = |task| client.change_task(task, &ChangeTaskRequest { payload, ..changes.into() });
        self.tasks.run(global, one, TaskAction::Set, |it| it.set = Some(changes)).await
    }
}

impl OneOrMany {
    pub(super) const fn is_one(&self) -> bool {
        self.task.is_some()
    }

    pub(super) async fn delete(self, global: &Global) -> Result<(), Failure> {
        let Some(task) = self.task else {
            return self.many.run(global, TaskAction::Delete, |_| {}).await;
        };
        global.client()?.delete_task(task).await?;
        let deleted = ChangedTasks { changed: 1, ..ChangedTasks::default() };
        global.output().show(&deleted, |_| format!("deleted {task}"))
    }

    /// `complete` sets the further fields of a change of many tasks.
    pub(super) async fn run(
        self,
        global: &Global,
        one: impl FnOnce(TaskId) -> Request<TaskDocument>,
        action: TaskAction,
        complete: impl FnOnce(&mut ChangeTasksRequest),
    ) -> Result<(), Failure> {
        let Some(task) = self.task else { return self.many.run(global, action, complete).await };
        match fetch(one(task)).await {
            Ok(changed) => global.output().show_indented(&changed),
            Err(error) => Err(with_dependencies(error, &global.client()?, task).await),
        }
    }
}

impl Many {
    pub(super) async fn run(
        self,
        global: &Global,
        action: TaskAction,
        complete: impl FnOnce(&mut ChangeTasksRequest),
    ) -> Result<(), Failure> {
        let Self { filter, max, dry_run } = self;
        let mut request = ChangeTasksRequest {
            max,
            dry_run,
            ..ChangeTasksRequest::new(action, filter.into_filter())
        };
        complete(&mut request);
        let client = global.bulk_client().await?;
        // These read each task from the disk, so one request may not have enough time.
        let is_slow = action == TaskAction::Copy || request.from_step.is_some();
        let misses_letters = match action {
            TaskAction::Retry => true,
            TaskAction::Move | TaskAction::Delete | TaskAction::Cancel => {
                request.to.is_none() && request.filter.queue.is_some()
            }
            TaskAction::RunNow | TaskAction::Set | TaskAction::Copy => false,
        };
        if misses_letters {
            // Afterwards, the retried tasks would be ready too.
            point_to_dead_letters(&client, request.filter.clone()).await;
        }
        let mut total = 0;
        if !dry_run && io::stderr().is_terminal() {
            let preview = ChangeTasksRequest { dry_run: true, ..request.clone() };
            total = visited(&match is_slow {
                true => client.change_tasks_in_pages(&preview, |_| {}).await?,
                false => client.change_tasks(&preview).await?,
            });
        }
        if !is_slow && total <= SILENT_MAX {
            let changed = fetch(client.change_tasks(&request)).await?;
            return global.output().show(&changed, |changed| describe(&request, changed));
        }
        let bar = (!dry_run).then(|| {
            progress_bar(Some(total), "{spinner} {bar:30} {human_pos} of {human_len} tasks")
        });
        let mut so_far = ChangedTasks::default();
        let changed = client.change_tasks_in_pages(&request, |changed| {
            bar.iter().for_each(|bar| bar.set_position(visited(changed)));
            so_far.clone_from(changed);
        });
        let changed = changed.await;
        drop(bar);
        if changed.is_err() && so_far.changed > 0 && !dry_run {
            eprintln!("before the failure: {}", describe(&request, &so_far));
        }
        global.output().show(&changed?, |changed| describe(&request, changed))
    }
}

fn visited(changed: &ChangedTasks) -> u64 {
    changed.changed
        + changed.skipped.unwrap_or_default().reasons().iter().map(|it| it.1).sum::<u64>()
}

fn describe(request: &ChangeTasksRequest, changed: &ChangedTasks) -> String {
    let (done, planned) = match request.action {
        TaskAction::Cancel => ("cancelled", "would cancel"),
        TaskAction::Retry => ("retried", "would retry"),
        TaskAction::RunNow => ("made ready:", "would make ready:"),
        TaskAction::Delete => ("deleted", "would delete"),
        TaskAction::Set => ("changed", "would change"),
        TaskAction::Copy => ("copied", "would copy"),
        TaskAction::Move => ("moved", "would move"),
    };
    let (verb, count) =
        (if request.dry_run { planned } else { done }, output::tasks(changed.changed));
    let stopped = if changed.stopped.is_some() { "; the queue is full" } else { "" };
    let examples = (!changed.examples.is_empty())
        .then(|| format!(": {}", some_of(&changed.examples, changed.changed)));
    let skipped = skipped_with(changed.skipped, &changed.skipped_examples);
    format!("{verb} {count}{stopped}{}{skipped}", examples.unwrap_or_default())
}

/// Adds what a task waits for, if a change was refused because the task is blocked.
async fn with_dependencies(error: Error, client: &Client, task: TaskId) -> Failure {
    let is_blocked =
        matches!(&error, Error::Refused(problem) if problem.state == Some(TaskState::Blocked));
    let failure = Failure::from(error);
    if is_blocked && let Ok(TaskDocument { waits_for: Some(reason), .. }) = client.task(task).await
    {
        return Failure::new(format!("{}. {}", failure.line().unwrap_or_default(), reason.message));
    }
    failure
}
