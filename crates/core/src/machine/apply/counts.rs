//! Updates the statistics. A transaction postpones that until its commit.

use ferry_types::Timestamp;

use super::context::ApplyContext;
use super::undo_log::UndoLog;
use crate::machine::stats::{Count, PickupSample, QueueStats, TypeCount, TypeStats};
use crate::machine::task::Task;
use crate::view::QueueTotals;

impl ApplyContext<'_> {
    pub(crate) fn count(&mut self, queue: u32, count: Count) {
        if let Some(undo_log) = &mut self.undo_log {
            return undo_log.counts.push((queue, count));
        }
        let now = self.machine.now();
        let stats = self.machine.stats.entry(queue).or_insert_with(|| QueueStats::new(now));
        stats.count(now, count);
    }

    /// Counts the end of a lease for the type of its task. `count` gets the time since the start.
    pub(super) fn count_attempt(
        types: &mut TypeStats,
        undo_log: Option<&mut UndoLog>,
        now: Timestamp,
        task: &Task,
        count: impl FnOnce(Option<u64>) -> TypeCount,
    ) {
        // A late ack says nothing about the time of its attempt.
        let start = task.last_lease().filter(|_| task.has_lease()).map(|it| it.started_at());
        let count = count(start.map(|at| now.as_millis().saturating_sub(at.as_millis())));
        let task_type = task.task_type().unwrap_or_default();
        match undo_log {
            Some(undo_log) => undo_log.type_counts.push((task.queue, task_type.into(), count)),
            None => types.count(now, task.queue, task_type, count),
        }
    }

    /// Adds a new lease to the statistics.
    pub(crate) fn count_lease(&mut self, task: &PickupSample, worker: Option<&str>, waits: bool) {
        let (now, queue) = (self.machine.now(), task.queue);
        let queues = &self.machine.queues;
        let leased = queues.any(queue).leased();
        let registered = |name: &str| queues.workers.by_name(name);
        let slots = |name: &str| registered(name).map(|worker| worker.settings.slots.into());
        let stats = self.machine.stats.entry(queue).or_insert_with(|| QueueStats::new(now));
        stats.traffic.record_pickup(now, task.due, worker, slots, leased);
        if waits {
            stats.traffic.record_prefetch(now);
        }
        if let Some(due) = task.due {
            let waited_ms = now.as_millis().saturating_sub(due.as_millis());
            let wait = QueueTotals { waits: 1, waited_ms, ..QueueTotals::default() };
            stats.totals.add(&wait);
            self.machine.totals.add(&wait);
        }
    }

    /// Adds events to the totals of all queues and, unless it was deleted, of their queue.
    pub(crate) fn add_to_totals(&mut self, queue: u32, events: &QueueTotals) {
        self.machine.totals.add(events);
        if self.machine.queues.get(queue).is_some() {
            let now = self.machine.now();
            let stats = self.machine.stats.entry(queue).or_insert_with(|| QueueStats::new(now));
            stats.totals.add(events);
        }
    }
}
