use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use ferry_core::command::DigestAt;
use ferry_store::{Log, State};
use ferry_types::NodeId;
use futures::FutureExt;
use futures::future::BoxFuture;
use openraft::async_runtime::WatchReceiver;
use prost::Message as _;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{mpsc, watch};
use tokio::time;
use tokio_util::codec::Framed;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use super::admission::{Admission, Admissions, Strangers};
use super::connection::invalid;
use super::{
    Connection, Handshake, NewMembers, PeerStream, RequestConnection, SnapshotRoom, serve_appends,
    serve_calls, serve_snapshot, stream,
};
use crate::apply::applier::Progress;
use crate::freshness::Freshness;
use crate::leadership::detector::Event;
use crate::leadership::monitor::Monitor;
use crate::propose::clock::SharedClock;
use crate::propose::survey::Surveys;
use crate::raft::Raft;
use crate::reads::LeaderReads;
use crate::wire::{FrameCodec, HandshakeRequest, Intake, Purpose, RejectReason};

/// Time limit for a caller's handshake, including that of TLS.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(2);

/// Time between two checks for connections of nodes that were removed.
const REVOKE_INTERVAL: Duration = Duration::from_secs(1);

/// Pause after the system could not accept a connection, for example for lack of file descriptors.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// Everything that is needed to answer other nodes.
#[derive(Clone)]
pub(crate) struct PeerService {
    pub(crate) handshake: Handshake,
    pub(crate) admissions: Arc<Admissions>,
    pub(crate) new_members: Arc<NewMembers>,
    /// Receives connections for requests. If the channel is full, further callers wait.
    pub(crate) requests: mpsc::Sender<RequestConnection>,
    pub(crate) raft: Raft,
    pub(crate) reads: LeaderReads,
    pub(crate) state: State,
    pub(crate) log: Log,
    pub(crate) activity: crate::apply::activity::Activity,
    pub(crate) monitor: Arc<Monitor>,
    pub(crate) freshness: Arc<Freshness>,
    pub(crate) clock: SharedClock,
    pub(crate) surveys: Surveys,
    pub(crate) progress: watch::Receiver<Progress>,
    pub(crate) digest: watch::Receiver<Option<DigestAt>>,
    pub(crate) space: watch::Receiver<crate::Space>,
    pub(crate) snapshot_room: SnapshotRoom,
    pub(crate) intake: Intake,
    pub(crate) stop: CancellationToken,
}

impl PeerService {
    /// Returns the reason to reject a caller, or `None`.
    async fn check_caller(&self, request: &HandshakeRequest, stream: &PeerStream) -> RejectReason {
        let server = self.raft.server_metrics().borrow_watched().clone();
        let members = &server.membership_config;
        let address = match members.get_node(&request.node) {
            Some(member) => member.address.peer.clone(),
            None if request.purpose() == Purpose::Requests => return RejectReason::NotMember,
            None if self.may_connect(request.node) => return RejectReason::None,
            None if self.freshness.is_current() => return RejectReason::NotMember,
            None => match self.new_members.find(request.node, members).await {
                Some(address) => address,
                None => return RejectReason::Unconfirmed,
            },
        };
        let is_authentic = stream::is_authentic(stream, &address);
        if is_authentic { RejectReason::None } else { RejectReason::Certificate }
    }

    /// Returns true for members and for the current leader. While this node waits to be added to a
    /// cluster, any node may connect.
    fn may_connect(&self, node: u64) -> bool {
        let server = self.raft.server_metrics().borrow_watched().clone();
        let members = &server.membership_config;
        members.nodes().next().is_none()
            || members.get_node(&node).is_some()
            || server.current_leader == Some(node)
    }

    /// Looks up the names of the members. A follower may first connect to another one in an
    /// election, when the name server may have failed together with the leader.
    fn prepare_names(&self) {
        let server = self.raft.server_metrics().borrow_watched().clone();
        for (_, member) in server.membership_config.nodes() {
            stream::names::prepare(&member.address.peer);
        }
    }

    /// Returns false if the node was removed from the cluster.
    fn may_stay_connected(&self, node: u64) -> bool {
        let server = self.raft.server_metrics().borrow_watched().clone();
        let is_new = || self.new_members.address(node, &server.membership_config).is_some();
        self.may_connect(node) || is_new()
    }
}

/// Accepts connections from other nodes.
pub(crate) struct Listener {
    tcp: TcpListener,
}

impl Listener {
    pub(crate) async fn bind(address: &str) -> io::Result<Self> {
        Ok(Self { tcp: crate::listen(address).await? })
    }

    /// Runs until the service is stopped and all connections are closed.
    pub(crate) async fn run(self, service: PeerService) {
        let connections = TaskTracker::new();
        let mut strangers = Strangers::default();
        let mut revoke = time::interval(REVOKE_INTERVAL);
        loop {
            let accepted = tokio::select! {
                () = service.stop.cancelled() => break,
                accepted = self.tcp.accept() => accepted,
                _ = revoke.tick() => {
                    service.prepare_names();
                    service.admissions.revoke(|node| service.may_stay_connected(node));
                    continue;
                }
            };
            let Ok((stream, from)) = accepted else {
                time::sleep(ACCEPT_PAUSE).await;
                continue;
            };
            // A socket for all addresses reports those of IPv4 in the form of IPv6.
            let from = SocketAddr::new(from.ip().to_canonical(), from.port());
            let (service, displaced) = (service.clone(), strangers.add(from.ip()));
            connections.spawn(async move {
                let stop = service.stop.clone();
                let serving = async {
                    let accepting = accept(&service, stream, from.ip());
                    let accepted = tokio::select! {
                        accepted = accepting => accepted?,
                        _ = displaced => return Err(io::Error::other("too many connections")),
                    };
                    serve(&service, accepted).await
                };
                if let Some(Err(error)) = stop.run_until_cancelled(serving).await {
                    tracing::debug!(%from, %error, "connection from another node closed");
                }
            });
        }
        connections.close();
        connections.wait().await;
    }
}

/// A connection whose handshake was accepted.
struct Accepted {
    request: HandshakeRequest,
    connection: Connection,
    admission: Admission,
}

async fn accept(service: &PeerService, stream: TcpStream, from: IpAddr) -> io::Result<Accepted> {
    let handshake = async {
        let stream = stream::accept(stream, service.handshake.certificates.as_ref()).await?;
        let mut connection =
            Connection { frames: Framed::new(stream, FrameCodec::for_handshake()) };
        let request = connection.receive_bytes().await?;
        let request = HandshakeRequest::decode(request).map_err(invalid)?;
        let admission = admit(service, &mut connection, &request).await?;
        let codec = connection.frames.codec_mut();
        *codec = FrameCodec::default();
        codec.intake = (request.purpose() != Purpose::Calls).then(|| service.intake.clone());
        Ok(Accepted { request, connection, admission })
    };
    let late = |_| Err(io::Error::new(io::ErrorKind::TimedOut, "the handshake was too slow"));
    let accepted = time::timeout(HANDSHAKE_TIMEOUT, handshake).await.unwrap_or_else(late);
    accepted.inspect_err(|error| service.handshake.rejections.log_stranger(from, error))
}

/// Checks the caller and answers its handshake.
async fn admit(
    service: &PeerService,
    connection: &mut Connection,
    request: &HandshakeRequest,
) -> io::Result<Admission> {
    if request.purpose() == Purpose::Requests && service.requests.is_closed() {
        return Err(io::Error::other("this node no longer accepts requests"));
    }
    let mut rejection = service.check_caller(request, connection.frames.get_ref()).await;
    let mut admission = None;
    if rejection == RejectReason::None {
        admission = service.admissions.admit(request.node, request.purpose());
        if admission.is_none() {
            rejection = RejectReason::TooManyConnections;
        }
    }
    let reply = service.handshake.reply(request, rejection).await?;
    connection.send_bytes(reply.encode_to_vec().into()).await?;
    match (admission, reply.reason()) {
        (Some(admission), RejectReason::None) => Ok(admission),
        (_, reason) => {
            service.handshake.rejections.log_caller(request, reason);
            Err(io::Error::new(io::ErrorKind::PermissionDenied, "the handshake was rejected"))
        }
    }
}

async fn serve(service: &PeerService, accepted: Accepted) -> io::Result<()> {
    let Accepted { request, connection, mut admission } = accepted;
    let caller = NodeId::new(request.node);
    let serving: BoxFuture<'_, io::Result<()>> = match request.purpose() {
        Purpose::Calls => serve_calls::run(service, caller, connection).boxed(),
        Purpose::Appends => serve_appends::run(service, connection).boxed(),
        Purpose::Snapshot => serve_snapshot::run(service, connection).boxed(),
        Purpose::Requests => {
            let stream = connection.into_stream()?;
            let connection = RequestConnection { caller, stream, admission };
            return service.requests.send(connection).await.map_err(io::Error::other);
        }
    };
    let result = tokio::select! {
        result = serving => result,
        () = admission.revoked() => Err(io::Error::other("the node was removed")),
    };
    service.monitor.report(Event::Closed(caller));
    if let Err(error) = &result
        && error.kind() == io::ErrorKind::InvalidData
    {
        service.handshake.rejections.log_invalid_message(&request, error);
    }
    result
}
