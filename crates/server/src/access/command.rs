mod leases;
mod records;
mod schedules;
mod tasks;

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::time::Duration;

use ferry_api::CheckedDequeue;
use ferry_api::routes::Access;
use ferry_core::command::{
    ChangeTasks, Command, Dequeue, Enqueue, NewTask, OnConflict, Operation, Step, TaskAction,
    TaskSkipReason,
};
use ferry_core::rejection::{OperationRefused, TaskNotFound, WorkerNotFound, WorkflowNotFound};
use ferry_core::reply::Refused;
use ferry_core::{Machine, Rejection};
use ferry_replica::Replica;
use ferry_types::{Permission, TaskId, WorkflowId};

use super::{Grants, sealing, view};
use crate::request::ApiRequest;
use crate::response::ApiError;
use crate::state::{Services, read_disk};

/// Checks that the caller may propose a command. Also adds the name of the caller to the
/// registration of a worker, and to a dequeue in the name of one.
///
/// A list of settlements can contain leases that the caller may not use. They are changed, so that
/// the state machine rejects them like leases that do not exist.
///
/// # Errors
/// The API key lacks a permission, was deleted or has expired, or a sealed queue refuses the command.
pub(crate) async fn authorize(
    services: &Services,
    request: &ApiRequest,
    command: &mut Command,
    patience: Duration,
) -> Result<(), ApiError> {
    if request.caller.restricted().is_some() {
        check_permissions(services, request, command, patience).await?;
    }
    services.replica.view(|_, machine| sealing::check(machine, request, command))
}

async fn check_permissions(
    services: &Services,
    request: &ApiRequest,
    command: &mut Command,
    patience: Duration,
) -> Result<(), ApiError> {
    let (mut is_current, mut looked_up, mut rows) = (false, Vec::new(), Vec::new());
    loop {
        let (index, missing, is_done) = view(services, request, |index, machine, grants| {
            let missing = machine.tasks_to_look_up(command);
            if missing != looked_up {
                return Ok((index, missing, false));
            }
            let archived =
                (!rows.is_empty()).then(|| machine.recall(machine.excerpt(None), rows.clone()));
            let (archived, closed_origins) = (archived.as_ref(), RefCell::default());
            let check = CommandCheck { machine, archived, grants, is_current, closed_origins };
            match check.command(command) {
                Ok(()) => Ok((index, missing, true)),
                Err(Denied::NotApplied) => Ok((index, missing, false)),
                Err(Denied::Forbidden(error)) => Err(error),
                Err(Denied::Missing(rejection)) => Err(ApiError::rejected(&rejection, index)),
            }
        })?;
        if is_done {
            return Ok(());
        } else if missing == looked_up {
            // A new leader may still have to apply the entries of the previous one.
            Box::pin(services.replica.linearize(patience)).await?;
            is_current = true;
        } else {
            looked_up.clone_from(&missing);
            let read = move |disk: &Replica| disk.archived(&missing, |row| row.task.clear_lists());
            rows = Box::pin(read_disk(services, request, index, read)).await?;
        }
    }
}

/// Checks that the caller may wait for tasks of the queues in the name of the worker.
///
/// # Errors
/// The errors of [`authorize`].
pub(crate) async fn authorize_dequeue(
    services: &Services,
    request: &ApiRequest,
    dequeue: &CheckedDequeue,
    patience: Duration,
) -> Result<(), ApiError> {
    let queues = dequeue.queues.iter().map(|queue| queue.as_str().into()).collect();
    let worker = dequeue.worker.as_ref().map(|worker| worker.as_str().into());
    let dequeue = Dequeue { queues, worker, ..Dequeue::default() };
    authorize(services, request, &mut Command::Dequeue(dequeue), patience).await
}

enum Denied {
    Forbidden(ApiError),
    /// The response must be the same as if the item did not exist.
    Missing(Rejection),
    /// The command names a task that this node does not know yet.
    NotApplied,
}

impl From<ApiError> for Denied {
    fn from(error: ApiError) -> Self {
        Self::Forbidden(error)
    }
}

struct CommandCheck<'a> {
    machine: &'a Machine,
    /// The archived tasks that the command names.
    archived: Option<&'a Machine>,
    grants: &'a Grants<'a>,
    /// True if the state contains all tasks whose ids clients can know.
    is_current: bool,
    /// By the queue of a last death, the possible origins in which the caller may not write records.
    closed_origins: RefCell<BTreeMap<&'a str, Vec<&'a str>>>,
}

impl CommandCheck<'_> {
    fn command(&self, command: &mut Command) -> Result<(), Denied> {
        match command {
            Command::Enqueue(enqueue) => self.enqueue(enqueue),
            Command::SubmitWorkflow(submit) => submit.tasks.iter().try_for_each(|task| {
                self.queue(Permission::Produce, &task.queue)?;
                self.dependencies(std::slice::from_ref(&task.task))
            }),
            Command::Import(import) => import.tasks.iter_mut().try_for_each(|imported| {
                self.queue(Permission::Manage, &imported.task.queue)?;
                if let Some(letter) = &imported.dead_letter {
                    self.payload_for(&letter.from)?;
                    imported.records.first().map_or(Ok(()), |_| self.records_for(&letter.from))?;
                }
                imported.original_dependencies.retain(|it| !self.is_hidden(it.task));
                imported.task.task.options.depends_on.retain(|task| !self.is_hidden(*task));
                Ok(())
            }),
            Command::Dequeue(dequeue) => {
                for queue in &dequeue.queues {
                    self.queue(Permission::Consume, queue)?;
                }
                if dequeue.worker.is_some() {
                    dequeue.api_key = self.grants.owner().into();
                }
                self.settlements(&mut dequeue.settle).map(drop)
            }
            Command::Settle(settle) => self.settlements(&mut settle.items)?.map_err(Denied::from),
            Command::PutQueue(put) => {
                self.queue(Permission::Manage, &put.queue)?;
                let current = self.machine.queue_settings(&put.queue);
                let moved = current.and_then(|it| it.types.as_ref()).map(|it| &it.moved);
                for (name, target) in put.settings.types.iter().flat_map(|it| &it.moved) {
                    if moved.and_then(|it| it.get(name)) != Some(target) {
                        self.queue(Permission::Manage, target)?;
                    }
                }
                let current = current.and_then(|settings| settings.dead_letter_queue.as_ref());
                let new =
                    put.settings.dead_letter_queue.as_ref().filter(|new| Some(*new) != current);
                new.map_or(Ok(()), |queue| self.dead_letter_queue(queue))
            }
            Command::Signal(signal) => self.signal(signal),
            Command::StartChildren(start) => {
                self.lease(start.task, start.token)?;
                self.confine_records(start.task, std::slice::from_mut(&mut start.record));
                self.enqueue(&start.enqueue)
            }
            Command::RetryChildren(retry) => self.retry_children(retry),
            Command::RetryFrom(retry) => self.retry_from(retry.task),
            Command::StartOver(start) => self.start_over(start),
            Command::DeleteQueue(delete) => self.queue(Permission::Manage, &delete.queue),
            Command::PauseQueue(pause) => self.queue(Permission::Manage, &pause.queue),
            Command::ChangeTasks(change) => self.change_tasks(change),
            Command::Cancel(cancel) => self.task(Permission::Manage, cancel.task),
            Command::Retry(retry) => self.task(Permission::Manage, retry.task),
            Command::ChangeTask(change) => {
                self.task(Permission::Manage, change.task)?;
                let died_in = self.machine.died_in(TaskId::new(change.task));
                died_in
                    .filter(|_| change.payload.is_some())
                    .map_or(Ok(()), |it| self.payload_for(it))
            }
            Command::RunNow(run_now) => self.task(Permission::Manage, run_now.task),
            Command::CancelWorkflow(cancel) => self.workflow(cancel.workflow),
            Command::Transact(transact) => {
                (0..).zip(&transact.operations).try_for_each(|(number, operation)| {
                    self.operation(operation).map_err(|denied| in_operation(number, denied))
                })
            }
            Command::PutSchedule(put) => {
                self.queue(Permission::Manage, &put.settings.queue)?;
                self.replaced_schedule(&put.schedule)?;
                self.dependencies(std::slice::from_ref(&put.settings.task))
            }
            Command::DeleteSchedule(delete) => self.schedule(&delete.schedule),
            Command::RunSchedule(run) => self.schedule(&run.schedule),
            // Only its user knows a session.
            Command::LogOut(_) => Ok(()),
            Command::PutWorker(put) => {
                put.owner = self.grants.owner().into();
                let mut queues = put.settings.queues.iter();
                queues.try_for_each(|queue| self.queue(Permission::Consume, queue))
            }
            Command::DrainWorker(drain) => match self.machine.worker(&drain.worker) {
                None if self.grants.check_route(Access::Admin).is_err() => {
                    Err(missing_worker(&drain.worker))
                }
                Some(_) | None => self.own_worker(&drain.worker),
            },
            Command::DeleteWorker(delete) => self.own_worker(&delete.worker),
            // Their routes need `admin`, or only the leader proposes them.
            Command::PutLimit(_)
            | Command::DeleteLimit(_)
            | Command::PutApiKey(_)
            | Command::DeleteApiKey(_)
            | Command::RecordChange(_)
            | Command::DropArchived(_)
            | Command::RecordBackup(_)
            | Command::RecordBorrowing(_)
            | Command::EndSessions(_)
            | Command::Assign(_)
            | Command::Fire(_) => Ok(()),
        }
    }

    fn change_tasks(&self, change: &mut ChangeTasks) -> Result<(), Denied> {
        if let Some(id) =
            change.only_task().map(TaskId::new).filter(|_| change.filter.queue.is_none())
            && self.grants.check_filter(Permission::Manage, &change.filter).is_err()
        {
            // The deletion of one task needs only the permission for its queue.
            let is_visible = self.sees_task(Permission::Manage, id.get())?;
            let queue = self.state_of(id).queue_of_task(id).filter(|_| is_visible);
            let queue = queue.ok_or_else(|| ApiError::task_not_found(id))?;
            change.filter.queue = Some(queue.as_str().into());
        }
        self.grants.check_filter(Permission::Manage, &change.filter)?;
        if change.action() == TaskAction::Copy {
            self.grants.check_filter(Permission::Read, &change.filter)?;
            self.grants.check_filter(Permission::Produce, &change.filter)?;
        }
        for planned in change.plan.iter_mut().flat_map(|plan| &mut plan.tasks) {
            if planned.retry.take_if(|retry| self.retry_from(retry.task).is_err()).is_some()
                || planned.copy.take_if(|copy| self.enqueue(copy).is_err()).is_some()
            {
                planned.set_skip(TaskSkipReason::Forbidden);
            }
        }
        if let Some(queue) = &change.to {
            self.queue(Permission::Produce, queue)?;
            change.leaves_records = self.records_for(queue).is_err();
        }
        // The state machine skips forbidden targets, also when a move with a rate continues.
        if change.action() == TaskAction::Move {
            change.api_key = self.grants.owner().into();
        }
        Ok(())
    }

    /// Checks that the caller may choose the payload of a dead letter, which any move can return to
    /// this queue.
    fn payload_for(&self, queue: &str) -> Result<(), Denied> {
        match self.grants.allows(Permission::Manage, queue) {
            true => Ok(()),
            false => self.queue(Permission::Produce, queue),
        }
    }

    fn operation(&self, operation: &Operation) -> Result<(), Denied> {
        match &operation.step {
            None => Ok(()),
            Some(Step::Enqueue(enqueue)) => self.enqueue(enqueue),
            Some(Step::Ack(ack)) => self.lease(ack.task, ack.token),
            Some(Step::Nack(nack)) => self.lease(nack.task, nack.token),
            Some(Step::Cancel(cancel)) => self.task(Permission::Manage, cancel.task),
            Some(Step::Require(require)) => self.task(Permission::Read, require.task),
        }
    }

    fn enqueue(&self, enqueue: &Enqueue) -> Result<(), Denied> {
        self.queue(Permission::Produce, &enqueue.queue)?;
        let may_return = |task: &NewTask| {
            let unique = task.options.unique.as_ref();
            unique.is_some_and(|unique| unique.on_conflict() != OnConflict::Reject)
        };
        // The response may contain a task of another producer.
        if enqueue.tasks.iter().any(may_return) {
            self.queue(Permission::Read, &enqueue.queue)?;
        }
        self.dependencies(&enqueue.tasks)
    }

    fn queue(&self, permission: Permission, queue: &str) -> Result<(), Denied> {
        Ok(self.grants.check(permission, queue)?)
    }

    fn workflow(&self, first_task: u64) -> Result<(), Denied> {
        let missing = || {
            let missing = WorkflowNotFound { workflow: first_task };
            Denied::Missing(Rejection::WorkflowNotFound(missing))
        };
        if !self.sees_task(Permission::Manage, first_task)? {
            return Err(missing());
        }
        let id = WorkflowId::new(TaskId::new(first_task));
        for queue in self.machine.queues_of_workflow(id) {
            if !self.grants.sees(Permission::Manage, queue.as_str())? {
                return Err(missing());
            }
        }
        Ok(())
    }

    fn own_worker(&self, worker: &str) -> Result<(), Denied> {
        match self.machine.worker(worker) {
            Some(view) if !self.grants.owns(&view) => Err(missing_worker(worker)),
            Some(_) | None => Ok(()),
        }
    }
}

fn missing_worker(worker: &str) -> Denied {
    Denied::Missing(Rejection::WorkerNotFound(WorkerNotFound { worker: worker.into() }))
}

fn missing_task(task: u64, item: Option<u32>) -> Denied {
    Denied::Missing(Rejection::TaskNotFound(TaskNotFound { task, item }))
}

/// Adds the number of the operation to the rejection, as the state machine does.
fn in_operation(operation: u32, denied: Denied) -> Denied {
    match denied {
        Denied::Forbidden(_) | Denied::NotApplied => denied,
        Denied::Missing(rejection) => {
            let refused = Some(Box::new(Refused { rejection: Some(rejection) }));
            Denied::Missing(Rejection::OperationRefused(OperationRefused { operation, refused }))
        }
    }
}
