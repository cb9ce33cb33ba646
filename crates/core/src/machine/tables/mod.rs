//! Tables of the state machine, each with its indexes.

mod api_keys;
mod archive;
mod attributes;
mod audit_log;
mod copies;
mod failures;
mod idempotency;
mod leaders;
mod retentions;
mod room;
mod schedules;
mod shares;
mod task_indexes;
mod tasks;
mod waits;
mod wards;
mod workflows;

pub(crate) use api_keys::ApiKeys;
pub(crate) use archive::{NO_SEGMENT, Segments, Term};
pub(crate) use attributes::Attribute;
pub(crate) use audit_log::AuditLog;
pub(crate) use failures::{Failure, Failures, failure_id, sum_id, without_numbers};
pub(crate) use idempotency::{CachedReply, IdempotencyCache, Namespace};
pub(crate) use leaders::Leaders;
pub(crate) use room::Origin;
pub use room::RoomLine;
pub(crate) use schedules::{Schedule, Schedules};
pub(crate) use tasks::Tasks;
pub(crate) use waits::Waits;
pub(crate) use wards::{Member, WORKFLOW_BIT};
