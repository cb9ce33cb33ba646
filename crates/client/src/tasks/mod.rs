//! Typed tasks: async functions that producers enqueue and workers run.
//!
//! A [`Task`] is a name with the types of an input and a result. An [`App`] gives tasks their
//! functions and options, enqueues their [`Step`]s, and creates [`Worker`]s. `docs/guides/rust.md`
//! has examples.

mod app;
mod attempt;
mod capture;
mod context;
mod declare;
mod definition;
mod durable;
mod errors;
mod job;
mod jobs;
mod options;
mod plan;
mod producer;
mod steps;
mod worker;

use std::sync::{Mutex, MutexGuard, PoisonError};

pub use app::{App, AppBuilder};
pub use capture::Capture;
pub use context::{Context, Run};
pub use declare::Declare;
pub use definition::Definition;
pub use durable::{
    ChildFailed, Children, MapOptions, RecordedRun, RunFailed, Signal, StepRetry, Sums,
};
pub use errors::{BoxError, JobError, PartlyEnqueued, TaskError};
pub use job::Job;
pub use jobs::Jobs;
pub use options::{Options, QueueOptions, Schedule};
pub use steps::{Group, Step, Task, group};
pub use worker::{EventName, JobEvent, Worker, WorkerHandle};

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Returns a name with only the characters that the cluster allows in names.
fn safe_name(name: &str) -> String {
    let is_allowed = |it: char| it.is_ascii_alphanumeric() || ".-".contains(it);
    name.chars()
        .map(|it| if is_allowed(it) { it } else { '_' })
        .take(ferry_types::QueueName::BYTES_MAX)
        .collect()
}
