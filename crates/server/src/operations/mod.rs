//! The steps between a parsed request and its response, shared by the routes.
//!
//! Writes go through [`propose_and_respond`], reads through [`respond`], and dequeues through
//! [`DequeueOperation`]. All use [`LeaderRouter`], which forwards a request if another node leads.

mod dequeue;
mod event_stream;
mod find_tasks;
mod idempotency;
mod leader_router;
mod lease_holders;
mod queue_check;
mod read;
mod sweep;
mod task_documents;
mod write;

pub(crate) use dequeue::DequeueOperation;
pub(crate) use event_stream::TaskEventStream;
pub(crate) use find_tasks::find_tasks;
pub(crate) use leader_router::{LeaderRouter, RequestKind, Routed};
pub(crate) use lease_holders::LeaseHolders;
pub(crate) use read::{ReadTarget, prepare_local_read, prepare_read, respond, respond_with_page};
pub(crate) use sweep::{change_tasks, count_tasks, run_in_steps};
pub(crate) use task_documents::{task_document, task_documents};
#[cfg(test)]
pub(crate) use write::explain_rejection;
pub(crate) use write::{Applied, WriteOutcome, propose_and_respond, propose_once, record_change};
