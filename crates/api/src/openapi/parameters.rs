//! Parameters and headers. Each struct describes parameters that belong together; the server reads
//! them one by one, so the structs are never constructed.
#![expect(dead_code, reason = "only the schemas and field names of these types are used")]

use ferry_types::LogIndex;
use ferry_types::limits::{REQUEST_TIMEOUT, REQUEST_TIMEOUT_MAX};
use schemars::JsonSchema;
use serde::de::{self, DeserializeOwned, Visitor};
use serde::{Deserialize, Deserializer, forward_to_deserialize_any};
use serde_json::{Map, Value, json};

use super::schemas::Schemas;
use crate::problem::invalid_field::millis;

/// Query parameters that many operations share.
#[derive(JsonSchema)]
struct SharedQuery {
    /// `stale` reads the state of the node that answers, which may be outdated. The response header
    /// `Ferry-Stale-Ms` contains its maximum age.
    #[schemars(extend("default" = "linearizable"))]
    consistency: Option<Consistency>,
    /// Waits until the node has applied this log index, for example the `Ferry-Index` of a write.
    min_index: Option<LogIndex>,
    /// Forwards the request to the leader. With `false`, a follower redirects with 307.
    #[schemars(extend("default" = true))]
    forward: Option<bool>,
}

#[derive(JsonSchema)]
#[schemars(rename_all = "snake_case")]
enum Consistency {
    Linearizable,
    Stale,
}

/// Headers that many operations share.
#[derive(JsonSchema)]
struct SharedHeaders {
    /// The time limit of the request, in milliseconds.
    #[schemars(
        rename = "Ferry-Timeout-Ms",
        range(min = 1, max = millis(REQUEST_TIMEOUT_MAX)),
        extend("default" = millis(REQUEST_TIMEOUT))
    )]
    timeout: Option<u64>,
    /// A key that you choose for this write. Repeating the write with the same key is safe.
    /// Quotes around the key are ignored.
    #[schemars(rename = "Idempotency-Key", regex(pattern = "^[!-~]{1,255}$"))]
    key: Option<String>,
}

#[derive(JsonSchema)]
pub(super) struct DequeueHeaders {
    /// The number of earlier attempts with this idempotency key. If one of them arrives after this
    /// one, it leases nothing. The leases of a stored response are extended beyond their `expires_at`,
    /// or left out if they have ended.
    #[schemars(rename = "Ferry-Retries")]
    retries: Option<u32>,
    /// Says that the worker can open sealed values. A sealed queue refuses others.
    #[schemars(rename = "Ferry-Sealing")]
    sealing: Option<bool>,
}

/// Returns the descriptions of the shared parameters by name.
pub(super) fn shared(schemas: &mut Schemas) -> Map<String, Value> {
    let query = schemas.parameters::<SharedQuery>("query");
    let headers = schemas.parameters::<SharedHeaders>("header");
    let name = |parameter: &Value| parameter["name"].as_str().unwrap_or_default().to_owned();
    query.into_iter().chain(headers).map(|parameter| (name(&parameter), parameter)).collect()
}

#[derive(Deserialize, JsonSchema)]
pub(super) struct DeleteQuery {
    /// Deletes the queue with all its tasks.
    #[schemars(extend("default" = false))]
    force: Option<bool>,
}

#[derive(Deserialize, JsonSchema)]
pub(super) struct DetailsQuery {
    /// Adds `description` and `runs`.
    #[schemars(extend("default" = false))]
    details: Option<bool>,
}

#[derive(Deserialize, JsonSchema)]
pub(super) struct WorkflowFilter {
    /// Only workflows in this state.
    state: Option<crate::WorkflowState>,
    /// Only workflows that are stalled, or only others.
    stalled: Option<bool>,
}

#[derive(Deserialize, JsonSchema)]
pub(super) struct GetQueueQuery {
    /// Adds the setting `declared`, even if it is empty.
    #[schemars(extend("default" = false))]
    declared: Option<bool>,
}

#[derive(Deserialize, JsonSchema)]
pub(super) struct PutQueueQuery {
    /// Leaves an existing queue as it is, and returns it with status 200.
    #[schemars(extend("default" = false))]
    if_absent: Option<bool>,
    /// Allows a shorter retention that deletes tasks at once. Otherwise, the request fails with
    /// `precondition_failed` and their number.
    #[schemars(extend("default" = false))]
    force: Option<bool>,
}

#[derive(Deserialize, JsonSchema)]
pub(super) struct ChangeQueueQuery {
    /// `NAME=VALUE`: fails with `precondition_failed` unless the queue has this annotation. A missing
    /// one counts as empty.
    if_annotation: Option<String>,
    /// Also gives `ttl_ms` to the tasks that have their own, counted from the same start. A time that is
    /// longer than the old and the new setting stays.
    #[schemars(extend("default" = false))]
    retroactive_ttl: Option<bool>,
    /// Allows a shorter retention that deletes tasks at once. Otherwise, the request fails with
    /// `precondition_failed` and their number.
    #[schemars(extend("default" = false))]
    force: Option<bool>,
    /// Gives `new_delay_ms` to the tasks that were enqueued with this delay, and still wait for its
    /// end.
    old_delay_ms: Option<u64>,
    /// The delay that replaces `old_delay_ms`, counted from each enqueue. If it is shorter, it also
    /// replaces those in between.
    #[schemars(extend("default" = 0))]
    new_delay_ms: Option<u64>,
}

#[derive(Deserialize, JsonSchema)]
pub(super) struct PurgeQuery {
    /// With the state `all`, also deletes leased tasks. Their workers lose the leases.
    #[schemars(extend("default" = false))]
    force: Option<bool>,
    /// Frees the unique keys of the deleted tasks before their `until`. With the state `all`, also frees
    /// those of tasks that were removed earlier.
    #[schemars(extend("default" = false))]
    free_unique_keys: Option<bool>,
}

#[derive(Deserialize, JsonSchema)]
pub(super) struct EnqueueQuery {
    /// With false, a queue that does not exist is an error, even if the nodes create queues.
    #[schemars(extend("default" = true))]
    create_queue: Option<bool>,
    /// `NAME=VALUE`: fails with `precondition_failed` unless the queue has this annotation. A missing
    /// one counts as empty.
    if_annotation: Option<String>,
}

#[derive(Deserialize, JsonSchema)]
pub(super) struct StoredQuery {
    /// The time for which the request has waited in an outbox, in milliseconds. Its delays, times to
    /// live and unique keys count from then, and the cluster decides conflicts. An enqueue is answered
    /// like a batch. Needs an `Idempotency-Key`.
    age_ms: Option<u64>,
    /// With `age_ms`: up to 8 idempotency keys, separated by commas. Fails with `precondition_failed`
    /// unless all of them have stored responses.
    after: Option<String>,
    /// With `age_ms`: gives a single task without a unique key its idempotency key as one, for this
    /// many milliseconds.
    unique_for_ms: Option<u64>,
}

#[derive(JsonSchema)]
pub(super) struct EnqueueHeaders {
    /// The W3C trace context, which is stored with the task and returned to its worker.
    traceparent: Option<String>,
    /// The lease of the running task that makes this request, or several with commas if it is one of
    /// them. The request may then use the space that producers leave. If it still gets 507, a failure
    /// of that task uses no attempt.
    #[schemars(rename = "Ferry-Lease")]
    lease: Option<String>,
}

#[derive(JsonSchema)]
pub(super) struct MinimalHeaders {
    /// `return=minimal`: the response does not repeat the payload of a task (RFC 7240).
    /// `id-only`: it has only `id` and `existed`.
    #[schemars(rename = "Prefer")]
    prefer: Option<String>,
}

#[derive(JsonSchema)]
pub(super) struct ResultHeaders {
    /// `wait=SECONDS`: the maximum time to wait until the task ends (RFC 7240). More than 60 counts
    /// as 60.
    #[schemars(rename = "Prefer", regex(pattern = "^wait=[0-9]+$"))]
    prefer: Option<String>,
}

#[derive(Deserialize, JsonSchema)]
pub(super) struct EventsQuery {
    /// Only events after this log index. By default, only new events.
    after_index: Option<LogIndex>,
    /// Only events of this queue.
    queue: Option<ferry_types::QueueName>,
}

#[derive(JsonSchema)]
pub(super) struct EventsHeaders {
    /// The id of the last event received, to resume the stream. Replaces `after_index`.
    #[schemars(rename = "Last-Event-ID")]
    last_event_id: Option<LogIndex>,
}

#[derive(Deserialize, JsonSchema)]
pub(super) struct SignalQuery {
    /// Adds the name of the signal and its sender to the audit log, as the dashboard does.
    #[schemars(extend("default" = false))]
    audit: Option<bool>,
}

#[derive(JsonSchema)]
pub(super) struct WatchHeaders {
    /// The id of the last event received, to resume the stream. Replaces `after`.
    #[schemars(rename = "Last-Event-ID", regex(pattern = r"^[0-9]{1,18}(\.[0-9]{1,9})?$"))]
    last_event_id: Option<String>,
}

#[derive(Deserialize, JsonSchema)]
pub(super) struct LivenessQuery {
    /// The lost voters that the client knows, such as `1,3`, or `none`. The node answers when others
    /// are lost, or after 25 seconds. By default, it answers at once.
    lost: Option<String>,
}

#[derive(Deserialize, JsonSchema)]
pub(super) struct DigestQuery {
    /// The log index, which may be in the future. By default, the current one.
    index: Option<LogIndex>,
}

#[derive(Deserialize, JsonSchema)]
pub(super) struct BackupQuery {
    /// `stale` takes the state of this node as it is, even if there is no leader.
    #[schemars(extend("enum" = ["linearizable", "stale"], "default" = "linearizable"))]
    consistency: Option<String>,
    /// The log index, which may be in the future. By default, the current one.
    index: Option<LogIndex>,
}

/// Describes the headers that responses can have.
pub(super) fn response_headers() -> Value {
    json!({
        "Ferry-Format-Level": {
            "description": "The format level of the cluster.",
            "schema": { "type": "integer", "format": "int64", "minimum": 0 },
        },
        "Ferry-Index": {
            "description": "The log index that the response reflects.",
            "schema": { "type": "integer", "format": "int64", "minimum": 0 },
        },
        "Ferry-Node": {
            "description": "The id of the node that processed the request.",
            "schema": { "type": "integer", "format": "int64", "minimum": 1 },
        },
        "Ferry-Replayed": {
            "description": "`true` if this is the stored response to an earlier request with the same \
                `Idempotency-Key`.",
            "schema": { "type": "string", "enum": ["true"] },
        },
        "Ferry-Stale-Ms": {
            "description": "The maximum age of the state that a stale read returns, in milliseconds.",
            "schema": { "type": "integer", "format": "int64", "minimum": 0 },
        },
        "Preference-Applied": {
            "description": "`wait=SECONDS`, `return=minimal` or `id-only`, if the request asked for it with `Prefer`.",
            "schema": { "type": "string" },
        },
    })
}

/// Returns the names of the fields of a struct in the order of their declaration, which its schema
/// does not keep.
pub(super) fn field_names<T: DeserializeOwned>() -> &'static [&'static str] {
    let mut names = None;
    // Always fails, because there is no input.
    let _ = T::deserialize(FieldNames(&mut names));
    names.expect("query parameters are the fields of a struct")
}

/// Records the field names that a struct passes to its deserializer.
struct FieldNames<'a>(&'a mut Option<&'static [&'static str]>);

impl<'de> Deserializer<'de> for FieldNames<'_> {
    type Error = de::value::Error;

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Self::Error> {
        *self.0 = Some(fields);
        self.deserialize_any(visitor)
    }

    fn deserialize_any<V: Visitor<'de>>(self, _: V) -> Result<V::Value, Self::Error> {
        Err(de::Error::custom("there is no input"))
    }

    forward_to_deserialize_any! {
        bool i8 i16 i32 i64 u8 u16 u32 u64 f32 f64 char str string bytes byte_buf option unit
        unit_struct newtype_struct seq tuple tuple_struct map enum identifier ignored_any
    }
}
