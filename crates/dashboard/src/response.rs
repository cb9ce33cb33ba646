//! Responses of the API and of the dashboard.

use bytes::Bytes;
use ferry_types::limits::URI_BYTES_MAX;
use http::header::{COOKIE, HeaderMap, HeaderValue, LOCATION, SET_COOKIE};
use http::{Request, Response, StatusCode};
use minijinja::Value;
use percent_encoding::percent_decode_str;
use serde::de::DeserializeOwned;

use crate::format::encode;
use crate::json;

/// Cookie with the session of a user. The server sets it.
pub const SESSION_COOKIE: &str = "ferry_session";
/// Cookie with the result of the last form, for the next page.
const NOTICE_COOKIE: &str = "ferry_notice";
/// Maximum number of characters of a notice. Browsers and proxies reject cookies above 4 KiB.
const NOTICE_LENGTH_MAX: usize = 300;

/// An error that is shown in place of a page.
#[derive(Debug)]
pub(crate) struct Problem {
    pub(crate) status: StatusCode,
    pub(crate) detail: String,
    /// The field of the request that has caused the problem.
    pub(crate) field: Option<String>,
    /// The page of the form that has caused it.
    pub(crate) back: Option<String>,
}

impl Problem {
    pub(crate) fn new(status: StatusCode, detail: impl Into<String>) -> Self {
        Self { status, detail: detail.into(), field: None, back: None }
    }
}

/// The body of a successful API response.
pub(crate) struct Json {
    pub(crate) body: Value,
    /// The log index of the state that it reflects.
    pub(crate) index: String,
}

impl Json {
    /// Returns the number of tasks that the request has changed, which is 1 unless it is in the body.
    pub(crate) fn changed_tasks(&self) -> u64 {
        let changed = self.body.get_attr("changed").ok();
        changed.and_then(|count| u64::try_from(count).ok()).unwrap_or(1)
    }
}

/// Parses an API response.
///
/// # Errors
/// The API has rejected the request.
pub(crate) fn json(response: &Response<Bytes>) -> Result<Json, Problem> {
    let body = match body(response)? {
        [] => Value::default(),
        text => json::parse(text).map_err(unreadable)?,
    };
    let index = response.headers().get(ferry_api::headers::FERRY_INDEX);
    let index = index.and_then(|index| index.to_str().ok()).unwrap_or_default().to_owned();
    Ok(Json { body, index })
}

/// Parses an API response of this node into its type.
///
/// # Errors
/// The API has rejected the request.
pub(crate) fn document<T: DeserializeOwned>(response: &Response<Bytes>) -> Result<T, Problem> {
    serde_json::from_slice(body(response)?).map_err(unreadable)
}

fn body(response: &Response<Bytes>) -> Result<&[u8], Problem> {
    if response.status().is_success() {
        return Ok(response.body());
    }
    let problem = json::parse(response.body()).unwrap_or_default();
    let text = |name| problem.get_attr(name).ok()?.as_str().map(str::to_owned);
    // The details of these are meant for programs.
    let detail = match text("code").as_deref() {
        Some("outcome_unknown") => "The cluster has not confirmed this in time. It may still take effect, so check before you repeat it.".into(),
        Some("no_leader") => "The cluster has no leader now, so nothing has changed. Try again in a moment.".into(),
        _ => text("detail").unwrap_or_else(|| "The request failed.".into()),
    };
    Err(Problem { field: text("field"), ..Problem::new(response.status(), detail) })
}

fn unreadable(error: serde_json::Error) -> Problem {
    let detail = format!("A response of the API cannot be read: {error}.");
    Problem::new(StatusCode::INTERNAL_SERVER_ERROR, detail)
}

/// Returns a request that reads from the API. All parts of `path` must be encoded.
pub(crate) fn get(path: &str) -> Result<Request<Bytes>, Problem> {
    let request = Request::get(path).body(Bytes::new());
    request.map_err(|_| Problem::new(StatusCode::BAD_REQUEST, "The address is too long."))
}

/// Returns `path` if it belongs to this node, and otherwise the path of the overview. Browsers
/// remove tabs and line breaks from URLs and take a backslash for a slash, so these could hide `//`.
pub fn local_path(path: &str) -> &str {
    let is_local = path.starts_with('/')
        && !path.starts_with("//")
        && path.len() <= URI_BYTES_MAX
        && path.bytes().all(|byte| byte.is_ascii_graphic() && byte != b'\\');
    if is_local { path } else { "/" }
}

/// Returns a response that leads to a page of this node.
pub fn redirect(path: &str) -> Response<Bytes> {
    let mut response = Response::new(Bytes::new());
    *response.status_mut() = StatusCode::SEE_OTHER;
    let path = HeaderValue::from_str(local_path(path)).expect("local paths are visible ASCII");
    response.headers_mut().insert(LOCATION, path);
    response
}

/// Returns a cookie of the request.
pub fn cookie<'a>(headers: &'a HeaderMap, name: &str) -> Option<&'a str> {
    let cookies = headers.get_all(COOKIE).into_iter().filter_map(|value| value.to_str().ok());
    let mut pairs = cookies.flat_map(|cookies| cookies.split(';')).map(str::trim);
    pairs.find_map(|pair| pair.strip_prefix(name)?.strip_prefix('='))
}

pub(crate) fn has_session(headers: &HeaderMap) -> bool {
    cookie(headers, SESSION_COOKIE).is_some()
}

pub(crate) fn notice(headers: &HeaderMap) -> Option<String> {
    let notice = percent_decode_str(cookie(headers, NOTICE_COOKIE)?).decode_utf8_lossy();
    Some(notice.into_owned()).filter(|notice| !notice.is_empty())
}

pub(crate) fn with_notice(response: Response<Bytes>, notice: &str) -> Response<Bytes> {
    let notice: String = notice.chars().take(NOTICE_LENGTH_MAX).collect();
    set_notice(response, &encode(&notice), 10)
}

pub(crate) fn without_notice(response: Response<Bytes>) -> Response<Bytes> {
    set_notice(response, "", 0)
}

fn set_notice(mut response: Response<Bytes>, text: &str, seconds: u32) -> Response<Bytes> {
    let options = format!("Path=/; HttpOnly; SameSite=Strict; Max-Age={seconds}");
    let cookie = HeaderValue::from_str(&format!("{NOTICE_COOKIE}={text}; {options}"));
    response.headers_mut().extend(cookie.map(|cookie| (SET_COOKIE, cookie)));
    response
}
