use std::io;
use std::time::Duration;

use bytes::Bytes;
use ferry_types::{GroupId, NodeId};
use futures::{SinkExt, StreamExt};
use prost::Message as _;
use tokio::time;
use tokio_util::codec::Framed;

use super::{Handshake, PeerStream, stream};
use crate::wire::{Body, Frame, FrameCodec, HandshakeReply, Message, Purpose};

/// Time limit for connecting, including the handshake.
pub(super) const CONNECT_TIMEOUT: Duration = Duration::from_millis(1_000);

/// Time limit for sending a message. It is exceeded if the other node does not read.
const SEND_TIMEOUT: Duration = Duration::from_secs(10);

/// A connection to another node that carries frames.
pub(crate) struct Connection {
    pub(crate) frames: Framed<PeerStream, FrameCodec>,
}

impl Connection {
    /// Connects to `callee` and performs the handshake.
    pub(crate) async fn open(
        handshake: &Handshake,
        callee: NodeId,
        address: &str,
        purpose: Purpose,
    ) -> io::Result<Self> {
        let connect = async {
            let stream = stream::connect(address, handshake.certificates.as_ref()).await?;
            let mut connection = Self { frames: Framed::new(stream, FrameCodec::default()) };
            let request = handshake.request(callee, purpose).encode_to_vec();
            connection.send_bytes(request.into()).await?;
            let reply = connection.receive_bytes().await?;
            let reply = HandshakeReply::decode(reply).map_err(invalid)?;
            handshake.check_reply(callee, &reply).await?;
            Ok(connection)
        };
        let opened = time::timeout(CONNECT_TIMEOUT, connect).await;
        let opened = opened.unwrap_or_else(|_| Err(timed_out()));
        opened.inspect_err(|error| handshake.rejections.log_callee(callee, error))
    }

    /// Ends the exchange of frames and returns the stream.
    pub(crate) fn into_stream(self) -> io::Result<PeerStream> {
        if self.frames.read_buffer().is_empty() {
            return Ok(self.frames.into_inner());
        }
        Err(invalid("the other node sent data before the end of the handshake"))
    }

    /// Sends a request and waits for its reply.
    pub(crate) async fn call(&mut self, request: Body, timeout: Duration) -> io::Result<Body> {
        let call = async {
            self.send(request).await?;
            self.receive().await
        };
        time::timeout(timeout, call).await.unwrap_or_else(|_| Err(timed_out()))
    }

    pub(crate) async fn send(&mut self, body: Body) -> io::Result<()> {
        time::timeout(SEND_TIMEOUT, self.frames.send(encode_frame(body)))
            .await
            .unwrap_or_else(|_| Err(timed_out()))
    }

    pub(crate) async fn receive(&mut self) -> io::Result<Body> {
        decode(self.receive_bytes().await?)
    }

    pub(crate) async fn send_bytes(&mut self, body: Bytes) -> io::Result<()> {
        self.frames.send(Frame { group: GroupId::FIRST, body }).await
    }

    pub(crate) async fn receive_bytes(&mut self) -> io::Result<Bytes> {
        let closed = || io::Error::new(io::ErrorKind::UnexpectedEof, "the connection was closed");
        frame_body(self.frames.next().await.ok_or_else(closed)??)
    }
}

pub(crate) fn encode_frame(body: Body) -> Frame {
    let message = Message { body: Some(body) };
    Frame { group: GroupId::FIRST, body: message.encode_to_vec().into() }
}

pub(crate) fn decode_frame(frame: Frame) -> io::Result<Body> {
    decode(frame_body(frame)?)
}

fn frame_body(frame: Frame) -> io::Result<Bytes> {
    if frame.group == GroupId::FIRST {
        return Ok(frame.body);
    }
    Err(invalid(format!("the frame has the unknown group {}", frame.group)))
}

fn decode(bytes: Bytes) -> io::Result<Body> {
    let message = Message::decode(bytes).map_err(invalid)?;
    let body = message.body.ok_or_else(|| invalid("the message has an unknown kind"))?;
    if body.term() > Body::TERM_MAX {
        return Err(invalid(format!("the term {} is impossibly high", body.term())));
    }
    Ok(body)
}

pub(crate) fn invalid(what: impl Into<Box<dyn std::error::Error + Send + Sync>>) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, what)
}

fn timed_out() -> io::Error {
    io::Error::new(io::ErrorKind::TimedOut, "the other node did not answer in time")
}
