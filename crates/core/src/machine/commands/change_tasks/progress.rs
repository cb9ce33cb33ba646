//! Counts what one step of a bulk operation changes and skips.

use crate::command::{ChangeTasks, SkippedTask, Sweep, TaskSkipReason};
use crate::machine::Machine;
use crate::reply::Swept;
use crate::{Feature, Rejection};

pub(super) struct Progress {
    pub(super) sweep: Sweep,
    max: Option<u64>,
    counts_skips: bool,
    denied: bool,
    examples: Vec<SkippedTask>,
}

impl Progress {
    pub(super) fn new(machine: &Machine, command: &ChangeTasks) -> Self {
        let first = Sweep { before: machine.counters.next_task, ..Sweep::default() };
        let (sweep, counts_skips) = (command.from.unwrap_or(first), machine.has(Feature::Repairs));
        Self { sweep, max: command.max, counts_skips, denied: false, examples: Vec::new() }
    }

    pub(super) fn is_enough(&self) -> bool {
        self.max.is_some_and(|max| self.sweep.done >= max)
    }

    pub(super) fn skip(&mut self, task: u64, reason: TaskSkipReason) {
        self.denied |= reason == TaskSkipReason::Forbidden;
        if self.counts_skips {
            *self.sweep.skipped.get_or_insert_default().counts_mut()[reason as usize] += 1;
            SkippedTask { task, reason: reason.into() }.add_to(&mut self.examples);
        }
    }

    /// The next step begins after the task `next`.
    pub(super) fn into_reply(self, next: Option<u64>) -> Swept {
        let next = next.filter(|_| !self.is_enough()).map(|after| Sweep { after, ..self.sweep });
        let Self { sweep, denied, examples, .. } = self;
        Swept { tasks: sweep.done, next, full: false, denied, skipped: sweep.skipped, examples }
    }

    /// Returns the rejection by a full queue if the whole operation has changed nothing.
    pub(super) fn finish(
        self,
        next: Option<u64>,
        full: Option<Rejection>,
    ) -> Result<Swept, Rejection> {
        let reply = Swept { full: full.is_some(), ..self.into_reply(next) };
        full.filter(|_| reply.tasks == 0 && reply.next.is_none()).map_or(Ok(reply), Err)
    }
}
