//! Sends requests to the leader over its port for nodes. `operations` decides if they are repeated.

mod connector;
pub(crate) mod frames;
mod keys;
mod shared;

use std::time::Duration;

use axum::body::{self, Body, HttpBody};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use ferry_api::{Code, Problem, headers as names, routes};
use ferry_replica::Replica;
use ferry_types::{IdempotencyKey, NodeId};
use futures::StreamExt;
use futures::future::ready;
use hyper::header::{
    ACCEPT, ALLOW, AUTHORIZATION, CONNECTION, CONTENT_ENCODING, CONTENT_TYPE, LOCATION,
    RETRY_AFTER, UPGRADE, WWW_AUTHENTICATE,
};
use hyper::header::{HeaderName, HeaderValue};
use hyper::upgrade::Upgraded;
use hyper::{HeaderMap, Method, Request, StatusCode};
use hyper_util::client::legacy::Client;
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use tokio::time::{Instant, timeout};

use self::connector::Connector;
use self::frames::Frame;
use self::keys::Keys;
use self::shared::SharedConnection;
use crate::memory::{SMALL_BYTES_MAX, reserve_response};
use crate::request::ApiRequest;
use crate::response;

/// Request headers that the leader needs.
const REQUEST_HEADERS: [HeaderName; 10] = [
    ACCEPT,
    AUTHORIZATION,
    CONTENT_TYPE,
    CONTENT_ENCODING,
    HeaderName::from_static(names::IDEMPOTENCY_KEY),
    HeaderName::from_static(names::FERRY_LEASE),
    HeaderName::from_static(names::FERRY_RETRIES),
    HeaderName::from_static(names::FERRY_SEALING),
    HeaderName::from_static(names::PREFER),
    HeaderName::from_static(names::TRACEPARENT),
];
/// Response headers that the client needs.
const RESPONSE_HEADERS: [HeaderName; 10] = [
    CONTENT_TYPE,
    ALLOW,
    LOCATION,
    RETRY_AFTER,
    WWW_AUTHENTICATE,
    response::INDEX,
    response::NODE,
    response::PREFERENCE_APPLIED,
    response::REPLAYED,
    response::STALE_MS,
];
/// Additional time for the network, so that the leader's own timeout ends first.
const NETWORK_TIME: Duration = Duration::from_millis(250);
/// Time after which an unused connection is closed.
const IDLE_TIMEOUT: Duration = Duration::from_secs(60);
/// Larger writes use their own connections, so that they delay no others.
const SHARED_BYTES_MAX: usize = 16 << 10;

pub(crate) struct Forwarder {
    client: Client<Connector, Body>,
    shared: SharedConnection,
    keys: Keys,
}

/// A request, and the values of the headers that are added for the leader.
pub(crate) struct ForwardRequest<'a> {
    pub(crate) request: &'a ApiRequest,
    pub(crate) leader: NodeId,
    /// Time limit at the leader, excluding `wait`.
    pub(crate) timeout: Duration,
    /// Time that a dequeue may still wait for tasks.
    pub(crate) wait: Option<Duration>,
    /// Idempotency key, if a node generated it. A client's key is in the headers of `request`.
    pub(crate) key: Option<&'a str>,
    /// True if this node has forwarded the request before.
    pub(crate) is_retry: bool,
    /// This node.
    pub(crate) node: NodeId,
    /// Name of the API key of the client. Empty if the client has all permissions without a key.
    pub(crate) caller: &'a str,
}

/// A response from the leader that can be returned to the client.
pub(crate) struct ForwardedResponse {
    pub(crate) response: Response,
    /// True if the leader rejected the request without checking the log, so the response says
    /// nothing about earlier attempts.
    pub(crate) is_rejected_before_log: bool,
}

/// The reason why the leader has not sent a final response.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum ForwardError {
    NotWritten,
    /// The leader may have executed the request.
    OutcomeUnknown,
}

impl Forwarder {
    pub(crate) fn new(replica: Replica) -> Self {
        let client = Client::builder(TokioExecutor::new())
            .pool_timer(TokioTimer::new())
            .pool_idle_timeout(IDLE_TIMEOUT)
            .http1_max_buf_size(SMALL_BYTES_MAX)
            .build(Connector(replica));
        Self { client, shared: SharedConnection::default(), keys: Keys::default() }
    }

    pub(crate) fn generate_key(&self) -> IdempotencyKey {
        self.keys.fresh()
    }

    pub(crate) fn generate_numbered_key(&self) -> IdempotencyKey {
        self.keys.numbered()
    }

    /// Returns a key for a write that is about to be forwarded.
    pub(crate) fn generate_key_for(&self, request: &ApiRequest) -> IdempotencyKey {
        if is_combinable(request) { self.keys.numbered() } else { self.keys.fresh() }
    }

    /// Sends the request once. The leader may continue to process it after the future is dropped.
    pub(crate) async fn send(
        &self,
        forward: &ForwardRequest<'_>,
    ) -> Result<ForwardedResponse, ForwardError> {
        let ForwardRequest { request, leader, .. } = *forward;
        let shared = is_combinable(request)
            .then(|| self.shared.get(leader, || upgrade(self.client.clone(), leader)));
        let exchange = async {
            let Some(shared) = shared.flatten() else {
                return Box::pin(async {
                    read_response(self.request(forward).await?, forward).await
                })
                .await;
            };
            let frame = shared.send(path(request), &request_headers(forward), &request.body).await;
            let Frame { head, headers, body, .. } = frame.ok_or(ForwardError::OutcomeUnknown)?;
            let status = StatusCode::from_bytes(&head).map_err(|_| ForwardError::OutcomeUnknown)?;
            check_response(status, response_headers(&headers), body, forward)
        };
        let result = timeout(time_limit(forward), exchange).await;
        result.unwrap_or(Err(ForwardError::OutcomeUnknown))
    }

    /// Requests a stream and passes it on until the stream ends or `end` completes.
    pub(crate) async fn open_stream(
        &self,
        forward: &ForwardRequest<'_>,
        end: impl Future<Output = ()> + Send + 'static,
    ) -> Result<ForwardedResponse, ForwardError> {
        let sent = timeout(time_limit(forward), self.request(forward)).await;
        let stream = sent.map_err(|_elapsed| ForwardError::OutcomeUnknown)??;
        if !stream.status().is_success() {
            return read_response(stream, forward).await;
        }
        let (status, headers) = (stream.status(), response_headers(stream.headers()));
        // If the connection breaks, the stream ends normally, as it does when the leader changes.
        let chunks = stream.into_body().into_data_stream().take_until(Box::pin(end));
        let body = Body::from_stream(chunks.take_while(|chunk| ready(chunk.is_ok())));
        let response = response::mark_stream((status, headers, body).into_response());
        Ok(ForwardedResponse { response, is_rejected_before_log: false })
    }

    async fn request(&self, forward: &ForwardRequest<'_>) -> Result<Response, ForwardError> {
        let ApiRequest { method, body, .. } = forward.request;
        let path = path(forward.request);
        let mut request = Request::new(Body::from(body.clone()));
        *request.method_mut() = method.clone();
        *request.uri_mut() = format!("http://{}{path}", forward.leader)
            .parse()
            .expect("the path comes from a valid URI");
        *request.headers_mut() = request_headers(forward);
        match self.client.request(request).await {
            Ok(response) => Ok(response.map(Body::new)),
            Err(error) if error.is_connect() => Err(ForwardError::NotWritten),
            Err(_) => Err(ForwardError::OutcomeUnknown),
        }
    }
}

/// Returns true for a small enqueue or settlement.
fn is_combinable(request: &ApiRequest) -> bool {
    request.method == Method::POST
        && request.body.len() <= SHARED_BYTES_MAX
        && routes::COMBINABLE.iter().any(|route| route.parameter_in(request.uri.path()).is_some())
}

/// Opens a connection for [`frames`].
async fn upgrade(client: Client<Connector, Body>, leader: NodeId) -> Option<TokioIo<Upgraded>> {
    let request = Request::get(format!("http://{leader}{}", routes::LIVEZ.path))
        .header(CONNECTION, "upgrade")
        .header(UPGRADE, frames::PROTOCOL);
    let response = client.request(request.body(Body::empty()).ok()?).await.ok()?;
    hyper::upgrade::on(response).await.ok().map(TokioIo::new)
}

fn path(request: &ApiRequest) -> &str {
    request.uri.path_and_query().map_or("/", |path| path.as_str())
}

fn request_headers(forward: &ForwardRequest<'_>) -> HeaderMap {
    let mut headers = HeaderMap::new();
    for name in REQUEST_HEADERS {
        if let Some(value) = forward.request.headers.get(&name) {
            headers.insert(name, value.clone());
        }
    }
    let millis = |duration: Duration| u64::try_from(duration.as_millis()).unwrap_or(u64::MAX);
    headers.insert(names::FERRY_TIMEOUT_MS, millis(forward.timeout).max(1).into());
    if let Some(wait) = forward.wait {
        headers.insert(names::FERRY_FORWARD_WAIT_MS, millis(wait).into());
    }
    if let Some(key) = forward.key.and_then(|key| HeaderValue::from_str(key).ok()) {
        headers.insert(names::FERRY_FORWARD_KEY, key);
    }
    if forward.is_retry {
        headers.insert(names::FERRY_FORWARD_REPEAT, HeaderValue::from_static("true"));
    }
    headers.insert(names::FERRY_FORWARD_NODE, forward.node.get().into());
    let address = forward.request.address.map(|address| address.to_string());
    if let Some(address) = address.and_then(|address| HeaderValue::try_from(address).ok()) {
        headers.insert(names::FERRY_FORWARD_ADDRESS, address);
    }
    if !forward.caller.is_empty() {
        let caller = forward.caller;
        let caller = HeaderValue::from_str(caller).expect("names of API keys are valid headers");
        headers.insert(names::FERRY_CALLER, caller);
    }
    headers
}

fn time_limit(forward: &ForwardRequest<'_>) -> Duration {
    forward.timeout + forward.wait.unwrap_or_default() + NETWORK_TIME
}

fn response_headers(all: &HeaderMap) -> HeaderMap {
    let mut headers = HeaderMap::new();
    for name in RESPONSE_HEADERS {
        if let Some(value) = all.get(&name) {
            headers.insert(name, value.clone());
        }
    }
    headers
}

async fn read_response(
    response: Response,
    forward: &ForwardRequest<'_>,
) -> Result<ForwardedResponse, ForwardError> {
    let (status, headers) = (response.status(), response_headers(response.headers()));
    // Its chunks are copied into one.
    let (bytes, client) =
        (2 * response.body().size_hint().lower(), forward.request.client.as_ref());
    let reserved = reserve_response(client, bytes, Instant::now() + time_limit(forward)).await;
    reserved.map_err(|_| ForwardError::OutcomeUnknown)?;
    let body = body::to_bytes(response.into_body(), usize::MAX).await;
    check_response(status, headers, body.map_err(|_| ForwardError::OutcomeUnknown)?, forward)
}

fn check_response(
    status: StatusCode,
    headers: HeaderMap,
    body: Bytes,
    forward: &ForwardRequest<'_>,
) -> Result<ForwardedResponse, ForwardError> {
    match status {
        StatusCode::SERVICE_UNAVAILABLE if !is_final(&body) => Err(ForwardError::NotWritten),
        StatusCode::GATEWAY_TIMEOUT => Err(ForwardError::OutcomeUnknown),
        _ => {
            let is_rejected_before_log = is_rejected_before_log(status, &body)
                || forward.request.caller.may_be_denied(status);
            let mut response = Response::new(Body::from(body));
            (*response.status_mut(), *response.headers_mut()) = (status, headers);
            Ok(ForwardedResponse { response, is_rejected_before_log })
        }
    }
}

/// Returns true if a 503 response from the leader is meant for the client.
fn is_final(body: &[u8]) -> bool {
    matches!(error_code(body), Some(Code::IndexNotReached))
}

fn is_rejected_before_log(status: StatusCode, body: &[u8]) -> bool {
    match status {
        StatusCode::INSUFFICIENT_STORAGE => true,
        StatusCode::TOO_MANY_REQUESTS => {
            matches!(error_code(body), Some(Code::TooManyWaiters | Code::TooManyRequests))
        }
        _ => false,
    }
}

fn error_code(body: &[u8]) -> Option<Code> {
    serde_json::from_slice::<Problem>(body).ok().map(|problem| problem.code)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rejections_before_the_log_are_recognized() {
        let body = |code| {
            serde_json::to_vec(&Problem::new(code, "d")).expect("a problem can be written as JSON")
        };
        for (status, code, expected) in [
            (StatusCode::INSUFFICIENT_STORAGE, Code::DiskFull, true),
            (StatusCode::TOO_MANY_REQUESTS, Code::TooManyWaiters, true),
            (StatusCode::TOO_MANY_REQUESTS, Code::QueueFull, false),
            (StatusCode::CONFLICT, Code::LeaseLost, false),
        ] {
            assert_eq!(is_rejected_before_log(status, &body(code)), expected, "{code}");
        }
    }
}
