//! Serves the requests that other nodes forward.
//!
//! They arrive on the port for nodes, which accepts only members of the cluster. The limits that
//! protect the node from clients are therefore not needed here.

use std::sync::Arc;
use std::time::Duration;

use ferry_replica::RequestConnection;
use hyper::server::conn::http1;
use hyper_util::rt::TokioIo;
use tokio::sync::mpsc;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use super::connection::ConnectionActivity;
use super::service::{HttpService, Sender};
use super::{BUFFER_BYTES_MAX, Handler};
use crate::state::ProcessState;

/// Serves connections until `closing` is cancelled, then waits up to `drain_timeout` for the
/// requests in flight.
pub(crate) async fn serve(
    process: Arc<ProcessState>,
    handler: Handler,
    mut connections: mpsc::Receiver<RequestConnection>,
    closing: CancellationToken,
    drain_timeout: Duration,
) {
    let tasks = TaskTracker::new();
    let offload = Arc::default();
    while let Some(Some(connection)) = closing.run_until_cancelled(connections.recv()).await {
        let service = HttpService {
            process: Arc::clone(&process),
            handler: Arc::clone(&handler),
            offload: Arc::clone(&offload),
            activity: Arc::new(ConnectionActivity::default()),
            sender: Sender::Node,
        };
        tasks.spawn(serve_connection(connection, service, closing.clone()));
    }
    drop(connections);
    tasks.close();
    let _ = timeout(drain_timeout, tasks.wait()).await;
}

async fn serve_connection(
    connection: RequestConnection,
    service: HttpService,
    closing: CancellationToken,
) {
    let RequestConnection { caller, stream, mut admission } = connection;
    let mut builder = http1::Builder::new();
    builder.header_read_timeout(None).max_buf_size(BUFFER_BYTES_MAX);
    let mut serving = std::pin::pin!(builder.serve_connection(TokioIo::new(stream), service));
    let result = tokio::select! {
        result = serving.as_mut() => result,
        () = admission.revoked() => return,
        () = closing.cancelled() => {
            serving.as_mut().graceful_shutdown();
            serving.await
        }
    };
    if let Err(error) = result {
        tracing::debug!(node = %caller, %error, "connection with forwarded requests closed");
    }
}
