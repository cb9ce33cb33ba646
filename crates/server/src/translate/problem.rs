use ferry_api::{Code, Problem};
use ferry_core::Rejection;
use ferry_core::rejection::{
    AlreadyExists, DependencyCycle, LeaseLost, Obstacle, QueueFull, QueueNotEmpty, QueueNotFound,
    TaskNotFound, TooManyApiKeys, TooManyKeys, TooManyLimits, TooManySchedules, TooManyWorkers,
    WrongState,
};
use ferry_types::{QueueName, TaskId};

use super::{counts, task_state};

/// Describes a rejection and what the client can do about it.
pub(super) fn problem(rejection: &Rejection) -> Problem {
    let with = |code, advice: &str| Problem::new(code, format!("{rejection}; {advice}"));
    match rejection {
        Rejection::QueueNotFound(QueueNotFound { queue }) => {
            let problem = with(Code::QueueNotFound, "create the queue or check its name");
            // This name was never stored, so it may be invalid. The detail contains it anyway.
            Problem { queue: queue.parse().ok(), ..problem }
        }
        Rejection::QueueFull(QueueFull { queue, limit, .. }) => {
            let problem = with(Code::QueueFull, "try again later or raise the limit");
            let queue = Some(QueueName::from_stored(queue.as_str()));
            let retry_after_ms = Some(1_000);
            Problem { queue, limit: Some(*limit), retry_after_ms, ..problem }
        }
        Rejection::QueueNotEmpty(QueueNotEmpty { queue, counts: tasks }) => {
            let problem = with(
                Code::NotEmpty,
                "wait for its tasks, purge them, or delete the queue with force=true (--force on the command line)",
            );
            let queue = Some(QueueName::from_stored(queue.as_str()));
            Problem { queue, counts: Some(counts(tasks)), ..problem }
        }
        Rejection::LeaseLost(lost @ LeaseLost { task, attempt, .. }) => {
            let problem =
                with(Code::LeaseLost, "stop working on the task; another worker may have it");
            Problem {
                task: Some(TaskId::new(*task)),
                state: Some(task_state(lost.state())),
                attempt: Some(*attempt),
                ..problem
            }
        }
        Rejection::LeaseNotFound(_) => {
            with(Code::LeaseNotFound, "check the id; the task may have been deleted")
        }
        Rejection::IdempotencyMismatch(_) => {
            with(Code::IdempotencyMismatch, "use a new key for a new request")
        }
        Rejection::AlreadyExists(AlreadyExists { task, item, sibling, .. }) => {
            let field = item.map(|item| format!("tasks[{item}].unique"));
            match sibling {
                Some(_) => {
                    let problem = with(Code::AlreadyExists, "remove one of them or change its key");
                    Problem { field, ..problem }
                }
                None => {
                    let advice = "use another key, or wait until this one is free; a dead task \
                                  keeps it until it is retried or deleted, a key with a time lasts that long, \
                                  and no task replaces a child, or one that has steps or another type";
                    let problem = with(Code::AlreadyExists, advice);
                    Problem { field, task: Some(TaskId::new(*task)), ..problem }
                }
            }
        }
        Rejection::OperationRefused(refused) => {
            let index = refused.operation;
            let Some(reason) = refused.reason() else {
                return with(Code::InvalidArgument, "specify an action");
            };
            let problem = problem(reason);
            let detail = format!("operations[{index}]: {}; nothing was written", problem.detail);
            Problem { detail, operation: Some(index), ..problem }
        }
        Rejection::TooManyQueues(limit) => {
            let problem = with(Code::QuotaExceeded, "delete a queue first");
            Problem { limit: Some(limit.limit), retry_after_ms: Some(1_000), ..problem }
        }
        Rejection::RecordsFull(full) => {
            let problem =
                with(Code::PreconditionFailed, "store smaller values, or start over earlier");
            Problem { task: Some(TaskId::new(full.task)), ..problem }
        }
        Rejection::OutOfOrder(_) => Problem {
            field: Some("after".into()),
            ..with(Code::PreconditionFailed, "send that first")
        },
        Rejection::TaskBusy(busy) => {
            let problem = with(Code::QueueFull, "try again");
            Problem { task: Some(TaskId::new(busy.task)), retry_after_ms: Some(1_000), ..problem }
        }
        Rejection::KeyNotOwned(_) => {
            with(Code::TaskNotFound, "it has ended, or was not enqueued yet")
        }
        Rejection::TableFull(full) => {
            let problem = with(Code::QuotaExceeded, "delete large ones, or raise table_bytes_max");
            Problem { limit: Some(full.limit), retry_after_ms: Some(1_000), ..problem }
        }
        // The leader proposes the command again, so no client gets this error.
        Rejection::Deferred(_) => with(Code::NoLeader, "try again"),
        Rejection::LimitNotFound(_) => {
            with(Code::LimitNotFound, "create the limit or check its name")
        }
        Rejection::WorkflowNotFound(_) => {
            with(Code::WorkflowNotFound, "check the id; its tasks may have been deleted")
        }
        Rejection::DependencyCycle(DependencyCycle { path, .. }) => {
            let problem = with(Code::DependencyCycle, "remove one of these dependencies");
            Problem { path: path.clone(), ..problem }
        }
        Rejection::ScheduleNotFound(_) => {
            with(Code::ScheduleNotFound, "create the schedule or check its name")
        }
        Rejection::TooManySchedules(TooManySchedules { limit }) => {
            let problem = with(Code::QuotaExceeded, "delete a schedule first");
            Problem { limit: Some(*limit), retry_after_ms: Some(1_000), ..problem }
        }
        // Only leaders propose firings, so no client gets this error.
        Rejection::FiringOutdated(_) => with(Code::WrongState, "read the schedule again"),
        Rejection::WorkerNotFound(_) => {
            with(Code::WorkerNotFound, "register the worker or check its name")
        }
        Rejection::WorkerTaken(_) => {
            with(Code::Forbidden, "use another name, or wait until the session has ended")
        }
        Rejection::ApiKeyNotFound(_) => with(Code::ApiKeyNotFound, "check its name"),
        Rejection::SecretTaken(_) => with(Code::AlreadyExists, "create a new secret"),
        Rejection::TooManyApiKeys(TooManyApiKeys { limit }) => {
            let problem = with(Code::QuotaExceeded, "delete an API key first");
            Problem { limit: Some(*limit), retry_after_ms: Some(1_000), ..problem }
        }
        Rejection::TooManyWorkers(TooManyWorkers { limit }) => {
            let problem = with(Code::QuotaExceeded, "delete a worker first");
            Problem { limit: Some(*limit), retry_after_ms: Some(1_000), ..problem }
        }
        Rejection::TooManyKeys(TooManyKeys { limit, .. }) => {
            let problem = with(
                Code::PreconditionFailed,
                "wait until fewer keys have tasks before you change fair or key_concurrency, or use another queue",
            );
            Problem { limit: Some(*limit), ..problem }
        }
        // The node reads the settings again and repeats the command, so no client gets this error.
        Rejection::SettingsChanged(_) => with(Code::PreconditionFailed, "read them again"),
        Rejection::TooManyLimits(TooManyLimits { limit }) => {
            let problem = with(Code::QuotaExceeded, "delete a limit first");
            Problem { limit: Some(*limit), retry_after_ms: Some(1_000), ..problem }
        }
        Rejection::TaskNotFound(TaskNotFound { task, item }) => {
            let problem = with(Code::TaskNotFound, "check the id; the task may have been deleted");
            let field = item.map(|item| format!("tasks[{item}].depends_on"));
            Problem { field, task: Some(TaskId::new(*task)), ..problem }
        }
        Rejection::WrongState(wrong @ WrongState { task, .. }) => {
            let advice = match wrong.obstacle() {
                _ if wrong.shares_payload => "wait until that task has run, or delete it",
                _ if wrong.is_undone => "to run it from its start, retry it with records=discard",
                Obstacle::Handled => {
                    "retry it with records=discard to run it from its start, or with records=keep \
                     if the handler only reports"
                }
                Obstacle::HandledAbove => {
                    "enqueue that job again, or retry with records=keep if the handler only reports"
                }
                Obstacle::GivenUp => "retry the parent, or run it anyway with records=keep",
                Obstacle::PendingHandler => {
                    "wait for that task, or retry or delete it if it is dead"
                }
                Obstacle::Overlap => "wait for its end, or cancel it",
                Obstacle::Started => "cancel it, and enqueue a new one",
                Obstacle::None => "the operation is not allowed in this state",
            };
            let needs_choice =
                !matches!(wrong.obstacle(), Obstacle::None | Obstacle::Started | Obstacle::Overlap);
            let field = needs_choice.then(|| "records".into());
            let problem = Problem { field, ..with(Code::WrongState, advice) };
            let state = Some(task_state(wrong.state()));
            Problem { task: Some(TaskId::new(*task)), state, ..problem }
        }
    }
}

#[cfg(test)]
mod tests {
    use ferry_core::StateName;
    use ferry_core::rejection::{OperationRefused, TooManyQueues};
    use ferry_core::reply::Refused;

    use super::*;

    #[test]
    fn a_full_table_is_a_quota_error() {
        for (rejection, limit) in [
            (Rejection::TooManyQueues(TooManyQueues { limit: 7 }), 7),
            (Rejection::TooManyLimits(TooManyLimits { limit: 8 }), 8),
        ] {
            let problem = problem(&rejection);
            assert_eq!((problem.code, problem.limit), (Code::QuotaExceeded, Some(limit)));
        }
    }

    #[test]
    fn a_rejected_operation_is_named_by_its_index() {
        let wrong = WrongState { task: 7, state: StateName::Dead.into(), ..WrongState::default() };
        let refused = Refused { rejection: Some(Rejection::WrongState(wrong)) };
        let refused = OperationRefused { operation: 2, refused: Some(Box::new(refused)) };
        let problem = problem(&Rejection::OperationRefused(refused));
        assert_eq!((problem.code, problem.operation), (Code::WrongState, Some(2)));
        let expected = "operations[2]: the task t7 is dead; the operation is not allowed in this \
                        state; nothing was written";
        assert_eq!(problem.detail, expected);
    }
}
