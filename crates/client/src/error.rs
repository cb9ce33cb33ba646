use std::fmt::Display;
use std::io;
use std::time::Duration;

use ferry_api::Problem;
use ferry_tls::rustls::{self, InvalidMessage};
use ferry_types::IdempotencyKey;

// `Error` can get no further variant, because programs match all of them.
const UNAVAILABLE: &str = "a value is unavailable: ";
const DAMAGED: &str = "a value is damaged: ";

/// Reason why a request failed. Each variant says what the caller should do.
#[derive(Debug, Clone, thiserror::Error)]
pub enum Error {
    /// A node rejected the request, and nothing was changed. Remove the cause before retrying, for
    /// example an invalid field or a full queue.
    #[error("{}", .0.detail)]
    Refused(Box<Problem>),
    /// The write was not applied, for example because there is no leader. It is safe to retry.
    #[error("nothing was written, because no node accepted the request")]
    NotWritten {
        /// Last failure of a node that could be reached, or else the first failure.
        #[source]
        cause: Cause,
    },
    /// No node returned a valid response to a read. It is safe to retry.
    #[error("no node could process the request")]
    Unanswered {
        /// Last failure of a node that could be reached, or else the first failure.
        #[source]
        cause: Cause,
    },
    /// The write may or may not have been applied. Retry with the same key: it is applied only
    /// once. If a retry was rejected, for example because the API key was deleted, `cause` contains
    /// this problem. Remove its cause first.
    #[error("the outcome is unknown{}", hint(.key.as_ref()))]
    Unknown {
        /// Idempotency key for the retry. `None` for changes to the cluster's nodes: check the
        /// cluster's status instead.
        key: Option<IdempotencyKey>,
        /// Failure of the last attempt.
        #[source]
        cause: Cause,
    },
    /// The configuration of the client is not valid, for example the URL of a server. Nothing was
    /// sent. Or else a value is [unavailable](Self::is_unavailable) or [damaged](Self::is_damaged).
    #[error("{0}")]
    Invalid(String),
}

impl Error {
    /// Returns true if this process lacks the key for a value, or its store is down. Retry later.
    pub fn is_unavailable(&self) -> bool {
        matches!(self, Self::Invalid(text) if text.starts_with(UNAVAILABLE))
    }

    /// Returns true if a sealed or stored value was changed or deleted. No retry can help.
    pub fn is_damaged(&self) -> bool {
        matches!(self, Self::Invalid(text) if text.starts_with(DAMAGED))
    }

    pub(crate) fn unavailable(reason: impl Display) -> Self {
        Self::Invalid(format!("{UNAVAILABLE}{reason}"))
    }

    pub(crate) fn damaged(reason: impl Display) -> Self {
        Self::Invalid(format!("{DAMAGED}{reason}"))
    }

    pub(crate) fn has_code(&self, code: ferry_api::Code) -> bool {
        matches!(self, Self::Refused(problem) if problem.code == code)
    }

    /// Returns the failure of the last attempt, unless a node rejected the request.
    pub fn last_failure(&self) -> Option<&Cause> {
        match self {
            Self::NotWritten { cause }
            | Self::Unanswered { cause }
            | Self::Unknown { cause, .. } => Some(cause),
            Self::Refused(_) | Self::Invalid(_) => None,
        }
    }
}

/// Failure of a single attempt.
#[derive(Debug, Clone, thiserror::Error)]
pub enum Cause {
    /// No connection to the node could be established.
    #[error("cannot reach {url}: {message}")]
    Unreachable {
        /// URL of the node.
        url: String,
        /// Description of the connection error.
        message: String,
    },
    /// The connection was lost, or its TLS handshake failed.
    #[error("{url}: {message}")]
    Connection {
        /// URL of the node.
        url: String,
        /// Description of the connection error.
        message: String,
    },
    /// The authority of this client has not signed the certificate of the node.
    #[error("{url}: the certificate of the node is from an unknown authority")]
    UnknownAuthority {
        /// URL of the node.
        url: String,
    },
    /// The node did not respond in time.
    #[error("{url} did not respond in time")]
    Timeout {
        /// URL of the node.
        url: String,
    },
    /// The node could not process the request or does not know its outcome.
    #[error("{url}: {}", .problem.detail)]
    Problem {
        /// URL of the node.
        url: String,
        /// Problem that the node reported.
        problem: Box<Problem>,
    },
    /// The response did not come from a Ferry node, or could not be parsed.
    #[error("{url} sent an invalid response: {message}")]
    Malformed {
        /// URL of the server.
        url: String,
        /// Reason why the response is invalid.
        message: String,
    },
}

impl Cause {
    /// Returns the cause for a request without a response.
    pub(crate) fn from_failed(url: String, error: &reqwest::Error) -> Self {
        // The innermost error has the most precise message. The outer ones repeat the URL.
        let mut innermost: &(dyn std::error::Error + 'static) = error;
        while let Some(source) = innermost.source() {
            innermost = source;
        }
        let io_error = innermost.downcast_ref::<io::Error>();
        match io_error.and_then(tls_error) {
            Some(error) if ferry_tls::is_from_unknown_authority(error) => {
                Self::UnknownAuthority { url }
            }
            Some(rustls::Error::InvalidMessage(InvalidMessage::InvalidContentType)) => {
                let message = "this port does not use TLS; use a URL with http://".to_owned();
                Self::Connection { url, message }
            }
            None if error.is_connect() => {
                let message = match io_error.map(io::Error::kind) {
                    Some(kind @ io::ErrorKind::ConnectionRefused) => kind.to_string(),
                    Some(_) | None if error.is_timeout() => "no response".to_owned(),
                    Some(_) | None => innermost.to_string(),
                };
                Self::Unreachable { url, message }
            }
            None if error.is_timeout() => Self::Timeout { url },
            Some(_) | None => Self::Connection { url, message: innermost.to_string() },
        }
    }

    /// Returns true if no connection was established.
    pub(crate) const fn is_unreachable(&self) -> bool {
        matches!(self, Self::Unreachable { .. } | Self::UnknownAuthority { .. })
    }

    /// Returns the time after which the node accepts requests again, if it has rejected this one
    /// because there were too many.
    pub(crate) fn retry_after(&self) -> Option<Duration> {
        match self {
            Self::Problem { problem, .. } if problem.status == 429 => {
                problem.retry_after_ms.map(Duration::from_millis)
            }
            Self::Problem { .. }
            | Self::Unreachable { .. }
            | Self::Connection { .. }
            | Self::UnknownAuthority { .. }
            | Self::Timeout { .. }
            | Self::Malformed { .. } => None,
        }
    }
}

/// Returns the TLS error inside nested I/O errors.
fn tls_error(mut error: &io::Error) -> Option<&rustls::Error> {
    loop {
        let inner = error.get_ref()?;
        if let Some(tls) = inner.downcast_ref::<rustls::Error>() {
            return Some(tls);
        }
        error = inner.downcast_ref::<io::Error>()?;
    }
}

fn hint(key: Option<&IdempotencyKey>) -> String {
    key.map(|key| format!("; retry with the idempotency key {key}")).unwrap_or_default()
}
