use bytes::{Bytes, BytesMut};
use ferry_bench::RequestError;

use crate::connection::Decoder;

/// A message for a subscription.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Message {
    /// Last part of the subject if it is a number. Identifies the request to which the message
    /// responds.
    pub(super) request: Option<u64>,
    /// Status code of the server, such as 404 for "no messages". Tasks have none.
    pub(super) status: Option<u16>,
    /// Subject for replies. A reply to a task acks it.
    pub(super) reply: Bytes,
    pub(super) payload: Bytes,
}

/// Parses the text protocol of NATS. The number of an inbox is its subscription id.
pub(super) struct NatsDecoder;

impl Decoder for NatsDecoder {
    type Message = Message;

    fn decode(
        &mut self,
        bytes: &mut BytesMut,
        reply: &mut Vec<u8>,
        deliver: &mut dyn FnMut(u64, Message),
    ) -> Result<(), RequestError> {
        while let Some(end) = bytes.iter().position(|&byte| byte == b'\n') {
            let line = &bytes[..end];
            if line.starts_with(b"MSG ") || line.starts_with(b"HMSG ") {
                let invalid = || RequestError::new("NATS sent an invalid message");
                let header = Header::parse(line).ok_or_else(invalid)?;
                let start = end + 1;
                let message_end = start + header.total_bytes;
                if bytes.len() < message_end + 2 {
                    return Ok(());
                }
                let message = bytes.split_to(message_end + 2).freeze();
                let payload = start + header.headers_bytes;
                let message = Message {
                    request: header.request,
                    status: status(&message[start..payload]),
                    reply: message.slice(header.reply),
                    payload: message.slice(payload..message_end),
                };
                deliver(header.inbox, message);
                continue;
            }
            if line.starts_with(b"PING") {
                reply.extend_from_slice(b"PONG\r\n");
            } else if line.starts_with(b"-ERR") {
                return Err(RequestError::new(String::from_utf8_lossy(line.trim_ascii_end())));
            }
            // Other lines, such as `INFO` and `+OK`, are ignored.
            let _ = bytes.split_to(end + 1);
        }
        Ok(())
    }
}

/// Fields of a `MSG` or `HMSG` line.
struct Header {
    inbox: u64,
    request: Option<u64>,
    /// Position of the reply subject in the line.
    reply: std::ops::Range<usize>,
    headers_bytes: usize,
    total_bytes: usize,
}

impl Header {
    /// Parses `MSG subject inbox [reply] total` or `HMSG subject inbox [reply] headers total`.
    fn parse(line: &[u8]) -> Option<Self> {
        let text = std::str::from_utf8(line).ok()?.trim_ascii_end();
        let parts: Vec<&str> = text.split(' ').collect();
        let (reply, headers_bytes, total_bytes) = match parts[..] {
            ["MSG", _, _, total] => ("", "0", total),
            ["MSG", _, _, reply, total] => (reply, "0", total),
            ["HMSG", _, _, headers, total] => ("", headers, total),
            ["HMSG", _, _, reply, headers, total] => (reply, headers, total),
            _ => return None,
        };
        let reply_start = if reply.is_empty() { 0 } else { text.find(reply)? };
        let header = Self {
            inbox: parts[2].parse().ok()?,
            request: parts[1].rsplit('.').next().and_then(|last| last.parse().ok()),
            reply: reply_start..reply_start + reply.len(),
            headers_bytes: headers_bytes.parse().ok()?,
            total_bytes: total_bytes.parse().ok()?,
        };
        (header.headers_bytes <= header.total_bytes).then_some(header)
    }
}

/// Parses the status in `NATS/1.0 404 No Messages`.
fn status(headers: &[u8]) -> Option<u16> {
    let text = std::str::from_utf8(headers.get(..12)?).ok()?;
    text.strip_prefix("NATS/1.0 ")?.parse().ok()
}

/// Writes a message. `reply` is empty if no reply is expected.
pub(super) fn put_publish(out: &mut Vec<u8>, subject: &[u8], reply: &[u8], payload: &[u8]) {
    out.extend_from_slice(b"PUB ");
    out.extend_from_slice(subject);
    out.push(b' ');
    if !reply.is_empty() {
        out.extend_from_slice(reply);
        out.push(b' ');
    }
    out.extend_from_slice(payload.len().to_string().as_bytes());
    out.extend_from_slice(b"\r\n");
    out.extend_from_slice(payload);
    out.extend_from_slice(b"\r\n");
}

/// Writes a message with an id, by which the stream detects duplicates.
pub(super) fn put_publish_with_id(
    out: &mut Vec<u8>,
    subject: &str,
    reply: &str,
    id: &str,
    payload: &[u8],
) {
    let headers = format!("NATS/1.0\r\nNats-Msg-Id: {id}\r\n\r\n");
    let total = headers.len() + payload.len();
    let line = format!("HPUB {subject} {reply} {} {total}\r\n{headers}", headers.len());
    out.extend_from_slice(line.as_bytes());
    out.extend_from_slice(payload);
    out.extend_from_slice(b"\r\n");
}

#[cfg(test)]
mod tests {
    use super::*;

    fn decode(bytes: &mut BytesMut) -> Vec<(u64, Message)> {
        let mut messages = Vec::new();
        let mut deliver = |inbox, message| messages.push((inbox, message));
        NatsDecoder.decode(bytes, &mut Vec::new(), &mut deliver).expect("the messages are valid");
        messages
    }

    fn message(request: Option<u64>, status: Option<u16>, reply: &str, payload: &str) -> Message {
        let (reply, payload) = (reply.to_owned().into(), payload.to_owned().into());
        Message { request, status, reply, payload }
    }

    #[test]
    fn messages_are_complete_regardless_of_how_the_bytes_arrive() {
        let stream = b"INFO {}\r\nMSG _INBOX.a.7 3 2\r\nok\r\nPING\r\n\
            MSG q 4 $JS.ACK.1 5\r\na\r\nbc\r\nHMSG _INBOX.b 4 30 30\r\n\
            NATS/1.0 408 Request Timeout\r\n\r\n";
        let expected = [
            (3, message(Some(7), None, "", "ok")),
            (4, message(None, None, "$JS.ACK.1", "a\r\nbc")),
        ];
        for cut in 0..stream.len() {
            let mut bytes = BytesMut::from(&stream[..cut]);
            let mut messages = decode(&mut bytes);
            bytes.extend_from_slice(&stream[cut..]);
            messages.extend(decode(&mut bytes));
            assert_eq!(messages[..2], expected, "cut at {cut}");
            assert_eq!(messages[2].1.status, Some(408), "cut at {cut}");
            assert_eq!((messages.len(), bytes.len()), (3, 0), "cut at {cut}");
        }
    }

    #[test]
    fn server_errors_close_the_connection() {
        let mut bytes = BytesMut::from(&b"-ERR 'Slow Consumer'\r\n"[..]);
        let decoded = NatsDecoder.decode(&mut bytes, &mut Vec::new(), &mut |_, _| {});
        assert!(
            decoded
                .expect_err("the server reported an error")
                .to_string()
                .contains("Slow Consumer")
        );
    }
}
