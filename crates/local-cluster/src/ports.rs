use std::hash::{BuildHasher, RandomState};
use std::io;
use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::ops::Range;

use tokio::net::TcpSocket;

/// Distance from the HTTP port of a node to its port for other nodes.
const PEER_OFFSET: u16 = 100;

/// Below the ports that Linux assigns to outgoing connections. Otherwise, a connection could take
/// the port of a node while the node restarts.
const RESERVABLE: Range<u16> = 12_000..20_000;

/// The loopback addresses of the nodes of a cluster. Nodes are numbered from 1.
#[derive(Clone, Copy, Debug)]
pub struct Addresses {
    pub first_http_port: u16,
    pub first_peer_port: u16,
}

impl Addresses {
    /// Returns the addresses of `ferry dev --http-port PORT`.
    pub fn new(first_http_port: u16) -> Self {
        Self { first_http_port, first_peer_port: first_http_port + PEER_OFFSET }
    }

    pub fn http(self, node: u16) -> SocketAddr {
        (Ipv4Addr::LOCALHOST, self.first_http_port + node - 1).into()
    }

    pub fn peer(self, node: u16) -> SocketAddr {
        (Ipv4Addr::LOCALHOST, self.first_peer_port + node - 1).into()
    }

    pub fn url(self, node: u16) -> String {
        format!("http://{}", self.http(node))
    }
}

/// Ports for a cluster, which no thread or process can reserve again until this value is dropped.
///
/// The reservation is a socket that listens just below the first HTTP port. It therefore also
/// protects the ports of a node that is down, and it ends with its process.
#[derive(Debug)]
pub struct Ports {
    pub addresses: Addresses,
    _reservation: TcpListener,
}

impl Ports {
    pub const NODES_MAX: u16 = 9;

    /// Reserves any free block of ports.
    pub fn reserve() -> io::Result<Self> {
        let mut blocks: Vec<_> = blocks().collect();
        // The nodes of a killed program outlive its reservation for a moment. A random order makes
        // it unlikely that the next program takes the same block.
        let start = RandomState::new().hash_one(()) % blocks.len() as u64;
        blocks.rotate_left(start as usize);
        let ports = blocks.into_iter().find_map(|addresses| Self::reserve_at(addresses).ok());
        ports.ok_or_else(|| io::Error::other("no free ports"))
    }

    /// Reserves the given addresses. Fails if they are reserved, or if one of them is in use.
    pub fn reserve_at(addresses: Addresses) -> io::Result<Self> {
        let reservation = TcpListener::bind((Ipv4Addr::LOCALHOST, addresses.first_http_port - 1))?;
        for node in 1..=Self::NODES_MAX {
            check_free(addresses.http(node))?;
            check_free(addresses.peer(node))?;
        }
        Ok(Self { addresses, _reservation: reservation })
    }
}

/// Fails if a server listens at an address. Does not listen itself, because a child process that
/// another thread is starting would keep the port for a moment.
fn check_free(address: SocketAddr) -> io::Result<()> {
    let socket = TcpSocket::new_v4()?;
    socket.set_reuseaddr(true)?;
    socket.bind(address)
}

/// Returns blocks that share no port. Ranges of HTTP ports alternate with ranges of peer ports.
fn blocks() -> impl Iterator<Item = Addresses> {
    let reservations = RESERVABLE.step_by(usize::from(Ports::NODES_MAX) + 1);
    let is_in_http_range = |port: &u16| (port / PEER_OFFSET).is_multiple_of(2);
    reservations.filter(is_in_http_range).map(|port| Addresses::new(port + 1))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn blocks_share_no_port() {
        let mut used = BTreeSet::new();
        for block in blocks() {
            let nodes = 1..=Ports::NODES_MAX;
            let ports = nodes.flat_map(|node| [block.http(node).port(), block.peer(node).port()]);
            for port in ports.chain([block.first_http_port - 1]) {
                assert!(RESERVABLE.contains(&port) && used.insert(port), "{port} of {block:?}");
            }
        }
    }

    #[test]
    fn a_block_is_unavailable_while_it_is_reserved_or_in_use() {
        let ports = Ports::reserve().expect("a block is free");
        let addresses = ports.addresses;
        assert!(Ports::reserve_at(addresses).is_err());
        let _node = TcpListener::bind(addresses.peer(3)).expect("the port is reserved");
        drop(ports);
        assert!(Ports::reserve_at(addresses).is_err());
    }
}
