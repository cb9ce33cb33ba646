use std::fs::File;

use ferry_local_cluster::Addresses;

use crate::isolation::share_machine;
use crate::wait;

/// Loopback ports that no other test uses until this value is dropped.
pub struct Ports {
    _machine: File,
    reserved: ferry_local_cluster::Ports,
}

impl Ports {
    /// Panics if no ports are free.
    pub fn reserve() -> Self {
        Self {
            _machine: share_machine(),
            reserved: ferry_local_cluster::Ports::reserve().expect("a block of ports is free"),
        }
    }

    /// Reserves the ports of a stored cluster, whose addresses are part of its data. Waits while
    /// another test uses them. `base` must be below the ports that [`reserve`](Self::reserve) chooses.
    pub async fn wait_for(base: u16) -> Self {
        let addresses = Addresses { first_http_port: base + 1, first_peer_port: base + 8 };
        let reserve = async || ferry_local_cluster::Ports::reserve_at(addresses).ok();
        let what = format!("port {base} to be free");
        Self {
            _machine: share_machine(),
            reserved: wait::for_value(&what, 5 * wait::TIMEOUT, reserve).await,
        }
    }

    pub(crate) fn addresses(&self) -> Addresses {
        self.reserved.addresses
    }
}

/// Converts the id of a node to its number in [`Addresses`]. Panics if no port is reserved for it.
pub(crate) fn node_number(id: u64) -> u16 {
    let has_port = |node: &u16| (1..=ferry_local_cluster::Ports::NODES_MAX).contains(node);
    u16::try_from(id).ok().filter(has_port).expect("there is a port for the node")
}
