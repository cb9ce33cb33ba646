use bytes::Bytes;
use ferry_api::headers::FERRY_CALLER;
use ferry_types::{ApiKeyName, IdempotencyKey};
use hyper::{HeaderMap, StatusCode};

use crate::response::ApiError;
use crate::shares::Client;

/// The sender of a request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Caller {
    /// A client without an API key. It has all permissions, because this node requires no key.
    Anonymous,
    /// A client with the operator's key, which has all permissions.
    Operator,
    /// A client with the permissions of this API key.
    ApiKey(ApiKeyName),
}

/// Extension of a request that this node makes for a caller whose credentials it has checked.
#[derive(Clone)]
pub(crate) struct Admitted {
    pub(crate) caller: Caller,
    /// The body, which is in memory already.
    pub(crate) body: Bytes,
    /// Lets the node repeat a write whose outcome is unknown.
    pub(crate) key: Option<IdempotencyKey>,
}

impl Caller {
    /// Name of the operator's key. No other API key can have it.
    pub(crate) const OPERATOR: &str = "operator";

    /// Reads the name that another node has added to a forwarded request.
    ///
    /// # Errors
    /// The name is malformed.
    pub(crate) fn from_node(headers: &HeaderMap) -> Result<Self, ApiError> {
        match headers.get(FERRY_CALLER).map(|name| name.to_str().unwrap_or_default()) {
            None => Ok(Self::Anonymous),
            Some(Self::OPERATOR) => Ok(Self::Operator),
            Some(name) => name.parse().map(Self::ApiKey).map_err(|_| ApiError::unauthorized()),
        }
    }

    /// Returns the name for forwarded requests and the audit log.
    pub(crate) fn name(&self) -> &str {
        match self {
            Self::Anonymous => "",
            Self::Operator => Self::OPERATOR,
            Self::ApiKey(name) => name.as_str(),
        }
    }

    /// Returns the client that shares are counted for, unless it is the address of the request. The
    /// clients of an API key share what one client may use, whatever their addresses are.
    pub(crate) fn client(&self) -> Option<Client> {
        self.restricted().map(|name| Client::ApiKey(name.as_str().into()))
    }

    /// Returns true if a response can mean that the API key lacks a permission or is not valid.
    /// Such a response says nothing about an earlier attempt, because the key may have changed.
    pub(crate) fn may_be_denied(&self, status: StatusCode) -> bool {
        self.restricted().is_some() && matches!(status.as_u16(), 401 | 403 | 404)
    }

    /// Returns the API key whose permissions have to be checked, or `None` if the caller has all
    /// permissions.
    pub(crate) fn restricted(&self) -> Option<&ApiKeyName> {
        match self {
            Self::Anonymous | Self::Operator => None,
            Self::ApiKey(name) => Some(name),
        }
    }
}
