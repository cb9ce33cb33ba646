//! Runs servers as child processes on this machine, for `ferry dev`, `ferry bench`, `ferry prove`
//! and the tests.
//!
//! 1. The kernel kills a [`Process`] when the thread that started it ends, so no server is left
//!    behind after a crash.
//! 2. Programs that choose their ports with [`Ports`] can run at the same time.

mod dev;
mod node;
mod ports;
mod process;

pub use dev::DevCluster;
pub use nix::sys::signal::Signal;
pub use node::{Member, NodeConfig, ferry_command, is_ready, wait_until_ready};
pub use ports::{Addresses, Ports};
pub use process::{Process, die_with_parent, log_to, send_signal};
