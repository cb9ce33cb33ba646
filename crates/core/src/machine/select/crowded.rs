//! Finds tasks whose locks are free, but are offered only to other classes.

use ferry_types::{TaskId, Timestamp};

use super::next_task::Effort;
use crate::Feature;
use crate::machine::Machine;
use crate::machine::queue::{Admission, Queue, Rank, RankBy};
use crate::machine::task::Task;
use crate::machine::workers::Requester;

impl Machine {
    pub(super) fn has_crowded_tasks(&self) -> bool {
        self.queues.locks.has_crowded() && self.has(Feature::CrowdedLocks)
    }

    /// Returns the tasks of a queue that are crowded out at a lock, in order.
    pub(super) fn crowded(
        &self,
        queue: &Queue,
        group: (RankBy, bool),
    ) -> impl Iterator<Item = (Rank, &Task)> {
        let number = self.has_crowded_tasks().then(|| self.queues.number(queue.name.as_str()));
        let ranks =
            number.flatten().into_iter().flat_map(move |it| self.queues.locks.crowded(it, group));
        ranks.map(|rank| (rank, self.tasks.get(rank.id).expect("waiting tasks are in the table")))
    }

    /// Returns true if a task waits for locks, and could take all of them.
    pub(super) fn has_free_locks(&self, id: TaskId, task: &Task) -> bool {
        let locks = task.locks();
        self.has_crowded_tasks()
            && !locks.is_empty()
            && self.queues.locks.count_free(locks, id) == locks.len()
    }

    /// Returns a crowded task that the requester may lease, if it comes before `first`.
    pub(super) fn or_crowded(
        &self,
        mut first: Result<Rank, Admission>,
        (group, now): ((RankBy, bool), Timestamp),
        queue: &Queue,
        requester: Requester<'_>,
        effort: &mut Effort,
    ) -> Result<Rank, Admission> {
        for (rank, task) in self.crowded(queue, group) {
            if effort.crowded_left == 0 || first.is_ok_and(|first| first < rank) {
                break;
            }
            let required = task.requirements().map(|requirements| &**requirements);
            let free = match requester.meets(required) {
                true => self.queues.locks.count_free(task.locks(), rank.id),
                false => 0,
            };
            let examined =
                1 + free + required.map_or(0, |it| it.selector.len() + it.resources.len());
            effort.crowded_left = effort.crowded_left.saturating_sub(examined);
            effort.examined += examined as u64;
            if free == task.locks().len() {
                match self.examine_class(queue, task, now, effort) {
                    Admission::Allowed => return Ok(rank),
                    held @ (Admission::NotBefore(_) | Admission::Blocked) => {
                        first = first.map_err(|others| others.or(held))
                    }
                }
            }
        }
        first
    }
}
