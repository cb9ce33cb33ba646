//! Combined writes. Each write goes through the handler of its own route, so it has the same checks,
//! permissions and idempotency as a separate request.

use std::io::Write;

use axum::body::to_bytes;
use axum::response::{IntoResponse, Response};
use ferry_api::routes::{self, Route};
use ferry_api::{CombinedWrite, WritesRequest};
use ferry_types::limits::{ENTRY_BYTES_MAX, WRITES_PER_REQUEST_MAX};
use futures::future::{BoxFuture, FutureExt, err, join_all};
use hyper::StatusCode;
use tokio::time::timeout;

use super::{leases, tasks};
use crate::operations::{LeaderRouter, RequestKind};
use crate::request::{ApiRequest, PathParam};
use crate::response::{self, ApiError, Exit};
use crate::shares::Share;
use crate::state::Services;

/// Size of the shortest valid write in a request.
const WRITE_BYTES_MIN: usize = 50;

/// `POST /v1/writes`: executes independent writes, and responds when all of them have a final
/// result. If the leader changes, all writes are repeated with their keys (G5, G9).
pub(super) async fn post(services: Services, request: ApiRequest) -> Result<Response, Exit> {
    request.reject_key("set `idempotency_key` in each write")?;
    let _share = reserve(&services, &request).await?;
    let mut router = LeaderRouter::new(&services, &request, RequestKind::Write);
    loop {
        router.route().await?;
        let writes = request.json_with_bodies::<WritesRequest>()?.check()?;
        let responses = execute(&services, &request, writes).await;
        // A write is rejected for lack of space or of a permission even if an earlier attempt is in
        // the log, or on its way there (G12).
        let is_retry = request.forwarded.as_ref().is_some_and(|forwarded| forwarded.is_retry);
        let is_inconclusive = |response: &Response| {
            let status = response.status();
            status == StatusCode::INSUFFICIENT_STORAGE || request.caller.may_be_denied(status)
        };
        if (is_retry || router.may_have_written()) && responses.iter().any(is_inconclusive) {
            return Err(ApiError::outcome_unknown().into());
        }
        if responses.iter().all(is_final) {
            let index = responses.iter().filter_map(response::index).max();
            let index = index.unwrap_or_else(|| services.replica.applied_index());
            return Ok(response::json_text(StatusCode::OK, index, results(responses).await));
        }
        if responses.iter().any(|response| response.status() != StatusCode::SERVICE_UNAVAILABLE) {
            router.mark_written();
        }
        router.pause().await;
    }
}

/// Waits until the client may start as many writes as the request can contain. Otherwise, a few
/// requests could fill the leader's queue of proposals.
async fn reserve(services: &Services, request: &ApiRequest) -> Result<Option<Share>, ApiError> {
    let Some(client) = &request.client else { return Ok(None) };
    let writes = (request.body.len() / WRITE_BYTES_MIN).min(WRITES_PER_REQUEST_MAX);
    let share = timeout(request.remaining(), services.combined_writes.take(client, writes)).await;
    share.map(Some).map_err(|_| ApiError::share_used("requests with combined writes"))
}

/// Executes writes in groups of the size of a log entry, so that parsing them does not delay other
/// requests for long.
async fn execute(
    services: &Services,
    request: &ApiRequest,
    writes: Vec<CombinedWrite>,
) -> Vec<Response> {
    let mut responses = Vec::with_capacity(writes.len());
    let (count, mut writes) = (writes.len(), writes.into_iter());
    while writes.len() > 0 {
        let (mut group, mut bytes) = (Vec::new(), 0);
        while bytes < ENTRY_BYTES_MAX
            && let Some(write) = writes.next()
        {
            bytes += write.body.as_ref().map_or(0, |body| body.get().len());
            let started = start(services.clone(), request, write, count);
            group.push(started.unwrap_or_else(|error| err(error.into()).boxed()));
        }
        responses.extend(join_all(group).await.into_iter().map(IntoResponse::into_response));
    }
    responses
}

/// Calls the handler of a write.
fn start(
    services: Services,
    combined: &ApiRequest,
    write: CombinedWrite,
    writes: usize,
) -> Result<BoxFuture<'static, Result<Response, Exit>>, ApiError> {
    let find = |route: &Route| Some((*route, route.parameter_in(&write.path)?.to_owned()));
    let Some((route, parameter)) = routes::COMBINABLE.iter().find_map(find) else {
        let paths = routes::COMBINABLE.map(|route| route.path).join(", ");
        return Err(ApiError::invalid("path", format!("must be one of {paths}")));
    };
    let request = combined.part(write, writes, route.access)?;
    let lease = || PathParam::parse(&parameter);
    Ok(match route {
        routes::ENQUEUE => tasks::enqueue(PathParam::parse(&parameter)?, services, request).boxed(),
        routes::ACK => leases::ack(lease()?, services, request).boxed(),
        routes::NACK => leases::nack(lease()?, services, request).boxed(),
        routes::EXTEND => leases::extend(lease()?, services, request).boxed(),
        routes::RELEASE => leases::release(lease()?, services, request).boxed(),
        routes::SETTLE => leases::settle(services, request).boxed(),
        _ => unreachable!("{route} is combinable, but has no handler here"),
    })
}

/// Returns false if the write has to be repeated, because there is no leader or its outcome is
/// unknown.
fn is_final(response: &Response) -> bool {
    !matches!(response.status(), StatusCode::SERVICE_UNAVAILABLE | StatusCode::GATEWAY_TIMEOUT)
}

/// Writes a [`ferry_api::WritesResponse`] without parsing the bodies again.
async fn results(responses: Vec<Response>) -> Vec<u8> {
    let mut text = Vec::with_capacity(responses.len() * response::BODY_BYTES_USUAL);
    text.extend_from_slice(br#"{"results":["#);
    for (number, response) in responses.into_iter().enumerate() {
        let (comma, status) = (if number == 0 { "" } else { "," }, response.status().as_u16());
        let is_replayed = response.headers().contains_key(response::REPLAYED);
        let replayed = if is_replayed { r#""replayed":true,"# } else { "" };
        write!(text, r#"{comma}{{"status":{status},{replayed}"body":"#).expect("a vector grows");
        let body = to_bytes(response.into_body(), usize::MAX).await;
        text.extend_from_slice(&body.expect("the body is in memory"));
        text.push(b'}');
    }
    text.extend_from_slice(b"]}");
    text
}
