//! The errors of SQS, with the codes and messages of AWS.

use std::fmt::Display;

use ferry_api::{Code, Problem};
use http::StatusCode;

/// Maximum length of a message in bytes. It can contain a value of the request.
const MESSAGE_BYTES_MAX: usize = 1_024;

pub(crate) type Result<T, E = Error> = std::result::Result<T, E>;

/// An error that is reported to the client.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Error {
    pub(crate) kind: Kind,
    pub(crate) message: String,
}

/// The type of an error, with its names in both protocols.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Kind {
    /// `__type` in the JSON protocol.
    pub(crate) name: &'static str,
    /// `Code` in the query protocol and in the results of batches.
    pub(crate) code: &'static str,
    pub(crate) status: StatusCode,
}

/// Defines kinds: the constant, the prefix of the type, the type, the code and the status.
macro_rules! kinds {
    (@prefix sqs) => { "com.amazonaws.sqs#" };
    (@prefix common) => { "com.amazon.coral.service#" };
    (@code $name:literal same) => { $name };
    (@code $name:literal long) => { concat!("AWS.SimpleQueueService.", $name) };
    (@code $name:literal $code:literal) => { $code };
    ($($constant:ident: $prefix:ident $name:literal $code:tt $status:ident;)*) => {
        $(pub(crate) const $constant: Kind = Kind {
            name: concat!(kinds!(@prefix $prefix), $name),
            code: kinds!(@code $name $code),
            status: StatusCode::$status,
        };)*
    };
}

kinds! {
    ACCESS_DENIED: common "AccessDeniedException" "AccessDenied" FORBIDDEN;
    BATCH_TOO_LONG: sqs "BatchRequestTooLong" long BAD_REQUEST;
    EMPTY_BATCH: sqs "EmptyBatchRequest" long BAD_REQUEST;
    IDS_NOT_DISTINCT: sqs "BatchEntryIdsNotDistinct" long BAD_REQUEST;
    INCOMPLETE_SIGNATURE: common "IncompleteSignatureException" "IncompleteSignature" BAD_REQUEST;
    INVALID_ACTION: common "InvalidAction" same BAD_REQUEST;
    INVALID_ATTRIBUTE_NAME: sqs "InvalidAttributeName" same BAD_REQUEST;
    INVALID_ATTRIBUTE_VALUE: sqs "InvalidAttributeValue" same BAD_REQUEST;
    INVALID_CONTENTS: sqs "InvalidMessageContents" same BAD_REQUEST;
    INVALID_ENTRY_ID: sqs "InvalidBatchEntryId" long BAD_REQUEST;
    INVALID_HANDLE: sqs "ReceiptHandleIsInvalid" same BAD_REQUEST;
    INVALID_TOKEN: common "UnrecognizedClientException" "InvalidClientTokenId" FORBIDDEN;
    INVALID_VALUE: common "InvalidParameterValueException" "InvalidParameterValue" BAD_REQUEST;
    MALFORMED_QUERY: common "MalformedQueryString" same BAD_REQUEST;
    MISSING_ACTION: common "MissingAction" same BAD_REQUEST;
    MISSING_PARAMETER: common "MissingRequiredParameterException" "MissingParameter" BAD_REQUEST;
    MISSING_TOKEN: common "MissingAuthenticationTokenException" "MissingAuthenticationToken" FORBIDDEN;
    NOT_IN_FLIGHT: sqs "MessageNotInflight" long BAD_REQUEST;
    NO_OPERATION: common "UnknownOperationException" same NOT_FOUND;
    NO_QUEUE: sqs "QueueDoesNotExist" "AWS.SimpleQueueService.NonExistentQueue" BAD_REQUEST;
    NO_RESOURCE: sqs "ResourceNotFoundException" same NOT_FOUND;
    OVER_LIMIT: sqs "OverLimit" same FORBIDDEN;
    QUEUE_EXISTS: sqs "QueueNameExists" "QueueAlreadyExists" BAD_REQUEST;
    REQUEST_EXPIRED: common "RequestExpired" same BAD_REQUEST;
    SERIALIZATION: common "SerializationException" same BAD_REQUEST;
    THROTTLED: sqs "RequestThrottled" same FORBIDDEN;
    TOO_MANY_ENTRIES: sqs "TooManyEntriesInBatchRequest" long BAD_REQUEST;
    UNAVAILABLE: common "ServiceUnavailableException" "ServiceUnavailable" SERVICE_UNAVAILABLE;
    UNKNOWN_OPERATION: common "UnknownOperationException" same BAD_REQUEST;
    UNSUPPORTED: sqs "UnsupportedOperation" long BAD_REQUEST;
    WRONG_SIGNATURE: common "InvalidSignatureException" "SignatureDoesNotMatch" FORBIDDEN;
}

impl Kind {
    pub(crate) fn with(self, message: impl Into<String>) -> Error {
        let mut message = message.into();
        message.truncate(message.floor_char_boundary(MESSAGE_BYTES_MAX));
        Error { kind: self, message }
    }

    /// Returns the party that has caused the error.
    pub(crate) fn fault(self) -> &'static str {
        if self.status.is_server_error() { "Receiver" } else { "Sender" }
    }
}

impl Error {
    /// Returns the error for a request without credentials.
    pub fn missing_credentials() -> Self {
        MISSING_TOKEN.with("Request is missing Authentication Token")
    }

    /// Returns the error for an access key id that is unknown, or whose API key has expired.
    pub fn unknown_credentials() -> Self {
        INVALID_TOKEN.with("The security token included in the request is invalid.")
    }

    pub(crate) fn missing(parameter: &str) -> Self {
        MISSING_PARAMETER.with(format!("The request must contain the parameter {parameter}."))
    }

    pub(crate) fn invalid(parameter: &str, value: impl Display, reason: &str) -> Self {
        INVALID_VALUE.with(format!(
            "Value {value:.512} for parameter {parameter} is invalid. Reason: {reason}"
        ))
    }

    pub(crate) fn contended() -> Self {
        THROTTLED.with("The attributes of the queue change too often.")
    }

    pub(crate) fn no_queue() -> Self {
        NO_QUEUE.with("The specified queue does not exist.")
    }

    pub(crate) fn invalid_contents() -> Self {
        INVALID_CONTENTS.with(
            "Invalid characters found. Valid unicode characters are #x9 | #xA | #xD | #x20 to \
             #xD7FF | #xE000 to #xFFFD | #x10000 to #x10FFFF",
        )
    }
}

impl From<&Problem> for Error {
    fn from(problem: &Problem) -> Self {
        let kind =
            match (problem.code, problem.status) {
                (Code::QueueNotFound, _) => return Self::no_queue(),
                (Code::Unauthorized, _) => return Self::unknown_credentials(),
                (Code::OutcomeUnknown, _) => return UNAVAILABLE.with(
                    "The cluster has not confirmed the request in time. It may have taken effect.",
                ),
                (Code::Forbidden, _) => ACCESS_DENIED,
                (Code::QueueFull | Code::QuotaExceeded, _) => OVER_LIMIT,
                (Code::PreconditionFailed, _) => UNSUPPORTED,
                (_, 429) => THROTTLED,
                (_, 408 | 500..) => UNAVAILABLE,
                _ => INVALID_VALUE,
            };
        // SQS has no such keys.
        kind.with(problem.detail.replace(" with the same idempotency key", ""))
    }
}

impl From<Problem> for Error {
    fn from(problem: Problem) -> Self {
        Self::from(&problem)
    }
}
