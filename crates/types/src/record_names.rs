//! The names of records that are not steps. `docs/internals/records.md` describes their values.

/// The beginning of all these names.
pub const PREFIX: &str = "$ferry:";
/// The order in which a function has seen concurrent steps end.
pub const ORDER: &str = "$ferry:order";
/// Failed steps may run again.
pub const AGAIN: &str = "$ferry:again";
/// A step has begun after its task was released.
pub const LATE: &str = "$ferry:late";
/// A failed try of a step.
pub const RETRY: &str = "$ferry:retry";
/// A child that had failed runs again, under a new number.
pub const REVIVED: &str = "$ferry:revived";
/// An operator has retried the task from a step.
pub const VOID: &str = "$ferry:void";

/// The names of notes, which have [limits of their own](crate::limits::NOTES_MAX).
pub const NOTES: [&str; 4] = [ORDER, AGAIN, REVIVED, VOID];
