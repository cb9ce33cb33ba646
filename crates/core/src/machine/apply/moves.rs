//! Moves tasks between queues. A task keeps its id, because `apply` cannot copy payloads.

use ferry_types::TaskId;

use super::context::ApplyContext;
use super::events::task_event;
use crate::event::EventName;
use crate::machine::Machine;
use crate::machine::stats::Count;
use crate::machine::task::{Size, Task, TaskState};
use crate::row::Moved;
use crate::{Feature, Rejection};

impl ApplyContext<'_> {
    /// Moves a task that has just died to the dead-letter queue of its queue. Returns false if it
    /// stays dead, because there is no such queue, or no room in it.
    pub(super) fn move_to_dead_letter_queue(&mut self, id: TaskId) -> bool {
        let task = self.machine.tasks.get(id).expect("the caller has checked that the task exists");
        let name = self.settings(task.queue).dead_letter_queue.as_deref();
        let Some(target) = name.and_then(|name| self.machine.destination(id, task, Some(name)))
        else {
            return false;
        };
        let from = self.machine.queues.name(task.queue).map(Into::into);
        self.move_task(id, target, from).is_ok()
    }

    /// Makes a task without a lease ready in another queue, with all its attempts. `from` is its
    /// queue if it has died there; its time to live then counts from its enqueue.
    ///
    /// # Errors
    /// The target has no room.
    pub(crate) fn move_task(
        &mut self,
        id: TaskId,
        target: u32,
        from: Option<String>,
    ) -> Result<(), Rejection> {
        let task = self.machine.tasks.get(id).expect("the caller has checked that the task exists");
        self.require_capacity(target, 1, self.machine.bytes(Size::of(task)))?;
        self.save_task(id);
        let (mut task, transition, _) = self.machine.tasks.remove(id, &mut self.machine.queues);
        self.record_event(task_event(id, EventName::Removed, &task));
        self.changes.add_wakeups(&self.machine.queues, &task, &transition);
        if let Some(key) = task.key().filter(|_| transition.group.turn_changed) {
            self.assign_turn(task.queue, key);
        }
        let now = self.machine.now();
        let earlier = task.moved().map_or(0, |moved| moved.attempts).saturating_add(task.attempt);
        let (start, attempts) = if from.is_some() { (task.enqueued_at, earlier) } else { (now, 0) };
        let moved = Moved { from, attempts, first_token: self.machine.counters.next_token };
        let ttl_ms = self.settings(target).ttl_ms.filter(|_| task.failed().is_none());
        task.change_queue(target, ttl_ms, start);
        if self.machine.has(Feature::WholeImports) {
            task.mark_moved();
        }
        self.insert_task(id, task);
        self.change_task(id, EventName::Redriven, |task| {
            task.reset_attempts();
            task.change_past(|past| past.moved = Some(Box::new(moved)));
            task.set_due(now);
            task.set_state(TaskState::Ready);
        });
        self.count(target, Count::Enqueued { tasks: 1, ready: 0 });
        Ok(())
    }
}

impl Machine {
    /// Returns the number of the queue `to`, or by default of the one in which the task has died.
    /// Returns `None` if the task cannot move there. Tasks that others wait for never move, because
    /// those must learn how they have ended.
    pub(crate) fn destination(&self, id: TaskId, task: &Task, to: Option<&str>) -> Option<u32> {
        let name = to.or_else(|| task.died_in())?;
        let is_alone =
            task.workflow().is_none() && self.tasks.waits.first_dependent(id, false).is_none();
        self.queues.number(name).filter(|number| *number != task.queue && is_alone)
    }
}
