use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use ferry_bench::RequestError;
use serde_json::Value;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::Instant;

use super::protocol::{Message, NatsDecoder, put_publish, put_publish_with_id};
use crate::connection::{Connection, Inbox};

/// `no_responders` makes the server answer requests for which there is no leader.
const CONNECT: &[u8] = b"CONNECT {\"verbose\":false,\"pedantic\":false,\"lang\":\"rust\",\
    \"version\":\"0\",\"protocol\":1,\"headers\":true,\"no_responders\":true}\r\nPING\r\n";
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);

/// Connects to a node and completes the handshake.
pub(super) async fn connect(address: SocketAddr) -> Result<Arc<Connection<Message>>, RequestError> {
    let handshake = async {
        let mut stream = TcpStream::connect(address).await?;
        stream.set_nodelay(true)?;
        stream.write_all(CONNECT).await?;
        let mut bytes = BytesMut::new();
        while !bytes.windows(6).any(|window| window == b"PONG\r\n") {
            if stream.read_buf(&mut bytes).await? == 0 {
                return Err(std::io::ErrorKind::UnexpectedEof.into());
            }
        }
        Ok((stream, bytes))
    };
    let fail = |error: &dyn std::fmt::Display| {
        RequestError::new(format!("cannot connect to NATS: {error}"))
    };
    let connected = tokio::time::timeout(HANDSHAKE_TIMEOUT, handshake).await;
    let connected: std::io::Result<_> = connected.map_err(|_| fail(&"timeout"))?;
    let (stream, unread) = connected.map_err(|error| fail(&error))?;
    Ok(Connection::new(stream, unread, NatsDecoder))
}

/// A client on a connection, with its own subscription for tasks and responses.
pub(super) struct Session {
    inbox: Inbox<Message>,
    /// Prefix of the reply subjects, which end with the number of a request.
    subject: String,
    /// Reply subject for responses that arrive in the order of the requests.
    ordered_reply: String,
    /// Number of the last request that has its own reply subject.
    requests: u64,
}

impl Session {
    pub(super) fn on_same_connection(&self) -> Result<Self, RequestError> {
        Self::new(&self.inbox.connection)
    }

    pub(super) fn new(connection: &Arc<Connection<Message>>) -> Result<Self, RequestError> {
        let inbox = connection.inbox()?;
        // The memory address distinguishes the inboxes of different connections.
        let subject = format!("_INBOX.{}.{}", Arc::as_ptr(connection) as usize, inbox.number);
        let subscribe = format!("SUB {subject}.* {}\r\n", inbox.number);
        connection.send(|out| out.extend_from_slice(subscribe.as_bytes()));
        let ordered_reply = format!("{subject}.0");
        Ok(Self { inbox, subject, ordered_reply, requests: 0 })
    }

    /// Publishes `count` messages. The responses arrive in the same order.
    pub(super) fn publish(&self, subject: &[u8], count: usize, payload: impl Fn() -> Bytes) {
        self.inbox.connection.send(|out| {
            for _ in 0..count {
                put_publish(out, subject, self.ordered_reply.as_bytes(), &payload());
            }
        });
    }

    /// Publishes an empty message to each subject.
    pub(super) fn publish_each(&self, subjects: &[Bytes], expects_responses: bool) {
        let reply = if expects_responses { self.ordered_reply.as_bytes() } else { b"" };
        self.inbox
            .connection
            .send(|out| subjects.iter().for_each(|subject| put_publish(out, subject, reply, b"")));
    }

    /// Publishes a message with an id and waits for its response.
    pub(super) async fn publish_with_id(
        &mut self,
        subject: &str,
        id: &str,
        payload: &[u8],
        timeout: Duration,
    ) -> Result<Message, RequestError> {
        let reply = self.next_reply();
        self.inbox.connection.send(|out| put_publish_with_id(out, subject, &reply, id, payload));
        self.response(timeout).await
    }

    /// Calls a method of the JetStream API.
    pub(super) async fn call_api(
        &mut self,
        method: &str,
        request: &Value,
        timeout: Duration,
    ) -> Result<Value, RequestError> {
        let (subject, reply) = (format!("$JS.API.{method}"), self.next_reply());
        let payload = request.to_string();
        self.inbox.connection.send(|out| {
            put_publish(out, subject.as_bytes(), reply.as_bytes(), payload.as_bytes());
        });
        let response = self.response(timeout).await?;
        if response.status.is_some() {
            return Err(RequestError::new(format!("{method}: no node responds")));
        }
        let response: Value =
            serde_json::from_slice(&response.payload).map_err(RequestError::new)?;
        match response.get("error") {
            Some(error) => Err(RequestError::new(format!("{method}: {error}"))),
            None => Ok(response),
        }
    }

    /// Waits for the next message. Returns `None` after the time limit.
    pub(super) async fn next(
        &mut self,
        timeout: Duration,
    ) -> Result<Option<Message>, RequestError> {
        self.inbox.next(timeout).await
    }

    /// Returns the next message if it has already arrived.
    pub(super) fn try_next(&mut self) -> Option<Message> {
        self.inbox.try_next()
    }

    fn next_reply(&mut self) -> String {
        self.requests += 1;
        format!("{}.{}", self.subject, self.requests)
    }

    /// Waits for the response to the last request and discards late responses to earlier ones.
    async fn response(&mut self, timeout: Duration) -> Result<Message, RequestError> {
        let deadline = Instant::now() + timeout;
        loop {
            let message = self.next(deadline.saturating_duration_since(Instant::now())).await?;
            let message = message.ok_or_else(|| RequestError::new("no response in time"))?;
            if message.request == Some(self.requests) {
                return Ok(message);
            }
        }
    }
}

impl Drop for Session {
    fn drop(&mut self) {
        let unsubscribe = format!("UNSUB {}\r\n", self.inbox.number);
        self.inbox.connection.send(|out| out.extend_from_slice(unsubscribe.as_bytes()));
    }
}
