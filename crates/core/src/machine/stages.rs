//! Records what the transactions of each stage of a pipeline have borrowed in a shortage of memory.
//!
//! A stage is a queue and a task type. It owes its successors until they have ended. The last stage
//! that has tasks owes nothing, so it gets room first, and its acks repay the stages before it.

use ferry_types::TaskId;

use super::Machine;
use super::collections::FixedHash;
use super::task::{Task, TaskState, weight};
use crate::command::{NewTask, Stage, Transact};

/// The room that a transaction needs.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct Loan {
    pub stage: Stage,
    /// The weight of its new tasks.
    pub tasks: u64,
}

/// The state that successors inherit from the acked tasks of their transaction.
pub(super) struct Succession {
    loan: Option<Loan>,
    generation: u32,
    acked_weight: u64,
    /// The stage that owes each acked task.
    acked: Vec<Option<Stage>>,
}

/// The weight of the tasks that are owed.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct Debts {
    /// By a stage at one depth.
    pub of_level: u64,
    /// By that stage at all depths, of which a recursion has many.
    pub of_stage: u64,
    pub of_all: u64,
}

impl Machine {
    /// Returns the stage whose work a task is.
    pub fn stage(&self, id: TaskId) -> Option<Stage> {
        let task = self.tasks.get(id)?;
        let queue = FixedHash::default().text(self.queues.name(task.queue)?);
        Some(Stage {
            id: (queue.text(task.task_type().unwrap_or_default()).finish() >> 32) as u32,
            depth: task.debtor().map_or(0, |it| it.depth.saturating_add(1)),
        })
    }

    /// Returns `None` if the new tasks weigh no more than the acked ones.
    pub fn loan(&self, transact: &Transact) -> Option<Loan> {
        let stage = self.stage(TaskId::new(transact.acked().next()?))?;
        let weight = |it: &NewTask| weight(it.options.on_failure, it.options.locks.len());
        let tasks = transact.enqueues().flat_map(|it| &it.tasks).map(weight).sum();
        (tasks > self.acked_weight(transact)).then_some(Loan { stage, tasks })
    }

    fn acked_weight(&self, transact: &Transact) -> u64 {
        transact.acked().filter_map(|id| self.tasks.get(TaskId::new(id))).map(Task::weight).sum()
    }

    pub fn debts(&self, stage: Stage) -> Debts {
        let room = self.tasks.room();
        let debt = |depth| room.debts.get(&(stage.id, depth)).copied().unwrap_or_default();
        Debts { of_level: debt(Some(stage.depth)), of_stage: debt(None), of_all: room.debt }
    }

    pub(super) fn succession(&self, transact: &Transact, generation: u32) -> Succession {
        let debtor = |id| self.tasks.get(TaskId::new(id)).and_then(Task::debtor);
        let acked = transact.acked().map(debtor).collect();
        Succession {
            loan: self.loan(transact),
            generation,
            acked_weight: self.acked_weight(transact),
            acked,
        }
    }

    /// Marks the tasks from `first` on. One that would not repay a debt soon, like the next page of
    /// a list or a reminder, takes the place of an acked task if it fits. Returns the work.
    pub(super) fn mark_successors(&mut self, first: TaskId, succession: &Succession) -> u64 {
        let (mut acked, mut freed) = (succession.acked.iter().cycle(), succession.acked_weight);
        let ids = (first.get()..self.next_task().get()).map(TaskId::new);
        let borrower = succession.loan.map(|it| it.stage.id);
        let (delayed, due): (Vec<_>, Vec<_>) = ids.partition(|id| {
            self.tasks.get(*id).is_some_and(|it| *it.state() == TaskState::Scheduled)
        });
        let (own, others): (Vec<_>, Vec<_>) =
            due.into_iter().partition(|id| self.stage(*id).map(|it| it.id) == borrower);
        // More tasks of its own stage are the next level of a recursion.
        let pages = if own.len() <= succession.acked.len() { own.len() } else { 0 };
        let lasting = delayed.len() + pages;
        for (position, id) in delayed.iter().copied().chain(own).chain(others).enumerate() {
            let weight = self.tasks.get(id).map_or(0, Task::weight);
            let debtor = match succession.loan.filter(|_| position >= lasting || weight > freed) {
                Some(loan) => Some(loan.stage),
                None => {
                    freed = freed.saturating_sub(weight);
                    acked.next().copied().flatten()
                }
            };
            if debtor.is_some() || succession.generation > 0 {
                self.tasks.set_origin(id, succession.generation, debtor);
            }
        }
        self.forgive(&delayed, succession.generation)
    }

    /// Lets tasks take the places that earlier acks have freed. Returns the work.
    fn forgive(&mut self, ids: &[TaskId], generation: u32) -> u64 {
        let owed = |id: &TaskId| {
            Some((*id, self.tasks.get(*id).filter(|it| it.debtor().is_some())?.weight()))
        };
        let owed: Vec<_> = ids.iter().filter_map(owed).collect();
        let Some(before) = self.counters.load_before_borrowing.filter(|_| !owed.is_empty()) else {
            return 0;
        };
        let mut total = self.weight_without_debts();
        for (id, weight) in owed {
            total += weight;
            if total <= before.tasks {
                self.tasks.set_origin(id, generation, None);
            }
        }
        self.queues.active().count() as u64
    }

    pub(super) fn weight_without_debts(&self) -> u64 {
        let counts = self.queues.active().map(|(_, queue)| queue.counts());
        let tasks = counts.map(|it| it.unfinished() + it.dead).sum::<u64>();
        // The tasks of a deleted queue are owed until they are removed.
        (tasks + self.tasks.extra_weight()).saturating_sub(self.tasks.room().debt)
    }
}
