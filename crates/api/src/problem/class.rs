use serde::Serialize;

use super::Code;

/// The meaning of a problem for a client that repeats writes. The OpenAPI document has the class of
/// each code in `x-problem-classes`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum ProblemClass {
    /// The node has not processed the request. Repeat it.
    NotWritten,
    /// The write may have taken effect. Repeat it with the same idempotency key.
    Unknown,
    /// This attempt was rejected. An earlier one may have taken effect, for example before its API
    /// key was deleted.
    Rejected,
    /// The write was rejected, and no earlier attempt with its idempotency key has taken effect.
    Conclusive,
}

const NOT_WRITTEN: [Code; 5] = [
    Code::NoLeader,
    Code::ShuttingDown,
    Code::TooManyConnections,
    Code::TooManyRequests,
    Code::RequestTimeout,
];

/// Codes that a node only sends if it has no stored response for the idempotency key.
const CONCLUSIVE: [Code; 11] = [
    Code::QueueNotFound,
    Code::LimitNotFound,
    Code::ApiKeyNotFound,
    Code::LeaseLost,
    Code::WrongState,
    Code::AlreadyExists,
    Code::NotEmpty,
    Code::IdempotencyMismatch,
    Code::DependencyCycle,
    Code::QueueFull,
    Code::QuotaExceeded,
];

impl ProblemClass {
    /// Returns the class of a problem. The status decides only if the code is unrecognized.
    pub fn of(code: Code, status: u16) -> Self {
        match (code, status) {
            (Code::OutcomeUnknown, _) | (Code::Unrecognized, 500 | 502..=504) => Self::Unknown,
            (Code::Unrecognized, 408 | 429) => Self::NotWritten,
            _ if NOT_WRITTEN.contains(&code) => Self::NotWritten,
            _ if CONCLUSIVE.contains(&code) => Self::Conclusive,
            _ => Self::Rejected,
        }
    }
}
