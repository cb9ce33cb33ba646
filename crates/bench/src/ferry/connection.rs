use std::collections::HashMap;
use std::pin::Pin;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use ferry_api::headers;
use futures::FutureExt;
use http_body_util::{BodyExt, Full};
use hyper::client::conn::{http1, http2};
use hyper::header::{AUTHORIZATION, CONTENT_TYPE, HOST, HeaderValue, USER_AGENT};
use hyper::{Method, Request, StatusCode, body::Incoming};
use hyper_util::rt::{TokioExecutor, TokioIo};

use super::server::Server;
use super::transport::{Stream, Transport};
use crate::RequestError;

/// Time limit of a request; longer than that of the server.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(15);
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
/// Number of bytes of an error response that an error message contains.
const ERROR_BYTES_MAX: usize = 300;
/// Number of concurrent requests that a node accepts on an HTTP/2 connection.
const HTTP2_STREAMS_MAX: usize = 256;

type Body = Full<Bytes>;
type Http1 = http1::Connection<TokioIo<Stream>, Body>;
/// The newest HTTP/2 connection to each node, and the number of its users.
pub(super) type SharedConnections = HashMap<String, (http2::SendRequest<Body>, usize)>;

/// Sends one request at a time to a node. With HTTP/2, many share a socket.
pub(super) struct Connection {
    server: Server,
    authorization: Option<HeaderValue>,
    sender: Sender,
}

enum Sender {
    /// Polled by the code that waits for a response. A separate task would add a context switch to
    /// each request.
    Http1 { sender: http1::SendRequest<Body>, connection: Pin<Box<Http1>> },
    /// Driven by a separate task.
    Http2(http2::SendRequest<Body>),
}

/// A complete response.
pub(super) struct Response {
    pub(super) status: StatusCode,
    pub(super) body: Bytes,
}

impl Connection {
    pub(super) async fn open(server: &Server, transport: &Transport) -> Result<Self, RequestError> {
        let fail = |error: &dyn std::fmt::Display| {
            RequestError::new(format!("cannot connect to {server}: {error}"))
        };
        let connect = || async {
            let connected = tokio::time::timeout(CONNECT_TIMEOUT, transport.connect(server)).await;
            connected.map_err(|_| fail(&"timeout"))?.map(TokioIo::new).map_err(|error| fail(&error))
        };
        let sender = if transport.is_http2 {
            let mut shared = transport.http2.lock().await;
            let (sender, users) = match shared.remove(&server.to_string()) {
                Some(open) if open.1 < HTTP2_STREAMS_MAX && !open.0.is_closed() => open,
                Some(_) | None => {
                    let handshake = http2::handshake(TokioExecutor::new(), connect().await?).await;
                    let (sender, connection) = handshake.map_err(|error| fail(&error))?;
                    // Ends with the last sender. Requests report the errors that affect them.
                    tokio::spawn(connection);
                    (sender, 0)
                }
            };
            shared.insert(server.to_string(), (sender.clone(), users + 1));
            Sender::Http2(sender)
        } else {
            let handshake = http1::handshake(connect().await?).await;
            let (sender, connection) = handshake.map_err(|error| fail(&error))?;
            Sender::Http1 { sender, connection: Box::pin(connection) }
        };
        let authorization = transport.authorization.clone();
        Ok(Self { server: server.clone(), authorization, sender })
    }

    /// Sends a request, with `key` as its idempotency key. A response other than 2xx is an error.
    pub(super) async fn send(
        &mut self,
        method: Method,
        path: &str,
        key: Option<&str>,
        body: Bytes,
    ) -> Result<Response, RequestError> {
        let request = self.request(method, path, key, body)?;
        let exchange = async {
            match &mut self.sender {
                Sender::Http2(sender) => {
                    sender.ready().await?;
                    read(sender.send_request(request).await?).await
                }
                Sender::Http1 { sender, connection } => {
                    let exchange = async {
                        sender.ready().await?;
                        read(sender.send_request(request).await?).await
                    };
                    tokio::pin!(exchange);
                    tokio::select! {
                        biased;
                        // The response may have arrived together with the end of the connection.
                        _ = connection => exchange.await,
                        response = &mut exchange => response,
                    }
                }
            }
        };
        let exchanged = tokio::time::timeout(REQUEST_TIMEOUT, exchange).await;
        let no_response = |error: &dyn std::fmt::Display| {
            RequestError::new(format!("no response from {}: {error}", self.server))
        };
        let response: Result<Response, hyper::Error> =
            exchanged.map_err(|_| no_response(&"timeout"))?;
        response.map_err(|error| no_response(&error))?.success()
    }

    /// Opens a stream of lines, which occupies the whole connection.
    pub(super) async fn stream(self, path: &str) -> Result<LineStream, RequestError> {
        let request = self.request(Method::GET, path, None, Bytes::new())?;
        let (response, connection) = match self.sender {
            Sender::Http1 { mut sender, mut connection } => {
                let mut response = std::pin::pin!(sender.send_request(request));
                let response = tokio::select! {
                    biased;
                    _ = &mut connection => response.await,
                    response = &mut response => response,
                };
                (response, Some(connection))
            }
            Sender::Http2(mut sender) => (sender.send_request(request).await, None),
        };
        let response = response.map_err(RequestError::new)?;
        if response.status().is_success() {
            return Ok(LineStream {
                body: response.into_body(),
                connection,
                text: BytesMut::new(),
            });
        }
        Err(RequestError::new(format!("GET {path}: {}", response.status())))
    }

    fn request(
        &self,
        method: Method,
        path: &str,
        key: Option<&str>,
        body: Bytes,
    ) -> Result<Request<Body>, RequestError> {
        let name =
            const { HeaderValue::from_static(concat!("ferry-bench/", env!("CARGO_PKG_VERSION"))) };
        let is_post = method == Method::POST;
        let mut request = Request::builder().method(method).header(USER_AGENT, name);
        request = match &self.sender {
            Sender::Http1 { .. } => request.uri(path).header(HOST, self.server.authority()),
            Sender::Http2(_) => request.uri(format!("{}{path}", self.server)),
        };
        if let Some(authorization) = &self.authorization {
            request = request.header(AUTHORIZATION, authorization);
        }
        if !body.is_empty() {
            request = request.header(CONTENT_TYPE, "application/json");
        }
        // Like the libraries, and like the producers of other systems, it gets no payload back.
        if is_post && path.ends_with("/tasks") {
            request = request.header(headers::PREFER, headers::RETURN_MINIMAL);
        }
        if let Some(key) = key {
            request = request.header(headers::IDEMPOTENCY_KEY, key);
        }
        request.body(Body::new(body)).map_err(RequestError::new)
    }
}

async fn read(response: hyper::Response<Incoming>) -> Result<Response, hyper::Error> {
    let status = response.status();
    Ok(Response { status, body: response.into_body().collect().await?.to_bytes() })
}

impl Response {
    fn success(self) -> Result<Self, RequestError> {
        if self.status.is_success() {
            return Ok(self);
        }
        let body = &self.body[..self.body.len().min(ERROR_BYTES_MAX)];
        Err(RequestError::new(format!("{}: {}", self.status, String::from_utf8_lossy(body))))
    }
}

/// A response without an end, which is read line by line.
pub(super) struct LineStream {
    body: Incoming,
    /// HTTP/1.1 connection that has to be polled to receive the body.
    connection: Option<Pin<Box<Http1>>>,
    text: BytesMut,
}

impl LineStream {
    /// Returns the next line that is not empty. Cancel-safe.
    pub(super) async fn next(&mut self) -> Result<Bytes, RequestError> {
        loop {
            if let Some(line) = self.buffered_line() {
                return Ok(line);
            }
            self.receive().await?;
        }
    }

    /// Returns the next line if it has already arrived. Errors are reported by
    /// [`next`](Self::next).
    pub(super) fn try_next(&mut self) -> Option<Bytes> {
        // The first poll may only make the connection read from the socket.
        for _ in 0..2 {
            if let Some(line) = self.buffered_line() {
                return Some(line);
            }
            if let Some(Err(_)) = self.receive().now_or_never() {
                return None;
            }
        }
        self.buffered_line()
    }

    async fn receive(&mut self) -> Result<(), RequestError> {
        let ended = || RequestError::new("the stream has ended");
        let connection = async {
            match &mut self.connection {
                Some(connection) => connection.await,
                None => std::future::pending().await,
            }
        };
        let frame = tokio::select! {
            biased;
            frame = self.body.frame() => frame.ok_or_else(ended)?,
            _ = connection => return Err(ended()),
        };
        if let Ok(data) = frame.map_err(RequestError::new)?.into_data() {
            self.text.extend_from_slice(&data);
        }
        Ok(())
    }

    fn buffered_line(&mut self) -> Option<Bytes> {
        loop {
            let end = self.text.iter().position(|byte| *byte == b'\n')?;
            let line = self.text.split_to(end + 1).freeze();
            if end > 0 {
                return Some(line.slice(..end));
            }
        }
    }
}
