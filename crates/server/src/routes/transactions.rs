use axum::response::Response;
use ferry_api::{
    CheckedOperation, EnqueuedTask, OperationResult, TransactionRequest, TransactionResponse,
};
use ferry_core::command::{
    Cancel, Enqueue, LeaseAck, LeaseNack, Operation, Require, Step, Transact,
};
use ferry_core::reply::{self, Done};
use ferry_core::row::TimeOffset;
use ferry_types::LeaseId;
use hyper::StatusCode;

use super::tasks::traceparent;
use crate::operations::{LeaseHolders, propose_with};
use crate::request::ApiRequest;
use crate::response::Exit;
use crate::state::Services;
use crate::translate;

/// `POST /v1/transactions`: executes all operations in one log entry, or none.
pub(super) async fn post(services: Services, request: ApiRequest) -> Result<Response, Exit> {
    let build = || {
        let checked = request.json::<TransactionRequest>()?.check(services.replica.real_now())?;
        let traceparent = traceparent(&request);
        let create_queue = services.config.auto_create_queues;
        let holders = LeaseHolders::find(&services, checked.iter().filter_map(settled_lease));
        let offset = services.replica.time_offset();
        let step = |operation| step(operation, traceparent.as_deref(), create_queue, offset);
        let operations = checked.into_iter().map(step);
        let operations = operations.map(|step| Operation { step: Some(step) }).collect();
        Ok((Transact { operations }, holders))
    };
    let (applied, transacted, holders) = propose_with(&services, &request, build).await?;
    holders.record_heartbeats(&services);
    let results = transacted.results.iter().filter_map(result).collect();
    Ok(applied.json(StatusCode::OK, &TransactionResponse { results }))
}

/// Returns the lease that an operation settles.
fn settled_lease(operation: &CheckedOperation) -> Option<LeaseId> {
    match operation {
        CheckedOperation::Ack(lease, _) | CheckedOperation::Nack(lease, _) => Some(*lease),
        CheckedOperation::Enqueue(..)
        | CheckedOperation::Cancel(_)
        | CheckedOperation::Require(..) => None,
    }
}

fn step(
    operation: CheckedOperation,
    traceparent: Option<&str>,
    create_queue: bool,
    offset: TimeOffset,
) -> Step {
    match operation {
        CheckedOperation::Enqueue(queue, task) => {
            let task = translate::new_task(*task, traceparent.map(Into::into), offset);
            Step::Enqueue(Enqueue {
                queue: queue.as_str().into(),
                tasks: vec![task],
                create_queue,
                if_annotation: None,
            })
        }
        CheckedOperation::Ack(lease, ack) => Step::Ack(LeaseAck {
            task: lease.task.get(),
            token: lease.token.get(),
            ack: translate::ack(ack),
        }),
        CheckedOperation::Nack(lease, nack) => Step::Nack(LeaseNack {
            task: lease.task.get(),
            token: lease.token.get(),
            nack: translate::nack(nack),
        }),
        CheckedOperation::Cancel(task) => Step::Cancel(Cancel { task: task.get() }),
        CheckedOperation::Require(task, state) => {
            Step::Require(Require { task: task.get(), state: translate::state_name(state).into() })
        }
    }
}

fn result(result: &reply::OperationResult) -> Option<OperationResult> {
    Some(match result.done.as_ref()? {
        Done::Enqueued(enqueued) => {
            let (id, existed) = enqueued.ids().next()?;
            OperationResult::Enqueued(EnqueuedTask { id, existed })
        }
        Done::Settled(accepted) | Done::Met(accepted) => {
            OperationResult::Task(translate::settled(accepted))
        }
        Done::Cancelled(changed) => OperationResult::Task(translate::settled_row(&changed.row)),
    })
}
