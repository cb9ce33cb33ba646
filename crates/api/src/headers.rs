//! The names of HTTP headers, in lower case as HTTP libraries expect them.

/// The log index of the state that a response reflects.
pub const FERRY_INDEX: &str = "ferry-index";
/// The format level of the cluster, which decides the features that it has.
pub const FERRY_FORMAT_LEVEL: &str = "ferry-format-level";
/// The id of the node that processed a request.
pub const FERRY_NODE: &str = "ferry-node";
/// The time limit of a request, in milliseconds.
pub const FERRY_TIMEOUT_MS: &str = "ferry-timeout-ms";
/// The number of earlier attempts of a dequeue, which then lease no more tasks.
pub const FERRY_RETRIES: &str = "ferry-retries";
/// The lease of the running task that makes a request.
pub const FERRY_LEASE: &str = "ferry-lease";
/// Present if a worker can open sealed values.
pub const FERRY_SEALING: &str = "ferry-sealing";
/// `true` if the response repeats the response to an earlier request with the same idempotency key.
pub const FERRY_REPLAYED: &str = "ferry-replayed";
/// The maximum age of the state that a stale read returns, in milliseconds.
pub const FERRY_STALE_MS: &str = "ferry-stale-ms";
/// Between nodes: the API key whose permissions apply to a forwarded request. Absent if the client
/// has all permissions.
pub const FERRY_CALLER: &str = "ferry-caller";
/// Between nodes: the IP address of the client that sent a forwarded request.
pub const FERRY_FORWARD_ADDRESS: &str = "ferry-forward-address";
/// Between nodes: the id of the node that received a forwarded request from the client.
pub const FERRY_FORWARD_NODE: &str = "ferry-forward-node";
/// Between nodes: the key with which a forwarded request can be repeated.
pub const FERRY_FORWARD_KEY: &str = "ferry-forward-key";
/// Between nodes: the remaining time that a forwarded dequeue may wait, in milliseconds.
pub const FERRY_FORWARD_WAIT_MS: &str = "ferry-forward-wait-ms";
/// Between nodes: present if the request has been forwarded before, so it may already have taken
/// effect.
pub const FERRY_FORWARD_REPEAT: &str = "ferry-forward-repeat";
/// A key with which a write can be repeated safely.
pub const IDEMPOTENCY_KEY: &str = "idempotency-key";
/// The id of the last event received, to resume a stream.
pub const LAST_EVENT_ID: &str = "last-event-id";
/// Preferences of the client, for example `wait=SECONDS` (RFC 7240).
pub const PREFER: &str = "prefer";
/// The value of `Prefer` with which an enqueue does not return the payload.
pub const RETURN_MINIMAL: &str = "return=minimal";
/// The value of `Prefer` with which an enqueue returns only the id of its task.
pub const ID_ONLY: &str = "id-only";
/// The preferences that the server applied.
pub const PREFERENCE_APPLIED: &str = "preference-applied";
/// The W3C trace context, which is stored with an enqueued task.
pub const TRACEPARENT: &str = "traceparent";
