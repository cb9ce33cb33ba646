//! The protocol of a connection that carries many writes at once. It begins as an upgrade of HTTP/1.1.
//!
//! A frame is a request or its response: a number that links the two, the path or the status, the
//! body, and the names and values of the headers. A frame and each of its texts begin with their
//! length in four bytes.

use std::io;

use bytes::{Buf, BufMut, Bytes};
use futures::{Stream, StreamExt};
use hyper::HeaderMap;
use hyper::header::{HeaderName, HeaderValue};
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt, BufWriter};
use tokio::sync::mpsc;
use tokio_util::codec::{FramedRead, LengthDelimitedCodec};

/// The value of `Upgrade`. A change of the frames needs another one.
pub(crate) const PROTOCOL: &str = "ferry-writes/1";
/// Far above the largest response to a write.
const FRAME_BYTES_MAX: usize = 64 << 20;
const BUFFER_BYTES: usize = 64 << 10;
const HEADERS_USUAL: usize = 12;

#[derive(Debug, PartialEq)]
pub(crate) struct Frame {
    pub(crate) number: u64,
    /// The path of a request with its query, or the status of a response.
    pub(crate) head: Bytes,
    pub(crate) headers: HeaderMap,
    pub(crate) body: Bytes,
}

impl Frame {
    fn decode(mut bytes: Bytes) -> Option<Self> {
        let text = |bytes: &mut Bytes| {
            let length = bytes.try_get_u32().ok()? as usize;
            (length <= bytes.len()).then(|| bytes.split_to(length))
        };
        let (number, head, body) =
            (bytes.try_get_u64().ok()?, text(&mut bytes)?, text(&mut bytes)?);
        let mut headers = HeaderMap::with_capacity(HEADERS_USUAL);
        while !bytes.is_empty() {
            let name = HeaderName::from_lowercase(&text(&mut bytes)?).ok()?;
            headers
                .try_append(name, HeaderValue::from_maybe_shared(text(&mut bytes)?).ok()?)
                .ok()?;
        }
        Some(Self { number, head, headers, body })
    }
}

pub(crate) fn encode(number: u64, head: &str, headers: &HeaderMap, body: &[u8]) -> Vec<u8> {
    let texts = || {
        let headers =
            headers.iter().flat_map(|(name, value)| [name.as_str().as_bytes(), value.as_bytes()]);
        [head.as_bytes(), body].into_iter().chain(headers)
    };
    let length =
        |bytes| u32::try_from(bytes).expect("requests and responses are smaller than 4 GiB");
    let bytes = 8 + texts().map(|text| 4 + text.len()).sum::<usize>();
    let mut frame = Vec::with_capacity(4 + bytes);
    frame.put_u32(length(bytes));
    frame.put_u64(number);
    texts().for_each(|text| {
        frame.put_u32(length(text.len()));
        frame.put_slice(text);
    });
    frame
}

pub(crate) fn read(stream: impl AsyncRead) -> impl Stream<Item = io::Result<Frame>> {
    let codec = LengthDelimitedCodec::builder().max_frame_length(FRAME_BYTES_MAX).new_codec();
    FramedRead::with_capacity(stream, codec, BUFFER_BYTES)
        .map(|bytes| Frame::decode(bytes?.freeze()).ok_or(io::ErrorKind::InvalidData.into()))
}

/// Sends frames until the channel is closed. Concurrent ones share a system call.
pub(crate) async fn write(
    stream: impl AsyncWrite + Unpin,
    mut frames: mpsc::UnboundedReceiver<Vec<u8>>,
) -> io::Result<()> {
    let mut stream = BufWriter::with_capacity(BUFFER_BYTES, stream);
    while let Some(first) = frames.recv().await {
        stream.write_all(&first).await?;
        // Other tasks that are ready add their frames meanwhile.
        tokio::task::yield_now().await;
        while let Ok(frame) = frames.try_recv() {
            stream.write_all(&frame).await?;
        }
        stream.flush().await?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_frame_is_read_back_and_any_change_of_it_is_noticed() {
        let headers = HeaderMap::from_iter([(hyper::header::ACCEPT, HeaderValue::from(5))]);
        let bytes = encode(7, "/a?b", &headers, b"{}");
        let frame = Some(Frame { number: 7, head: "/a?b".into(), headers, body: "{}".into() });
        let first = async |bytes: &[u8]| read(bytes).next().await?.ok();
        assert_eq!(first(&bytes).await, frame);
        for position in 0..bytes.len() {
            assert_eq!(first(&bytes[..position]).await, None);
            let mut changed = bytes.clone();
            changed[position] ^= 0x81;
            assert_ne!(first(&changed).await, frame);
        }
    }
}
