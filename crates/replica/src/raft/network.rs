//! Sends openraft's requests to other nodes.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::time::{Duration, Instant};

use ferry_store::{LogId, Member, Snapshot};
use ferry_types::NodeId;
use futures::future::BoxFuture;
use futures::stream::BoxStream;
use futures::{Stream, StreamExt};
use openraft::alias::{SnapshotOf, VoteOf};
use openraft::errors::{NetworkError, RPCError, ReplicationClosed, StreamingError, Unreachable};
use openraft::network::RPCOption;
use openraft::raft::{
    AppendEntriesRequest, AppendError, AppendResult, SnapshotResponse, TransferLeaderError,
    TransferLeaderRequest, TransferLeaderResponse, VoteRequest, VoteResponse,
};
use openraft::{OptionalSend, RaftNetworkFactory, RaftNetworkV2};
use tokio_util::task::AbortOnDropHandle;

use super::append_stream::{Follower, FollowerAcks};
use super::snapshot_sender::SnapshotSender;
use super::types::Config;
use super::{append_stream, convert, vote_request};
use crate::leadership::monitor::Monitor;
use crate::peer::{Connection, PeerClient};
use crate::propose::clock::SharedClock;
use crate::propose::survey::Surveys;
use crate::snapshotter::SnapshotReceivers;
use crate::wire::{self, Body, Purpose};

/// Creates a [`Network`] for each node and purpose. For example, openraft uses separate ones for
/// appends, heartbeats and snapshots.
pub(crate) struct NetworkFactory {
    pub(crate) peers: Arc<PeerClient>,
    /// Maximum time between two replies of a follower.
    pub(crate) append_timeout: Duration,
    pub(crate) clock: SharedClock,
    pub(crate) surveys: Surveys,
    pub(crate) receivers: SnapshotReceivers,
    pub(crate) acks: FollowerAcks,
    pub(crate) monitor: Arc<Monitor>,
}

impl RaftNetworkFactory<Config> for NetworkFactory {
    type Network = Network;

    async fn new_client(&mut self, target: u64, node: &Arc<Member>) -> Network {
        Network {
            peers: self.peers.clone(),
            target: NodeId::new(target),
            address: node.address.peer.clone(),
            append_timeout: self.append_timeout,
            clock: self.clock.clone(),
            surveys: self.surveys.clone(),
            receivers: self.receivers.clone(),
            acks: self.acks.clone(),
            monitor: self.monitor.clone(),
            connection: None,
            transfer: None,
        }
    }
}

/// Sends requests to one node. Connects when the first request is sent.
pub(crate) struct Network {
    peers: Arc<PeerClient>,
    target: NodeId,
    address: String,
    append_timeout: Duration,
    clock: SharedClock,
    surveys: Surveys,
    receivers: SnapshotReceivers,
    acks: FollowerAcks,
    monitor: Arc<Monitor>,
    /// An idle connection for appends.
    connection: Option<Connection>,
    transfer: Option<Transfer>,
}

/// A snapshot on its way.
struct Transfer {
    vote: VoteOf<Config>,
    /// The last entry in the snapshot.
    last: Option<LogId>,
    /// `None` once the node has installed the snapshot.
    task: Option<AbortOnDropHandle<io::Result<SnapshotResponse<Config>>>>,
}

impl Network {
    async fn connect(&self, purpose: Purpose) -> io::Result<Connection> {
        Connection::open(&self.peers.handshake, self.target, &self.address, purpose).await
    }

    async fn call(&self, request: Body, option: &RPCOption) -> Result<Body, RPCError<Config>> {
        let reply = self.peers.call(self.target, &self.address, request, option.hard_ttl()).await;
        reply.map_err(unreachable)
    }

    async fn request_vote(
        &self,
        body: impl FnOnce(wire::VoteRequest) -> Body,
        request: VoteRequest<Config>,
        option: &RPCOption,
    ) -> Result<VoteResponse<Config>, RPCError<Config>> {
        let request = wire::VoteRequest {
            vote: convert::stored_vote(&request.vote).into(),
            last: request.last_log_id.map(|id| convert::stored_log_id(&id).into()),
            is_transfer: request.leadership_transfer_from.is_some(),
        };
        self.check_candidacy(&request).await.map_err(unreachable)?;
        let body = body(request);
        let reply = match matches!(body, Body::Vote(_)) {
            true => vote_request::ask(&self.peers, &self.monitor, self.target, &self.address, body)
                .await
                .map_err(unreachable),
            false => self.call(body, option).await,
        };
        let Body::Voted(reply) = reply? else {
            return Err(unexpected_reply());
        };
        let last = reply.last.map(|id| convert::log_id(id.into()));
        Ok(VoteResponse::new(convert::vote(reply.vote.into()), last, reply.granted))
    }

    /// Checks that this node may become the leader: it knows the time (G8), and has all entries that
    /// the other members report as committed (G1).
    async fn check_candidacy(&self, request: &wire::VoteRequest) -> io::Result<()> {
        if !self.clock.is_confirmed() {
            self.surveys.next().await;
        }
        let commit = &self.peers.handshake.commit;
        if self.clock.is_confirmed() && commit.allows_candidate(request.vote.into(), request.last) {
            return Ok(());
        }
        Err(io::Error::other("this node cannot become the leader yet"))
    }

    /// Sends a snapshot, or goes on with its transfer. openraft drops this future whenever the
    /// heartbeats of a majority are late, and calls again later. A transfer that started again each time
    /// might never end, so it lasts until openraft drops this `Network`.
    async fn send_snapshot(
        &mut self,
        vote: VoteOf<Config>,
        snapshot: Snapshot,
        option: RPCOption,
    ) -> io::Result<SnapshotResponse<Config>> {
        let last = snapshot.meta().last;
        self.transfer.take_if(|it| (it.vote, it.last) != (vote, last));
        let transfer = self.transfer.get_or_insert_with(|| {
            let sender = SnapshotSender {
                peers: self.peers.clone(),
                target: self.target,
                address: self.address.clone(),
                receivers: self.receivers.clone(),
                vote,
                snapshot,
            };
            Transfer { vote, last, task: Some(AbortOnDropHandle::new(tokio::spawn(sender.run()))) }
        });
        if let Some(task) = &mut transfer.task {
            match task.await.map_err(io::Error::other).flatten() {
                Ok(reply) if reply.vote == vote => transfer.task = None,
                refused => {
                    self.transfer = None;
                    return refused;
                }
            }
        }
        // openraft takes the reply for a confirmation as of this call, but it may be older (G7).
        let heartbeat = AppendEntriesRequest {
            vote,
            prev_log_id: None,
            entries: Vec::new(),
            leader_commit: None,
        };
        let reply = RaftNetworkV2::append_entries(self, heartbeat, option).await;
        let vote = match reply.map_err(io::Error::other)? {
            Err(AppendError::HigherVote(higher)) => higher,
            Ok(_) | Err(AppendError::Conflict { .. }) => vote,
        };
        self.transfer = None;
        Ok(SnapshotResponse::new(vote))
    }
}

impl RaftNetworkV2<Config> for Network {
    type SnapshotData = Snapshot;

    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<Config>,
        option: RPCOption,
    ) -> Result<AppendResult<Config>, RPCError<Config>> {
        let requests = futures::stream::iter([request]);
        let mut replies = RaftNetworkV2::stream_append(self, requests, option).await?;
        let reply = replies.next().await.ok_or_else(unexpected_reply)??;
        // Polls the stream to its end, so that the connection is kept for the next request.
        let _ = replies.next().await;
        Ok(reply)
    }

    fn stream_append<'s, S>(
        &'s mut self,
        requests: S,
        _option: RPCOption,
    ) -> BoxFuture<
        's,
        Result<BoxStream<'s, Result<AppendResult<Config>, RPCError<Config>>>, RPCError<Config>>,
    >
    where
        S: Stream<Item = AppendEntriesRequest<Config>> + OptionalSend + Unpin + 'static,
    {
        Box::pin(async move {
            // After an error, openraft delays the first request. Connect only when it arrives.
            let mut requests = requests.peekable();
            if Pin::new(&mut requests).peek().await.is_none() {
                return Ok(futures::stream::empty().boxed());
            }
            if self.monitor.detector().gives_way(Instant::now()) {
                return Err(unreachable(io::Error::other("this leader gives way to another")));
            }
            let connection = match self.connection.take() {
                Some(connection) => connection,
                None => self.connect(Purpose::Appends).await.map_err(unreachable)?,
            };
            let follower = Follower {
                id: self.target,
                address: &self.address,
                peers: &self.peers,
                acks: &self.acks,
                timeout: self.append_timeout,
            };
            let clock = self.clock.clone();
            Ok(append_stream::run(&mut self.connection, connection, requests, clock, follower))
        })
    }

    async fn vote(
        &mut self,
        request: VoteRequest<Config>,
        option: RPCOption,
    ) -> Result<VoteResponse<Config>, RPCError<Config>> {
        self.request_vote(Body::Vote, request, &option).await
    }

    async fn pre_vote(
        &mut self,
        request: VoteRequest<Config>,
        option: RPCOption,
    ) -> Result<VoteResponse<Config>, RPCError<Config>> {
        self.request_vote(Body::PreVote, request, &option).await
    }

    async fn full_snapshot(
        &mut self,
        vote: VoteOf<Config>,
        snapshot: SnapshotOf<Config, Snapshot>,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        option: RPCOption,
    ) -> Result<SnapshotResponse<Config>, StreamingError<Config>> {
        tokio::select! {
            closed = cancel => Err(StreamingError::Closed(closed)),
            sent = self.send_snapshot(vote, snapshot.snapshot, option) => {
                sent.map_err(|error| StreamingError::Unreachable(Unreachable::new(&error)))
            }
        }
    }

    async fn transfer_leader(
        &mut self,
        request: TransferLeaderRequest<Config>,
        option: RPCOption,
    ) -> Result<TransferLeaderResponse<Config>, RPCError<Config>> {
        let from = *request.from_leader();
        let expected = request.last_log_id().copied();
        let request = wire::TransferRequest {
            from: convert::stored_vote(&from).into(),
            to: *request.to_node_id(),
            last: expected.map(|id| convert::stored_log_id(&id).into()),
        };
        let Body::Transferred(reply) = self.call(Body::Transfer(request), &option).await? else {
            return Err(unexpected_reply());
        };
        if let Some(vote) = reply.vote_changed {
            let actual = convert::vote(vote.into());
            return Ok(Err(TransferLeaderError::VoteChanged { expected: from, actual }));
        }
        if reply.log_not_flushed {
            return Ok(Err(TransferLeaderError::LogNotFlushed { expected, actual: None }));
        }
        Ok(Ok(()))
    }
}

fn unreachable(error: io::Error) -> RPCError<Config> {
    RPCError::Unreachable(Unreachable::new(&error))
}

fn unexpected_reply() -> RPCError<Config> {
    RPCError::Network(NetworkError::from_string("unexpected reply"))
}
