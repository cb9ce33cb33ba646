//! Selects the tasks to lease next: one for a dequeue (`next_task`), or a list for the scheduler
//! that assigns tasks to workers (`candidates`).

mod candidates;
mod crowded;
mod merged;
mod next_task;
mod prefetch;
mod reservations;

pub(crate) use next_task::Effort;
