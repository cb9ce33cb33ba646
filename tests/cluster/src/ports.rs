use std::net::TcpListener;

use crate::wait;

/// Number of ports in a block: one to reserve the block, seven for HTTP, seven for connections
/// between nodes, and an unused one.
const BLOCK: u16 = 16;

/// All blocks are below the port range that the kernel uses for outgoing connections. Otherwise, a
/// connection could take the port of a node while the node restarts. They also leave out the ports
/// from 20,000 on that `ferry bench` chooses by itself.
const FIRST: u16 = 12_000;
const BLOCKS: u16 = 500;
const FIRST_OF_DEV: u16 = 28_200;

/// A block of loopback ports that no other test uses until this value is dropped.
pub struct Ports {
    base: u16,
    _guard: TcpListener,
}

impl Ports {
    /// Maximum number of nodes that can use a block.
    pub const NODES_MAX: u64 = 7;

    /// Panics if no block is free.
    pub fn reserve() -> Self {
        let (base, guard) =
            reserve_block(FIRST, BLOCK, BLOCKS, |base| (base + 1..base + BLOCK).collect());
        Self { base, _guard: guard }
    }

    /// Reserves the block at `base`, which must be below all others. Waits while another test uses
    /// it. Stored clusters need this, because their addresses are part of their data.
    pub async fn wait_for(base: u16) -> Self {
        assert!(base + BLOCK <= FIRST, "the block at {base} may be reserved by other tests");
        let bind = async || TcpListener::bind(("127.0.0.1", base)).ok();
        let what = format!("port {base} to be free");
        Self { base, _guard: wait::for_value(&what, 5 * wait::TIMEOUT, bind).await }
    }

    /// The address of a node's API. Nodes are numbered from 1.
    pub fn http(&self, id: u64) -> String {
        format!("127.0.0.1:{}", self.base + offset(id))
    }

    /// The address at which a node listens for the other nodes. Nodes are numbered from 1.
    pub fn peer(&self, id: u64) -> String {
        format!("127.0.0.1:{}", self.base + BLOCK / 2 + offset(id) - 1)
    }
}

/// Ports for a `ferry dev` with up to seven nodes, all at fixed offsets from the first port.
pub(crate) struct DevPorts {
    /// The first HTTP port.
    pub(crate) http: u16,
    _guard: TcpListener,
}

impl DevPorts {
    pub(crate) fn reserve() -> Self {
        // The HTTP ports follow the first port. The ports for connections between nodes are 100
        // higher.
        let ports = |base| (base + 1..base + 8).chain(base + 101..base + 108).collect();
        let (base, guard) = reserve_block(FIRST_OF_DEV, 128, 32, ports);
        Self { http: base + 1, _guard: guard }
    }
}

/// Finds a block whose `wanted` ports are free, and reserves it by listening on its first port.
fn reserve_block(
    first: u16,
    size: u16,
    blocks: u16,
    wanted: fn(u16) -> Vec<u16>,
) -> (u16, TcpListener) {
    // Test processes usually begin their search at different blocks. If two try the same block,
    // only one of them can listen on its first port.
    let start = (std::process::id().wrapping_mul(7) % u32::from(blocks)) as u16;
    for step in 0..blocks {
        let base = first + ((start + step) % blocks) * size;
        let Ok(guard) = TcpListener::bind(("127.0.0.1", base)) else { continue };
        let is_free = |&port: &u16| TcpListener::bind(("127.0.0.1", port)).is_ok();
        if wanted(base).iter().all(is_free) {
            return (base, guard);
        }
    }
    panic!("no block of ports is free");
}

fn offset(id: u64) -> u16 {
    assert!((1..=Ports::NODES_MAX).contains(&id), "there is no port for node {id}");
    u16::try_from(id).expect("the id is at most 7")
}
