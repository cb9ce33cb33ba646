//! Sends requests to the leader over pooled connections. `operations` decides if they are repeated.

mod connector;

use std::time::Duration;

use axum::body::{self, Body};
use axum::response::{IntoResponse, Response};
use ferry_api::{Code, Keys, Problem, headers as names};
use ferry_replica::Replica;
use ferry_types::{IdempotencyKey, NodeId};
use futures::StreamExt;
use futures::future::ready;
use hyper::header::{
    ACCEPT, ALLOW, AUTHORIZATION, CONTENT_ENCODING, CONTENT_TYPE, LOCATION, RETRY_AFTER,
    WWW_AUTHENTICATE,
};
use hyper::header::{HeaderName, HeaderValue};
use hyper::{HeaderMap, Request, StatusCode};
use hyper_util::client::legacy::Client;
use hyper_util::rt::{TokioExecutor, TokioTimer};
use tokio::time::timeout;

use self::connector::Connector;
use crate::request::ApiRequest;
use crate::response;

/// Request headers that the leader needs.
const REQUEST_HEADERS: [HeaderName; 7] = [
    ACCEPT,
    AUTHORIZATION,
    CONTENT_TYPE,
    CONTENT_ENCODING,
    HeaderName::from_static(names::IDEMPOTENCY_KEY),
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

pub(crate) struct Forwarder {
    client: Client<Connector, Body>,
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
    /// True if the client is one of the `legacy_clients`.
    pub(crate) is_legacy: bool,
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
            .build(Connector(replica));
        Self { client, keys: Keys::default() }
    }

    pub(crate) fn generate_key(&self) -> IdempotencyKey {
        self.keys.fresh()
    }

    pub(crate) fn generate_numbered_key(&self) -> IdempotencyKey {
        self.keys.numbered()
    }

    /// Sends the request once. The leader may continue to process it after the future is dropped.
    pub(crate) async fn send(
        &self,
        forward: &ForwardRequest<'_>,
    ) -> Result<ForwardedResponse, ForwardError> {
        let exchange = async { read_response(self.request(forward).await?, forward).await };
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
        let (status, headers) = (stream.status(), response_headers(&stream));
        // If the connection breaks, the stream ends normally, as it does when the leader changes.
        let chunks = stream.into_body().into_data_stream().take_until(Box::pin(end));
        let body = Body::from_stream(chunks.take_while(|chunk| ready(chunk.is_ok())));
        let response = response::mark_stream((status, headers, body).into_response());
        Ok(ForwardedResponse { response, is_rejected_before_log: false })
    }

    async fn request(&self, forward: &ForwardRequest<'_>) -> Result<Response, ForwardError> {
        let ApiRequest { method, uri, body, .. } = forward.request;
        let path = uri.path_and_query().map_or("/", |path| path.as_str());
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
    if forward.is_legacy {
        headers.insert(names::FERRY_FORWARD_LEGACY, HeaderValue::from_static("true"));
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

fn response_headers(response: &Response) -> HeaderMap {
    let mut headers = HeaderMap::new();
    for name in RESPONSE_HEADERS {
        if let Some(value) = response.headers().get(&name) {
            headers.insert(name, value.clone());
        }
    }
    headers
}

async fn read_response(
    response: Response,
    forward: &ForwardRequest<'_>,
) -> Result<ForwardedResponse, ForwardError> {
    let (status, headers) = (response.status(), response_headers(&response));
    let body = body::to_bytes(response.into_body(), usize::MAX).await;
    let body = body.map_err(|_| ForwardError::OutcomeUnknown)?;
    match status {
        StatusCode::SERVICE_UNAVAILABLE if !is_final(&body) => Err(ForwardError::NotWritten),
        StatusCode::GATEWAY_TIMEOUT => Err(ForwardError::OutcomeUnknown),
        _ => {
            let is_rejected_before_log = is_rejected_before_log(status, &body)
                || forward.request.caller.may_be_denied(status);
            let response = (status, headers, body).into_response();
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
