//! Records what the transactions of each stage of a pipeline have borrowed in a shortage of memory.
//!
//! A stage is a queue and a task type. It owes its successors until they have ended. The last stage
//! that has tasks owes nothing, so it can always go on, and its acks repay the stages before it.

use ferry_types::TaskId;

use super::Machine;
use super::collections::FixedHash;
use super::task::{Task, weight};
use crate::command::{NewTask, Stage, Transact};

/// The room that a transaction needs.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct Loan {
    pub stage: Stage,
    /// The weight of its new tasks.
    pub tasks: u64,
}

/// What the successors of a transaction take over from the tasks that it acks.
pub(super) struct Succession {
    loan: Option<Loan>,
    generation: u32,
    /// The stage that owes each acked task.
    acked: Vec<Option<Stage>>,
}

fn stage_id(queue: &str, task_type: Option<&str>, depth: Option<u32>) -> u32 {
    let hash = FixedHash::default().text(queue).text(task_type.unwrap_or_default());
    (depth.into_iter().fold(hash, |hash, it| hash.number(it.into())).finish() >> 32) as u32
}

impl Machine {
    /// Returns the stage whose work a task is.
    pub fn stage(&self, id: TaskId) -> Option<Stage> {
        let task = self.tasks.get(id)?;
        Some(Stage {
            id: stage_id(self.queues.name(task.queue)?, task.task_type(), None),
            depth: task.debtor().map_or(0, |it| it.depth.saturating_add(1)),
        })
    }

    /// Returns `None` if the new tasks weigh no more than the acked ones.
    pub fn loan(&self, transact: &Transact) -> Option<Loan> {
        let acked = || transact.acked().filter_map(|id| self.tasks.get(TaskId::new(id)));
        let first = acked().next()?;
        let weight = |it: &NewTask| weight(it.options.on_failure, it.options.locks.len());
        let tasks = transact.enqueues().flat_map(|it| &it.tasks).map(weight).sum();
        if tasks <= acked().map(Task::weight).sum() {
            return None;
        }
        let mut stage = self.stage(TaskId::new(transact.acked().next()?))?;
        let (queue, task_type) = (self.queues.name(first.queue)?, first.task_type());
        let own = transact.enqueues().filter(|it| it.queue == queue).flat_map(|it| &it.tasks);
        // Each level of a recursion is a stage.
        if own.filter(|it| it.options.task_type.as_deref() == task_type).count() > acked().count() {
            stage.id = stage_id(queue, task_type, Some(stage.depth));
        }
        Some(Loan { stage, tasks })
    }

    /// Returns the weight of the tasks that a stage owes, and that all stages owe.
    pub fn debts(&self, stage: Stage) -> (u64, u64) {
        let room = self.tasks.room();
        (room.debts.get(&stage.id).copied().unwrap_or_default(), room.debt)
    }

    pub(super) fn succession(&self, transact: &Transact, generation: u32) -> Succession {
        let debtor = |id| self.tasks.get(TaskId::new(id)).and_then(Task::debtor);
        let acked = transact.acked().map(debtor).collect();
        Succession { loan: self.loan(transact), generation, acked }
    }

    /// Marks the tasks from `first` on. One that replaces an acked task, like the next page of a
    /// list, takes over its debt.
    pub(super) fn mark_successors(&mut self, first: TaskId, succession: &Succession) {
        let mut acked = succession.acked.iter().cycle();
        for id in (first.get()..self.next_task().get()).map(TaskId::new) {
            let stage = self.stage(id).map(|it| it.id);
            let borrower = succession.loan.map(|it| it.stage).filter(|it| Some(it.id) != stage);
            let debtor = borrower.or_else(|| *acked.next()?);
            if debtor.is_some() || succession.generation > 0 {
                self.tasks.set_origin(id, succession.generation, debtor);
            }
        }
    }
}
