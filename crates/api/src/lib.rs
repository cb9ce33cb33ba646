//! The HTTP API as Rust types, shared by the server and its clients.
//!
//! - Requests reject unknown fields, so that a typo is noticed. [`read_response`] accepts unknown
//!   fields and values, so that an older client understands a newer node.
//! - JSON payloads and results are kept as text ([`serde_json::value::RawValue`]) and never parsed
//!   into a tree.
//! - `check` methods validate a request and return types that the rest of the code trusts.
//! - The OpenAPI document is derived from the same types, and their doc comments are its
//!   descriptions: write them for users of the API.
//!
//! There is a module for each resource. This crate uses no sockets or HTTP libraries.

#![warn(missing_docs)]

pub mod headers;
pub mod openapi;
pub mod routes;

mod api_key;
mod application;
mod cluster;
mod envelope;
mod escape;
mod history;
mod json;
mod keys;
mod lease;
mod permissions;
mod problem;
mod query;
mod queue;
mod schedule;
mod secret;
mod task;
mod transaction;
mod types;
mod worker;
mod workflow;
mod writes;

pub use api_key::*;
pub use application::*;
pub use cluster::*;
pub use envelope::Envelope;
pub use escape::*;
pub use history::*;
pub use json::response::read_response;
pub use json::{payload_check, raw_json};
pub use keys::Keys;
pub use lease::*;
pub use permissions::*;
pub use problem::*;
pub use query::*;
pub use queue::*;
pub use schedule::*;
pub use secret::{InvalidSecret, Secret};
pub use task::*;
pub use transaction::*;
pub use types::*;
pub use worker::*;
pub use workflow::*;
pub use writes::*;
