use std::collections::BTreeMap;
use std::io;
use std::sync::Mutex;
use std::time::{Duration, Instant};

use ferry_types::NodeId;

use super::connection::{CONNECT_TIMEOUT, invalid};
use super::{Connection, Handshake};
use crate::wire::{Body, Purpose, StatusReply, StatusRequest};

const IDLE_CONNECTIONS_MAX: usize = 8;
/// Round trips of a call on a new connection: TCP, TLS, the handshake, the call, and one to spare.
const CALL_ROUND_TRIPS: u32 = 5;

/// Sends short requests to other nodes, such as votes and status requests. Its time limits are for
/// a node nearby, and grow with the distance.
pub(crate) struct PeerClient {
    pub(crate) handshake: Handshake,
    peers: Mutex<BTreeMap<NodeId, Peer>>,
}

#[derive(Default)]
struct Peer {
    idle: Vec<Connection>,
    /// The durations of the last two status requests.
    round_trips: [Option<Duration>; 2],
}

impl PeerClient {
    pub(crate) fn new(handshake: Handshake) -> Self {
        Self { handshake, peers: Mutex::default() }
    }

    /// Returns the time that the distance of a node can add to a call.
    pub(crate) fn travel_time(&self, node: NodeId) -> Duration {
        let round_trip = self.peer(node, |it| it.round_trips.into_iter().flatten().min());
        (CALL_ROUND_TRIPS * round_trip.unwrap_or_default()).min(CONNECT_TIMEOUT)
    }

    /// Sends a request and waits for the reply. All requests are safe to repeat. If an idle
    /// connection does not answer within half of `timeout`, the request is repeated on a new one.
    pub(crate) async fn call(
        &self,
        node: NodeId,
        address: &str,
        request: Body,
        timeout: Duration,
    ) -> io::Result<Body> {
        let timeout = timeout + self.travel_time(node);
        if let Some(mut connection) = self.peer(node, |it| it.idle.pop()) {
            if let Ok(reply) =
                self.exchange(node, &mut connection, request.clone(), timeout / 2).await
            {
                self.put_idle(node, connection);
                return Ok(reply);
            }
            self.peer(node, |it| it.idle.clear());
        }
        // Two new nodes may end up in different incarnations, so their connection is not kept.
        let may_keep = self.handshake.identity.incarnation().is_some();
        let mut connection =
            Connection::open(&self.handshake, node, address, Purpose::Calls).await?;
        let reply = self.exchange(node, &mut connection, request, timeout).await?;
        if may_keep {
            self.put_idle(node, connection);
        }
        Ok(reply)
    }

    pub(crate) async fn status(
        &self,
        node: NodeId,
        address: &str,
        timeout: Duration,
    ) -> io::Result<StatusReply> {
        let reply =
            self.call(node, address, Body::Status(StatusRequest::default()), timeout).await?;
        let Body::StatusIs(status) = reply else { return Err(unexpected(&reply)) };
        Ok(status)
    }

    /// Like [`status`](Self::status), but `limit` includes connecting and repeating.
    pub(crate) async fn status_within(
        &self,
        node: NodeId,
        address: &str,
        limit: Duration,
    ) -> Option<StatusReply> {
        let status = self.status(node, address, limit);
        tokio::time::timeout(limit + self.travel_time(node), status).await.ok()?.ok()
    }

    async fn exchange(
        &self,
        node: NodeId,
        connection: &mut Connection,
        request: Body,
        timeout: Duration,
    ) -> io::Result<Body> {
        let start = Instant::now();
        let reply = connection.call(request, timeout).await?;
        if matches!(reply, Body::StatusIs(_)) {
            self.peer(node, |it| it.round_trips = [it.round_trips[1], Some(start.elapsed())]);
        }
        Ok(reply)
    }

    fn put_idle(&self, node: NodeId, connection: Connection) {
        self.peer(node, |it| {
            it.idle.push(connection);
            it.idle.truncate(IDLE_CONNECTIONS_MAX);
        });
    }

    fn peer<T>(&self, node: NodeId, change: impl FnOnce(&mut Peer) -> T) -> T {
        change(
            self.peers
                .lock()
                .expect("nothing panics while holding the lock")
                .entry(node)
                .or_default(),
        )
    }
}

pub(crate) fn unexpected(body: &Body) -> io::Error {
    invalid(format!("unexpected message: {body:?}"))
}

#[cfg(test)]
mod tests {
    use tokio::net::{TcpListener, TcpStream};
    use tokio_util::codec::Framed;
    use tokio_util::either::Either;

    use super::*;
    use crate::cluster_tests::{Cluster, TIMEOUT};
    use crate::wire::FrameCodec;

    /// Creates a connection whose other side never answers, as after a network partition.
    async fn stale_connection() -> (Connection, TcpListener) {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port is free");
        let address = listener.local_addr().expect("the listener has an address");
        let stream = TcpStream::connect(address).await.expect("accepted by the system");
        (Connection { frames: Framed::new(Either::Left(stream), FrameCodec::default()) }, listener)
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn a_stale_connection_is_replaced_in_time() {
        let cluster = Cluster::start(3).await;
        let leader = cluster.leader().await;
        let other = cluster.other_than(leader);
        let (peers, address) = (&leader.inner.reads.peers, &other.inner.options.address.peer);
        let (connection, _listener) = stale_connection().await;
        peers.put_idle(other.node(), connection);
        let timeout = Duration::from_millis(500);
        let asked = peers.status(other.node(), address, timeout);
        tokio::time::timeout(timeout, asked).await.expect("no timeout").expect("an answer");
        cluster.stop().await;
    }

    /// A node that is suspended while it receives a snapshot must not block the sender.
    #[tokio::test]
    async fn sending_to_a_suspended_node_fails() {
        let (mut connection, _listener) = stale_connection().await;
        let data = vec![0; 1 << 20].into();
        let chunk = Body::SnapshotChunk(crate::wire::SnapshotChunk { data });
        let sending = async { while connection.send(chunk.clone()).await.is_ok() {} };
        tokio::time::timeout(2 * TIMEOUT, sending).await.expect("sending fails in time");
    }
}
