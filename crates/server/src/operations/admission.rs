//! Decides if the leader has the space and the time for a command.

use std::collections::BTreeMap;
use std::time::Duration;

use ferry_core::command::{
    Action, Dequeue, Extend, RoomWait, Settle, Settlement, TaskAction, TaskFilter,
};
use ferry_core::{Command, Direction, Machine, Proposal, StateName};
use ferry_types::limits::{LARGE_ROW_BYTES, REQUEST_TIMEOUT, TASKS_PER_REQUEST_MAX};
use ferry_types::{LeaseId, TaskId};
use hyper::Method;

use super::jobs;
use crate::budget::{Cost, Demand, Refusal};
use crate::request::ApiRequest;
use crate::response::ApiError;
use crate::state::Services;

/// A larger settlement adds more than the end of its lease frees.
const SMALL_SETTLEMENT_BYTES: usize = 256;
const ORIGINS_LEVEL: u32 = 5;

/// Refuses new tasks that would spend a third of their time in the queue of proposals. They would
/// otherwise time out after the work for them is done, and delay the writes of workers.
pub(crate) fn check_load(services: &Services, remaining: Duration) -> Result<(), ApiError> {
    let wait = services.replica.predicted_wait();
    if wait <= remaining / 3 {
        return Ok(());
    }
    Err(ApiError::try_later(format!(
        "this attempt has written nothing: the cluster is overloaded, and needs {} ms for earlier \
         writes; send fewer tasks, and repeat this request later with the same idempotency key",
        wait.as_millis()
    )))
}

/// Returns true if a request can be refused before its body is parsed.
pub(super) fn is_enqueue(request: &ApiRequest) -> bool {
    request.method == Method::POST && request.uri.path().ends_with("/tasks")
}

/// Takes the space for an authorized command from the budget. Drops reports that do not fit, so that
/// they cost no lease. `leases` are those that the request names.
pub(super) fn reserve_space(
    services: &Services,
    command: &mut Command,
    leases: &[LeaseId],
) -> Result<(), ApiError> {
    check_brake(services, command)?;
    drop_unknown_origins(services, command);
    let Err((node, shortage)) = admit(services, command, leases) else { return Ok(()) };
    if demand(command) != Demand::Results {
        return Err(ApiError::out_of_space(node, &shortage));
    }
    settlements(command).iter_mut().for_each(Settlement::drop_report);
    admit(services, command, leases).map_err(|_| {
        keep_leases(services, settlements(command));
        ApiError::work_paused(node, &shortage)
    })
}

/// The nodes of format level 4 would take the origin of a chunk for a part of its value.
fn drop_unknown_origins(services: &Services, command: &mut Command) {
    let reports = settlements(command).iter_mut().filter_map(|it| it.report.as_mut());
    for output in reports.filter_map(|it| it.output.as_mut()) {
        if services.replica.format_level() < ORIGINS_LEVEL {
            output.chunks = crate::translate::lines_without_origins(&output.chunks);
        }
    }
}

fn admit(services: &Services, command: &mut Command, leases: &[LeaseId]) -> Result<(), Refusal> {
    let job = jobs::find(services, command, leases).map(|(job, _)| job);
    let is_follow_up = job.is_some() && command.new_tasks().next().is_some();
    let demand = if is_follow_up { Demand::FollowUp } else { demand(command) };
    services.resources.changed.notify_one();
    let cost = Cost::of(command);
    let admitted = services.resources.budget().admit(demand, cost, job);
    let generation = admitted.or_else(|refusal| {
        job.ok_or(refusal)?;
        services.replica.view(|_, machine| {
            let mut budget = services.resources.budget();
            budget.forget_ended(|lease| machine.running(lease).is_some());
            budget.admit(demand, cost, job)
        })
    })?;
    if generation > 0 && jobs::have_generations(services) {
        command.set_generation(generation);
    }
    Ok(())
}

/// Refuses to end tasks while a disk cannot take the changes to those that depend on them.
fn check_brake(services: &Services, command: &mut Command) -> Result<(), ApiError> {
    let brake = services.replica.brake();
    if matches!(command, Command::DeleteQueue(_)) {
        brake.release();
    }
    let ends_tasks =
        matches!(command, Command::Cancel(_) | Command::CancelWorkflow(_) | Command::Transact(_))
            || settlements(command)
                .iter()
                .any(|it| matches!(it.action, Some(Action::Ack(_) | Action::Nack(_))));
    let shortage =
        (ends_tasks && brake.is_overdrawn()).then(|| services.resources.budget().shortage());
    let Some((node, shortage)) = shortage.flatten() else { return Ok(()) };
    keep_leases(services, settlements(command));
    Err(ApiError::work_paused(node, &shortage))
}

fn settlements(command: &mut Command) -> &mut [Settlement] {
    if let Command::Settle(Settle { items }) | Command::Dequeue(Dequeue { settle: items, .. }) =
        command
    {
        items
    } else {
        &mut []
    }
}

/// Extends the leases of refused results, so that their tasks do not run again meanwhile. Includes
/// the other leases of their worker, whose results may wait behind these.
fn keep_leases(services: &Services, refused: &[Settlement]) {
    let Some(first) = refused.first() else { return };
    let mut leases: BTreeMap<_, _> = refused.iter().map(|it| (it.task, it.token)).collect();
    leases.extend(
        services.replica.view(|_, machine| leases_beside(machine, first)).unwrap_or_default(),
    );
    let proposal = extension(leases.into_iter(), None);
    let replica = services.replica.clone();
    tokio::spawn(async move { replica.propose(proposal, REQUEST_TIMEOUT).await });
}

/// Returns the proposal that extends leases, given as tasks and tokens.
pub(super) fn extension(
    leases: impl Iterator<Item = (u64, u64)>,
    refused: Option<RoomWait>,
) -> Proposal {
    let extend = |(task, token)| Settlement {
        task,
        token,
        action: Some(Action::Extend(Extend { refused, ..Extend::default() })),
        report: None,
    };
    let items = leases.map(extend).take(TASKS_PER_REQUEST_MAX).collect();
    Command::Settle(Settle { items }).into()
}

/// Returns the tasks and tokens of the leases that have the same worker and queue as a settlement.
fn leases_beside(machine: &Machine, settlement: &Settlement) -> Option<Vec<(u64, u64)>> {
    let task = machine.task(TaskId::new(settlement.task))?;
    let worker = task.lease.filter(|it| it.id.token.get() == settlement.token)?.worker;
    let filter = TaskFilter {
        queue: Some(task.queue.to_string()),
        worker: worker.as_ref().map(ToString::to_string),
        state: Some(StateName::Leased.into()),
        ..TaskFilter::default()
    };
    let (ids, _) = machine
        .task_ids(&filter, Direction::Ascending, None, TASKS_PER_REQUEST_MAX, |_| true)
        .ok()?;
    let leases =
        ids.into_iter().filter_map(|id| machine.task(id)?.lease).filter(|it| it.worker == worker);
    Some(leases.map(|it| (it.id.task.get(), it.id.token.get())).collect())
}

/// Firings also add tasks, but `schedules` proposes none during a shortage.
pub(super) fn demand(command: &Command) -> Demand {
    let settlements = |count: usize| match command.encoded_len() > count * SMALL_SETTLEMENT_BYTES {
        true => Demand::Results,
        false => Demand::Nothing,
    };
    match command {
        Command::Enqueue(_) | Command::SubmitWorkflow(_) | Command::Import(_) => Demand::Tasks,
        Command::StartChildren(_) | Command::RetryChildren(_) => Demand::FollowUp,
        Command::StartOver(_) => Demand::Results,
        Command::Signal(_) if command.encoded_len() as u64 >= 4 * LARGE_ROW_BYTES => {
            Demand::LargeSignal
        }
        Command::Signal(_) => Demand::Change,
        Command::Settle(Settle { items }) | Command::Dequeue(Dequeue { settle: items, .. })
            if items.iter().any(|item| !item.records().is_empty()) =>
        {
            Demand::Results
        }
        Command::Transact(transact) if transact.enqueues().next().is_some() => {
            if transact.acked().next().is_some() { Demand::FollowUp } else { Demand::Tasks }
        }
        Command::ChangeTask(change) if change.payload.is_some() => Demand::Tasks,
        // Ordinary workers are needed to end a shortage.
        Command::PutSchedule(put) if put.settings.footprint() >= 4 * LARGE_ROW_BYTES => {
            Demand::Tasks
        }
        Command::PutWorker(put) if put.settings.footprint() >= 4 * LARGE_ROW_BYTES => Demand::Tasks,
        Command::RunSchedule(_) => Demand::Tasks,
        Command::Transact(transact) => settlements(transact.operations.len()),
        Command::Settle(settle) => settlements(settle.items.len()),
        Command::Dequeue(dequeue) => settlements(dequeue.settle.len() + dequeue.queues.len()),
        Command::ChangeTasks(change) if change.action() == TaskAction::Copy => Demand::Tasks,
        Command::ChangeTasks(change)
            if matches!(change.action(), TaskAction::Retry | TaskAction::Move) =>
        {
            Demand::FollowUp
        }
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
        | Command::RetryFrom(_)
        | Command::RunNow(_)
        | Command::PauseQueue(_)
        | Command::ChangeTasks(_)
        | Command::PutLimit(_)
        | Command::DeleteSchedule(_)
        | Command::Fire(_)
        | Command::LogOut(_)
        | Command::DeleteLimit(_)
        | Command::DrainWorker(_)
        | Command::DeleteWorker(_)
        | Command::EndSessions(_)
        | Command::Assign(_)
        | Command::CancelWorkflow(_)
        | Command::PutApiKey(_)
        | Command::DeleteApiKey(_)
        | Command::DropArchived(_)
        | Command::RecordBackup(_)
        | Command::RecordBorrowing(_)
        | Command::RecordChange(_) => Demand::Nothing,
    }
}
