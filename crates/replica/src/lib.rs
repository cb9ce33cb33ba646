//! Consensus: stores commands on a majority of the nodes, and applies them in the same order on
//! every node.
//!
//! A command passes through these folders:
//!
//! 1. `propose`: the leader packs queued commands into a log entry.
//! 2. `raft` and `peer`: openraft replicates the entry to the other nodes.
//! 3. `apply`: every node applies the committed entry to its state machine, and the leader answers
//!    the caller.
//!
//! `leadership` replaces a failed or stopping leader, `membership` adds and removes nodes, and
//! `wire` defines the messages between nodes. Only this crate uses openraft, whose types do not
//! appear in the public interface.

mod apply;
mod archive;
mod background;
#[cfg(test)]
mod cluster_tests;
mod contents;
mod error;
mod freshness;
mod leadership;
mod listen;
mod membership;
mod metrics;
mod options;
mod peer;
mod propose;
mod raft;
mod reads;
mod replica;
mod slowness;
mod snapshotter;
mod space;
mod start;
mod time;
mod wire;

pub use apply::answer::{Answer, LeasedTask};
pub use apply::backup::Backup;
pub use apply::digest::StateDigest;
pub use apply::marker::rejected_entry;
pub use apply::task_waiters::{TaskWaiter, Until};
pub use error::{AdminError, DigestError, FeatureUnavailable, ProposeError, ReadError, StartError};
pub use ferry_store::{Activity, ActivityKind, FsyncTimes, LogOptions, StateOptions};
pub use listen::listen;
pub use membership::status::{ClusterStatus, Membership, NodeStatus, Role};
pub use options::{Bootstrap, RejectedEntry, ReplicaOptions};
pub use peer::{Admission, PeerStream, RequestConnection, SnapshotProgress};
pub use propose::backlog::Backlog;
pub use propose::brake::Brake;
pub use propose::reading::ClockReading;
pub use replica::Replica;
pub use space::Space;
pub use wire::{Resource, Shortage};
