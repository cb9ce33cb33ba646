//! Answers the probes of a supervisor. It shares the runtime of the worker, so it hangs with it.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};

use super::WorkerHandle;

const READ_TIME: Duration = Duration::from_secs(5);
const HEAD_BYTES_MAX: u64 = 16 << 10;

pub(super) async fn listen(address: SocketAddr) -> io::Result<TcpListener> {
    let listener = TcpListener::bind(address).await?;
    let port = listener.local_addr()?.port();
    tracing::info!("the health probe is on port {port}");
    Ok(listener)
}

pub(super) async fn serve(listener: TcpListener, worker: WorkerHandle) {
    loop {
        match listener.accept().await {
            Ok((stream, _)) => {
                drop(tokio::spawn(tokio::time::timeout(READ_TIME, answer(stream, worker.clone()))))
            }
            // The process may be out of descriptors.
            Err(_) => tokio::time::sleep(Duration::from_millis(100)).await,
        }
    }
}

async fn answer(mut stream: TcpStream, worker: WorkerHandle) -> io::Result<()> {
    let mut lines = BufReader::new((&mut stream).take(HEAD_BYTES_MAX)).lines();
    let request = lines.next_line().await?.unwrap_or_default();
    while lines.next_line().await?.is_some_and(|line| !line.is_empty()) {}
    let status = match request.split([' ', '?']).nth(1) {
        Some("/readyz") if !worker.is_ready() => "503 Service Unavailable",
        Some("/livez" | "/readyz") => "200 OK",
        _ => "404 Not Found",
    };
    let response = format!("HTTP/1.1 {status}\r\ncontent-length: 0\r\nconnection: close\r\n\r\n");
    stream.write_all(response.as_bytes()).await
}
