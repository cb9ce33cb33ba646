//! Applies committed entries to the state, on every node.
//!
//! The [`state_writer`] applies entries to the state machine in memory, stores the changed rows, and
//! then answers the proposals ([`answer`]) and wakes requests that wait for the end of a task
//! ([`task_waiters`]). Between two entries it can start hashing the state ([`digest`]). The nodes
//! compare these hashes to find a node whose state differs ([`divergence`]).
//!
//! The [`applier`] decides where this work runs. A [`small_batch`] is applied by the thread that
//! learned of its commit. The apply thread does everything that takes long or waits for the disk.

pub(crate) mod activity;
pub(crate) mod answer;
pub(crate) mod applier;
#[cfg(test)]
mod applier_tests;
pub(crate) mod backup;
pub(crate) mod digest;
pub(crate) mod divergence;
pub(crate) mod marker;
mod publish;
pub(crate) mod rejection;
mod small_batch;
mod state_writer;
pub(crate) mod task_waiters;
