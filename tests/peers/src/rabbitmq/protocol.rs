//! The part of AMQP 0-9-1 that the benchmark needs.

use std::collections::HashMap;

use bytes::{Buf, Bytes, BytesMut};
use ferry_bench::RequestError;

use crate::connection::Decoder;

/// Class and number of a method. The response to a method has the next number.
pub(super) type Method = (u16, u16);

pub(super) const CONNECTION_START: Method = (10, 10);
pub(super) const CONNECTION_TUNE: Method = (10, 30);
pub(super) const CONNECTION_OPEN: Method = (10, 40);
const CONNECTION_CLOSE: Method = (10, 50);
pub(super) const CHANNEL_OPEN: Method = (20, 10);
pub(super) const CHANNEL_CLOSE: Method = (20, 40);
pub(super) const QUEUE_DECLARE: Method = (50, 10);
pub(super) const QUEUE_DELETE: Method = (50, 40);
pub(super) const BASIC_QOS: Method = (60, 10);
pub(super) const BASIC_CONSUME: Method = (60, 20);
const BASIC_PUBLISH: Method = (60, 40);
const BASIC_DELIVER: Method = (60, 60);
const BASIC_ACK: Method = (60, 80);
const BASIC_NACK: Method = (60, 120);
pub(super) const CONFIRM_SELECT: Method = (85, 10);

const FRAME_METHOD: u8 = 1;
const FRAME_HEADER: u8 = 2;
const FRAME_BODY: u8 = 3;
const FRAME_END: u8 = 0xCE;
/// Bytes of a frame before its payload: kind, channel and size.
const FRAME_HEADER_BYTES: usize = 7;

/// Flags of a message header that say which properties follow.
const HAS_DELIVERY_MODE: u16 = 1 << 12;
const HAS_MESSAGE_ID: u16 = 1 << 7;
const PERSISTENT: u8 = 2;

pub(super) const fn response_to((class, number): Method) -> Method {
    (class, number + 1)
}

/// A message for a channel.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Event {
    /// The server has stored or rejected a message and, if `multiple` is true, all earlier ones.
    Confirmed {
        tag: u64,
        multiple: bool,
        is_stored: bool,
    },
    Delivered {
        tag: u64,
        body: Bytes,
    },
    Method {
        method: Method,
        arguments: Bytes,
    },
}

/// Parses AMQP frames. The number of an inbox is the number of its channel.
#[derive(Default)]
pub(super) struct AmqpDecoder {
    /// Tags of deliveries whose body has not arrived, by channel.
    deliveries: HashMap<u16, u64>,
}

impl Decoder for AmqpDecoder {
    type Message = Event;

    fn decode(
        &mut self,
        bytes: &mut BytesMut,
        _reply: &mut Vec<u8>,
        deliver: &mut dyn FnMut(u64, Event),
    ) -> Result<(), RequestError> {
        while let Some(frame) = Frame::take(bytes)? {
            let channel = frame.channel;
            let event = match frame.kind {
                FRAME_METHOD => self.method(frame)?,
                // Payloads are small, so a message has a single body frame.
                FRAME_BODY => {
                    let tag = self.deliveries.remove(&channel);
                    tag.map(|tag| Event::Delivered { tag, body: frame.payload })
                }
                _ => None,
            };
            if let Some(event) = event {
                deliver(u64::from(channel), event);
            }
        }
        Ok(())
    }
}

impl AmqpDecoder {
    fn method(&mut self, frame: Frame) -> Result<Option<Event>, RequestError> {
        let channel = frame.channel;
        let (method, mut arguments) = frame.method()?;
        let truncated = |_| RequestError::new("RabbitMQ sent a truncated method");
        Ok(match method {
            BASIC_DELIVER => {
                let consumer_bytes = usize::from(arguments.try_get_u8().map_err(truncated)?);
                arguments.advance(consumer_bytes.min(arguments.len()));
                let tag = arguments.try_get_u64().map_err(truncated)?;
                self.deliveries.insert(channel, tag);
                None
            }
            BASIC_ACK | BASIC_NACK => {
                let tag = arguments.try_get_u64().map_err(truncated)?;
                let flags = arguments.try_get_u8().map_err(truncated)?;
                let is_stored = method == BASIC_ACK;
                Some(Event::Confirmed { tag, multiple: flags & 1 == 1, is_stored })
            }
            CONNECTION_CLOSE => return Err(close_reason(arguments)),
            method => Some(Event::Method { method, arguments }),
        })
    }
}

/// Parses the server's reason for closing a channel or connection.
pub(super) fn close_reason(mut arguments: Bytes) -> RequestError {
    let code = arguments.try_get_u16().unwrap_or_default();
    let length = usize::from(arguments.try_get_u8().unwrap_or_default());
    let text = String::from_utf8_lossy(&arguments[..length.min(arguments.len())]);
    RequestError::new(format!("closed by RabbitMQ: {code} {text}"))
}

pub(super) struct Frame {
    kind: u8,
    channel: u16,
    payload: Bytes,
}

impl Frame {
    /// Removes a frame from the start of `bytes` if it is complete.
    pub(super) fn take(bytes: &mut BytesMut) -> Result<Option<Self>, RequestError> {
        let Some(mut header) = bytes.get(..FRAME_HEADER_BYTES) else { return Ok(None) };
        let (kind, channel, size) = (header.get_u8(), header.get_u16(), header.get_u32() as usize);
        if bytes.len() < FRAME_HEADER_BYTES + size + 1 {
            return Ok(None);
        }
        bytes.advance(FRAME_HEADER_BYTES);
        let payload = bytes.split_to(size).freeze();
        if bytes.get_u8() != FRAME_END {
            return Err(RequestError::new("RabbitMQ sent an invalid frame"));
        }
        Ok(Some(Self { kind, channel, payload }))
    }

    /// Returns the method of a method frame and its arguments.
    pub(super) fn method(mut self) -> Result<(Method, Bytes), RequestError> {
        if self.kind != FRAME_METHOD || self.payload.len() < 4 {
            return Err(RequestError::new("RabbitMQ did not send a method"));
        }
        let method = (self.payload.get_u16(), self.payload.get_u16());
        Ok((method, self.payload))
    }
}

/// Encodes the arguments of a method.
#[derive(Default)]
pub(super) struct Arguments(Vec<u8>);

impl Arguments {
    pub(super) fn byte(mut self, value: u8) -> Self {
        self.0.push(value);
        self
    }

    pub(super) fn short(mut self, value: u16) -> Self {
        self.0.extend_from_slice(&value.to_be_bytes());
        self
    }

    pub(super) fn long(mut self, value: u32) -> Self {
        self.0.extend_from_slice(&value.to_be_bytes());
        self
    }

    /// Adds a string of up to 255 bytes.
    pub(super) fn name(mut self, text: &str) -> Self {
        self.0.push(u8::try_from(text.len()).expect("names have at most 255 bytes"));
        self.0.extend_from_slice(text.as_bytes());
        self
    }

    /// Adds a string or table, preceded by its length.
    pub(super) fn bytes(self, bytes: &[u8]) -> Self {
        let mut arguments = self.long(length(bytes.len()));
        arguments.0.extend_from_slice(bytes);
        arguments
    }

    /// Adds a table of strings and numbers.
    pub(super) fn table(self, texts: &[(&str, &str)], numbers: &[(&str, u32)]) -> Self {
        let mut table = Self::default();
        for (name, text) in texts {
            table = table.name(name).byte(b'S').bytes(text.as_bytes());
        }
        for (name, number) in numbers {
            table = table.name(name).byte(b'I').long(*number);
        }
        self.bytes(&table.0)
    }
}

pub(super) fn put_method(
    out: &mut Vec<u8>,
    channel: u16,
    (class, number): Method,
    arguments: &Arguments,
) {
    put_frame(out, FRAME_METHOD, channel, |out| {
        out.extend_from_slice(&class.to_be_bytes());
        out.extend_from_slice(&number.to_be_bytes());
        out.extend_from_slice(&arguments.0);
    });
}

/// Writes a persistent message for a queue: a method frame, a header frame and a body frame.
pub(super) fn put_publish(
    out: &mut Vec<u8>,
    channel: u16,
    queue: &str,
    id: Option<&str>,
    body: &[u8],
) {
    // The default exchange routes by queue name.
    let arguments = Arguments::default().short(0).name("").name(queue).byte(0);
    put_method(out, channel, BASIC_PUBLISH, &arguments);
    put_frame(out, FRAME_HEADER, channel, |out| {
        out.extend_from_slice(&BASIC_PUBLISH.0.to_be_bytes());
        out.extend_from_slice(&[0, 0]);
        out.extend_from_slice(&(body.len() as u64).to_be_bytes());
        let flags = HAS_DELIVERY_MODE | if id.is_some() { HAS_MESSAGE_ID } else { 0 };
        out.extend_from_slice(&flags.to_be_bytes());
        out.push(PERSISTENT);
        if let Some(id) = id {
            out.extend_from_slice(&Arguments::default().name(id).0);
        }
    });
    put_frame(out, FRAME_BODY, channel, |out| out.extend_from_slice(body));
}

/// Writes an ack for a delivery and, if `multiple` is true, for all earlier ones.
pub(super) fn put_ack(out: &mut Vec<u8>, channel: u16, tag: u64, multiple: bool) {
    let mut arguments = Arguments(tag.to_be_bytes().to_vec());
    arguments.0.push(u8::from(multiple));
    put_method(out, channel, BASIC_ACK, &arguments);
}

fn put_frame(out: &mut Vec<u8>, kind: u8, channel: u16, write: impl FnOnce(&mut Vec<u8>)) {
    out.push(kind);
    out.extend_from_slice(&channel.to_be_bytes());
    let size_at = out.len();
    out.extend_from_slice(&[0; 4]);
    write(out);
    let size = length(out.len() - size_at - 4);
    out[size_at..size_at + 4].copy_from_slice(&size.to_be_bytes());
    out.push(FRAME_END);
}

fn length(bytes: usize) -> u32 {
    u32::try_from(bytes).expect("requests are smaller than 4 GiB")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn events_are_complete_regardless_of_how_the_bytes_arrive() {
        let mut stream = Vec::new();
        let arguments = Arguments::default().name("c").long(0).long(9).byte(0).name("").name("q");
        put_method(&mut stream, 5, BASIC_DELIVER, &arguments);
        // Starts with a method frame, whose event is ignored below.
        put_publish(&mut stream, 5, "q", Some("key"), b"the body");
        put_ack(&mut stream, 7, 12, true);
        let expected = [
            (5, Event::Delivered { tag: 9, body: "the body".into() }),
            (7, Event::Confirmed { tag: 12, multiple: true, is_stored: true }),
        ];
        for cut in 0..stream.len() {
            let mut decoder = AmqpDecoder::default();
            let mut events = Vec::new();
            let mut bytes = BytesMut::from(&stream[..cut]);
            for rest in [&stream[cut..], b""] {
                let mut deliver = |channel, event| match event {
                    Event::Method { .. } => {}
                    Event::Delivered { .. } | Event::Confirmed { .. } => {
                        events.push((channel, event));
                    }
                };
                decoder
                    .decode(&mut bytes, &mut Vec::new(), &mut deliver)
                    .expect("the frames are valid");
                bytes.extend_from_slice(rest);
            }
            assert_eq!(events, expected, "cut at {cut}");
        }
    }

    #[test]
    fn the_reason_for_closing_a_connection_is_reported() {
        let mut stream = Vec::new();
        let arguments = Arguments::default().short(320).name("going down").short(0).short(0);
        put_method(&mut stream, 0, CONNECTION_CLOSE, &arguments);
        let mut bytes = BytesMut::from(&stream[..]);
        let decoded = AmqpDecoder::default().decode(&mut bytes, &mut Vec::new(), &mut |_, _| {});
        let error = decoded.expect_err("the server closed the connection").to_string();
        assert_eq!(error, "closed by RabbitMQ: 320 going down");
    }
}
