//! The parents that wait for room, and the debts of stages.

use std::collections::{BTreeMap, BTreeSet};

use ferry_types::TaskId;

use crate::command::{Pipeline, RoomWait};
use crate::machine::task::{Task, TaskState};
use crate::row::Durable;

#[derive(Debug, Default, PartialEq)]
pub(crate) struct RoomIndex {
    /// By generation and queue of the parents. No line is empty.
    pub(crate) lines: BTreeMap<(RoomWait, u32), RoomLine>,
    /// The weight that each stage owes at each depth and at all, unless it is 0, and the sum.
    pub(crate) debts: BTreeMap<(u32, Option<u32>), u64>,
    pub(crate) debt: u64,
    /// Only those that owe something.
    pub(crate) pipelines: BTreeMap<Pipeline, PipelineDebt>,
}

#[derive(Debug, Default, PartialEq)]
pub(crate) struct PipelineDebt {
    pub(crate) weight: u64,
    /// The tasks that may not end before the shortage.
    pub(crate) delayed: BTreeSet<TaskId>,
}

/// The parents of one generation and queue that wait for room.
#[derive(Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct RoomLine {
    pub waiting: BTreeSet<TaskId>,
    /// These are ready to try again.
    pub woken: BTreeSet<TaskId>,
}

impl RoomIndex {
    /// Adds or removes a task.
    pub(super) fn update(&mut self, id: TaskId, task: &Task, durable: &Durable, adds: bool) {
        if let (Some(stage), weight @ 1..) = (durable.debtor, task.weight()) {
            let changed = |sum| if adds { sum + weight } else { sum - weight };
            self.debt = changed(self.debt);
            for key in [(stage.id, None), (stage.id, Some(stage.depth))] {
                if let debt @ 1.. = changed(self.debts.remove(&key).unwrap_or_default()) {
                    self.debts.insert(key, debt);
                }
            }
            let pipeline = durable.pipeline.unwrap_or_default();
            let debt = self.pipelines.entry(pipeline).or_default();
            debt.weight = changed(debt.weight);
            if *task.state() == TaskState::Scheduled && !task.waits_for_room() {
                _ = if adds { debt.delayed.insert(id) } else { debt.delayed.remove(&id) };
            }
            if debt.weight == 0 {
                self.pipelines.remove(&pipeline);
            }
        }
        let is_ready = *task.state() == TaskState::Ready;
        if let Some(room) = durable.room.filter(|_| is_ready || task.waits_for_room()) {
            let line = self.lines.entry((room, task.queue)).or_default();
            let ids = if is_ready { &mut line.woken } else { &mut line.waiting };
            _ = if adds { ids.insert(id) } else { ids.remove(&id) };
            if *line == RoomLine::default() {
                self.lines.remove(&(room, task.queue));
            }
        }
    }
}
