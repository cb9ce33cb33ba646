//! Changes the state while an entry is applied, and records what changed.
//!
//! [`ApplyContext`] borrows the state for one entry. Commands and deadlines change tasks through
//! it. It also updates the indexes, events, undo log and wake-ups, so that no caller can forget
//! them. At the end of the entry, it returns the rows to store and the effects for the leader.

mod archiving;
mod cached_reply;
mod change_set;
mod context;
mod counts;
mod deadlines;
mod declarations;
mod dependencies;
mod doubts;
mod events;
mod eviction;
mod failure_tasks;
mod finish;
mod keys;
mod lease_end;
mod moves;
mod records;
mod retiming;
mod spill;
mod suspects;
mod undo_log;
mod wakeups;
mod work;

pub(crate) use context::ApplyContext;
pub(crate) use dependencies::Dependencies;
pub(crate) use events::task_event;
pub(crate) use lease_end::Particulars;
pub(crate) use records::require_room_for;
pub(crate) use work::{ITEM_STEPS, TASK_STEPS};
