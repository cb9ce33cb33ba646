use clap::Args;
use ferry_api::{Awaited, TaskFilter, TaskState};
use ferry_types::{FailureId, QueueName, TaskId, Timestamp, WorkerName};

use crate::arguments;

/// Options that select tasks.
#[derive(Debug, Args)]
#[group(id = "filter", multiple = true)]
pub(crate) struct Filter {
    /// Only tasks of this queue
    #[arg(long)]
    queue: Option<QueueName>,
    /// Only tasks in this state: scheduled, blocked, ready, leased, retrying, succeeded, dead,
    /// cancelled or expired
    #[arg(long)]
    pub(super) state: Option<TaskState>,
    /// Only tasks leased by this worker
    #[arg(long, value_name = "NAME")]
    worker: Option<WorkerName>,
    /// Only tasks of this type
    #[arg(long = "type", value_name = "TYPE")]
    task_type: Option<String>,
    /// Only tasks with this key
    #[arg(long)]
    key: Option<String>,
    /// Only the task that owns this unique key; a change also needs --queue
    #[arg(long, value_name = "KEY")]
    unique: Option<String>,
    /// Only the children of this task
    #[arg(long, value_name = "TASK")]
    parent: Option<TaskId>,
    /// Only tasks that wait for this in a durable step: signal, children or sleep
    #[arg(long, value_name = "EVENT", value_parser = |text: &str| text.parse::<Awaited>().or(Err("must be signal, children or sleep")))]
    waits_for: Option<Awaited>,
    /// Only tasks with this label; repeatable
    #[arg(long = "label", value_name = "KEY=VALUE", value_parser = arguments::label)]
    labels: Vec<(String, String)>,
    /// Only tasks whose last error contains this text
    #[arg(long, value_name = "TEXT")]
    error: Option<String>,
    /// Only tasks whose last error belongs to this row of `ferry failures`
    #[arg(long, value_name = "ID")]
    failure: Option<FailureId>,
    /// Only tasks that have been in their state for longer, for example 10m
    #[arg(long, value_name = "DURATION", value_parser = arguments::duration)]
    older_than: Option<u64>,
    /// Only tasks that entered their state within this time
    #[arg(long, value_name = "DURATION", value_parser = arguments::duration)]
    newer_than: Option<u64>,
    /// Only tasks that entered their state at this time or later, for example 2026-01-31T12:00:00Z
    #[arg(long, value_name = "TIME", value_parser = arguments::timestamp)]
    since: Option<Timestamp>,
    /// Only tasks that entered their state before this time
    #[arg(long, value_name = "TIME", value_parser = arguments::timestamp)]
    until: Option<Timestamp>,
}

impl Filter {
    pub(crate) fn into_filter(self) -> TaskFilter {
        let Self {
            queue,
            state,
            worker,
            task_type,
            key,
            unique,
            parent,
            waits_for,
            labels,
            error,
            failure,
            older_than,
            newer_than,
            since,
            until,
        } = self;
        TaskFilter {
            queue,
            state,
            worker,
            task_type,
            key,
            unique,
            parent,
            waits_for,
            labels: labels.into_iter().collect(),
            error,
            failure,
            min_age_ms: older_than,
            max_age_ms: newer_than,
            since,
            until,
        }
    }
}
