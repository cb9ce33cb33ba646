use clap::Args;
use ferry_api::{
    AckRequest, DequeueRequest, ExtendRequest, NackRequest, ReleaseRequest, Settled, TaskDocument,
};
use ferry_types::{LeaseId, QueueName, WorkerName};

use crate::arguments::{self, Global};
use crate::document::{Document, fetch};
use crate::failure::Failure;
use crate::output::{Table, cell};
use crate::payload;

/// Lease tasks
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  ferry dequeue mail --wait-ms 10000
  ferry dequeue urgent mail --max 10 --lease-ms 60000")]
pub(crate) struct Dequeue {
    /// Queues, in order of preference
    #[arg(required = true, value_name = "QUEUE")]
    queues: Vec<QueueName>,
    /// Maximum number of tasks
    #[arg(long, value_name = "N", default_value_t = 1)]
    max: u32,
    /// Maximum time to wait for the first task, such as 20s
    #[arg(long, value_name = "DURATION", value_parser = arguments::millis, default_value_t = 0)]
    wait_ms: u64,
    /// Lease duration, such as 30s [default: the task's or the queue's]
    #[arg(long, value_name = "DURATION", value_parser = arguments::millis)]
    lease_ms: Option<u64>,
    /// Worker name shown on the leases
    #[arg(long, value_name = "NAME")]
    worker: Option<WorkerName>,
}

impl Dequeue {
    pub(crate) async fn run(self, global: &Global) -> Result<(), Failure> {
        let Self { queues, max, wait_ms, lease_ms, worker } = self;
        let request =
            DequeueRequest { queues, max, wait_ms, lease_ms, worker, ..DequeueRequest::default() };
        let response = fetch(global.client()?.dequeue(&request)).await?;
        global.output().show_all(&response.items("tasks")?, "no task is ready", table)
    }
}

fn table(tasks: &[Document<TaskDocument>]) -> String {
    let mut table = Table::new(&["LEASE", "TASK", "ATTEMPT", "EXPIRES", "PAYLOAD"]);
    for task in tasks {
        let lease = task.lease.as_ref();
        table.row(vec![
            cell(lease.map(|lease| lease.id)),
            task.id.to_string(),
            task.attempt.to_string(),
            cell(lease.map(|lease| lease.expires_at)),
            payload::summary(task),
        ]);
    }
    table.into_text()
}

/// Complete a leased task
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  ferry ack l42.7 --result '{\"sent\": true}'")]
pub(crate) struct Ack {
    /// Lease id from the dequeue
    lease: LeaseId,
    /// Result to store with the task: JSON, or text that becomes a JSON string
    #[arg(long, value_name = "JSON")]
    result: Option<String>,
}

impl Ack {
    pub(crate) async fn run(self, global: &Global) -> Result<(), Failure> {
        let request = AckRequest {
            result: self.result.as_deref().map(payload::argument).transpose()?,
            ..AckRequest::default()
        };
        let settled = fetch(global.client()?.ack(self.lease, &request)).await?;
        global.output().show(&settled, task_state)
    }
}

/// Report a failed attempt
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  ferry nack l42.7 --error 'no route to host'
  ferry nack l42.7 --delay-ms 0       retry immediately
  ferry nack l42.7 --dead             do not retry")]
pub(crate) struct Nack {
    /// Lease id from the dequeue
    lease: LeaseId,
    /// Error message to store with the task
    #[arg(long, value_name = "TEXT")]
    error: Option<String>,
    /// Delay before the next attempt, such as 30s [default: from the queue's retry policy]
    #[arg(long, value_name = "DURATION", value_parser = arguments::millis)]
    delay_ms: Option<u64>,
    /// Do not retry: the task is dead
    #[arg(long)]
    dead: bool,
}

impl Nack {
    pub(crate) async fn run(self, global: &Global) -> Result<(), Failure> {
        let Self { lease, error, delay_ms, dead } = self;
        let request = NackRequest { error, delay_ms, dead, ..NackRequest::default() };
        let settled = fetch(global.client()?.nack(lease, &request)).await?;
        global.output().show(&settled, task_state)
    }
}

/// Extend a lease
#[derive(Debug, Args)]
pub(crate) struct Extend {
    /// Lease id from the dequeue
    lease: LeaseId,
    /// New duration, such as 30s, counted from now [default: same as before]
    #[arg(long, value_name = "DURATION", value_parser = arguments::millis)]
    lease_ms: Option<u64>,
}

impl Extend {
    pub(crate) async fn run(self, global: &Global) -> Result<(), Failure> {
        let request = ExtendRequest { lease_ms: self.lease_ms, ..ExtendRequest::default() };
        let extended = fetch(global.client()?.extend(self.lease, &request)).await?;
        let text = |_: &_| match extended.cancelled {
            true => format!("{} was cancelled", extended.task),
            false => format!("{} is leased until {}", extended.task, extended.expires_at),
        };
        global.output().show(&extended, text)
    }
}

/// Return a leased task to its queue without counting the attempt
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  ferry release l42.7                 run the task again at once
  ferry release l42.7 --delay 30m     run it again in half an hour")]
pub(crate) struct Release {
    /// Lease id from the dequeue
    lease: LeaseId,
    /// Time until the task is ready again, such as 30s or 5m [default: ready at once]
    #[arg(long, value_name = "DURATION", value_parser = arguments::duration)]
    delay: Option<u64>,
}

impl Release {
    pub(crate) async fn run(self, global: &Global) -> Result<(), Failure> {
        let request = ReleaseRequest {
            delay_ms: self.delay.unwrap_or(0),
            lost: false,
            late: false,
            wake: None,
        };
        let settled = fetch(global.client()?.release(self.lease, &request)).await?;
        global.output().show(&settled, task_state)
    }
}

fn task_state(settled: &Document<Settled>) -> String {
    format!("{}: {} (attempt {})", settled.task, settled.word("state"), settled.attempt)
}
