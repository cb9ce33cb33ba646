use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use strum::{Display, IntoStaticStr, VariantArray};

/// The kind of a problem, for programs.
#[derive(
    Clone,
    Copy,
    Debug,
    PartialEq,
    Eq,
    Hash,
    Serialize,
    Deserialize,
    JsonSchema,
    Display,
    IntoStaticStr,
    strum::VariantNames,
    VariantArray,
)]
#[serde(rename_all = "snake_case")]
#[strum(serialize_all = "snake_case")]
#[schemars(rename = "ProblemCode")]
pub enum Code {
    /// The body is not valid JSON. Correct it at the line and column in `detail`.
    MalformedJson,
    /// A field or parameter has a value that is not allowed. `detail` describes the allowed values.
    InvalidArgument,
    /// The body or the query has a field that does not exist. `detail` suggests the closest name.
    UnknownField,
    /// The request has no API key, or an unknown or expired one. Send a valid key in the
    /// `Authorization` header.
    Unauthorized,
    /// The API key lacks a permission, the `Host` header is neither an IP address nor an allowed
    /// name, or a web page of another site sent the request. `detail` gives the reason.
    Forbidden,
    /// There is no route with this path.
    NotFound,
    /// The queue does not exist. Create it, or correct its name.
    QueueNotFound,
    /// The task never existed or is no longer kept.
    TaskNotFound,
    /// The task of the lease never existed or is no longer kept. Abandon the work.
    LeaseNotFound,
    /// The cluster has no node with this id.
    NodeNotFound,
    /// The limit does not exist. Create it, or correct its name.
    LimitNotFound,
    /// The worker is not registered, or its session has ended. Register it again.
    WorkerNotFound,
    /// The workflow never existed, or none of its tasks are kept any more.
    WorkflowNotFound,
    /// The schedule does not exist. Create it, or correct its name.
    ScheduleNotFound,
    /// The API key does not exist. Create it, or correct its name.
    ApiKeyNotFound,
    /// The route does not support this method. The `Allow` header lists the supported methods.
    MethodNotAllowed,
    /// The `Accept` header allows no format that the route can send.
    NotAcceptable,
    /// The client sent the request too slowly.
    RequestTimeout,
    /// The requested events are no longer kept. Read the current state, then follow new events.
    EventsExpired,
    /// The body is larger than the limit, which `detail` contains.
    BodyTooLarge,
    /// The URI is longer than the limit, which `detail` contains.
    UriTooLong,
    /// The body is not `application/json`, or has a content encoding.
    UnsupportedMediaType,
    /// There are too many headers, or one of them is too large.
    HeadersTooLarge,
    /// The lease expired or was settled, and another worker may have the task. Abandon the work.
    LeaseLost,
    /// The current state of the task or of the cluster does not allow the operation. `detail` gives
    /// the reason.
    WrongState,
    /// The unique key, the node id or the secret of an API key is already in use.
    AlreadyExists,
    /// The queue has unfinished or dead tasks. Remove them first, or delete with `force`.
    NotEmpty,
    /// The queue has too many keys to change `fair` or `key_concurrency`. Wait until fewer tasks
    /// have a key, or use another queue.
    PreconditionFailed,
    /// The `Idempotency-Key` was used for another request. Use a new key.
    IdempotencyMismatch,
    /// Tasks of the workflow depend on each other in a cycle, which `path` shows.
    DependencyCycle,
    /// The queue has reached its limit on tasks or bytes. Try again later, or raise the limit.
    QueueFull,
    /// The cluster already has the maximum number of queues, limits, schedules, workers or API
    /// keys. Delete some first.
    QuotaExceeded,
    /// Too many requests are waiting for tasks, results or digests. Use fewer at the same time.
    TooManyWaiters,
    /// The client uses its share of the node's connections, streams or memory for bodies, or the
    /// cluster is overloaded or almost out of disk space. Use less at the same time, or try again later.
    TooManyRequests,
    /// The cluster has no leader at the moment. Nothing was written; try again.
    NoLeader,
    /// The node is shutting down. Nothing was written; try another node.
    ShuttingDown,
    /// The node did not reach the log index in time. Try again later, or ask for a lower index.
    IndexNotReached,
    /// The node has too many open connections. Use fewer, or try again later.
    TooManyConnections,
    /// The write may or may not have taken effect. Repeat it with the same `Idempotency-Key`.
    OutcomeUnknown,
    /// A node is short of disk space. New tasks are rejected; workers go on while its reserve lasts.
    DiskFull,
    /// A node is short of memory. New tasks are rejected; leases can still be settled.
    MemoryFull,
    /// A code that this version of the library does not know. Read `detail`.
    #[serde(other)]
    #[schemars(skip)]
    Unrecognized,
}

impl Code {
    /// All codes that nodes send.
    pub const ALL: &[Self] = match Self::VARIANTS {
        [sent @ .., Self::Unrecognized] => sent,
        _ => panic!("`Unrecognized` must be the last variant"),
    };

    /// The HTTP status of problems with this code, or `None` for [`Code::Unrecognized`].
    pub const fn status(self) -> Option<u16> {
        Some(match self {
            Self::MalformedJson | Self::InvalidArgument | Self::UnknownField => 400,
            Self::Unauthorized => 401,
            Self::Forbidden => 403,
            Self::NotFound
            | Self::QueueNotFound
            | Self::TaskNotFound
            | Self::LeaseNotFound
            | Self::NodeNotFound
            | Self::LimitNotFound
            | Self::WorkerNotFound
            | Self::WorkflowNotFound
            | Self::ScheduleNotFound
            | Self::ApiKeyNotFound => 404,
            Self::MethodNotAllowed => 405,
            Self::NotAcceptable => 406,
            Self::RequestTimeout => 408,
            Self::LeaseLost | Self::WrongState | Self::AlreadyExists | Self::NotEmpty => 409,
            Self::EventsExpired => 410,
            Self::PreconditionFailed => 412,
            Self::BodyTooLarge => 413,
            Self::UriTooLong => 414,
            Self::UnsupportedMediaType => 415,
            Self::IdempotencyMismatch | Self::DependencyCycle => 422,
            Self::QueueFull
            | Self::QuotaExceeded
            | Self::TooManyWaiters
            | Self::TooManyRequests => 429,
            Self::HeadersTooLarge => 431,
            Self::NoLeader
            | Self::ShuttingDown
            | Self::IndexNotReached
            | Self::TooManyConnections => 503,
            Self::OutcomeUnknown => 504,
            Self::DiskFull | Self::MemoryFull => 507,
            Self::Unrecognized => return None,
        })
    }

    /// The code as it is written in JSON.
    pub const fn as_str(self) -> &'static str {
        <Self as strum::VariantNames>::VARIANTS[self as usize]
    }

    /// A short summary that is the same for every problem with this code.
    pub const fn title(self) -> &'static str {
        match self {
            Self::MalformedJson => "malformed JSON",
            Self::InvalidArgument => "invalid argument",
            Self::UnknownField => "unknown field",
            Self::Unauthorized => "unauthorized",
            Self::Forbidden => "forbidden",
            Self::NotFound => "not found",
            Self::QueueNotFound => "queue not found",
            Self::TaskNotFound => "task not found",
            Self::LeaseNotFound => "lease not found",
            Self::NodeNotFound => "node not found",
            Self::LimitNotFound => "limit not found",
            Self::WorkerNotFound => "worker not registered",
            Self::WorkflowNotFound => "workflow not found",
            Self::ScheduleNotFound => "schedule not found",
            Self::ApiKeyNotFound => "API key not found",
            Self::MethodNotAllowed => "method not allowed",
            Self::NotAcceptable => "not acceptable",
            Self::RequestTimeout => "request timeout",
            Self::EventsExpired => "events no longer kept",
            Self::BodyTooLarge => "body too large",
            Self::UriTooLong => "URI too long",
            Self::UnsupportedMediaType => "unsupported media type",
            Self::HeadersTooLarge => "headers too large",
            Self::LeaseLost => "lease lost",
            Self::WrongState => "wrong state",
            Self::AlreadyExists => "already exists",
            Self::NotEmpty => "queue not empty",
            Self::PreconditionFailed => "precondition failed",
            Self::IdempotencyMismatch => "idempotency key reused",
            Self::DependencyCycle => "dependency cycle",
            Self::QueueFull => "queue full",
            Self::QuotaExceeded => "quota exceeded",
            Self::TooManyWaiters => "too many waiting requests",
            Self::TooManyRequests => "too many requests",
            Self::NoLeader => "no leader",
            Self::ShuttingDown => "node shutting down",
            Self::IndexNotReached => "log index not reached",
            Self::TooManyConnections => "too many connections",
            Self::OutcomeUnknown => "outcome unknown",
            Self::DiskFull => "disk full",
            Self::MemoryFull => "memory full",
            Self::Unrecognized => "unknown code",
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn codes_have_one_spelling_and_a_status() {
        for code in Code::ALL {
            let json = serde_json::to_string(code).expect("a code has a JSON form");
            assert_eq!(json, format!("\"{code}\""));
            assert!(code.status().is_some(), "{code} has no status");
        }
    }

    #[test]
    fn codes_of_newer_nodes_are_accepted() {
        let newer: Code =
            serde_json::from_str(r#""too_purple""#).expect("unknown codes are accepted");
        assert_eq!(newer, Code::Unrecognized);
    }
}
