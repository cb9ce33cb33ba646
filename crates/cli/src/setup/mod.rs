//! `ferry setup`: writes the configuration, certificates and keys of a cluster.
//!
//! All files are in one folder on the operator's machine. Each node needs only its own subfolder.

mod authority;
mod cluster;
mod command;
mod files;
mod host;
mod instructions;
mod kubernetes;
mod node_config;
mod plan;

pub(crate) use command::Setup;
