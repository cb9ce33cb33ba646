//! Determines what is known about the outcome of one attempt.

use bytes::Bytes;
use ferry_api::{Code, Problem};
use reqwest::Response;

use crate::Cause;
use crate::servers::Server;

#[derive(Clone, Debug)]
pub(crate) enum Attempt {
    Success(Bytes),
    Refused(Box<Problem>),
    NotWritten(Cause),
    Unknown(Cause),
}

/// Determines the outcome from a response.
pub(crate) async fn evaluate(server: &Server, response: Response) -> Attempt {
    let status = response.status().as_u16();
    match response.bytes().await {
        Ok(body) => Attempt::from_response(server, status, body),
        Err(error) => Attempt::Unknown(Cause::from_failed(server.name(), &error)),
    }
}

impl Attempt {
    pub(crate) fn from_response(server: &Server, status: u16, body: Bytes) -> Self {
        if (200..300).contains(&status) {
            return Self::Success(body);
        }
        match ferry_api::read_response::<Problem>(&body) {
            Ok(problem) => classify(server.name(), problem),
            Err(_) => {
                let message = format!("status {status} without problem details");
                Self::Unknown(Cause::Malformed { url: server.name(), message })
            }
        }
    }
}

/// Codes of requests that a node has not processed.
const NOT_PROCESSED: [Code; 5] = [
    Code::NoLeader,
    Code::ShuttingDown,
    Code::TooManyConnections,
    Code::TooManyRequests,
    Code::RequestTimeout,
];

/// Codes that a node only sends if it has no stored response for the idempotency key. Other
/// rejections say nothing about an earlier attempt. For example, an API key that was deleted in the
/// meantime gets `unauthorized`, and one that has lost a queue gets `task_not_found`.
pub(crate) const CONCLUSIVE: [Code; 11] = [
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

/// Determines the outcome of a failed attempt from the code of the problem. Codes without a special
/// case are rejections.
fn classify(url: String, problem: Problem) -> Attempt {
    let (code, problem) = (problem.code, Box::new(problem));
    if NOT_PROCESSED.contains(&code) {
        Attempt::NotWritten(Cause::Problem { url, problem })
    } else if code == Code::OutcomeUnknown {
        // This may refer to an earlier attempt with the same key that is still in progress.
        Attempt::Unknown(Cause::Problem { url, problem })
    } else if code == Code::Unrecognized && problem.status >= 500 {
        // Only a known code guarantees that a failure of the node has changed nothing.
        Attempt::Unknown(Cause::Problem { url, problem })
    } else {
        Attempt::Refused(problem)
    }
}
