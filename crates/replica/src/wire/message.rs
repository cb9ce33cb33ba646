//! Protobuf messages between nodes. The meaning of a tag never changes. Older nodes ignore new
//! fields. A new message may only be sent at its format level: see [`ferry_core::FORMAT_LEVELS`].

use std::collections::BTreeMap;

use bytes::{Bytes, BytesMut};
use ferry_core::command::DigestAt;
use ferry_store::{LogEntry, LogId, Vote};
use ferry_types::{LogIndex, NodeId};
use prost::Message as _;
use prost::encoding::{WireType, encode_key, encode_varint, encoded_len_varint};

use super::{SnapshotBegin, SnapshotChunk, SnapshotEnd, SnapshotFile, SnapshotReply};

/// Any message after the handshake.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct Message {
    #[prost(oneof = "Body", tags = "1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15, 16")]
    pub(crate) body: Option<Body>,
}

#[derive(Clone, PartialEq, prost::Oneof)]
#[expect(clippy::large_enum_variant, reason = "a message exists only while it is sent")]
pub(crate) enum Body {
    #[prost(message, tag = "1")]
    Append(AppendRequest),
    #[prost(message, tag = "2")]
    Appended(AppendReply),
    #[prost(message, tag = "3")]
    Vote(VoteRequest),
    #[prost(message, tag = "4")]
    PreVote(VoteRequest),
    #[prost(message, tag = "5")]
    Voted(VoteReply),
    #[prost(message, tag = "6")]
    Transfer(TransferRequest),
    #[prost(message, tag = "7")]
    Transferred(TransferReply),
    #[prost(message, tag = "8")]
    ReadIndex(ReadIndexRequest),
    #[prost(message, tag = "9")]
    ReadIndexed(ReadIndexReply),
    #[prost(message, tag = "10")]
    Status(StatusRequest),
    #[prost(message, tag = "11")]
    StatusIs(StatusReply),
    #[prost(message, tag = "12")]
    SnapshotBegin(SnapshotBegin),
    #[prost(message, tag = "13")]
    SnapshotFile(SnapshotFile),
    #[prost(message, tag = "14")]
    SnapshotChunk(SnapshotChunk),
    #[prost(message, tag = "15")]
    SnapshotEnd(SnapshotEnd),
    #[prost(message, tag = "16")]
    SnapshotInstalled(SnapshotReply),
}

impl Body {
    /// Highest term that is accepted. Elections never reach it. A node that adopted a term near the
    /// end of the range would leave no terms for later elections.
    pub(crate) const TERM_MAX: u64 = 1 << 48;

    /// Returns the term of the vote in this message, or zero.
    pub(crate) fn term(&self) -> u64 {
        let vote = match self {
            Self::Append(AppendRequest { vote, .. })
            | Self::Vote(VoteRequest { vote, .. })
            | Self::PreVote(VoteRequest { vote, .. })
            | Self::Voted(VoteReply { vote, .. })
            | Self::Transfer(TransferRequest { from: vote, .. })
            | Self::SnapshotBegin(SnapshotBegin { vote, .. })
            | Self::SnapshotInstalled(SnapshotReply { vote }) => Some(*vote),
            Self::Appended(reply) => reply.higher,
            Self::Transferred(reply) => reply.vote_changed,
            Self::ReadIndex(_)
            | Self::ReadIndexed(_)
            | Self::Status(_)
            | Self::StatusIs(_)
            | Self::SnapshotFile(_)
            | Self::SnapshotChunk(_)
            | Self::SnapshotEnd(_) => None,
        };
        vote.map_or(0, |vote| vote.term)
    }
}

#[derive(Clone, Copy, PartialEq, prost::Message)]
pub(crate) struct LogIdMessage {
    #[prost(uint64, tag = "1")]
    term: u64,
    #[prost(uint64, tag = "2")]
    node: u64,
    #[prost(uint64, tag = "3")]
    index: u64,
}

impl From<LogId> for LogIdMessage {
    fn from(id: LogId) -> Self {
        Self { term: id.term, node: id.node.get(), index: id.index.get() }
    }
}

impl From<LogIdMessage> for LogId {
    fn from(id: LogIdMessage) -> Self {
        Self { term: id.term, node: NodeId::new(id.node), index: LogIndex::new(id.index) }
    }
}

#[derive(Clone, Copy, PartialEq, prost::Message)]
pub(crate) struct VoteMessage {
    #[prost(uint64, tag = "1")]
    term: u64,
    #[prost(uint64, tag = "2")]
    node: u64,
    #[prost(bool, tag = "3")]
    committed: bool,
}

impl From<Vote> for VoteMessage {
    fn from(vote: Vote) -> Self {
        Self { term: vote.term, node: vote.node.get(), committed: vote.committed }
    }
}

impl From<VoteMessage> for Vote {
    fn from(vote: VoteMessage) -> Self {
        Self { term: vote.term, node: NodeId::new(vote.node), committed: vote.committed }
    }
}

/// Raft's AppendEntries request. A heartbeat has no entries.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct AppendRequest {
    #[prost(message, required, tag = "1")]
    pub(crate) vote: VoteMessage,
    #[prost(message, optional, tag = "2")]
    pub(crate) previous: Option<LogIdMessage>,
    #[prost(message, optional, tag = "3")]
    pub(crate) committed: Option<LogIdMessage>,
    /// Entries, encoded as in the log.
    #[prost(bytes = "bytes", repeated, tag = "4")]
    pub(crate) entries: Vec<Bytes>,
    /// Replicated time of the leader in milliseconds since 1970. A new leader continues from it.
    #[prost(uint64, tag = "5")]
    pub(crate) at_ms: u64,
}

impl AppendRequest {
    /// Encodes this request as a [`Message`], with further entries. Each is copied only once.
    pub(crate) fn message_with(&self, entries: &[LogEntry]) -> Bytes {
        let field_bytes = |bytes: usize| 1 + encoded_len_varint(bytes as u64) + bytes;
        let begin_field = |tag, bytes: usize, out: &mut BytesMut| {
            encode_key(tag, WireType::LengthDelimited, out);
            encode_varint(bytes as u64, out);
        };
        let entry_bytes: usize = entries.iter().map(|it| field_bytes(it.encoded_len())).sum();
        let bytes = self.encoded_len() + entry_bytes;
        let mut out = BytesMut::with_capacity(field_bytes(bytes));
        begin_field(1, bytes, &mut out);
        self.encode_raw(&mut out);
        for entry in entries {
            begin_field(4, entry.encoded_len(), &mut out);
            entry.encode(&mut out);
        }
        out.freeze()
    }
}

/// The append was rejected if `conflict` or `higher` is set.
#[derive(Clone, Copy, PartialEq, prost::Message)]
pub(crate) struct AppendReply {
    /// The last entry that matches the leader's log.
    #[prost(message, optional, tag = "1")]
    pub(crate) matching: Option<LogIdMessage>,
    /// Entry of the leader that the follower does not have.
    #[prost(message, optional, tag = "2")]
    pub(crate) conflict: Option<LogIdMessage>,
    /// Higher vote that the follower has seen.
    #[prost(message, optional, tag = "3")]
    pub(crate) higher: Option<VoteMessage>,
}

#[derive(Clone, Copy, PartialEq, prost::Message)]
pub(crate) struct VoteRequest {
    #[prost(message, required, tag = "1")]
    pub(crate) vote: VoteMessage,
    #[prost(message, optional, tag = "2")]
    pub(crate) last: Option<LogIdMessage>,
    /// True if the previous leader has transferred leadership, or a majority has lost its
    /// connection to that leader.
    #[prost(bool, tag = "3")]
    pub(crate) is_transfer: bool,
}

#[derive(Clone, Copy, PartialEq, prost::Message)]
pub(crate) struct VoteReply {
    #[prost(message, required, tag = "1")]
    pub(crate) vote: VoteMessage,
    #[prost(bool, tag = "2")]
    pub(crate) granted: bool,
    #[prost(message, optional, tag = "3")]
    pub(crate) last: Option<LogIdMessage>,
}

#[derive(Clone, Copy, PartialEq, prost::Message)]
pub(crate) struct TransferRequest {
    #[prost(message, required, tag = "1")]
    pub(crate) from: VoteMessage,
    #[prost(uint64, tag = "2")]
    pub(crate) to: u64,
    #[prost(message, optional, tag = "3")]
    pub(crate) last: Option<LogIdMessage>,
}

/// Empty if the transfer was accepted; otherwise the reason.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct TransferReply {
    #[prost(message, optional, tag = "1")]
    pub(crate) vote_changed: Option<VoteMessage>,
    #[prost(bool, tag = "2")]
    pub(crate) log_not_flushed: bool,
}

#[derive(Clone, Copy, PartialEq, prost::Message)]
pub(crate) struct ReadIndexRequest {
    /// The leader may answer with a confirmation that is at most this old.
    #[prost(uint64, tag = "1")]
    pub(crate) age_max_ms: u64,
}

/// Index for linearizable reads; absent if the node cannot confirm that it is the leader.
#[derive(Clone, Copy, PartialEq, prost::Message)]
pub(crate) struct ReadIndexReply {
    #[prost(uint64, optional, tag = "1")]
    pub(crate) index: Option<u64>,
    /// The age of the confirmation, rounded up.
    #[prost(uint64, tag = "2")]
    pub(crate) age_ms: u64,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct StatusRequest {
    /// If set, the reply may be empty.
    #[prost(message, optional, tag = "1")]
    pub(crate) pulse: Option<Pulse>,
}

/// Shows that the process of the leader runs.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct Pulse {
    /// The voters that do not answer it.
    #[prost(uint64, repeated, tag = "1")]
    pub(crate) lost: Vec<u64>,
    /// True if the voters should wait for late heartbeats.
    #[prost(bool, tag = "2")]
    pub(crate) holds_elections: bool,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct StatusReply {
    #[prost(uint32, tag = "1")]
    pub(crate) pid: u32,
    #[prost(uint64, tag = "2")]
    pub(crate) term: u64,
    #[prost(bool, tag = "3")]
    pub(crate) leads: bool,
    #[prost(message, optional, tag = "4")]
    pub(crate) last: Option<LogIdMessage>,
    #[prost(uint64, optional, tag = "5")]
    pub(crate) applied: Option<u64>,
    #[prost(message, optional, tag = "6")]
    pub(crate) shortage: Option<Shortage>,
    /// True if its leader has closed a connection or fallen silent, and was not heard since.
    #[prost(bool, tag = "7")]
    pub(crate) has_lost_leader: bool,
    /// Latest digest of the node's state.
    #[prost(message, optional, tag = "8")]
    pub(crate) digest: Option<DigestAt>,
    /// The log entry with the latest membership that the node knows.
    #[prost(message, optional, tag = "9")]
    pub(crate) members_at: Option<LogIdMessage>,
    /// Peer addresses of the members.
    #[prost(btree_map = "uint64, string", tag = "10")]
    pub(crate) members: BTreeMap<u64, String>,
    /// Wall clock in microseconds since 1970.
    #[prost(uint64, tag = "11")]
    pub(crate) clock_us: u64,
    /// The entry that the node rejects or has rejected, or 0.
    #[prost(uint64, tag = "20")]
    pub(crate) rejected: u64,
    /// True if the node has failed at that entry, or has passed it.
    #[prost(bool, tag = "21")]
    pub(crate) has_reached_rejected: bool,
    /// True if the node has refused the snapshot that it needs, for lack of disk space.
    #[prost(bool, tag = "22")]
    pub(crate) lacks_room_for_snapshot: bool,
    /// Duration of the last fsync in milliseconds, or of a longer wait of the log or the state.
    #[prost(uint64, tag = "23")]
    pub(crate) fsync_ms: u64,
    /// The free space of the disk and its minimum, even if that is reached.
    #[prost(message, optional, tag = "24")]
    pub(crate) disk: Option<Shortage>,
    /// True while the node waits for votes, or for its own to reach the disk.
    #[prost(bool, tag = "25")]
    pub(crate) is_campaigning: bool,
    /// The memory that is free and not reserved for tasks, and its minimum.
    #[prost(message, optional, tag = "26")]
    pub(crate) memory: Option<Shortage>,
    /// The memory that is free, including what is reserved.
    #[prost(uint64, tag = "27")]
    pub(crate) unused_memory_bytes: u64,
    /// True if the node has a shortage, even one that it leaves out because it is catching up.
    #[prost(bool, tag = "28")]
    pub(crate) is_short: bool,
    /// The index that the node had applied when it measured its space.
    #[prost(uint64, optional, tag = "29")]
    pub(crate) measured_index: Option<u64>,
    /// A count that rises while large appends or a snapshot arrive, and while the node stores or
    /// loads that snapshot. It begins at 1; nodes of 0.3.0 do not report it.
    #[prost(uint64, tag = "30")]
    pub(crate) intake: u64,
    /// The most memory that the state may reserve.
    #[prost(uint64, optional, tag = "31")]
    pub(crate) quota_bytes: Option<u64>,
}

/// A resource of which a node has less than its configuration requires.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct Shortage {
    /// Number of a [`Resource`]. The method `resource()` converts it.
    #[prost(enumeration = "Resource", tag = "1")]
    pub resource: i32,
    /// Available bytes.
    #[prost(uint64, tag = "2")]
    pub free_bytes: u64,
    /// Required bytes.
    #[prost(uint64, tag = "3")]
    pub free_min_bytes: u64,
}

/// A resource that can run short.
#[derive(Clone, Copy, Debug, PartialEq, Eq, prost::Enumeration)]
#[repr(i32)]
pub enum Resource {
    /// Free space on the disk of the data directory.
    Disk = 0,
    /// Available memory of the machine or the control group.
    Memory = 1,
}

#[cfg(test)]
mod tests {
    use ferry_store::Payload;

    use super::*;

    #[test]
    fn an_append_with_entries_is_an_ordinary_message() {
        let head = AppendRequest { at_ms: 7, ..AppendRequest::default() };
        let entries = [0, 100, 200, 20_000].map(|bytes| LogEntry {
            id: LogId::default(),
            payload: Payload::Commands(vec![1; bytes].into()),
        });
        let message = Message::decode(head.message_with(&entries)).expect("the message is valid");
        let Some(Body::Append(mut append)) = message.body else { panic!("it is no append") };
        let read: Vec<_> = append.entries.drain(..).map(LogEntry::decode).collect();
        assert!(append == head && read == entries.map(Ok));
    }
}
