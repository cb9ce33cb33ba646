//! An endpoint for clients of Amazon SQS.
//!
//! It is a client of the HTTP API, and keeps no state: an SQS queue is a queue, and a message is a
//! task. Forwarding, failover and permissions therefore work as for every other client.
//!
//! 1. `signature` checks who has sent a request.
//! 2. `wire` reads the JSON and the query protocol into the same parameters, and writes the results.
//! 3. `actions` has a function for each action, which sends its requests through `native`.
//! 4. `message` and `queue_attributes` map messages to tasks, and attributes to settings.

mod actions;
mod error;
mod message;
mod native;
mod queue_attributes;
mod signature;
mod text;
mod wire;

use std::time::Duration;

use bytes::Bytes;
use ferry_api::QueueSettings;
use ferry_types::QueueName;
use futures::future::BoxFuture;
use http::request::Parts;
use http::{HeaderMap, Method, Request, Response, Uri};

pub use error::Error;
pub use signature::Signature;
use wire::{Call, Protocol};

/// The account that owns all queues.
const ACCOUNT: &str = "000000000000";
/// The region of requests that are not signed.
const DEFAULT_REGION: &str = "us-east-1";

/// The node on which the endpoint runs. It acts with the permissions of the caller.
pub trait Node: Sync {
    /// Sends a request to the HTTP API.
    fn call(&self, request: Request<Bytes>) -> BoxFuture<'_, Response<Bytes>>;
    /// Returns the settings of a queue from the state of this node, if the caller may know them.
    fn settings(&self, queue: &QueueName) -> Option<QueueSettings>;
    /// Waits for some time.
    fn pause(&self, time: Duration) -> BoxFuture<'_, ()>;
    /// Returns the name of the cluster.
    fn cluster(&self) -> &str;
}

/// Returns true if a request is meant for this endpoint.
pub fn is_sqs(method: &Method, uri: &Uri, headers: &HeaderMap) -> bool {
    let has_action = || uri.query().is_some_and(|query| query.split('&').any(is_action));
    match uri.path() {
        "/" => method == Method::POST || has_action() || headers.contains_key(wire::TARGET),
        path => wire::after_account(path).is_some(),
    }
}

fn is_action(parameter: &str) -> bool {
    parameter.starts_with("Action=")
}

/// Returns true if the head of a request shows that it sends, receives or deletes messages.
pub fn is_frequent(headers: &HeaderMap) -> bool {
    let target = headers.get(wire::TARGET).and_then(|target| target.to_str().ok());
    target.is_some_and(|target| target.trim_end_matches("Batch").ends_with("Message"))
}

/// Executes a request. `origin` is the address under which the client knows the node.
pub async fn respond(
    request: &Parts,
    body: &[u8],
    origin: &str,
    signature: Option<&Signature>,
    node: &dyn Node,
) -> Response<Bytes> {
    let protocol = Protocol::of(&request.headers);
    let Call { action, params, path_queue } = match Call::read(request, body) {
        Ok(call) => call,
        Err(error) => return protocol.failure(&error),
    };
    let region = signature.map_or(DEFAULT_REGION, Signature::region);
    let context = actions::Context { node: native::Native(node), origin, region, path_queue };
    match actions::run(&action, params, &context).await {
        Ok(result) => protocol.success(&action, result),
        Err(error) => protocol.failure(&error),
    }
}

/// Returns the response to a request that the node has refused, in the protocol of that request.
pub fn refuse(headers: &HeaderMap, error: &Error) -> Response<Bytes> {
    Protocol::of(headers).failure(error)
}
