//! Tests of the store through its public interface, including crashes and damaged files.

mod backup;
mod child;
mod disk;
mod feed;
mod history;
mod identity;
mod log;
mod releases;
mod snapshot;
mod state;
mod state_crash;
mod writer;
