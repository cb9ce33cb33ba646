//! The memory that is reserved for a task. Only admission uses the bytes, so they are no part of the
//! format. A law in `tests/expensive` compares them with real allocations.

use super::{Task, TaskState};
use crate::command::NewTask;

/// A task that may still run, with all that its attempts, its steps and its death can add.
const TASK_BYTES: u64 = 830;
/// A finished task that has neither failed nor taken a step, with the history that its archived row needs.
const FINISHED_BYTES: u64 = 280;
/// A failure task, without the options that it inherits.
const FAILURE_TASK_BYTES: u64 = 1_000;
/// The part of that which its cause keeps when it has finished, for its history and its last lease.
const CAUSE_BYTES: u64 = 150;
/// A key or a lock, with its indexes and its bucket. Also a unique key that outlasts its task.
pub(crate) const KEY_BYTES: u64 = 600;
/// A label, a dependency or another option that tasks do not share.
const OPTION_BYTES: u64 = 150;
/// With any of these, a task has its own copy of all its options.
const OWN_OPTIONS_BYTES: u64 = 250;

/// The options of a task that take memory.
struct Options {
    keys: usize,
    others: usize,
    text_bytes: usize,
    has_failure_task: bool,
}

impl Options {
    fn bytes(&self) -> u64 {
        let own = self.keys as u64 * KEY_BYTES
            + self.others as u64 * OPTION_BYTES
            + if self.keys + self.others > 0 { OWN_OPTIONS_BYTES } else { 0 }
            + self.text_bytes as u64;
        if self.has_failure_task { 2 * own + FAILURE_TASK_BYTES } else { own }
    }
}

impl NewTask {
    /// Returns the memory that is reserved for the task once it is enqueued.
    pub fn reserved_bytes(&self) -> u64 {
        let it = &self.options;
        let unique = it.unique.as_deref();
        let texts = (it.key.iter().chain(&it.traceparent).chain(unique.map(|it| &it.key)))
            .chain(it.labels.iter().flat_map(<[_; 2]>::from))
            .chain(it.locks.iter().chain(&it.job_key));
        let options = Options {
            keys: usize::from(it.key.is_some())
                + usize::from(unique.is_some_and(|it| it.until_ms.is_some()))
                + it.locks.len(),
            others: usize::from(unique.is_some())
                + usize::from(it.traceparent.is_some())
                + usize::from(it.job_key.is_some())
                + it.labels.len()
                + it.depends_on.len(),
            text_bytes: texts.map(String::len).sum(),
            has_failure_task: it.on_failure || it.on_cancel,
        };
        TASK_BYTES + options.bytes()
    }
}

impl Task {
    /// Returns the memory that is reserved for it. No attempt, death or retry changes that.
    pub(crate) fn reserved_bytes(&self) -> u64 {
        let may_run = self.takes_records() || self.has_lease();
        let keeps_lease = matches!(self.state(), TaskState::Cancelled { lease: Some(_), .. });
        let is_small = !may_run && !keeps_lease && self.past().is_none() && self.extras().is_none();
        let relations = usize::from(self.membership().is_some())
            + self.workflow_waits().map_or(0, |waits| waits.len());
        let own = match self.failed() {
            Some(_) => FAILURE_TASK_BYTES,
            None if is_small => FINISHED_BYTES,
            None => TASK_BYTES,
        };
        let own = own + relations as u64 * OPTION_BYTES;
        let Some(it) = &self.options else { return own };
        let (unique, locks) = (it.rules.unique.as_deref(), self.locks());
        let job_key = it.links().and_then(|links| links.job_key.as_deref());
        let has_handler = it.rules.on_failure || it.rules.on_cancel;
        let options = Options {
            keys: usize::from(it.key().is_some())
                + usize::from(unique.is_some_and(|it| it.until_ms.is_some()))
                + locks.len(),
            others: usize::from(unique.is_some())
                + usize::from(it.traceparent().is_some())
                + usize::from(job_key.is_some())
                + it.labels().count()
                + self.depends_on().len(),
            text_bytes: it.text_bytes()
                + locks.iter().map(String::len).chain(job_key.map(str::len)).sum::<usize>(),
            has_failure_task: may_run && has_handler,
        };
        own + options.bytes() + if has_handler && !may_run && !is_small { CAUSE_BYTES } else { 0 }
    }
}
