//! Rust client for a Ferry cluster, a worker that runs a handler for each task, and typed
//! [`tasks`] on top of both.
//!
//! ```no_run
//! # async fn example() -> Result<(), Box<dyn std::error::Error>> {
//! use ferry_client::Client;
//! use ferry_client::api::{NewTask, raw_json};
//!
//! let client = Client::builder().server("http://127.0.0.1:7101").build()?;
//! let mail = "mail".parse()?;
//! let task = client.enqueue(&mail, NewTask::json(raw_json("hello")?)).await?;
//! println!("{} is {}", task.id, task.state);
//! # Ok(())
//! # }
//! ```
//!
//! 1. Every write has an idempotency key, except changes to the cluster's nodes. Retries use the
//!    same key, so the write is applied only once.
//! 2. Changes to the cluster's nodes are only retried if they have certainly not been applied.
//! 3. [`Error`] distinguishes rejected requests, requests that were not applied, and requests whose
//!    outcome is unknown.
//! 4. Concurrent enqueues and settlements share requests. Use one client, or clones of it, for the
//!    whole process. If the leader is among the servers, requests go to it.
//! 5. Responses of newer nodes are understood: see [`api::read_response`]. [`Request::send_with_json`]
//!    also returns their unknown parts. The settings of a queue keep them.
//! 6. With [`SealingKeys`] or a [`ValueStore`], the nodes get envelopes in place of values. A response
//!    keeps those that need the store or a missing key: see [`Request::with_all_values`].

#![warn(missing_docs)]

pub mod tasks;
pub mod worker;

mod api_key;
mod attempt;
mod backup;
mod call;
mod client;
mod codec;
mod error;
mod exact;
mod leader;
mod lookout;
mod outbox;
mod process;
mod request;
mod retries;
mod servers;
mod streams;
mod unset;
mod watch;

/// Compiles the examples of the manual.
#[cfg(doctest)]
#[doc = include_str!("../../../docs/guides/clients.md")]
#[doc = include_str!("../../../docs/guides/rust.md")]
#[doc = include_str!("../../../docs/guides/rust-durable-steps.md")]
struct Manual;

pub use api_key::read_api_key;
pub use backup::Backup;
pub use client::{Client, ClientBuilder};
pub use codec::{SealingKeys, ValueStore};
pub use error::{Cause, Error};
pub use ferry_api as api;
pub use ferry_api::Keys;
pub use ferry_types as types;
pub use request::{Request, Response};
pub use streams::{Assignments, Events};
pub use watch::Watch;
