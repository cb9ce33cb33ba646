//! Messages between nodes: protobuf messages in frames over TCP. In the handshake, the nodes check
//! that they have a format level in common.

mod frame;
mod message;

pub use message::{Resource, Shortage};

pub(crate) use frame::{Frame, FrameCodec};
pub(crate) use message::{
    AppendReply, AppendRequest, Body, Empty, HandshakeReply, HandshakeRequest, LogIdMessage,
    Message, Purpose, ReadIndexReply, RejectReason, SnapshotBegin, SnapshotChunk, SnapshotEnd,
    SnapshotFile, SnapshotReply, StatusReply, TransferReply, TransferRequest, VoteReply,
    VoteRequest,
};
