//! Sends requests to the HTTP API of the node.

use bytes::Bytes;
use ferry_api::headers::{FERRY_INDEX, FERRY_TIMEOUT_MS};
use ferry_api::{Code, Problem, QueueDocument, QueueList, QueueSettings};
use ferry_types::QueueName;
use http::header::{CONTENT_TYPE, HeaderValue};
use http::request::Builder;
use http::{Method, Request, Response};
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::Node;
use crate::error::{self, Result};

/// Time limit of a request. It outlasts an election, but not the patience of the SDKs.
const TIMEOUT_MS: HeaderValue = HeaderValue::from_static("10000");

#[derive(Clone, Copy)]
pub(crate) struct Native<'a>(pub(crate) &'a dyn Node);

/// Begins a request. All parts of the path must be valid in a URL.
pub(crate) fn request(method: Method, path: String) -> Builder {
    Request::builder().method(method).uri(path)
}

/// Begins a request that changes many tasks.
pub(crate) fn long_request(path: String) -> Builder {
    request(Method::POST, path).header(FERRY_TIMEOUT_MS, "50000")
}

pub(crate) fn parse<T: DeserializeOwned>(response: &Response<Bytes>) -> Result<T, Box<Problem>> {
    serde_json::from_slice(response.body()).map_err(|error| {
        let detail = format!("the response of the leader cannot be read: {error}");
        Box::new(Problem::new(Code::OutcomeUnknown, detail))
    })
}

impl From<Box<Problem>> for crate::Error {
    fn from(problem: Box<Problem>) -> Self {
        Self::from(&*problem)
    }
}

impl Native<'_> {
    /// Sends a request with a body, unless that is `()`.
    pub(crate) async fn send(
        self,
        request: Builder,
        body: &(impl Serialize + Sync),
    ) -> Result<Response<Bytes>, Box<Problem>> {
        let body = serde_json::to_vec(body).expect("requests can be written as JSON");
        let body = if body == b"null" { Bytes::new() } else { body.into() };
        let mut request = request.body(body).expect("paths contain only checked names");
        let headers = request.headers_mut();
        headers.insert(CONTENT_TYPE, const { HeaderValue::from_static("application/json") });
        headers.entry(FERRY_TIMEOUT_MS).or_insert(TIMEOUT_MS);
        let response = self.0.call(request).await;
        if response.status().is_success() { Ok(response) } else { Err(parse(&response)?) }
    }

    /// Changes a queue, and waits until this node knows the change.
    pub(crate) async fn change(
        self,
        method: Method,
        path: String,
        body: &(impl Serialize + Sync),
    ) -> Result<Response<Bytes>> {
        let response = self.send(request(method, path.clone()), body).await?;
        if let Some(index) = response.headers().get(FERRY_INDEX).and_then(|it| it.to_str().ok()) {
            let queue = path.split('?').next().unwrap_or_default();
            let path = format!("{queue}?consistency=stale&min_index={index}");
            // The change has been made, whatever this returns.
            let _ = self.send(request(Method::GET, path), &()).await;
        }
        Ok(response)
    }

    /// Returns the current state of a queue.
    pub(crate) async fn queue(self, queue: &QueueName) -> Result<QueueDocument> {
        let request = request(Method::GET, format!("/v1/queues/{queue}"));
        Ok(parse(&self.send(request, &()).await?)?)
    }

    /// Returns the settings of a queue. Asks the leader only if this node does not know the queue.
    pub(crate) async fn settings(self, queue: &QueueName) -> Result<QueueSettings> {
        match self.0.settings(queue) {
            Some(settings) => Ok(settings),
            None => match self.queue(queue).await {
                // The request that follows names the permission that is missing.
                Err(error) if error.kind == error::ACCESS_DENIED => Ok(QueueSettings::default()),
                queue => Ok(queue?.settings),
            },
        }
    }

    /// Checks that a queue exists, and that the caller has a permission for it.
    pub(crate) async fn check_known(self, queue: &QueueName) -> Result<()> {
        if self.0.settings(queue).is_some() { Ok(()) } else { self.queue(queue).await.map(drop) }
    }

    /// Returns the names of the readable queues that `is_wanted` accepts, in order.
    pub(crate) async fn queues(
        self,
        is_wanted: impl Fn(&QueueDocument) -> bool,
    ) -> Result<Vec<QueueName>> {
        let (mut names, mut page) = (Vec::new(), String::new());
        loop {
            let request = request(Method::GET, format!("/v1/queues?limit=250{page}"));
            let list: QueueList = parse(&self.send(request, &()).await?)?;
            names.extend(list.queues.into_iter().filter(&is_wanted).map(|queue| queue.queue));
            let Some(token) = list.next_page_token else { return Ok(names) };
            page = format!("&page_token={token}");
        }
    }
}
