use std::time::Duration;

use axum::response::Response;
use ferry_core::{Machine, Rejection};
use ferry_types::LogIndex;
use hyper::StatusCode;
use hyper::header::HeaderValue;
use serde::Serialize;
use tokio::time::Instant;

use super::leader_router::{LeaderRouter, RequestKind};
use crate::access::{self, Grants};
use crate::request::{ApiRequest, Page};
use crate::response::{self, ApiError, Exit};
use crate::state::Services;

/// The age of the state that a read returns.
pub(crate) struct Freshness {
    /// Maximum age of a stale state; `None` if the read is linearizable.
    age_max: Option<Duration>,
}

impl Freshness {
    /// Returns a response with status 200 that reflects the state at `index`.
    pub(crate) fn json<T: Serialize>(&self, index: LogIndex, body: &T) -> Response {
        self.add_header(response::json(StatusCode::OK, index, body))
    }

    /// Adds `Ferry-Stale-Ms` to the response of a stale read.
    pub(crate) fn add_header(&self, mut response: Response) -> Response {
        if let Some(age) = self.age_max {
            let millis = u64::try_from(age.as_micros().div_ceil(1_000)).unwrap_or(u64::MAX);
            response.headers_mut().insert(response::STALE_MS, HeaderValue::from(millis));
        }
        response
    }
}

/// Responds with a part of the state, or forwards the request to the leader.
///
/// `select` runs while the state is locked, and must check the permissions of the caller. `render`
/// runs after it is unlocked.
pub(crate) async fn respond<V, T: Serialize>(
    services: &Services,
    request: &ApiRequest,
    select: impl FnOnce(&Machine, &Grants<'_>) -> Result<V, ApiError>,
    render: impl FnOnce(V) -> Result<T, Rejection>,
) -> Result<Response, Exit> {
    let freshness = prepare_read(services, request).await?;
    let (index, view) = access::view(services, request, |index, machine, grants| {
        Ok((index, select(machine, grants)?))
    })?;
    let document = render(view).map_err(|rejection| ApiError::rejected(&rejection, index))?;
    Ok(freshness.json(index, &document))
}

/// Responds with a page of named items.
///
/// `select` returns the items after a name that the caller may read, up to a maximum number. `render` gets the items of the
/// page and the token of the next page.
pub(crate) async fn respond_with_page<V, T: Serialize>(
    services: &Services,
    request: &ApiRequest,
    select: impl FnOnce(&Machine, &Grants<'_>, Option<&str>, usize) -> Vec<V>,
    name: impl Fn(&V) -> &str,
    render: impl FnOnce(Vec<V>, Option<String>) -> T,
) -> Result<Response, Exit> {
    let page = Page::parse(request)?;
    let select = |machine: &Machine, grants: &Grants<'_>| {
        Ok(select(machine, grants, page.after.as_deref(), page.limit + 1))
    };
    let render = |mut items: Vec<V>| {
        let next_page_token = page.truncate(&mut items, name);
        Ok(render(items, next_page_token))
    };
    respond(services, request, select, render).await
}

/// Waits until the state is as recent as the client requires (G7), or forwards the request to the
/// leader.
pub(crate) async fn prepare_read(
    services: &Services,
    request: &ApiRequest,
) -> Result<Freshness, Exit> {
    let replica = &services.replica;
    let Consistency { is_stale, min_index } = consistency(request)?;
    if is_stale {
        if let Some(index) = min_index {
            replica.applied(index, request.timeout).await?;
        }
        return Ok(Freshness { age_max: Some(replica.staleness()) });
    }
    let mut router = LeaderRouter::new(services, request, RequestKind::Read);
    loop {
        router.route().await?;
        match replica.linearize(router.remaining()).await {
            Ok(_) => break,
            Err(error) => router.retry_read(error).await?,
        }
    }
    if let Some(index) = min_index {
        replica.applied(index, router.remaining()).await?;
    }
    Ok(Freshness { age_max: None })
}

/// Waits until the state of this node is as recent as the client requires. Never forwards.
pub(crate) async fn prepare_local_read(
    services: &Services,
    request: &ApiRequest,
    deadline: Instant,
) -> Result<Freshness, ApiError> {
    let replica = &services.replica;
    let Consistency { is_stale, min_index } = consistency(request)?;
    let remaining = || deadline.saturating_duration_since(Instant::now());
    if !is_stale {
        replica.linearize(remaining()).await?;
    }
    if let Some(index) = min_index {
        replica.applied(index, remaining()).await?;
    }
    Ok(Freshness { age_max: is_stale.then(|| replica.staleness()) })
}

/// The query parameters `consistency` and `min_index`.
struct Consistency {
    is_stale: bool,
    min_index: Option<LogIndex>,
}

fn consistency(request: &ApiRequest) -> Result<Consistency, ApiError> {
    let min_index = request.query.parsed::<u64>("min_index", "a log index")?.map(LogIndex::new);
    let is_stale = match request.query.get("consistency") {
        None | Some("linearizable") => false,
        Some("stale") => true,
        Some(_) => {
            return Err(ApiError::invalid("consistency", "must be linearizable or stale"));
        }
    };
    Ok(Consistency { is_stale, min_index })
}
