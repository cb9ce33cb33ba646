//! Ferry as a target. Each producer or worker has its own HTTP connection to the leader, unless
//! they use a [`SharedClient`].

mod cluster;
mod connection;
mod dev_cluster;
mod leases;
mod producer;
mod server;
mod shape;
mod shared_client;
mod transport;
mod worker;
mod workload;

pub use cluster::Ferry;
pub use producer::FerryProducer;
pub use shape::Shape;
pub use shared_client::SharedClient;
pub use transport::Transport;
pub use worker::FerryWorker;
pub use workload::Workload;
