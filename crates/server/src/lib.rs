//! The Ferry server: HTTP API, long polling, forwarding to the leader, configuration and telemetry.
//!
//! A request passes through these modules:
//!
//! 1. `http` accepts the connection and enforces the limits of the transport.
//! 2. `routes` selects the handler, which gets an `ApiRequest` (see `request`) and the node's
//!    `Services` (see `state`).
//! 3. `access` finds the caller and checks permissions.
//! 4. `operations` finds the leader, proposes a command or reads the state, and waits for tasks.
//! 5. `translate` converts between the API's types and the state machine's types, and `response`
//!    builds the HTTP response.
//!
//! `workers` and `schedules` run in the background while this node leads. The rules for tasks and
//! queues are in `ferry-core`. [`offline`] serves the commands that need no running node.

mod access;
mod budget;
mod config;
mod credentials;
mod dashboard;
mod forwarder;
mod hosts;
mod http;
mod key_catch_up;
mod memory;
mod observability;
pub mod offline;
mod operations;
mod request;
mod response;
mod retried;
mod rollbacks;
mod routes;
mod run;
mod schedules;
mod shares;
mod sqs;
mod state;
mod time_slices;
mod translate;
mod waiters;
mod workers;

pub use config::{
    Config, ConfigKey, ConfigProblem, ConfigProblems, ConfigSource, Fallback, KEYS, Kind,
    LogFormat, Protection, default_worker_threads,
};
pub use run::{ServeError, run, run_with};
