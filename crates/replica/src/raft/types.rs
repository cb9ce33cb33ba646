//! Type parameters of openraft.

use std::fmt;
use std::sync::Arc;

use bytes::Bytes;
use ferry_store::Member;
use openraft::impls::leader_id_adv::LeaderId;
use openraft::raft::responder::Responder;
use openraft::{EntryPayload, RaftTypeConfig};

use crate::Answer;

/// An encoded [`ferry_core::Entry`]. The proposer encodes it once, and it is only decoded when it
/// is applied.
#[derive(Clone)]
pub(crate) struct Commands(pub(crate) Bytes);

impl fmt::Debug for Commands {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, out)
    }
}

impl fmt::Display for Commands {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{} bytes", self.0.len())
    }
}

/// Answers to the proposals of an entry. Only the node that proposed the entry creates them.
pub(crate) type Answers = Vec<Answer>;

/// Callback for the result of a proposed entry, so that no Tokio task has to wait for it. It is
/// dropped without a call when consensus stops.
pub(crate) struct Callback<T>(pub(crate) Box<dyn FnOnce(T) + Send>);

impl<T: Send + 'static> Responder<Config, T> for Callback<T> {
    fn on_complete(self, result: T) {
        (self.0)(result);
    }
}

/// Type configuration of openraft. Its leader ids allow several leaders in one term, which makes
/// split votes less frequent. Log ids therefore contain the node as well as the term.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Config;

impl RaftTypeConfig for Config {
    type D = Commands;
    type R = Answers;
    type NodeId = u64;
    /// Shared, because a follower's openraft copies the leader's for each message.
    type Node = Arc<Member>;
    type Term = u64;
    type LeaderId = LeaderId<u64, u64>;
    type Vote = openraft::Vote<Self::LeaderId>;
    type Membership = openraft::impls::Membership<u64, Arc<Member>>;
    type MembershipEdit = openraft::impls::ChangeMembers<u64, Arc<Member>>;
    type Payload = EntryPayload<Commands, Self::Membership>;
    type Entry = openraft::Entry<Self::LeaderId, Self::Payload>;
    type AsyncRuntime = openraft::TokioRuntime;
    type Responder<T>
        = Callback<T>
    where
        T: Send + 'static;
    type Batch<T>
        = openraft::impls::InlineBatch<T>
    where
        T: Send + 'static;
    type ErrorSource = openraft::impls::BoxedErrorSource;
}
