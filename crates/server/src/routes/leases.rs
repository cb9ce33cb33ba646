//! Leases: dequeue, ack, nack, extend and release.

use axum::response::Response;
use ferry_api::{
    AckRequest, Action, DequeueRequest, ExtendRequest, NackRequest, ReleaseRequest, SettleRequest,
    SettleResponse, Settlement,
};
use ferry_core::command::Settle;
use ferry_core::reply::Accepted;
use ferry_types::{LeaseId, QueueName};
use hyper::StatusCode;
use serde::Serialize;

use crate::operations::{DequeueOperation, LeaseHolders, propose_with};
use crate::request::{ApiRequest, PathParam};
use crate::response::{ApiError, Exit};
use crate::state::Services;
use crate::translate;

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
    let parse = || Ok(Action::Ack(request.json_or_default::<AckRequest>()?.check()?));
    settle_one(&services, &request, lease, parse, translate::settled).await
}

/// `POST /v1/leases/{lease}/nack`.
pub(super) async fn nack(
    PathParam(lease): PathParam<LeaseId>,
    services: Services,
    request: ApiRequest,
) -> Result<Response, Exit> {
    let parse = || Ok(Action::Nack(request.json_or_default::<NackRequest>()?.check()?));
    settle_one(&services, &request, lease, parse, translate::settled).await
}

/// `POST /v1/leases/{lease}/extend`.
pub(super) async fn extend(
    PathParam(lease): PathParam<LeaseId>,
    services: Services,
    request: ApiRequest,
) -> Result<Response, Exit> {
    let parse = || Ok(Action::Extend(request.json_or_default::<ExtendRequest>()?.check()?));
    let render =
        |accepted: &Accepted| translate::extended(accepted, services.replica.time_offset());
    settle_one(&services, &request, lease, parse, render).await
}

/// `POST /v1/leases/{lease}/release`.
pub(super) async fn release(
    PathParam(lease): PathParam<LeaseId>,
    services: Services,
    request: ApiRequest,
) -> Result<Response, Exit> {
    let parse = || Ok(Action::Release(request.json_or_default::<ReleaseRequest>()?.check()?));
    settle_one(&services, &request, lease, parse, translate::settled).await
}

/// `POST /v1/leases/settle`: settles several leases. Returns an outcome for each, in the same
/// order.
pub(super) async fn settle(services: Services, request: ApiRequest) -> Result<Response, Exit> {
    let build = || {
        let items = request.json::<SettleRequest>()?.check()?;
        let leases: Vec<LeaseId> = items.iter().map(|item| item.lease).collect();
        let holders = LeaseHolders::find(&services, leases.iter().copied());
        let items = items.into_iter().map(translate::settlement).collect();
        Ok((Settle { items }, (leases, holders)))
    };
    let (applied, settled, (leases, holders)) = propose_with(&services, &request, build).await?;
    holders.record_accepted(&services, &settled.items);
    let offset = services.replica.time_offset();
    let settled = translate::settled_items(leases.into_iter(), settled.items, offset);
    Ok(applied.json(StatusCode::OK, &SettleResponse { settled }))
}

async fn settle_one<T: Serialize>(
    services: &Services,
    request: &ApiRequest,
    lease: LeaseId,
    parse: impl Fn() -> Result<Action, ApiError>,
    render: impl Fn(&Accepted) -> T,
) -> Result<Response, Exit> {
    let build = || {
        let settlement = Settlement { lease, action: parse()? };
        let holders = LeaseHolders::find(services, [lease].into_iter());
        Ok((Settle { items: vec![translate::settlement(settlement)] }, holders))
    };
    let (applied, mut settled, holders) = propose_with(services, request, build).await?;
    holders.record_accepted(services, &settled.items);
    let item = settled.items.pop().expect("each settlement has an outcome");
    match translate::outcome(lease, item) {
        Ok(accepted) => Ok(applied.json(StatusCode::OK, &render(&accepted))),
        Err(rejection) => Err(ApiError::rejected(&rejection, applied.index).into()),
    }
}
