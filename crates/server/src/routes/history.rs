//! Time series and figures, as this node has measured them. Never forwarded.

use axum::response::Response;
use ferry_api::{HistoryStep, Period};
use ferry_core::Rejection;
use ferry_core::rejection::QueueNotFound;
use ferry_types::{LogIndex, Permission, QueueName};
use hyper::StatusCode;

use crate::access;
use crate::request::{ApiRequest, NAME_GRAMMAR, PathParam};
use crate::response::{self, ApiError};
use crate::state::Services;

/// `GET /v1/history`.
pub(super) async fn of_cluster(
    services: Services,
    request: ApiRequest,
) -> Result<Response, ApiError> {
    let document = services.history.document(services.config.node, None, period(&request)?);
    Ok(response::json(StatusCode::OK, services.replica.applied_index(), &document))
}

/// `GET /v1/queues/{queue}/history`.
pub(super) async fn of_queue(
    PathParam(queue): PathParam<QueueName>,
    services: Services,
    request: ApiRequest,
) -> Result<Response, ApiError> {
    let period = period(&request)?;
    let (index, number) = readable_queue(&services, &request, &queue)?;
    let document = services.history.document(services.config.node, Some((queue, number)), period);
    Ok(response::json(StatusCode::OK, index, &document))
}

/// `GET /v1/types`.
pub(super) async fn types(services: Services, request: ApiRequest) -> Result<Response, ApiError> {
    let only: Option<QueueName> = request.query.parsed("queue", NAME_GRAMMAR)?;
    let period = period(&request)?;
    only.as_ref().map(|queue| readable_queue(&services, &request, queue)).transpose()?;
    let mut list = services.history.measure_types(&services.replica).list(period);
    let index = access::view(&services, &request, |index, machine, grants| {
        list.types.retain(|it| {
            only.as_ref().is_none_or(|only| *only == it.queue)
                && machine.has_queue(it.queue.as_str())
                && grants.allows(Permission::Read, it.queue.as_str())
        });
        Ok(index)
    })?;
    Ok(response::json(StatusCode::OK, index, &list))
}

/// `GET /v1/queues/{queue}/type-history`.
pub(super) async fn of_type(
    PathParam(queue): PathParam<QueueName>,
    services: Services,
    request: ApiRequest,
) -> Result<Response, ApiError> {
    let (period, is_other) = (period(&request)?, request.query.flag("other", false)?);
    let task_type = (!is_other).then(|| request.query.get("type").unwrap_or_default().to_owned());
    let (index, _) = readable_queue(&services, &request, &queue)?;
    let (node, offset) = (services.config.node, services.replica.time_offset());
    let key = (queue.into(), task_type);
    let document =
        services.history.measure_types(&services.replica).history(node, &key, period, offset);
    Ok(response::json(StatusCode::OK, index, &document))
}

fn period(request: &ApiRequest) -> Result<Period, ApiError> {
    let step: Option<HistoryStep> = request.query.parsed("step", "10s or 1m")?;
    let period = request.query.parsed("period", "1h, 1d or 30d")?;
    Ok(period.or(step.map(Period::from)).unwrap_or_default())
}

/// Returns the number of a queue.
fn readable_queue(
    services: &Services,
    request: &ApiRequest,
    queue: &QueueName,
) -> Result<(LogIndex, u32), ApiError> {
    access::view(services, request, |index, machine, grants| {
        grants.check(Permission::Read, queue.as_str())?;
        let missing = Rejection::QueueNotFound(QueueNotFound { queue: queue.as_str().into() });
        let number = machine.queue_number(queue.as_str());
        Ok((index, number.ok_or_else(|| ApiError::rejected(&missing, index))?))
    })
}
