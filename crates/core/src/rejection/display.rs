use std::fmt;

use ferry_types::limits::{RECORDS_BYTES_MAX, RECORDS_MAX, SIGNALS_PART};

use super::*;

impl fmt::Display for Rejection {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::QueueNotFound(QueueNotFound { queue }) => {
                write!(out, "the queue {queue} does not exist")
            }
            Self::QueueFull(QueueFull { queue, limit, bytes }) => {
                let unit = if *bytes { "bytes" } else { "tasks" };
                write!(out, "the queue {queue} is full at {limit} {unit}")
            }
            Self::QueueNotEmpty(QueueNotEmpty { queue, .. }) => {
                write!(out, "the queue {queue} is not empty")
            }
            Self::LeaseLost(LeaseLost { task, token, .. }) => {
                write!(out, "the lease l{task}.{token} is lost")
            }
            Self::LeaseNotFound(LeaseNotFound { task, token }) => {
                write!(out, "the lease l{task}.{token} does not exist")
            }
            Self::IdempotencyMismatch(IdempotencyMismatch { key }) => {
                write!(out, "the key {key} belongs to another request")
            }
            Self::OutOfOrder(_) => {
                out.write_str("a request that it must follow has not been accepted")
            }
            Self::RecordsFull(RecordsFull { task, signals }) => {
                let (items, part) =
                    if *signals { ("signals", SIGNALS_PART) } else { ("records", 1) };
                let (count, mib) = (RECORDS_MAX / part, (RECORDS_BYTES_MAX / part) >> 20);
                write!(
                    out,
                    "the task t{task} may have at most {count} {items}, with {mib} MiB in all"
                )
            }
            Self::KeyNotOwned(KeyNotOwned { unique }) => {
                write!(out, "no task of the queue has the unique key {unique}")
            }
            Self::TaskBusy(busy) => write!(out, "another worker has taken the task t{}", busy.task),
            Self::Deferred(_) => {
                write!(out, "the entry has no room for the command")
            }
            Self::TableFull(TableFull { table, limit }) => {
                write!(out, "the {table} of the cluster already use the maximum of {limit} bytes")
            }
            Self::TooManyQueues(TooManyQueues { limit }) => {
                write!(out, "the cluster already has the maximum of {limit} queues")
            }
            Self::TaskNotFound(TaskNotFound { task, .. }) => {
                write!(out, "the task t{task} does not exist")
            }
            Self::WrongState(wrong) if wrong.shares_payload => {
                write!(out, "a failure task needs the payload of the task t{}", wrong.task)
            }
            Self::WrongState(wrong) if wrong.is_undone => {
                write!(
                    out,
                    "the task t{} is dead, and its failure task undoes its work",
                    wrong.task
                )
            }
            Self::WrongState(wrong) => {
                let reason = match wrong.obstacle() {
                    Obstacle::None => "",
                    Obstacle::Handled => ", and its failure handler may have undone its steps",
                    Obstacle::HandledAbove => {
                        ", and the failure handler of its workflow or parent may have undone its job"
                    }
                    Obstacle::GivenUp => ", and its parent has gone on without it",
                    Obstacle::PendingHandler => ", and its failure task has not succeeded yet",
                    Obstacle::Overlap => ", and its schedule skips overlaps",
                    Obstacle::Started => ", and its steps or its parent rely on its payload",
                };
                write!(out, "the task t{} is {}{reason}", wrong.task, wrong.state())
            }
            Self::LimitNotFound(LimitNotFound { limit }) => {
                write!(out, "the limit {limit} does not exist")
            }
            Self::TooManyLimits(TooManyLimits { limit }) => {
                write!(out, "the cluster already has the maximum of {limit} named limits")
            }
            Self::TooManyKeys(TooManyKeys { queue, limit }) => {
                write!(out, "more than {limit} keys of queue {queue} have tasks")
            }
            Self::SettingsChanged(SettingsChanged { queue, annotation: Some(name) }) => {
                write!(out, "the annotations of queue {queue} have another value for {name:?}")
            }
            Self::SettingsChanged(SettingsChanged { queue, annotation: None }) => {
                write!(out, "the settings of queue {queue} have changed")
            }
            Self::AlreadyExists(AlreadyExists { task, unique, item, sibling }) => {
                match (sibling, item) {
                    (Some(first), Some(second)) => {
                        write!(out, "tasks {first} and {second} have the same unique key {unique}")
                    }
                    _ => write!(out, "the task t{task} has the unique key {unique}"),
                }
            }
            Self::WorkerNotFound(WorkerNotFound { worker }) => {
                write!(out, "the worker {worker} is not registered")
            }
            Self::TooManyWorkers(TooManyWorkers { limit }) => {
                write!(out, "the cluster already has the maximum of {limit} workers")
            }
            Self::WorkerTaken(WorkerTaken { worker }) => {
                write!(out, "the worker {worker} was not registered by this API key")
            }
            Self::ApiKeyNotFound(ApiKeyNotFound { api_key }) => {
                write!(out, "the API key {api_key} does not exist")
            }
            Self::TooManyApiKeys(TooManyApiKeys { limit }) => {
                write!(out, "the cluster already has the maximum of {limit} API keys")
            }
            Self::SecretTaken(SecretTaken { api_key }) => {
                write!(out, "a secret of {api_key} already belongs to another API key")
            }
            Self::ScheduleNotFound(ScheduleNotFound { schedule }) => {
                write!(out, "the schedule {schedule} does not exist")
            }
            Self::TooManySchedules(TooManySchedules { limit }) => {
                write!(out, "the cluster already has the maximum of {limit} schedules")
            }
            Self::FiringOutdated(FiringOutdated { schedule }) => {
                write!(out, "this is not the next firing of schedule {schedule}")
            }
            Self::OperationRefused(refused) => {
                write!(out, "operation {} was rejected", refused.operation)?;
                match refused.reason() {
                    Some(reason) => write!(out, ": {reason}"),
                    None => Ok(()),
                }
            }
            Self::WorkflowNotFound(WorkflowNotFound { workflow }) => {
                write!(out, "the workflow w{workflow} does not exist")
            }
            Self::DependencyCycle(DependencyCycle { path, tasks }) => {
                match tasks {
                    1 => write!(out, "a task depends on itself: ")?,
                    _ => write!(out, "{tasks} tasks depend on each other: ")?,
                }
                out.write_str(&path.join(" -> "))
            }
        }
    }
}
