//! Combined writes: several independent writes in one request.

use ferry_types::IdempotencyKey;
use ferry_types::limits::WRITES_PER_REQUEST_MAX;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use serde_with::skip_serializing_none;

use crate::InvalidField;

/// Writes that succeed or fail independently of each other, in any order.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct WritesRequest {
    /// The writes. Each has the same effect as a separate `POST` request.
    #[schemars(length(min = 1, max = WRITES_PER_REQUEST_MAX))]
    pub writes: Vec<CombinedWrite>,
}

/// A write that shares its request with other writes.
#[skip_serializing_none]
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct CombinedWrite {
    /// The path of the write: `/v1/queues/{queue}/tasks`, or a path that starts with `/v1/leases/`.
    /// The former can have the parameters `age_ms`, `after` and `unique_for_ms`.
    pub path: String,
    /// The idempotency key. With the same key, path and body, the write can be repeated alone or
    /// together with any other writes. The responses to keys such as `abc#0` and `abc#1` are stored
    /// as one, which is faster, if no earlier request has used their prefix.
    #[schemars(length(min = 1, max = IdempotencyKey::BYTES_MAX))]
    pub idempotency_key: String,
    /// The W3C trace context to store with enqueued tasks.
    #[serde(default)]
    pub traceparent: Option<String>,
    /// The request body for this path.
    #[serde(default)]
    pub body: Option<Box<RawValue>>,
}

/// The response to `POST /v1/writes`.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct WritesResponse {
    /// The result of each write, in the order of the request.
    pub results: Vec<WriteResult>,
}

/// The response to one of several combined writes.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct WriteResult {
    /// The HTTP status of the write.
    pub status: u16,
    /// True if this is the stored response to an earlier write with the same idempotency key.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub replayed: bool,
    /// The response body, or the problem if the write was rejected. A task that existed already is
    /// returned without its payload and result.
    pub body: Box<RawValue>,
}

impl WritesRequest {
    /// Checks the number of writes. Each write is checked when it is executed.
    ///
    /// # Errors
    /// There are no writes, or too many.
    pub fn check(self) -> Result<Vec<CombinedWrite>, InvalidField> {
        InvalidField::check_items("writes", self.writes.len(), WRITES_PER_REQUEST_MAX)?;
        Ok(self.writes)
    }
}
