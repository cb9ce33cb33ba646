//! The steps between a parsed request and its response, shared by the routes.
//!
//! Writes go through [`propose`], reads through [`respond`], and dequeues through
//! [`DequeueOperation`]. All use [`LeaderRouter`], which forwards a request if another node leads.
//! The leader's response then ends the handler as [`Exit::Forwarded`](crate::response::Exit).

mod admission;
mod archive;
mod cluster_change;
mod combined;
mod dequeue;
mod errors;
mod event_stream;
mod find_tasks;
mod idempotency;
mod jobs;
mod leader_router;
mod lease_holders;
mod plans;
mod read;
mod records;
mod stall;
mod stay;
pub(crate) mod streams;
mod sweep;
mod task_documents;
mod typed_command;
mod watch;
mod write;

pub(crate) use admission::check_load;
pub(crate) use archive::{Scope, SearchStep, view_task, view_workflow};
pub(crate) use cluster_change::{ClusterChange, change_cluster};
pub(crate) use combined::CombinedProposals;
pub(crate) use dequeue::DequeueOperation;
pub(crate) use errors::{matching as matching_errors, with_errors};
pub(crate) use event_stream::TaskEventStream;
pub(crate) use find_tasks::find_tasks;
pub(crate) use leader_router::{LeaderRouter, RequestKind};
pub(crate) use lease_holders::LeaseHolders;
pub(crate) use read::{prepare_local_read, prepare_read, respond, respond_with_page};
pub(crate) use records::read_records;
pub(crate) use stall::{note_stall, until_stalled};
pub(crate) use stay::Wait;
pub(crate) use sweep::{BulkChange, run_in_steps};
pub(crate) use task_documents::{
    existing_task_document, results_bytes_max, task_document, task_documents,
};
pub(crate) use typed_command::TypedCommand;
pub(crate) use watch::{Position, Watch, Watched};
#[cfg(test)]
pub(crate) use write::explain_rejection;
pub(crate) use write::{Applied, propose, propose_with, replay};
