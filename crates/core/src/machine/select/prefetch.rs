//! Decides which tasks may wait in a worker until it has a free slot.

use ferry_types::TaskId;
use ferry_types::limits::AHEAD_WAIT_MAX;

use crate::command::{QueueSettings, UniqueEnd};
use crate::machine::Machine;

impl Machine {
    /// Returns true if an early lease of a ready task takes nothing from others, and neither its
    /// return nor its loss can harm the task.
    pub(crate) fn may_wait(&self, id: TaskId) -> bool {
        let task = self.tasks.get(id).expect("ready tasks are in the table");
        let queue = self.queues.any(task.queue);
        let QueueSettings { rate, key_rate, max_concurrency, key_concurrency, fair, .. } =
            queue.settings;
        let is_shared = fair
            || rate.or(key_rate).is_some()
            || max_concurrency.is_some()
            || task.key().and(key_concurrency).is_some_and(|max| max != 1)
            || self.queues.limits.applicable(queue.name.as_str(), task).next().is_some()
            || !task.locks().is_empty()
            || task.requirements().is_some();
        let is_fragile = task.unique_end() == Some(UniqueEnd::Start)
            || task.ttl_end().is_some_and(|end| end <= self.now() + AHEAD_WAIT_MAX)
            || !task.can_spare_a_lease(&queue.settings);
        !is_shared && !is_fragile
    }

    /// Returns true if a queue assigns tasks to this worker. Waiting tasks would leave them no slot.
    pub(crate) fn gets_assignments(&self, worker: Option<&str>) -> bool {
        let worker = worker.and_then(|name| self.queues.workers.by_name(name));
        let names = worker.into_iter().flat_map(|it| &it.settings.queues);
        let mut queues = names.filter_map(|name| self.queues.get(self.queues.number(name)?));
        queues.any(|it| it.settings.assign.is_some())
    }
}
