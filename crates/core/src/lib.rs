//! The state machine: all queue semantics, computed in memory and identically on every node.
//!
//! [`Machine::apply`] takes one committed [`Entry`] and returns replies, effects and changes. It is
//! synchronous, total and bounded. It uses no clock, randomness, I/O or hash-order iteration. Code
//! and tests refer to these invariants (G1 to G18 are in `docs/reference/guarantees.md`):
//!
//! - **I1** Replicated time never runs backwards.
//! - **I2** A task has at most one live lease (G2).
//! - **I3** Fencing tokens only increase, across all tasks (G2).
//! - **I4** An expired lease returns its task to its place in the queue, and the late worker cannot
//!   change it.
//! - **I5** The first valid ack wins. Repeating it returns the same reply (G3).
//! - **I6** Ready tasks are leased by priority, then in enqueue order, and keep both when they are
//!   returned (G4). Tasks with the same key are leased in enqueue order alone; in a fair queue,
//!   keys take turns. A task that waits for a lock or a limit delays only tasks with the same key,
//!   lock or limit, or those that would take what it has reserved (G16).
//! - **I7** The counts and bytes of a queue are exact, and no command raises them above its
//!   bounds (G6), except with what its tasks need in order to end.
//! - **I8** The numbers of queues, named limits, workers, schedules, API keys, cached replies, events,
//!   audits, groups of failures, held unique keys and finished tasks are limited, and so are their
//!   bytes (G6). Dead tasks are an exception.
//! - **I9** An idempotency key returns the same reply for the same request, and is rejected for a
//!   different one (G5).
//! - **I10** A rejected command changes nothing but the time. Exception: if an ack or nack is
//!   rejected because of a cancellation or the time limit, the lease ends. A deferred command may
//!   have done work that earlier entries left.
//! - **I11** An entry does a bounded amount of work, and later entries do the rest. Only an atomic
//!   command can exceed the bound, by the size of the tasks that it contains or names, and by
//!   the number of named limits that apply to them.
//! - **I12** A registered worker gets a task only if it has a free slot, and the resources and
//!   labels that the task requires. Unregistered workers get no tasks with requirements. The leases
//!   of a registered worker end with its session. No process gets a suspect beside another task that
//!   has lost a lease.
//! - **I13** Each firing of a schedule takes effect once: the entry that enqueues its task also
//!   sets the next firing.
//! - **I14** Records never change, each start or revival of a child gives one outcome to the life of
//!   the parent that started it, and no task waits for a total that it has reached.
//! - **I15** A chunk of output keeps its number and its content until it is dropped, and a repeated
//!   report adds none.
//! - **I16** A failure task is blocked while a descendant of its cause can still run (G13).
//! - **I17** A command has the same result whether a task that it names is in memory or archived.
//!
//! Payloads, results, reports, records, output and long errors pass through to the disk. The leader
//! handles waiting requests and timers outside this crate, by reacting to [`Effect`]s.

#![forbid(unsafe_code)]
#![deny(clippy::float_arithmetic)]

mod change;
pub mod command;
mod effect;
mod event;
mod feature;
mod footprint;
mod format_level;
mod lease_end;
mod machine;
pub mod rejection;
pub mod reply;
pub mod row;
mod state;
mod summary;
mod view;

pub use change::Change;
pub use command::{Command, Entry, Proposal};
pub use effect::Effect;
pub use event::EventName;
pub use feature::Feature;
pub use format_level::{FORMAT_LEVELS, UnreadableEntry};
pub use lease_end::{CountsAs, LeaseEnd, LeaseRule, NextState};
pub use machine::archive::ArchiveSearch;
pub use machine::dead_letter::Death;
pub use machine::memory::{RoomLine, Usage};
pub use machine::query::failures::{FailureCounts, FailureView};
pub use machine::query::keys::{KeyCounts, KeyView, KeyedTask};
pub use machine::restore::RestoreBuilder;
pub use machine::{Applied, Machine, Outcome};
pub use rejection::Rejection;
pub use reply::Reply;
pub use state::StateName;
pub use view::traffic::{Sums, TrafficBucket, TrafficView};
pub use view::types::{Durations, TypeTotals, TypeView};
pub use view::{
    ApiKeyView, Availability, Direction, HistoryView, Hold, LeaseView, LimitView, OutcomeView,
    QueueLoad, QueueTotals, QueueView, ReadyTask, ScanStep, ScheduleView, Stay, TaskLease,
    TaskView, WorkerLeases, WorkerView, WorkflowTaskView,
};
