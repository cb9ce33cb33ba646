//! Records of the log: kind (1 byte), length of the body (4 bytes, big-endian) and body, a protobuf
//! message. A record never spans two segments.

use bytes::{Buf, BufMut, Bytes, BytesMut};
use prost::Message;

use crate::row::{LogIdRow, VoteRow};
use crate::{LogEntry, LogId, LogState, Vote};

/// Bytes before the body of a record.
const HEADER_BYTES: usize = 5;

/// All kinds of records. No kind is 0, which marks the end of the records in a segment.
#[cfg(test)]
pub(crate) const KINDS: [u8; 6] = [COMMITTED, ENTRY, HEAD, PURGED, TRUNCATED, VOTE];

const COMMITTED: u8 = b'c';
const ENTRY: u8 = b'e';
const HEAD: u8 = b'h';
const PURGED: u8 = b'p';
const TRUNCATED: u8 = b't';
const VOTE: u8 = b'v';

/// A change of the log, or the head of a segment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Record {
    Head(SegmentHead),
    Vote(Vote),
    Entry(LogEntry),
    /// The entry is known to be committed.
    Committed(LogId),
    /// All entries after this one are removed; all entries if it is `None`.
    Truncated(Option<LogId>),
    /// All entries up to this one are removed.
    Purged(LogId),
}

/// First record of a segment. It repeats the state of the log, so that earlier segments can be
/// removed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct SegmentHead {
    /// Total length of the records in the previous segment; 0 in the first segment.
    pub(crate) previous_bytes: u64,
    pub(crate) state: LogState,
}

/// First record of a segment. It contains the state of the log at the beginning of the segment.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub(crate) struct SegmentHeadRow {
    #[prost(uint64, tag = "1")]
    pub(crate) previous_bytes: u64,
    #[prost(message, optional, tag = "2")]
    pub(crate) vote: Option<VoteRow>,
    #[prost(message, optional, tag = "3")]
    pub(crate) purged: Option<LogIdRow>,
    #[prost(message, optional, tag = "4")]
    pub(crate) last: Option<LogIdRow>,
    #[prost(message, optional, tag = "5")]
    pub(crate) committed: Option<LogIdRow>,
}

/// The last entry that remains after a truncation. Absent if no entry remains.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub(crate) struct TruncatedRow {
    #[prost(message, optional, tag = "1")]
    pub(crate) keep: Option<LogIdRow>,
}

impl Record {
    pub(crate) fn encode(&self) -> BytesMut {
        match self {
            Self::Head(head) => framed(HEAD, &SegmentHeadRow::from(*head)),
            Self::Vote(vote) => framed(VOTE, &VoteRow::from(*vote)),
            Self::Entry(entry) => {
                let mut out = begin(ENTRY, entry.encoded_len());
                entry.encode(&mut out);
                out
            }
            Self::Committed(id) => framed(COMMITTED, &LogIdRow::from(*id)),
            Self::Truncated(keep) => {
                framed(TRUNCATED, &TruncatedRow { keep: keep.map(LogIdRow::from) })
            }
            Self::Purged(id) => framed(PURGED, &LogIdRow::from(*id)),
        }
    }

    /// Returns the length of the body of a record that has `record_bytes` bytes in total.
    pub(crate) fn body_bytes(record_bytes: usize) -> usize {
        record_bytes.saturating_sub(HEADER_BYTES)
    }

    /// Removes the next record from `stream`. Returns `None` if no complete record is left.
    ///
    /// # Errors
    /// Returns a description of the damage.
    pub(crate) fn take(stream: &mut Bytes) -> Result<Option<Self>, String> {
        let Some((header, _)) = stream.split_first_chunk::<HEADER_BYTES>() else {
            return Ok(None);
        };
        let [kind, length @ ..] = *header;
        let length = u32::from_be_bytes(length) as usize;
        if kind == 0 || stream.len() - HEADER_BYTES < length {
            return Ok(None);
        }
        stream.advance(HEADER_BYTES);
        let record = Self::parse(kind, stream.split_to(length))?;
        if record.ids().iter().flatten().any(|id| id.index.get() == u64::MAX) {
            return Err("a record has an impossible index".into());
        }
        Ok(Some(record))
    }

    /// Returns the entries after which the record can make the log continue.
    fn ids(&self) -> [Option<LogId>; 2] {
        match self {
            Self::Head(head) => [head.state.purged, head.state.last],
            Self::Entry(LogEntry { id, .. }) | Self::Purged(id) => [Some(*id), None],
            Self::Truncated(keep) => [*keep, None],
            Self::Vote(_) | Self::Committed(_) => [None, None],
        }
    }

    fn parse(kind: u8, body: Bytes) -> Result<Self, String> {
        let id = |body| row::<LogIdRow>(body).map(LogId::from);
        match kind {
            HEAD => row::<SegmentHeadRow>(body).map(|head| Self::Head(head.into())),
            VOTE => row::<VoteRow>(body).map(|vote| Self::Vote(vote.into())),
            ENTRY => LogEntry::decode(body).map(Self::Entry),
            COMMITTED => id(body).map(Self::Committed),
            TRUNCATED => {
                row::<TruncatedRow>(body).map(|row| Self::Truncated(row.keep.map(LogId::from)))
            }
            PURGED => id(body).map(Self::Purged),
            unknown => Err(format!("a record has the unknown kind {unknown:#04x}")),
        }
    }
}

fn begin(kind: u8, body_bytes: usize) -> BytesMut {
    let mut out = BytesMut::with_capacity(HEADER_BYTES + body_bytes);
    out.put_u8(kind);
    out.put_u32(u32::try_from(body_bytes).expect("an entry is smaller than 4 GiB"));
    out
}

fn framed(kind: u8, body: &impl Message) -> BytesMut {
    let mut out = begin(kind, body.encoded_len());
    body.encode(&mut out).expect("a buffer grows as needed");
    out
}

fn row<M: Message + Default>(body: Bytes) -> Result<M, String> {
    M::decode(body).map_err(|error| error.to_string())
}

impl From<SegmentHead> for SegmentHeadRow {
    fn from(SegmentHead { previous_bytes, state }: SegmentHead) -> Self {
        Self {
            previous_bytes,
            vote: state.vote.map(VoteRow::from),
            purged: state.purged.map(LogIdRow::from),
            last: state.last.map(LogIdRow::from),
            committed: state.committed.map(LogIdRow::from),
        }
    }
}

impl From<SegmentHeadRow> for SegmentHead {
    fn from(row: SegmentHeadRow) -> Self {
        let state = LogState {
            vote: row.vote.map(Vote::from),
            purged: row.purged.map(LogId::from),
            last: row.last.map(LogId::from),
            committed: row.committed.map(LogId::from),
        };
        Self { previous_bytes: row.previous_bytes, state }
    }
}
