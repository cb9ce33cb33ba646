//! The HTTP server: HTTP/1.1 and HTTP/2 on one port, which speaks only TLS if the node has
//! certificates. Upgrades are not supported.

mod connection;
pub(crate) mod listener;
pub(crate) mod nodes;
mod offload;
mod protocol;
mod service;
mod tls;
mod unread_body;

use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::Poll;
use std::time::Duration;

use axum::extract::Request;
use axum::response::Response;
use ferry_types::NodeId;
use futures::future::BoxFuture;
use hyper::server::conn::{http1, http2};
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use crate::response::ApiError;
use crate::shares::{Client, Share, Shares};
use crate::state::ProcessState;
use connection::{ConnectionActivity, Http1Connection, IDLE_TIMEOUT, head_timed_out};
use offload::Offload;
use protocol::{Protocol, detect_protocol};
use service::{HttpService, Reserved, Sender};

/// Connections in addition to `connections_max`. They are reserved for health checks and metrics, so
/// that clients cannot use up all connections.
const RESERVED_CONNECTIONS: usize = 500;
/// Maximum size of a request's head that is read. It is larger than the limits on URIs and headers,
/// so that clients that exceed those get an explanation.
const BUFFER_BYTES_MAX: usize = 256 << 10;
/// Maximum number of concurrent requests on an HTTP/2 connection.
const HTTP2_STREAMS_MAX: u32 = 256;
/// Pending stream resets after which an HTTP/2 connection is closed (see CVE-2023-44487).
const HTTP2_RESETS_MAX: usize = 50;
/// Maximum number of unread bytes of a request body that are buffered.
const HTTP2_STREAM_WINDOW_BYTES: u32 = 64 << 10;
/// Maximum number of unread bytes of all bodies of a connection. It is higher, so that a body that
/// waits for memory does not delay the others.
const HTTP2_CONNECTION_WINDOW_BYTES: u32 = 256 << 10;
const HTTP2_PING_INTERVAL: Duration = Duration::from_secs(20);

/// Time for which a node that stops keeps an idle connection. Its client may have sent a request
/// already, and can only learn from a response that it must not send another.
const LAST_REQUEST_TIME: Duration = Duration::from_secs(1);

/// Connections above all limits that are held for [`REJECTION_DELAY`] before they are closed.
const HELD_CONNECTIONS: usize = 1_000;

/// Open files that clients leave to the state, the log and the other nodes. A failed flush stops the node.
const OWN_FILES: usize = 350;
static FEW_FILES: std::sync::Once = std::sync::Once::new();
/// Delay before a client with too many connections gets a response. Otherwise, it might connect
/// again immediately, and opening connections costs much more than keeping them.
const REJECTION_DELAY: Duration = Duration::from_secs(1);

/// Answers the requests that have passed the checks of this module.
pub(crate) type Handler = Arc<dyn Fn(Request) -> BoxFuture<'static, Response> + Send + Sync>;

type ConnectionPermit = (OwnedSemaphorePermit, Share);

pub(crate) struct HttpServer {
    process: Arc<ProcessState>,
    handler: Handler,
    offload: Arc<Offload>,
    connections: Arc<Semaphore>,
    reserved_connections: Arc<Semaphore>,
    held_connections: Arc<Semaphore>,
    /// Shares of `connections`.
    shares: Arc<Shares>,
    /// Shares of `reserved_connections`.
    reserved_shares: Arc<Shares>,
    loops: TaskTracker,
}

impl HttpServer {
    pub(crate) fn new(
        process: Arc<ProcessState>,
        handler: Handler,
        connections_max: usize,
    ) -> Self {
        let permits = connections_max.min(process.memory.connections_max());
        let permits = permits.min(Semaphore::MAX_PERMITS);
        let connections = Arc::new(Semaphore::new(permits));
        let reserved_connections = Arc::new(Semaphore::new(RESERVED_CONNECTIONS));
        Self {
            process,
            handler,
            offload: Arc::default(),
            connections,
            reserved_connections,
            held_connections: Arc::new(Semaphore::new(HELD_CONNECTIONS)),
            shares: Shares::half_of(permits),
            reserved_shares: Shares::half_of(RESERVED_CONNECTIONS),
            loops: TaskTracker::new(),
        }
    }

    /// Accepts connections until the node stops, then waits up to `drain_timeout` for their requests.
    pub(crate) async fn serve(self, listener: TcpListener, drain_timeout: Duration) {
        let files_max = ferry_system::files::limit();
        let sockets_max = files_max - OWN_FILES.min(files_max / 2);
        let admit = |stream, address: SocketAddr| match self.sockets() < sockets_max {
            true => self.spawn(stream, Client::at(address.ip())),
            false => FEW_FILES.call_once(|| {
                tracing::warn!(files_max, "refusing connections; raise the limit on open files");
            }),
        };
        while let Some(accepted) =
            self.process.stopping.run_until_cancelled(listener.accept()).await
        {
            match accepted {
                Ok((stream, address)) => admit(stream, address),
                Err(error) => pause_if_exhausted(&error).await,
            }
        }
        listener::close(listener).into_iter().for_each(|(stream, address)| admit(stream, address));
        self.loops.close();
        let _ = timeout(drain_timeout, self.loops.wait()).await;
    }

    fn sockets(&self) -> usize {
        self.loops.len() + HELD_CONNECTIONS - self.held_connections.available_permits()
    }

    /// Returns a permit for a connection. If it is a reserved one, also returns the reason. Returns
    /// `None` if all permits are in use.
    fn acquire_permit(&self, client: &Client) -> Option<(ConnectionPermit, Option<Reserved>)> {
        let reserved = match acquire(&self.connections) {
            None => Reserved::NodeIsFull,
            Some(permit) => match self.shares.try_take(client) {
                None => Reserved::ShareIsUsed,
                Some(share) => return Some(((permit, share), None)),
            },
        };
        let permit = acquire(&self.reserved_connections)?;
        let share = self.reserved_shares.try_take(client)?;
        Some(((permit, share), Some(reserved)))
    }

    fn spawn(&self, stream: TcpStream, client: Client) {
        let Some((permit, reserved)) = self.acquire_permit(&client) else {
            return self.reject_later(stream);
        };
        listener::prepare(&stream);
        let service = HttpService {
            process: Arc::clone(&self.process),
            handler: Arc::clone(&self.handler),
            offload: Arc::clone(&self.offload),
            activity: Arc::new(ConnectionActivity::default()),
            sender: Sender::Client { client, reserved },
        };
        let (process, closing) = (Arc::clone(&self.process), self.process.stopping.clone());
        let stalled = service.activity.stalled.clone();
        self.loops.spawn(async move {
            process.metrics.connections.fetch_add(1, Ordering::Relaxed);
            let serving = std::pin::pin!(serve_connection(stream, service, closing));
            tokio::select! {
                biased;
                () = process.time_slices.run(serving) => {}
                () = stalled.cancelled() => {}
            }
            process.metrics.connections.fetch_sub(1, Ordering::Relaxed);
            drop(permit);
        });
    }

    /// Rejects a connection after a delay, or immediately if too many are being delayed.
    fn reject_later(&self, stream: TcpStream) {
        let (node, permit) = (self.process.node, acquire(&self.held_connections));
        let has_tls = self.process.credentials.certificates.is_some();
        tokio::spawn(async move {
            if permit.is_some() {
                sleep(REJECTION_DELAY).await;
            }
            if !has_tls {
                reject(&stream, node, &ApiError::too_many_connections());
            }
        });
    }
}

fn acquire(permits: &Arc<Semaphore>) -> Option<OwnedSemaphorePermit> {
    Arc::clone(permits).try_acquire_owned().ok()
}

async fn last_request_time(closing: &CancellationToken) {
    closing.cancelled().await;
    sleep(LAST_REQUEST_TIME).await;
}

async fn serve_connection(stream: TcpStream, service: HttpService, closing: CancellationToken) {
    match service.process.credentials.certificates.clone() {
        None => serve_without_tls(stream, service, closing).await,
        Some(certificates) => {
            // Boxed, because connections without TLS need much less memory.
            Box::pin(tls::serve(stream, service, closing, &certificates)).await;
        }
    }
}

async fn serve_without_tls(stream: TcpStream, service: HttpService, closing: CancellationToken) {
    let node = service.process.node;
    let protocol = tokio::select! {
        protocol = detect_protocol(&stream, service.first_byte_timeout()) => protocol,
        () = last_request_time(&closing) => return,
    };
    if let Some(reserved) = service.reserved()
        && !matches!(protocol, Ok(Protocol::Http1))
    {
        return reject(&stream, node, &reserved.error());
    }
    match protocol {
        Err(_) => {}
        Ok(Protocol::TimedOut) => reject(&stream, node, &head_timed_out()),
        Ok(Protocol::Http2) => serve_http2(stream, service, closing, IDLE_TIMEOUT).await,
        Ok(Protocol::Http1) => serve_http1(stream, |stream| stream, service, closing).await,
    }
}

/// Serves a connection until it ends. Ignores errors: clients cause them, and hyper responds to
/// invalid requests itself.
async fn serve_http1<S>(
    stream: S,
    socket: fn(&S) -> &TcpStream,
    service: HttpService,
    closing: CancellationToken,
) where
    S: AsyncRead + AsyncWrite + Unpin,
{
    let activity = Arc::clone(&service.activity);
    let stream = Http1Connection::new(stream, socket, service.process.node, activity);
    let mut builder = http1::Builder::new();
    builder.header_read_timeout(None).max_buf_size(BUFFER_BYTES_MAX);
    let mut connection = std::pin::pin!(builder.serve_connection(TokioIo::new(stream), service));
    tokio::select! {
        biased;
        _ = connection.as_mut() => return,
        () = last_request_time(&closing) => connection.as_mut().graceful_shutdown(),
    }
    let _ = connection.await;
}

/// Serves a connection until it ends or has had no request for `idle_timeout`.
async fn serve_http2<S>(
    stream: S,
    service: HttpService,
    closing: CancellationToken,
    idle_timeout: Duration,
) where
    S: AsyncRead + AsyncWrite + Unpin,
{
    let activity = Arc::clone(&service.activity);
    let mut builder = http2::Builder::new(TokioExecutor::new());
    builder
        .timer(TokioTimer::new())
        .max_concurrent_streams(HTTP2_STREAMS_MAX)
        .max_pending_accept_reset_streams(HTTP2_RESETS_MAX)
        .max_header_list_size(u32::try_from(BUFFER_BYTES_MAX).unwrap_or(u32::MAX))
        .initial_stream_window_size(HTTP2_STREAM_WINDOW_BYTES)
        .initial_connection_window_size(HTTP2_CONNECTION_WINDOW_BYTES)
        .keep_alive_interval(HTTP2_PING_INTERVAL)
        .keep_alive_timeout(HTTP2_PING_INTERVAL);
    let mut connection = std::pin::pin!(builder.serve_connection(TokioIo::new(stream), service));
    tokio::select! {
        _ = gather_responses(connection.as_mut()) => return,
        () = activity.idle(idle_timeout) => {}
        () = closing.cancelled() => {}
    }
    connection.as_mut().graceful_shutdown();
    tokio::select! {
        _ = connection => {}
        // The client does not close its end.
        () = activity.idle(idle_timeout) => {}
    }
}

/// Lets all ready requests finish before each poll, so that their responses share a system call. The
/// runtime would poll the connection right after each of them.
async fn gather_responses<T>(mut connection: Pin<&mut impl Future<Output = T>>) -> T {
    loop {
        if let Poll::Ready(output) = futures::poll!(connection.as_mut()) {
            return output;
        }
        futures::pending!();
        tokio::task::yield_now().await;
    }
}

/// Sends an error without waiting for a request.
fn reject(stream: &TcpStream, node: NodeId, error: &ApiError) {
    let mut head = [0; 4 << 10];
    let length = stream.try_read(&mut head).unwrap_or(0);
    let response = ferry_sqs::refuse_connection(&head[..length], &error.problem().into());
    // The send buffer of a new connection is empty, so the response fits.
    let _ = stream.try_write(&response.unwrap_or_else(|| error.to_http1(node)));
}

/// Waits if `accept` failed for lack of file descriptors or memory, because it would fail again
/// immediately.
async fn pause_if_exhausted(error: &io::Error) {
    let is_caused_by_client = matches!(
        error.kind(),
        io::ErrorKind::ConnectionAborted
            | io::ErrorKind::ConnectionReset
            | io::ErrorKind::Interrupted
    );
    if !is_caused_by_client {
        tracing::warn!(%error, "cannot accept connections");
        sleep(Duration::from_millis(100)).await;
    }
}

#[cfg(test)]
mod tests;
