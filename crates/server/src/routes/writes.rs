//! Combined writes. Each has the same checks, permissions and idempotency as a separate request.

mod write;

use axum::response::Response;
use ferry_api::{CombinedWrite, WritesRequest, routes};
use ferry_core::Reply;
use ferry_types::limits::{ENTRY_BYTES_MAX, WRITES_PER_REQUEST_MAX};
use ferry_types::{IdempotencyKey, LogIndex};
use hyper::StatusCode;
use tokio::time::timeout;

pub(super) use self::write::Write;
use self::write::{Pending, append, write_existing};
use super::tasks::checked_traceparent;
use crate::observability::metrics::WriteStatuses;
use crate::operations::{
    Applied, CombinedProposals, LeaderRouter, RequestKind, check_load, with_errors,
};
use crate::request::negotiation::Detail;
use crate::request::{ApiRequest, Query, Stored};
use crate::response::{self, ApiError, Exit};
use crate::shares::Share;
use crate::state::Services;
use crate::translate;

/// Size of the shortest valid write in a request.
const WRITE_BYTES_MIN: usize = 50;
/// Size of the result of an enqueue without a payload.
const RESULT_BYTES_USUAL: usize = 256;

/// `POST /v1/writes`: executes independent writes, and responds when all of them have a final
/// result. If the leader changes, all writes are repeated with their keys (G5, G9).
pub(super) async fn post(services: Services, request: ApiRequest) -> Result<Response, Exit> {
    request.reject_key("set `idempotency_key` in each write")?;
    let _share = reserve(&services, &request).await?;
    let mut router = LeaderRouter::new(&services, &request, RequestKind::Write);
    loop {
        router.route().await?;
        let writes = request.json_with_bodies::<WritesRequest>()?.check()?;
        if writes.iter().all(|write| split(write).0.ends_with("/tasks")) {
            check_load(&services, router.remaining()).map_err(|error| router.final_error(error))?;
        }
        let results = execute(&services, &request, writes).await;
        // A write is rejected for lack of space or of a permission even if an earlier attempt is in
        // the log, or on its way there (G12).
        let is_retry = request.forwarded.as_ref().is_some_and(|forwarded| forwarded.is_retry);
        let is_inconclusive = |status: &StatusCode| {
            *status == StatusCode::INSUFFICIENT_STORAGE || request.caller.may_be_denied(*status)
        };
        let statuses = &results.statuses;
        if (is_retry || router.may_have_written()) && statuses.iter().any(is_inconclusive) {
            return Err(ApiError::outcome_unknown().into());
        }
        if statuses.iter().all(is_final) {
            return Ok(results.into_response(&services));
        }
        if statuses.iter().any(|status| *status != StatusCode::SERVICE_UNAVAILABLE) {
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
async fn execute(services: &Services, request: &ApiRequest, writes: Vec<CombinedWrite>) -> Results {
    let detail = Detail::preferred_in(&request.headers);
    let mut results = Results::new(writes.len(), detail);
    let (mut proposals, mut writes) =
        (CombinedProposals::new(services, request, writes.len()), writes.iter());
    while writes.len() > 0 {
        let (mut pending, mut bytes) = (Vec::new(), 0);
        while bytes < ENTRY_BYTES_MAX
            && let Some(write) = writes.next()
        {
            bytes += body(write).len();
            pending.push(prepare(services, &mut proposals, write, detail).await);
        }
        let mut replies = proposals.propose().await.into_iter();
        for pending in pending {
            let next = || replies.next().expect("each proposal has a result");
            let reply =
                |(pending, stored): (_, Option<_>)| Ok((pending, stored.map_or_else(next, Ok)?));
            let (mut result, mut existing) = (pending.and_then(reply), None);
            if let Ok((pending, (applied, reply))) = &mut result
                && let Some((view, payload)) = pending.take_existing(reply)
            {
                match Box::pin(with_errors(services, request, applied.index, view)).await {
                    Ok(view) => existing = Some(Box::new((view, payload))),
                    Err(_) => result = Err(ApiError::outcome_unknown()),
                }
            }
            results.add(services, result, existing);
        }
    }
    results
}

/// Returns the path and the query.
fn split(write: &CombinedWrite) -> (&str, &str) {
    write.path.split_once('?').unwrap_or((&write.path, ""))
}

fn body(write: &CombinedWrite) -> &[u8] {
    write.body.as_ref().map_or(&[], |body| body.get().as_bytes())
}

async fn prepare(
    services: &Services,
    proposals: &mut CombinedProposals<'_>,
    combined: &CombinedWrite,
    detail: Detail,
) -> Result<(Pending, Option<(Applied, Reply)>), ApiError> {
    let (path, query) = split(combined);
    let (write, route) = Write::find(path).unwrap_or_else(|| {
        let paths = routes::COMBINABLE.map(|route| route.path).join(", ");
        Err(ApiError::invalid("path", format!("must be one of {paths}")))
    })?;
    let key = combined.idempotency_key.parse::<IdempotencyKey>();
    let key = key.map_err(|invalid| ApiError::invalid_name("idempotency_key", &invalid))?;
    let traceparent = combined.traceparent.as_deref().and_then(checked_traceparent);
    let query = Query::parse(query)?;
    query.allow(if route == routes::ENQUEUE { &Stored::PARAMETERS } else { &[] })?;
    let (stored, body) = (Stored::parse(&query, Some(&key))?, body(combined));
    let (command, pending) = write.build(services, body, traceparent, stored.as_ref(), detail)?;
    let reply = proposals.prepare(command, route.access, &key, path, body, stored.as_ref());
    Ok((pending, reply.await?))
}

/// Returns false if the write has to be repeated, because there is no leader or its outcome is
/// unknown.
fn is_final(status: &StatusCode) -> bool {
    !matches!(*status, StatusCode::SERVICE_UNAVAILABLE | StatusCode::GATEWAY_TIMEOUT)
}

/// The owner of a unique key, with its payload if the enqueue has replaced that.
type Existing = (ferry_core::TaskView, Option<bytes::Bytes>);

/// A [`ferry_api::WritesResponse`] that is written as its results arrive.
struct Results {
    text: Vec<u8>,
    statuses: Vec<StatusCode>,
    /// The highest index that a result reflects.
    index: Option<LogIndex>,
    detail: Detail,
}

impl Results {
    fn new(writes: usize, detail: Detail) -> Self {
        let mut text = Vec::with_capacity(writes * RESULT_BYTES_USUAL);
        text.extend_from_slice(br#"{"results":["#);

        Self { text, statuses: Vec::with_capacity(writes), index: None, detail }
    }

    fn add(
        &mut self,
        services: &Services,
        result: Result<(Pending, (Applied, Reply)), ApiError>,
        existing: Option<Box<Existing>>,
    ) {
        if !self.statuses.is_empty() {
            self.text.push(b',');
        }
        // The status comes first, but is known last.
        self.text.extend_from_slice(br#"{"status":000,"#);
        let status_at = self.text.len() - "000,".len();
        if result.as_ref().is_ok_and(|(_, (applied, _))| applied.is_replayed) {
            self.text.extend_from_slice(br#""replayed":true,"#);
        }
        self.text.extend_from_slice(br#""body":"#);
        let written = result.and_then(|(pending, (applied, reply))| {
            self.index = self.index.max(Some(applied.index));
            let Some((view, payload)) = existing.map(|existing| *existing) else {
                return pending.write(services, reply, applied.index, &mut self.text);
            };
            let task =
                translate::task_document(view, payload, None, services.replica.time_offset());
            Ok(write_existing(task, self.detail, &mut self.text))
        });
        let status = written.unwrap_or_else(|error| {
            self.index = self.index.max(error.index());
            append(&mut self.text, error.problem());
            error.status()
        });
        self.text[status_at..][..3].copy_from_slice(status.as_str().as_bytes());
        self.text.push(b'}');
        self.statuses.push(status);
    }

    fn into_response(mut self, services: &Services) -> Response {
        self.text.extend_from_slice(b"]}");
        let index = self.index.unwrap_or_else(|| services.replica.applied_index());
        let mut response = response::json_text(StatusCode::OK, index, self.text);
        response.extensions_mut().insert(WriteStatuses(self.statuses));
        response::mark_preference(response, self.detail.preference())
    }
}
