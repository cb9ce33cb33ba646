//! Keeps a replay from repeating the output of earlier passes.

use ferry_types::limits::CHUNKS_PER_REPORT_MAX;
use serde::Serialize;
use serde_json::value::RawValue;

use super::history::StepId;
use super::pass::Pass;
use crate::Error;
use crate::tasks::Context;
use crate::worker::checked_chunk;

/// The progress of a pass through the recorded steps.
#[derive(Debug)]
pub(super) enum Replaying {
    /// The records are not read yet, and may be only signals. Holds the chunks so far.
    Unknown(Vec<Box<RawValue>>),
    /// The step that earlier passes have begun last.
    Until(StepId),
    Over,
}

impl Default for Replaying {
    fn default() -> Self {
        Self::Unknown(Vec::new())
    }
}

impl<S> Context<S> {
    /// Adds a chunk to the output of the job: any value whose JSON has up to 64 KiB.
    /// [`Job::watch`](crate::tasks::Job::watch) returns it. Does nothing while the function passes over
    /// recorded steps.
    ///
    /// # Errors
    /// `Invalid` if the value has no JSON form or is too large.
    pub fn emit<T: Serialize + ?Sized>(&self, chunk: &T) -> Result<(), Error> {
        let chunk = checked_chunk(chunk)?;
        let Some(pass) = self.pass.as_ref().filter(|_| self.records > 0) else {
            self.live().emit(chunk);
            return Ok(());
        };
        pass.update_output(false);
        match &mut pass.scheduler().replaying {
            Replaying::Unknown(held) => {
                held.extend((held.len() < CHUNKS_PER_REPORT_MAX).then_some(chunk))
            }
            Replaying::Until(_) => {}
            Replaying::Over => self.live().emit(chunk),
        }
        Ok(())
    }
}

impl Pass {
    /// `is_new` is true once the pass does what no earlier one has done.
    pub(super) fn update_output(&self, is_new: bool) {
        let scheduler = &mut *self.scheduler();
        if let Replaying::Unknown(held) = &mut scheduler.replaying
            && (is_new || scheduler.clock.is_some())
        {
            let last = scheduler.history.steps.iter().max_by_key(|(_, past)| past.first_index);
            held.drain(..)
                .filter(|_| last.is_none())
                .for_each(|chunk| self.task.live().emit(chunk));
            scheduler.replaying =
                last.map_or(Replaying::Over, |(id, _)| Replaying::Until(id.clone()));
        }
        if let Replaying::Until(last) = &scheduler.replaying
            && (is_new
                || scheduler
                    .uses
                    .get(&(last.method, last.name.clone()))
                    .is_some_and(|it| it.count > last.occurrence))
        {
            scheduler.replaying = Replaying::Over;
        }
    }
}
