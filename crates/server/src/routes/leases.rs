//! Leases: dequeue, ack, nack, extend and release.

use axum::response::Response;
use ferry_api::DequeueRequest;
use ferry_types::{LeaseId, QueueName};

use super::writes::Write;
use crate::operations::DequeueOperation;
use crate::request::{ApiRequest, PathParam};
use crate::response::Exit;
use crate::state::Services;

/// `POST /v1/queues/{queue}/dequeue`: leases ready tasks, or waits for one.
pub(super) async fn dequeue(
    PathParam(queue): PathParam<QueueName>,
    services: Services,
    request: ApiRequest,
) -> Result<Response, Exit> {
    run_dequeue(&services, &request, Some(queue)).await
}

/// `POST /v1/dequeue`: leases tasks from several queues, in the given order.
pub(super) async fn dequeue_from_several(
    services: Services,
    request: ApiRequest,
) -> Result<Response, Exit> {
    run_dequeue(&services, &request, None).await
}

async fn run_dequeue(
    services: &Services,
    request: &ApiRequest,
    queue: Option<QueueName>,
) -> Result<Response, Exit> {
    let dequeue: DequeueRequest = request.json_or_default()?;
    DequeueOperation::new(services, request, dequeue.check(queue)?).run().await
}

/// `POST /v1/leases/{lease}/ack`.
pub(super) async fn ack(
    PathParam(lease): PathParam<LeaseId>,
    services: Services,
    request: ApiRequest,
) -> Result<Response, Exit> {
    Write::Ack(lease).serve(&services, &request).await
}

/// `POST /v1/leases/{lease}/nack`.
pub(super) async fn nack(
    PathParam(lease): PathParam<LeaseId>,
    services: Services,
    request: ApiRequest,
) -> Result<Response, Exit> {
    Write::Nack(lease).serve(&services, &request).await
}

/// `POST /v1/leases/{lease}/extend`.
pub(super) async fn extend(
    PathParam(lease): PathParam<LeaseId>,
    services: Services,
    request: ApiRequest,
) -> Result<Response, Exit> {
    Write::Extend(lease).serve(&services, &request).await
}

/// `POST /v1/leases/{lease}/release`.
pub(super) async fn release(
    PathParam(lease): PathParam<LeaseId>,
    services: Services,
    request: ApiRequest,
) -> Result<Response, Exit> {
    Write::Release(lease).serve(&services, &request).await
}

/// `POST /v1/leases/settle`: settles several leases. Returns an outcome for each, in the same
/// order.
pub(super) async fn settle(services: Services, request: ApiRequest) -> Result<Response, Exit> {
    Write::Settle.serve(&services, &request).await
}
