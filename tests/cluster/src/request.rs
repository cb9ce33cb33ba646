use std::time::Duration;

use ferry_prove::Failure;
use reqwest::Method;
use reqwest::header::HeaderMap;
use serde_json::Value;

use crate::streams::{AssignmentStream, EventStream};

/// Maximum time for which a test can read from a stream.
const STREAM_TIMEOUT: Duration = Duration::from_secs(60);

/// An HTTP request that has not been sent.
#[must_use = "a request does nothing until it is sent"]
pub struct Request {
    builder: reqwest::RequestBuilder,
    what: String,
}

impl Request {
    pub(crate) fn new(http: &reqwest::Client, method: Method, url: &str) -> Self {
        Self { what: format!("{method} {url}"), builder: http.request(method, url) }
    }

    pub fn json(self, body: &Value) -> Self {
        Self { builder: self.builder.json(body), ..self }
    }

    /// Sets a body that need not be JSON.
    pub fn raw(self, content_type: &str, body: impl Into<Vec<u8>>) -> Self {
        let builder = self.builder.header("content-type", content_type).body(body.into());
        Self { builder, ..self }
    }

    /// Adds a header. The value can have characters that are not allowed.
    pub fn header(self, name: &str, value: &str) -> Self {
        Self { builder: self.builder.header(name, value.as_bytes()), ..self }
    }

    /// Adds an `Idempotency-Key`.
    pub fn key(self, key: &str) -> Self {
        self.header("idempotency-key", key)
    }

    /// Sets the client's timeout. The header `Ferry-Timeout-Ms` sets the server's timeout.
    pub fn timeout(self, timeout: Duration) -> Self {
        Self { builder: self.builder.timeout(timeout), ..self }
    }

    /// Opens a stream of server-sent events. Panics if the server rejects it.
    pub async fn events(self) -> EventStream {
        let response = self.builder.timeout(STREAM_TIMEOUT).send().await;
        let response = response.unwrap_or_else(|error| panic!("{}: {error}", self.what));
        assert_eq!(response.status().as_u16(), 200, "{}", self.what);
        let kind = response.headers().get("content-type");
        assert_eq!(kind.map(|kind| kind.as_bytes()), Some(&b"text/event-stream"[..]));
        EventStream::new(response)
    }

    /// Opens a stream of assignments, or returns `None` if the server is down or rejects it.
    pub async fn assignments(self) -> Option<AssignmentStream> {
        let response = self.builder.timeout(STREAM_TIMEOUT).send().await.ok()?;
        response.status().is_success().then(|| AssignmentStream::new(response))
    }

    /// Returns a response whose body has not been read. Panics if there is no answer.
    pub async fn download(self) -> reqwest::Response {
        let response = self.builder.timeout(STREAM_TIMEOUT).send().await;
        response.unwrap_or_else(|error| panic!("{}: {error}", self.what))
    }

    /// Sends the request, and panics if there is no answer.
    pub async fn send(self) -> Answer {
        let what = self.what.clone();
        match self.attempt().await {
            Ok(answer) => answer,
            Err(failure) => panic!("{what} got no answer: {failure:?}"),
        }
    }

    /// Sends the request, and returns an error if there is no answer.
    pub async fn attempt(self) -> Result<Answer, Failure> {
        let classify = |error: reqwest::Error| Failure::from(&error);
        let response = self.builder.send().await.map_err(classify)?;
        let (status, headers) = (response.status().as_u16(), response.headers().clone());
        let text = response.text().await.map_err(classify)?;
        let body = serde_json::from_str(&text).unwrap_or(Value::Null);
        Ok(Answer { status, headers, text, body })
    }
}

#[derive(Clone, Debug)]
pub struct Answer {
    pub status: u16,
    pub headers: HeaderMap,
    /// The body as a string.
    pub text: String,
    /// The body, or null if it is not JSON.
    pub body: Value,
}

impl Answer {
    /// Checks the status and returns the body.
    pub fn expect(self, status: u16) -> Value {
        assert_eq!(self.status, status, "the answer was {}", self.text);
        self.body
    }

    /// Checks that this is a complete problem document with this status and code, and returns it.
    pub fn expect_problem(self, status: u16, code: &str) -> Value {
        assert_eq!((self.status, self.code()), (status, code), "the answer was {}", self.text);
        assert_eq!(self.header("content-type"), Some("application/problem+json"));
        assert_eq!(self.body["status"], status, "the answer was {}", self.text);
        for field in ["type", "title", "detail"] {
            let text = self.body[field].as_str().unwrap_or_default();
            assert!(!text.is_empty(), "{field} is missing in {}", self.text);
        }
        self.body
    }

    /// The code of a problem document; empty for any other body.
    pub fn code(&self) -> &str {
        self.body["code"].as_str().unwrap_or_default()
    }

    /// Returns a header, or `None` if it is missing or not ASCII.
    pub fn header(&self, name: &str) -> Option<&str> {
        self.headers.get(name).and_then(|value| value.to_str().ok())
    }

    /// The log index that the answer reflects.
    pub fn index(&self) -> u64 {
        let text = self.header("ferry-index").expect("every answer has Ferry-Index");
        text.parse().expect("Ferry-Index is a number")
    }

    /// The node that handled the request. Another node may have forwarded the request to it.
    pub fn node(&self) -> u64 {
        let text = self.header("ferry-node").expect("every answer has Ferry-Node");
        text.parse().expect("Ferry-Node is a number")
    }
}
