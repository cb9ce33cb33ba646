use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Buf, Bytes, BytesMut};
use ferry_bench::RequestError;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use super::protocol::{
    AmqpDecoder, Arguments, CHANNEL_CLOSE, CHANNEL_OPEN, CONNECTION_OPEN, CONNECTION_START,
    CONNECTION_TUNE, Event, Frame, Method, close_reason, put_method, response_to,
};
use crate::connection::{Connection, Inbox};

const PROTOCOL_HEADER: &[u8] = b"AMQP\x00\x00\x09\x01";
const TIMEOUT: Duration = Duration::from_secs(10);

/// Connects to a node with the default user.
pub(super) async fn connect(address: SocketAddr) -> Result<Arc<Connection<Event>>, RequestError> {
    let handshake = async {
        let mut stream = TcpStream::connect(address).await.map_err(RequestError::new)?;
        stream.set_nodelay(true).map_err(RequestError::new)?;
        stream.write_all(PROTOCOL_HEADER).await.map_err(RequestError::new)?;
        let mut bytes = BytesMut::new();
        receive(&mut stream, &mut bytes, CONNECTION_START).await?;
        let start = Arguments::default().table(&[("product", "ferry-bench-peers")], &[]);
        let start = start.name("PLAIN").bytes(b"\0guest\0guest").name("en_US");
        send(&mut stream, response_to(CONNECTION_START), &start).await?;
        let mut tune = receive(&mut stream, &mut bytes, CONNECTION_TUNE).await?;
        let channels_max = tune.try_get_u16().map_err(RequestError::new)?;
        let frame_max = tune.try_get_u32().map_err(RequestError::new)?;
        // Disables heartbeats, which would use CPU time of the servers.
        let tune = Arguments::default().short(channels_max).long(frame_max).short(0);
        send(&mut stream, response_to(CONNECTION_TUNE), &tune).await?;
        send(&mut stream, CONNECTION_OPEN, &Arguments::default().name("/").name("").byte(0))
            .await?;
        receive(&mut stream, &mut bytes, response_to(CONNECTION_OPEN)).await?;
        Ok(Connection::new(stream, bytes, AmqpDecoder::default()))
    };
    let connected = tokio::time::timeout(TIMEOUT, handshake).await;
    connected
        .unwrap_or_else(|_| Err(RequestError::new("timeout")))
        .map_err(|error| RequestError::new(format!("cannot connect to RabbitMQ: {error}")))
}

async fn send(
    stream: &mut TcpStream,
    method: Method,
    arguments: &Arguments,
) -> Result<(), RequestError> {
    let mut bytes = Vec::new();
    put_method(&mut bytes, 0, method, arguments);
    stream.write_all(&bytes).await.map_err(RequestError::new)
}

async fn receive(
    stream: &mut TcpStream,
    bytes: &mut BytesMut,
    expected: Method,
) -> Result<Bytes, RequestError> {
    loop {
        if let Some(frame) = Frame::take(bytes)? {
            let (method, arguments) = frame.method()?;
            let unexpected = || RequestError::new(format!("unexpected method {method:?}"));
            return if method == expected { Ok(arguments) } else { Err(unexpected()) };
        }
        if stream.read_buf(bytes).await.map_err(RequestError::new)? == 0 {
            return Err(RequestError::new("the server closed the connection"));
        }
    }
}

/// A channel of a shared connection.
pub(super) struct Channel {
    inbox: Inbox<Event>,
    number: u16,
    is_closed: bool,
}

impl Channel {
    pub(super) async fn open(connection: &Arc<Connection<Event>>) -> Result<Self, RequestError> {
        let inbox = connection.inbox()?;
        let number = u16::try_from(inbox.number).expect("the pool limits the number of channels");
        let mut channel = Self { inbox, number, is_closed: false };
        channel.call(CHANNEL_OPEN, &Arguments::default().name("")).await?;
        Ok(channel)
    }

    /// Calls a method and waits for its response.
    pub(super) async fn call(
        &mut self,
        method: Method,
        arguments: &Arguments,
    ) -> Result<(), RequestError> {
        self.send(|out, channel| put_method(out, channel, method, arguments));
        loop {
            match self.next(TIMEOUT).await? {
                Some(Event::Method { method: response, .. }) if response == response_to(method) => {
                    return Ok(());
                }
                // Tasks that arrive while a worker closes its channel are delivered again.
                Some(Event::Delivered { .. }) => {}
                Some(event) => {
                    return Err(RequestError::new(format!("unexpected {event:?} for {method:?}")));
                }
                None => return Err(RequestError::new(format!("no response to {method:?}"))),
            }
        }
    }

    /// Sends the bytes that `write` appends. Its second argument is the number of the channel.
    pub(super) fn send(&self, write: impl FnOnce(&mut Vec<u8>, u16)) {
        self.inbox.connection.send(|out| write(out, self.number));
    }

    /// Waits for the next event. Returns `None` after the time limit.
    pub(super) async fn next(&mut self, timeout: Duration) -> Result<Option<Event>, RequestError> {
        let event = self.inbox.next(timeout).await?;
        if let Some(Event::Method { method: CHANNEL_CLOSE, arguments }) = event {
            self.is_closed = true;
            let confirmation = response_to(CHANNEL_CLOSE);
            self.send(|out, channel| {
                put_method(out, channel, confirmation, &Arguments::default());
            });
            return Err(close_reason(arguments));
        }
        Ok(event)
    }

    /// Returns the next event if it has already arrived.
    pub(super) fn try_next(&mut self) -> Option<Event> {
        self.inbox.try_next()
    }

    /// Closes the channel and waits until the server has processed all earlier requests.
    pub(super) async fn close(mut self) -> Result<(), RequestError> {
        self.is_closed = true;
        self.call(CHANNEL_CLOSE, &close_arguments()).await
    }
}

impl Drop for Channel {
    fn drop(&mut self) {
        if !self.is_closed {
            self.send(|out, channel| put_method(out, channel, CHANNEL_CLOSE, &close_arguments()));
        }
    }
}

/// Returns the arguments for closing a channel without an error: code 200 and no failed method.
fn close_arguments() -> Arguments {
    Arguments::default().short(200).name("").short(0).short(0)
}
