//! The parents that wait for room, and the children that have taken it. Only the leader reads this.

use std::collections::{BTreeMap, BTreeSet};

use ferry_types::TaskId;

use crate::command::RoomWait;
use crate::machine::task::{Task, TaskState};
use crate::row::Durable;

#[derive(Debug, Default, PartialEq)]
pub(crate) struct RoomIndex {
    /// No line is empty.
    pub(crate) lines: BTreeMap<RoomWait, RoomLine>,
    /// The children that wait for their first worker, by queue. No count is 0.
    pub(crate) new_children: BTreeMap<u32, u64>,
}

/// The parents that wait for the same room.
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
        let is_ready = *task.state() == TaskState::Ready;
        if is_ready && durable.parent > 0 && task.last_lease().is_none() {
            let count = self.new_children.entry(task.queue).or_default();
            *count = if adds { *count + 1 } else { *count - 1 };
            if *count == 0 {
                self.new_children.remove(&task.queue);
            }
        }
        if let Some(room) = durable.room.filter(|_| is_ready || task.durable_wait().is_some()) {
            let line = self.lines.entry(room).or_default();
            let ids = if is_ready { &mut line.woken } else { &mut line.waiting };
            _ = if adds { ids.insert(id) } else { ids.remove(&id) };
            if *line == RoomLine::default() {
                self.lines.remove(&room);
            }
        }
    }
}
