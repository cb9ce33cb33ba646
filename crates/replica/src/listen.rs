//! Opens the ports of a node.

use std::io;
use std::net::{Ipv4Addr, SocketAddr};

use socket2::{Domain, Socket, Type};
use tokio::net::TcpListener;

/// The backlog that [`TcpListener::bind`] uses.
const BACKLOG: i32 = 128;

/// Listens on `host:port`. The host `[::]` means all addresses of the machine, of IPv6 and of IPv4,
/// whatever the settings of its kernel are.
///
/// # Errors
/// The port is in use, or the address does not belong to this machine.
pub async fn listen(address: &str) -> io::Result<TcpListener> {
    match address.parse() {
        Ok(any @ SocketAddr::V6(_)) if any.ip().is_unspecified() => {
            listen_everywhere(any, Socket::new(Domain::IPV6, Type::STREAM, None)).await
        }
        Ok(_) | Err(_) => TcpListener::bind(address).await,
    }
}

/// A kernel without IPv6 returns an error instead of the socket.
async fn listen_everywhere(any: SocketAddr, ipv6: io::Result<Socket>) -> io::Result<TcpListener> {
    let Ok(socket) = ipv6 else {
        return TcpListener::bind((Ipv4Addr::UNSPECIFIED, any.port())).await;
    };
    socket.set_only_v6(false)?;
    socket.set_reuse_address(true)?;
    socket.set_nonblocking(true)?;
    socket.bind(&any.into())?;
    socket.listen(BACKLOG)?;
    TcpListener::from_std(socket.into())
}

#[cfg(test)]
mod tests {
    use tokio::net::TcpStream;

    use super::*;

    #[tokio::test]
    async fn all_addresses_include_ipv4_whatever_the_kernel_does_with_ipv6() {
        let only_ipv6 = Socket::new(Domain::IPV6, Type::STREAM, None)
            .and_then(|socket| socket.set_only_v6(true).map(|()| socket));
        for ipv6 in [only_ipv6, Err(io::ErrorKind::Unsupported.into())] {
            let any = "[::]:0".parse().expect("the address is valid");
            let listener = listen_everywhere(any, ipv6).await.expect("a port is free");
            let port = listener.local_addr().expect("the listener is bound").port();
            TcpStream::connect((Ipv4Addr::LOCALHOST, port)).await.expect("IPv4 is accepted");
        }
    }
}
