//! Moves rows from an outbox table in PostgreSQL to a cluster. See `docs/reference/outbox.md`.
//!
//! 1. A pass is one transaction: it takes the lock of the table, reads the oldest rows, sends them,
//!    and deletes those that the cluster has confirmed.
//! 2. Each pass begins at the lowest position. Positions do not commit in order, so a cursor would
//!    lose rows.
//! 3. A row is accepted only after the earlier rows of its keys. The cluster decides the rest.
//! 4. Nothing outlasts a transaction in the database, because a pooler may change the session.

mod connection;
mod database;
mod delivery;
mod holds;
mod parameters;
mod pass;
mod relay;
mod results;
mod row;
mod table;
mod tls;

pub use connection::{DatabaseError, UrlSource};
pub use database::{Status, status};
pub use relay::{Event, Relay};
pub use table::Table;
