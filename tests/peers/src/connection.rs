//! Connections that many clients share, so that one system call sends or receives several messages.

use std::collections::HashMap;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use bytes::BytesMut;
use ferry_bench::{RequestError, TaskSource};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::net::tcp::OwnedReadHalf;
use tokio::sync::mpsc;

/// Maximum number of messages in an inbox. Clients never request that many. If the server sends
/// more, the inbox is closed.
const INBOX_MESSAGES_MAX: usize = 8_192;
const MESSAGES_PER_WRITE_MAX: usize = 1_024;
const READ_BYTES: usize = 256 * 1024;

/// Splits the bytes that a server sends into messages.
pub(crate) trait Decoder: Send + 'static {
    type Message: Send + 'static;

    /// Removes all complete messages from `bytes` and passes each to `deliver` with the number of
    /// its inbox. Responses that the protocol itself requires are appended to `reply`.
    ///
    /// # Errors
    /// If the connection is no longer usable.
    fn decode(
        &mut self,
        bytes: &mut BytesMut,
        reply: &mut Vec<u8>,
        deliver: &mut dyn FnMut(u64, Self::Message),
    ) -> Result<(), RequestError>;
}

/// A connection with an inbox for each client.
pub(crate) struct Connection<M> {
    /// Requests to send. Bounded by the clients, which wait for responses before they send more.
    outgoing: mpsc::UnboundedSender<Vec<u8>>,
    inboxes: Arc<Inboxes<M>>,
    next_inbox: AtomicU64,
}

/// Open inboxes by number, or the reason why the connection was lost.
type Inboxes<M> = Mutex<Result<HashMap<u64, mpsc::Sender<M>>, RequestError>>;

/// Receives the messages for a client.
pub(crate) struct Inbox<M> {
    /// Unique within the connection. The first inbox has number 1.
    pub(crate) number: u64,
    pub(crate) connection: Arc<Connection<M>>,
    messages: mpsc::Receiver<M>,
}

impl<M: Send + 'static> Connection<M> {
    /// Takes over a stream after the handshake. `unread` contains bytes that were already received
    /// but not decoded.
    pub(crate) fn new<D>(stream: TcpStream, unread: BytesMut, decoder: D) -> Arc<Self>
    where
        D: Decoder<Message = M>,
    {
        let (reader, mut writer) = stream.into_split();
        let (outgoing, mut requests) = mpsc::unbounded_channel::<Vec<u8>>();
        tokio::spawn(async move {
            let (mut batch, mut bytes) = (Vec::new(), Vec::new());
            while requests.recv_many(&mut batch, MESSAGES_PER_WRITE_MAX).await > 0 {
                bytes.clear();
                batch.drain(..).for_each(|request| bytes.extend_from_slice(&request));
                if writer.write_all(&bytes).await.is_err() {
                    // The task that reads from the connection reports the error.
                    return;
                }
            }
        });
        let inboxes = Arc::new(Mutex::new(Ok(HashMap::new())));
        tokio::spawn(receive(reader, unread, decoder, outgoing.downgrade(), inboxes.clone()));
        Arc::new(Self { outgoing, inboxes, next_inbox: AtomicU64::new(1) })
    }

    /// Opens an inbox for a new client.
    pub(crate) fn inbox(self: &Arc<Self>) -> Result<Inbox<M>, RequestError> {
        let number = self.next_inbox.fetch_add(1, Ordering::Relaxed);
        let (sender, messages) = mpsc::channel(INBOX_MESSAGES_MAX);
        lock(&self.inboxes).as_mut().map_err(|error| error.clone())?.insert(number, sender);
        Ok(Inbox { number, connection: self.clone(), messages })
    }

    /// Sends the bytes that `write` appends.
    pub(crate) fn send(&self, write: impl FnOnce(&mut Vec<u8>)) {
        let mut request = Vec::new();
        write(&mut request);
        // Fails if the connection was lost, which the inboxes report.
        let _ = self.outgoing.send(request);
    }
}

impl<M> Inbox<M> {
    /// Waits for the next message. Returns `None` after the time limit.
    pub(crate) async fn next(&mut self, timeout: Duration) -> Result<Option<M>, RequestError> {
        if let Some(message) = self.try_next() {
            return Ok(Some(message));
        }
        match tokio::time::timeout(timeout, self.messages.recv()).await {
            Err(_) => Ok(None),
            Ok(Some(message)) => Ok(Some(message)),
            Ok(None) => match &*lock(&self.connection.inboxes) {
                Ok(_) => Err(RequestError::new("the server sent more than was requested")),
                Err(error) => Err(error.clone()),
            },
        }
    }

    /// Returns the next message if it has already arrived.
    pub(crate) fn try_next(&mut self) -> Option<M> {
        self.messages.try_recv().ok()
    }
}

impl<M> Drop for Inbox<M> {
    fn drop(&mut self) {
        if let Ok(open) = &mut *lock(&self.connection.inboxes) {
            open.remove(&self.number);
        }
    }
}

async fn receive<D: Decoder>(
    mut reader: OwnedReadHalf,
    mut bytes: BytesMut,
    mut decoder: D,
    outgoing: mpsc::WeakUnboundedSender<Vec<u8>>,
    inboxes: Arc<Inboxes<D::Message>>,
) {
    let error = loop {
        let mut reply = Vec::new();
        let decoded = decoder.decode(&mut bytes, &mut reply, &mut |number, message| {
            let mut inboxes = lock(&inboxes);
            let Ok(open) = &mut *inboxes else { return };
            // A missing inbox belongs to a client that no longer waits for the response.
            let full = open.get(&number).is_some_and(|inbox| {
                matches!(inbox.try_send(message), Err(mpsc::error::TrySendError::Full(_)))
            });
            if full {
                open.remove(&number);
            }
        });
        if let Err(error) = decoded {
            break error;
        }
        if let Some(outgoing) = outgoing.upgrade().filter(|_| !reply.is_empty()) {
            let _ = outgoing.send(reply);
        }
        bytes.reserve(READ_BYTES);
        match reader.read_buf(&mut bytes).await {
            Ok(0) => break RequestError::new("the server closed the connection"),
            Ok(_) => {}
            Err(error) => break RequestError::new(format!("the connection was lost: {error}")),
        }
    };
    *lock(&inboxes) = Err(error);
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    // No panic can leave the map in an invalid state.
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// The load that the clients of a case may put on a system. It is the same for Ferry.
#[derive(Clone, Copy)]
pub(crate) struct Sharing {
    /// Number of clients that share a connection.
    pub(crate) clients: u64,
    /// Number of messages that a producer of batches may leave unconfirmed.
    pub(crate) in_flight: usize,
}

/// Connections to the nodes of a cluster. New clients can share the last one to a node.
pub(crate) struct Pool<M> {
    pub(crate) addresses: Vec<SocketAddr>,
    /// Number of clients after which a connection is replaced by a new one.
    clients_max: u64,
    sharing: Mutex<Sharing>,
    avoided: Mutex<Option<SocketAddr>>,
    connections: tokio::sync::Mutex<HashMap<SocketAddr, Arc<Connection<M>>>>,
}

impl<M: Send + 'static> Pool<M> {
    pub(crate) fn new(addresses: Vec<SocketAddr>, clients_max: u64) -> Self {
        Self {
            addresses,
            clients_max,
            sharing: Mutex::new(Sharing { clients: u64::MAX, in_flight: 1 }),
            avoided: Mutex::default(),
            connections: tokio::sync::Mutex::default(),
        }
    }

    pub(crate) fn sharing(&self) -> MutexGuard<'_, Sharing> {
        lock(&self.sharing)
    }

    /// Makes all clients leave a node at once. Real clients would first have to notice its silence.
    pub(crate) async fn avoid(&self, node: Option<usize>) {
        let mut connections = self.connections.lock().await;
        let address = node.map(|it| self.addresses[it]);
        *lock(&self.avoided) = address;
        if let Some(connection) = address.and_then(|it| connections.remove(&it)) {
            *lock(&connection.inboxes) = Err(RequestError::new("the node is frozen"));
        }
    }

    /// Returns a connection to a node, or to the next one that responds.
    pub(crate) async fn get<F>(
        &self,
        node: usize,
        connect: impl Fn(SocketAddr) -> F,
    ) -> Result<Arc<Connection<M>>, RequestError>
    where
        F: Future<Output = Result<Arc<Connection<M>>, RequestError>>,
    {
        let mut connections = self.connections.lock().await;
        let mut last_error = RequestError::new("the cluster has no nodes");
        let (before, after) = self.addresses.split_at(node);
        for address in after.iter().chain(before) {
            if *lock(&self.avoided) == Some(*address) {
                continue;
            }
            let existing = connections.get(address).filter(|connection| {
                let clients = connection.next_inbox.load(Ordering::Relaxed);
                let is_open = lock(&connection.inboxes).is_ok();
                let shared = self.sharing().clients;
                is_open && shared > 1 && clients <= self.clients_max.min(shared)
            });
            if let Some(connection) = existing {
                return Ok(connection.clone());
            }
            match connect(*address).await {
                Ok(connection) => {
                    connections.insert(*address, connection.clone());
                    return Ok(connection);
                }
                Err(error) => last_error = error,
            }
        }
        Err(last_error)
    }
}

/// Returns the number of messages that fit in the 4 MiB which a producer may leave unconfirmed. With
/// more, a few bursts of confirmations would make up a whole run with large payloads.
pub(crate) fn messages_in_flight_max(source: &TaskSource) -> usize {
    (4 << 20) / source.payload().len().max(1)
}
