//! Records what the transactions of each stage of a pipeline have borrowed in a shortage of memory.
//!
//! A stage is a queue and a task type. It owes its successors until they have ended. The last stage
//! that has tasks owes nothing, so it gets room first, and its acks repay the stages before it.

use std::collections::BTreeMap;

use ferry_types::TaskId;

use super::Machine;
use super::collections::FixedHash;
use super::task::{Task, TaskState, weight};
use crate::command::{NewTask, Pipeline, Stage, Transact};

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
    /// The debt of each acked task.
    acked: Vec<Option<(Stage, Pipeline)>>,
    /// The pipeline that begins with the acked tasks that nobody owes.
    pub(super) pipeline: Pipeline,
    /// The weight of those tasks.
    roots: u64,
    /// The places that it held before.
    places: u64,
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
        // No task borrows at the depth of another in its batch, which would use up the room of that depth.
        let stages = transact.acked().filter_map(|id| self.stage(TaskId::new(id)));
        let stage = stages.min_by_key(|it| it.depth)?;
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
        let ids = transact.acked().map(TaskId::new);
        let tasks: Vec<_> = ids.filter_map(|id| Some((id, self.tasks.get(id)?))).collect();
        let debt = |task: &Task| task.debtor().zip(task.durable()?.pipeline);
        let roots = || tasks.iter().filter(|(_, task)| debt(task).is_none());
        let pipeline = roots()
            .find_map(|(id, task)| Some(Pipeline { queue: task.queue, stage: self.stage(*id)?.id }))
            .unwrap_or_default();
        Succession {
            loan: self.loan(transact),
            generation,
            acked_weight: self.acked_weight(transact),
            acked: tasks.iter().map(|(_, task)| debt(task)).collect(),
            pipeline,
            places: self.places(pipeline),
            roots: roots().map(|(_, task)| task.weight()).sum(),
        }
    }

    /// Marks the tasks from `first` on. One that would not repay a debt soon, like the next page of
    /// a list or a reminder, takes the place of an acked task if it fits. Returns the places that
    /// remain to the pipeline.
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
        let (mut roots, mut sources) = (succession.roots, BTreeMap::new());
        let any_debt = succession.acked.iter().find_map(|it| *it);
        for (position, id) in delayed.into_iter().chain(own).chain(others).enumerate() {
            let weight = self.tasks.get(id).map_or(0, Task::weight);
            let debt = match succession.loan.filter(|_| position >= lasting || weight > freed) {
                Some(loan) => {
                    // Each kind of successor is spread over the pipelines of the acked tasks.
                    let source = sources.entry(self.stage(id)).or_insert_with(|| acked.clone());
                    let source = source.next().copied().flatten();
                    Some((loan.stage, source.map_or(succession.pipeline, |it| it.1)))
                }
                None => {
                    freed = freed.saturating_sub(weight);
                    acked.next().copied().flatten().or(any_debt.filter(|_| weight > roots))
                }
            };
            roots = roots.saturating_sub(debt.map_or(weight, |_| 0));
            if debt.is_some() || succession.generation > 0 {
                self.tasks.set_origin(id, succession.generation, debt);
            }
        }
        succession.places + roots
    }

    pub(super) fn weight_without_debts(&self) -> u64 {
        let counts = self.queues.active().map(|(_, queue)| queue.counts());
        let tasks = counts.map(|it| it.unfinished() + it.dead).sum::<u64>();
        // The tasks of a deleted queue are owed until they are removed.
        (tasks + self.tasks.extra_weight()).saturating_sub(self.tasks.room().debt)
    }
}
