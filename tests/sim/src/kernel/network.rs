//! TCP between the hosts. A connection delivers its data in order and repeats lost packets with
//! growing pauses. Different connections overtake each other. Buffers are unlimited.

use std::collections::{BTreeMap, VecDeque};
use std::net::{Ipv4Addr, SocketAddrV4};
use std::os::fd::RawFd;
use std::time::Duration;

use nix::errno::Errno;
use nix::libc::{EPOLLERR, EPOLLHUP, EPOLLIN, EPOLLOUT, EPOLLRDHUP};

use super::scheduler::Timer;
use super::{HOSTS, HostId, Kernel, ProcessId};

const LATENCY_MIN: Duration = Duration::from_micros(50);
/// Pause before a lost packet is repeated for the first time.
const RETRANSMIT_PAUSE: Duration = Duration::from_millis(200);

pub(crate) fn address_of(host: HostId) -> Ipv4Addr {
    Ipv4Addr::new(127, 0, 1, host as u8)
}

/// The path from one host to another.
#[derive(Clone, Copy, Default)]
pub(crate) struct Link {
    pub(crate) state: LinkState,
    pub(crate) extra_latency_max: Duration,
    pub(crate) loss_percent: u8,
}

#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum LinkState {
    #[default]
    Open,
    Dropping,
    /// The sender's connection is reset.
    Rejecting,
}

#[derive(Default)]
pub(crate) struct Network {
    pub(crate) latency_max: Duration,
    /// Time that each packet takes in addition.
    pub(crate) distance: Duration,
    /// By sender and receiver.
    pub(crate) links: [[Link; HOSTS]; HOSTS],
    sockets: BTreeMap<RawFd, Socket>,
    listeners: BTreeMap<SocketAddrV4, RawFd>,
}

#[derive(Default)]
struct Socket {
    process: ProcessId,
    host: HostId,
    remote_host: HostId,
    /// The other end, once it is connected.
    remote: Option<RawFd>,
    /// Packets on their way, with their earliest times of arrival.
    sent: VecDeque<(Duration, Packet)>,
    retransmissions: u32,
    /// Time after which a probe reveals that the other end no longer exists.
    keepalive: Option<Duration>,
    received: Vec<u8>,
    /// Connections that a listener has not accepted yet.
    backlog: VecDeque<RawFd>,
    has_received_all: bool,
    error: Option<Errno>,
    is_closed: bool,
}

enum Packet {
    Connect(SocketAddrV4),
    Accept,
    Data(Vec<u8>),
    Finish,
    Reset,
}

impl Kernel {
    pub(crate) fn new_socket(&mut self) -> RawFd {
        self.add_socket(self.process().expect("RocksDB opens no sockets"))
    }

    pub(crate) fn listen(&mut self, id: RawFd, address: SocketAddrV4) {
        self.network.listeners.insert(address, id);
    }

    pub(crate) fn accept(&mut self, id: RawFd) -> nix::Result<RawFd> {
        self.socket(id).backlog.pop_front().ok_or(Errno::EAGAIN)
    }

    pub(crate) fn connect(&mut self, id: RawFd, address: SocketAddrV4) {
        self.socket(id).remote_host = address.ip().octets()[3].into();
        self.send_packet(id, Packet::Connect(address), Duration::ZERO);
    }

    pub(crate) fn set_keepalive(&mut self, id: RawFd, time: Duration) {
        self.socket(id).keepalive = Some(time);
    }

    pub(crate) fn remote_host(&mut self, id: RawFd) -> HostId {
        self.socket(id).remote_host
    }

    pub(crate) fn socket_error(&mut self, id: RawFd) -> Option<Errno> {
        self.socket(id).error
    }

    pub(crate) fn send(&mut self, id: RawFd, data: Vec<u8>) -> nix::Result<usize> {
        let bytes = data.len();
        self.socket(id).error.map_or(Ok(()), Err)?;
        self.send_packet(id, Packet::Data(data), Duration::ZERO);
        Ok(bytes)
    }

    pub(crate) fn receive(&mut self, id: RawFd, max: usize, is_peek: bool) -> nix::Result<Vec<u8>> {
        let Socket { received, has_received_all, error, .. } = self.socket(id);
        if received.is_empty() && !*has_received_all {
            return Err(error.unwrap_or(Errno::EAGAIN));
        }
        let data = received[..max.min(received.len())].to_vec();
        if !is_peek {
            received.drain(..data.len());
        }
        Ok(data)
    }

    pub(crate) fn finish_sending(&mut self, id: RawFd) {
        self.send_packet(id, Packet::Finish, Duration::ZERO);
    }

    pub(crate) fn close(&mut self, id: RawFd) {
        let Some(socket) = self.network.sockets.get_mut(&id) else { return };
        if self.hosts[socket.host].is_off {
            socket.sent.clear();
            self.fail_next_probe(id);
        } else if socket.remote.is_some() {
            self.finish_sending(id);
        } else {
            socket.sent.clear();
        }
        self.socket(id).is_closed = true;
        self.network.listeners.retain(|_, listener| *listener != id);
    }

    pub(super) fn close_sockets(&mut self, process: ProcessId) {
        let sockets = self.network.sockets.iter();
        let open = sockets.filter(|(_, socket)| socket.process == process && !socket.is_closed);
        for id in open.map(|(id, _)| *id).collect::<Vec<_>>() {
            self.close(id);
        }
    }

    /// Returns the flags of epoll(7). Descriptors other than sockets only serve to wake a poller.
    pub(super) fn readiness(&self, id: RawFd) -> i32 {
        let Some(socket) = self.network.sockets.get(&id) else { return EPOLLIN };
        let flags = |condition: bool, flags| if condition { flags } else { 0 };
        flags(!socket.received.is_empty() || !socket.backlog.is_empty(), EPOLLIN)
            | flags(socket.remote.is_some(), EPOLLOUT)
            | flags(socket.has_received_all, EPOLLIN | EPOLLRDHUP)
            | flags(socket.error.is_some(), EPOLLIN | EPOLLOUT | EPOLLERR | EPOLLHUP)
    }

    /// Tries to deliver the oldest packet that a socket has sent.
    pub(super) fn transmit(&mut self, id: RawFd) {
        let (now, link, to) = (self.now, self.link(id), self.remote_host(id));
        let is_lost = link.state == LinkState::Dropping
            || self.hosts[to].is_off
            || self.random.u8(..100) < link.loss_percent;
        let socket = self.socket(id);
        let Some((at, packet)) = socket.sent.pop_front() else { return };
        if at > now {
            return socket.sent.push_front((at, packet));
        } else if is_lost {
            let pause = RETRANSMIT_PAUSE * (1 << socket.retransmissions.min(4));
            socket.retransmissions += 1;
            socket.sent.push_front((now + pause, packet));
        } else if link.state == LinkState::Rejecting && !matches!(packet, Packet::Reset) {
            self.reset(id);
            self.fail_next_probe(id);
        } else {
            socket.retransmissions = 0;
            self.deliver(id, packet);
        }
        if let Some(&(at, _)) = self.socket(id).sent.front() {
            self.scheduler.set_timer(at, Timer::Packet(id));
        }
    }

    fn deliver(&mut self, from: RawFd, packet: Packet) {
        let open = self.socket(from).remote.filter(|to| {
            let socket = &self.network.sockets[to];
            !socket.is_closed && socket.error.is_none()
        });
        match (packet, open) {
            (Packet::Connect(address), _) => self.add_to_backlog(from, address),
            (_, None) => self.reset(from),
            (Packet::Accept, Some(to)) => self.socket(to).remote = Some(from),
            (Packet::Data(data), Some(to)) => self.socket(to).received.extend(data),
            (Packet::Finish, Some(to)) => self.socket(to).has_received_all = true,
            (Packet::Reset, Some(to)) => self.reset(to),
        }
        if let Some(to) = open {
            self.notify(to);
        }
    }

    fn add_to_backlog(&mut self, caller: RawFd, address: SocketAddrV4) {
        let Some(&listener) = self.network.listeners.get(&address) else {
            return self.reset(caller);
        };
        let id = self.add_socket(self.network.sockets[&listener].process);
        self.socket(id).remote = Some(caller);
        self.socket(id).remote_host = self.socket(caller).host;
        self.send_packet(id, Packet::Accept, Duration::ZERO);
        self.socket(listener).backlog.push_back(id);
        self.notify(listener);
    }

    fn reset(&mut self, id: RawFd) {
        let socket = self.socket(id);
        socket.error = Some(socket.remote.map_or(Errno::ECONNREFUSED, |_| Errno::ECONNRESET));
        socket.sent.clear();
        self.notify(id);
    }

    /// Resets the other end of a connection that has vanished, if that end sends keepalive probes.
    fn fail_next_probe(&mut self, id: RawFd) {
        let remote = self.socket(id).remote;
        if let Some(delay) = remote.and_then(|remote| self.socket(remote).keepalive) {
            self.send_packet(id, Packet::Reset, delay);
        }
    }

    fn send_packet(&mut self, id: RawFd, packet: Packet, delay: Duration) {
        let extra = self.link(id).extra_latency_max * self.random.u32(..100) / 100;
        let latency = extra + self.random_duration(LATENCY_MIN..self.network.latency_max);
        let at = self.now + delay + self.network.distance + latency;
        let socket = self.socket(id);
        if !socket.is_closed || matches!(packet, Packet::Reset) {
            socket.sent.push_back((at, packet));
            if socket.sent.len() == 1 {
                self.scheduler.set_timer(at, Timer::Packet(id));
            }
        }
    }

    fn add_socket(&mut self, process: ProcessId) -> RawFd {
        let (id, owner) = (self.new_descriptor(), &self.processes[process]);
        let is_closed = owner.state == super::ProcessState::Dead;
        let socket = Socket { process, host: owner.host, is_closed, ..Socket::default() };
        self.network.sockets.insert(id, socket);
        id
    }

    fn link(&self, id: RawFd) -> Link {
        let socket = &self.network.sockets[&id];
        self.network.links[socket.host][socket.remote_host]
    }

    fn socket(&mut self, id: RawFd) -> &mut Socket {
        self.network.sockets.get_mut(&id).expect("the descriptor is that of a socket")
    }
}
