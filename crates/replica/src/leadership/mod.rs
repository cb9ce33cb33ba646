//! Elections and planned leadership transfers.
//!
//! - **The leader's process dies.** Its connections close. As soon as a majority has noticed, the
//!   follower with the longest log starts an election ([`fast_failover`]).
//! - **The leader hangs or is cut off.** Its [`pulse`] stops, and that [`silence`] starts the same
//!   failover. Raft's election timeouts, which `start.rs` sets, remain as the fallback.
//! - **The leader's disk hangs.** The leader transfers its leadership, and stops if the disk does
//!   not recover ([`disk_watch`]).
//! - **All disks are slow.** The leader stays, and an election waits for them ([`slow_election`]).
//! - **The leader is stopped.** It transfers its leadership first ([`hand_over`]).
//!
//! [`leader_watch`] publishes the current leader, and [`leader_contact`] records when this node
//! last heard from it.

pub(crate) mod disk_watch;
pub(crate) mod fast_failover;
mod hand_over;
pub(crate) mod known_commit;
pub(crate) mod leader_contact;
pub(crate) mod leader_watch;
pub(crate) mod pulse;
mod rhythm;
pub(crate) mod silence;
pub(crate) mod slow_election;
