//! Decides if the leader has the space and the time for a command.

use std::time::Duration;

use ferry_core::Command;
use ferry_core::command::{Operation, Step, TaskAction};
use ferry_types::limits::LARGE_ROW_BYTES;
use hyper::Method;

use crate::disk_budget::Demand;
use crate::request::ApiRequest;
use crate::response::ApiError;
use crate::state::Services;

/// A larger settlement adds more than the end of its lease frees.
const SMALL_SETTLEMENT_BYTES: usize = 256;

/// Refuses new tasks that would spend half of their time in the queue of proposals. They would
/// otherwise time out after the work for them is done, and delay the writes of workers.
pub(crate) fn check_load(services: &Services, remaining: Duration) -> Result<(), ApiError> {
    let wait = services.replica.backlog().wait();
    if wait <= remaining / 2 {
        return Ok(());
    }
    Err(ApiError::try_later(format!(
        "nothing was written: the cluster is overloaded, and needs {} ms for earlier writes; send fewer tasks, or try again later",
        wait.as_millis()
    )))
}

/// Returns true if a request can be refused before its body is parsed.
pub(super) fn is_enqueue(request: &ApiRequest) -> bool {
    request.method == Method::POST && request.uri.path().ends_with("/tasks")
}

/// Takes the space for a command from the budget.
pub(super) fn reserve_space(services: &Services, command: &Command) -> Result<(), ApiError> {
    let demand = demand(command);
    services.resources.budget().admit(demand, command.encoded_len() as u64).map_err(
        |(node, shortage)| match demand {
            Demand::Tasks | Demand::Change | Demand::Nothing => {
                ApiError::out_of_space(node, &shortage)
            }
            Demand::Results => ApiError::work_paused(node, &shortage),
        },
    )
}

/// Firings also add tasks, but `schedules` proposes none during a shortage.
pub(super) fn demand(command: &Command) -> Demand {
    let settlements = |count: usize| match command.encoded_len() > count * SMALL_SETTLEMENT_BYTES {
        true => Demand::Results,
        false => Demand::Nothing,
    };
    let adds = |operation: &Operation| matches!(operation.step, Some(Step::Enqueue(_)));
    match command {
        Command::Enqueue(_) | Command::SubmitWorkflow(_) | Command::Import(_) => Demand::Tasks,
        Command::Transact(transact) if transact.operations.iter().any(adds) => Demand::Tasks,
        Command::ChangeTask(change) if change.payload.is_some() => Demand::Tasks,
        // Ordinary workers are needed to end a shortage.
        Command::PutSchedule(put) if put.settings.footprint() >= 4 * LARGE_ROW_BYTES => {
            Demand::Tasks
        }
        Command::PutWorker(put) if put.settings.footprint() >= 4 * LARGE_ROW_BYTES => Demand::Tasks,
        Command::Transact(transact) => settlements(transact.operations.len()),
        Command::Settle(settle) => settlements(settle.items.len()),
        Command::Dequeue(dequeue) => settlements(dequeue.settle.len() + dequeue.queues.len()),
        Command::ChangeTasks(change) if change.action() != TaskAction::Delete => Demand::Change,
        Command::PutQueue(_) | Command::PutSchedule(_) | Command::PutApiKey(_)
            if command.encoded_len() as u64 >= LARGE_ROW_BYTES =>
        {
            Demand::Change
        }
        Command::PutQueue(_)
        | Command::PutSchedule(_)
        | Command::PutWorker(_)
        | Command::ChangeTask(_)
        | Command::DeleteQueue(_)
        | Command::Cancel(_)
        | Command::Retry(_)
        | Command::RunNow(_)
        | Command::PauseQueue(_)
        | Command::ChangeTasks(_)
        | Command::PutLimit(_)
        | Command::DeleteSchedule(_)
        | Command::Fire(_)
        | Command::DeleteLimit(_)
        | Command::DrainWorker(_)
        | Command::DeleteWorker(_)
        | Command::EndSessions(_)
        | Command::Assign(_)
        | Command::CancelWorkflow(_)
        | Command::PutApiKey(_)
        | Command::DeleteApiKey(_)
        | Command::RecordBackup(_)
        | Command::RecordChange(_) => Demand::Nothing,
    }
}
