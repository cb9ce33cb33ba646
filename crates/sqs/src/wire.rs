//! Reads requests and writes responses, in the JSON protocol and in the query protocol.

mod params;
mod query;
mod xml;

use bytes::Bytes;
use http::header::{CONTENT_TYPE, HeaderName, HeaderValue, X_CONTENT_TYPE_OPTIONS};
use http::request::Parts;
use http::{HeaderMap, Method, Response, StatusCode};
use serde_json::{Value, json};

pub(crate) use params::Params;
pub(crate) use query::pairs;

use crate::error::{self, Error, Result};
use crate::{actions, text};

pub(crate) const TARGET: HeaderName = HeaderName::from_static("x-amz-target");
pub(crate) const TRACE: HeaderName = HeaderName::from_static("x-amzn-trace-id");
const REQUEST_ID: HeaderName = HeaderName::from_static("x-amzn-requestid");
const QUERY_ERROR: HeaderName = HeaderName::from_static("x-amzn-query-error");

/// Maximum number of values in a request. The largest batch has about 500.
const VALUES_MAX: usize = 2_000;

/// A list or map, with its name in JSON and that of its items in the query protocol.
struct Collection {
    name: &'static str,
    /// `*` stands for the action.
    item: &'static str,
    /// The name of the key, if it is a map.
    key: Option<&'static str>,
}

const fn list(name: &'static str, item: &'static str) -> Collection {
    Collection { name, item, key: None }
}

const fn map(name: &'static str, item: &'static str, key: &'static str) -> Collection {
    Collection { name, item, key: Some(key) }
}

const COLLECTIONS: &[Collection] = &[
    list("AWSAccountIds", "AWSAccountId"),
    list("Actions", "ActionName"),
    list("AttributeNames", "AttributeName"),
    list("Entries", "*RequestEntry"),
    list("Failed", "BatchResultErrorEntry"),
    list("MessageAttributeNames", "MessageAttributeName"),
    list("MessageSystemAttributeNames", "MessageSystemAttributeName"),
    list("Messages", "Message"),
    list("QueueUrls", "QueueUrl"),
    list("queueUrls", "QueueUrl"),
    list("Results", "*ResultEntry"),
    list("Successful", "*ResultEntry"),
    list("TagKeys", "TagKey"),
    map("Attributes", "Attribute", "Name"),
    map("MessageAttributes", "MessageAttribute", "Name"),
    map("MessageSystemAttributes", "MessageSystemAttribute", "Name"),
    map("Tags", "Tag", "Key"),
];

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Protocol {
    Json,
    Query,
}

/// A request in either protocol.
pub(crate) struct Call {
    pub(crate) action: String,
    pub(crate) params: Params,
    /// The queue in the path of the request.
    pub(crate) path_queue: Option<String>,
}

/// Returns true if a path begins with the id of an account.
pub(crate) fn has_account(path: &str) -> bool {
    let first = path.split('/').nth(1).unwrap_or_default();
    (1..=12).contains(&first.len()) && first.bytes().all(|byte| byte.is_ascii_digit())
}

/// Returns the last segment of a path, unless that is its account.
fn queue_in(path: &str) -> Option<&str> {
    path.split('/').filter(|it| !it.is_empty()).skip(has_account(path).into()).last()
}

impl Call {
    pub(crate) fn read(request: &Parts, body: &[u8]) -> Result<Self> {
        let path_queue = queue_in(request.uri.path());
        if !matches!(request.method, Method::GET | Method::POST) {
            return Err(error::NO_OPERATION.with("Use GET or POST."));
        }
        let (action, params) = match request.headers.get(TARGET) {
            Some(target) => {
                let action = target.to_str().ok().and_then(|it| it.strip_prefix("AmazonSQS."));
                let action = action.filter(|action| actions::exists(action));
                let unknown = || error::UNKNOWN_OPERATION.with("The operation does not exist.");
                (action.ok_or_else(unknown)?.to_owned(), read_json(body)?)
            }
            None => {
                let query = request.uri.query().unwrap_or_default();
                query::read(
                    query.as_bytes(),
                    body,
                    path_queue.is_some() && has_account(request.uri.path()),
                )?
            }
        };
        Ok(Self { action, params, path_queue: path_queue.map(Into::into) })
    }
}

fn read_json(body: &[u8]) -> Result<Params> {
    if body.trim_ascii().is_empty() {
        return Ok(Params::default());
    }
    // A tree of small values needs much more memory than their text.
    if body.len() > 2 * VALUES_MAX && separators(body) > 2 * VALUES_MAX {
        return Err(too_many_values());
    }
    match serde_json::from_slice(body) {
        Ok(members) => Ok(Params(members)),
        Err(error) if has_invalid_characters(&error) => Err(Error::invalid_contents()),
        Err(error) => Err(error::SERIALIZATION.with(format!("The JSON is malformed: {error}"))),
    }
}

fn has_invalid_characters(error: &serde_json::Error) -> bool {
    let message = error.to_string();
    ["surrogate", "end of hex escape", "code point"].iter().any(|it| message.contains(it))
}

/// Counts the commas and opening brackets outside of strings.
fn separators(json: &[u8]) -> usize {
    let (mut count, mut is_in_string, mut is_escaped) = (0, false, false);
    for byte in json {
        is_in_string ^= *byte == b'"' && !is_escaped;
        is_escaped = *byte == b'\\' && !is_escaped;
        count += usize::from(!is_in_string && matches!(byte, b',' | b'[' | b'{'));
    }
    count
}

fn too_many_values() -> Error {
    error::INVALID_VALUE.with("The request has too many parameters.")
}

impl Protocol {
    pub(crate) fn of(headers: &HeaderMap) -> Self {
        if headers.contains_key(TARGET) { Self::Json } else { Self::Query }
    }

    /// Writes the result of an action, which is `null` if the action has no output.
    pub(crate) fn success(self, action: &str, mut result: Value) -> Response<Bytes> {
        let id = text::random_uuid();
        remove_empty(&mut result);
        let body = match self {
            Self::Json if result.is_null() => b"{}".to_vec(),
            Self::Json => serde_json::to_vec(&result).expect("values can be written as JSON"),
            Self::Query => xml::success(action, &result, &id).into_bytes(),
        };
        self.response(StatusCode::OK, body, id)
    }

    pub(crate) fn failure(self, error: &Error) -> Response<Bytes> {
        let (id, kind) = (text::random_uuid(), error.kind);
        let body = match self {
            Self::Json => json!({ "__type": kind.name, "message": error.message }).to_string(),
            Self::Query => xml::failure(error, &id),
        };
        let mut response = self.response(kind.status, body.into_bytes(), id);
        if self == Self::Json {
            let code = HeaderValue::try_from(format!("{};{}", kind.code, kind.fault()));
            response.headers_mut().insert(QUERY_ERROR, code.expect("codes are ASCII"));
        }
        response
    }

    fn response(self, status: StatusCode, body: Vec<u8>, id: String) -> Response<Bytes> {
        let media_type = match self {
            Self::Json => HeaderValue::from_static("application/x-amz-json-1.0"),
            Self::Query => HeaderValue::from_static("text/xml"),
        };
        let mut response = Response::new(body.into());
        *response.status_mut() = status;
        let headers = response.headers_mut();
        headers.insert(CONTENT_TYPE, media_type);
        headers.insert(X_CONTENT_TYPE_OPTIONS, const { HeaderValue::from_static("nosniff") });
        headers.insert(REQUEST_ID, HeaderValue::try_from(id).expect("ids are ASCII"));
        response
    }
}

/// Removes the members that are `null` or have no items.
fn remove_empty(value: &mut Value) {
    match value {
        Value::Array(items) => items.iter_mut().for_each(remove_empty),
        Value::Object(members) => members.retain(|_, member| {
            remove_empty(member);
            let has_no_items = member.as_array().is_some_and(Vec::is_empty);
            !(member.is_null()
                || has_no_items
                || member.as_object().is_some_and(|it| it.is_empty()))
        }),
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => {}
    }
}
