//! Tools for tests with real clusters: node processes, a simple HTTP client, a workload that
//! records what its clients observe, and checkers for such records.
//!
//! Most functions panic on unexpected answers and timeouts, so that tests need no error handling.

// The manifest of the workspace says why these are dependencies.
use regex_automata as _;
use regex_syntax as _;

pub mod check;
pub mod fleet;
pub mod wait;

mod binary;
mod client;
mod cluster;
mod dev;
mod isolation;
mod node;
mod ports;
mod releases {
    pub mod features;
    pub mod stored;
}
mod replicas;
mod request;
mod secure;
mod streams;
mod workload;

pub use binary::{CommandOutput, RunningCommand, ferry, ferry_command, repository};
pub use client::{Client, Lease, millis};
pub use cluster::{Cluster, ClusterBuilder};
pub use dev::Dev;
pub use ferry_pages::Release;
pub use ferry_prove::{Failure, FaultKind};
pub use isolation::{Alone, alone};
pub use node::{Node, bytes_under, files_under, log_segments};
pub use ports::Ports;
pub use releases::{features, stored};
pub use replicas::{assert_digests_equal, assert_replicas_equal};
pub use request::{Answer, Request};
pub use secure::SecureCluster;
pub use streams::{AssignmentStream, Event, EventStream};
pub use workload::{RunningWorkload, Workload};

/// The highest format level of this version.
pub const FORMAT_LEVEL: u32 = *ferry_core::FORMAT_LEVELS.end();

/// The lowest format level that the binary under test serves.
pub const LOWEST_FORMAT_LEVEL: u32 = *ferry_core::FORMAT_LEVELS.start();

/// Returns false if `scripts/test --once` leaves out the repetitions.
pub fn repeats() -> bool {
    std::env::var_os("FERRY_TEST_ONCE").is_none()
}

/// Returns the number of times that a test injects faults: `FERRY_ROUNDS`, or `default` if it is
/// not set.
pub fn rounds(default: u32) -> u32 {
    match std::env::var("FERRY_ROUNDS") {
        Ok(text) => text.parse().expect("FERRY_ROUNDS is a number"),
        Err(_) => default,
    }
}
