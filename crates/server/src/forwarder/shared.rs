//! The connection to the leader that small writes share. No write waits for it: while it is missing,
//! crowded or silent, or if the leader is too old for it, each write uses a connection of its own.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use ferry_types::NodeId;
use futures::StreamExt;
use hyper::HeaderMap;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::{mpsc, oneshot};
use tokio::time::Instant;
use tokio_util::task::AbortOnDropHandle;

use super::frames::{self, Frame};

/// Time after which a connection is replaced if it has not opened, or owes a response and sends none.
/// After a partition, TCP may need much longer to send its data again.
const PATIENCE: Duration = Duration::from_secs(1);
/// Maximum number of writes without a response, including those whose clients have left.
const IN_FLIGHT_MAX: usize = 4_096;

#[derive(Default)]
pub(super) struct SharedConnection(Mutex<Option<Arc<Connection>>>);

/// Closes when it was replaced and its last write has ended.
pub(super) struct Connection {
    leader: NodeId,
    next_number: AtomicU64,
    calls: Arc<Mutex<Calls>>,
    frames: mpsc::UnboundedSender<Vec<u8>>,
    _task: AbortOnDropHandle<()>,
}

struct Calls {
    is_open: bool,
    waiting: BTreeMap<u64, oneshot::Sender<Frame>>,
    /// Start of the wait for the opening, or for the next response.
    since: Instant,
}

impl SharedConnection {
    /// Returns the connection if it can take a write. Calls `connect` if a new one is due.
    pub(super) fn get<S, F>(
        &self,
        leader: NodeId,
        connect: impl FnOnce() -> F,
    ) -> Option<Arc<Connection>>
    where
        S: AsyncRead + AsyncWrite + Send,
        F: Future<Output = Option<S>> + Send + 'static,
    {
        let mut current = lock(&self.0);
        if let Some(connection) = current.as_ref().filter(|it| it.leader == leader) {
            let Calls { is_open, waiting, since } = &*lock(&connection.calls);
            if (*is_open && waiting.is_empty()) || since.elapsed() < PATIENCE {
                return (*is_open && waiting.len() < IN_FLIGHT_MAX).then(|| Arc::clone(connection));
            }
        }
        let calls = Calls { is_open: false, waiting: BTreeMap::new(), since: Instant::now() };
        let (calls, (frames, outgoing)) = (Arc::new(Mutex::new(calls)), mpsc::unbounded_channel());
        let (connecting, own) = (connect(), Arc::clone(&calls));
        let _task = AbortOnDropHandle::new(tokio::spawn(async move {
            if let Some(stream) = connecting.await {
                run(stream, outgoing, &own).await;
            }
        }));
        *current =
            Some(Arc::new(Connection { leader, next_number: 0.into(), calls, frames, _task }));
        None
    }
}

impl Connection {
    /// Returns `None` if the connection ends before the response.
    pub(super) async fn send(&self, path: &str, headers: &HeaderMap, body: &[u8]) -> Option<Frame> {
        let number = self.next_number.fetch_add(1, Ordering::Relaxed);
        let response = lock(&self.calls).add(number)?;
        self.frames.send(frames::encode(number, path, headers, body)).ok()?;
        response.await.ok()
    }
}

impl Calls {
    fn add(&mut self, number: u64) -> Option<oneshot::Receiver<Frame>> {
        let (sender, receiver) = self.is_open.then(oneshot::channel)?;
        if self.waiting.is_empty() {
            self.since = Instant::now();
        }
        self.waiting.insert(number, sender);
        Some(receiver)
    }
}

async fn run(
    stream: impl AsyncRead + AsyncWrite,
    outgoing: mpsc::UnboundedReceiver<Vec<u8>>,
    calls: &Mutex<Calls>,
) {
    let (reader, writer) = tokio::io::split(stream);
    let receive = async {
        let mut responses = frames::read(reader);
        while let Some(Ok(frame)) = responses.next().await {
            let mut calls = lock(calls);
            calls.since = Instant::now();
            if let Some(caller) = calls.waiting.remove(&frame.number) {
                // Fails if the client has left.
                let _ = caller.send(frame);
            }
        }
    };
    lock(calls).is_open = true;
    tracing::debug!("small writes share a connection to the leader");
    tokio::select! {
        () = receive => {}
        _ = frames::write(writer, outgoing) => {}
    }
    let mut calls = lock(calls);
    calls.is_open = false;
    calls.waiting.clear();
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;
    use tokio::io::{AsyncWriteExt, DuplexStream};

    use super::*;

    fn get(shared: &SharedConnection, stream: Option<DuplexStream>) -> Option<Arc<Connection>> {
        shared.get(NodeId::new(1), || async { stream })
    }

    async fn open(shared: &SharedConnection) -> (Arc<Connection>, DuplexStream) {
        let (own, leader) = tokio::io::duplex(1_000);
        assert!(get(shared, Some(own)).is_none());
        loop {
            tokio::task::yield_now().await;
            if let Some(connection) = get(shared, None) {
                return (connection, leader);
            }
        }
    }

    #[tokio::test]
    async fn a_slow_write_delays_no_other_and_ends_with_the_connection() {
        let (shared, headers) = (SharedConnection::default(), HeaderMap::new());
        let (connection, mut leader) = open(&shared).await;
        let [mut slow, mut quick] =
            ["/a", "/b"].map(|it| connection.send(it, &headers, b"").boxed());
        assert!(futures::poll!(&mut slow).is_pending() && futures::poll!(&mut quick).is_pending());
        leader.write_all(&frames::encode(1, "201", &headers, b"")).await.expect("it is open");
        assert_eq!(quick.await.expect("a response").head, "201");
        drop(leader);
        assert!(slow.await.is_none() && get(&shared, None).is_none());
    }

    #[tokio::test]
    async fn a_silent_connection_is_replaced_although_its_clients_have_left() {
        let shared = SharedConnection::default();
        let (silent, _leader) = open(&shared).await;
        assert!(silent.send("/a", &HeaderMap::new(), b"").now_or_never().is_none());
        lock(&silent.calls).since -= PATIENCE;
        assert!(!Arc::ptr_eq(&open(&shared).await.0, &silent));
    }
}
