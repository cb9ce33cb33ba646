//! Signals and children. Neither needs room in the queue of their task: a queue that is full of
//! waiting tasks could otherwise never empty.

use ferry_types::{LeaseId, LeaseToken, TaskId};

use super::{accepted, wrong_state};
use crate::Rejection;
use crate::command::{NewTask, OnConflict, Record, RecordKind, Signal, StartChildren, UniqueEnd};
use crate::machine::apply::{ApplyContext, require_room_for};
use crate::machine::task::Task;
use crate::rejection::KeyNotOwned;
use crate::reply::{Accepted, Enqueued};

impl ApplyContext<'_> {
    pub(crate) fn signal(&mut self, command: Signal) -> Result<Accepted, Rejection> {
        let Signal { task, queue, unique, name, value } = command;
        let id = match unique {
            None => TaskId::new(task),
            Some(unique) => {
                let queue = self.find_queue(&queue)?;
                let owner = self
                    .unique_key_owner(queue, &unique)
                    .or_else(|| self.moved_owner(queue, &unique));
                owner.ok_or(Rejection::KeyNotOwned(KeyNotOwned { unique }))?
            }
        };
        let task = self.find_task(id)?;
        if !task.takes_records() || task.is_undone() {
            return Err(wrong_state(id, task.state().name()));
        }
        let records =
            [Record { kind: RecordKind::Signal.into(), name, value, ..Record::default() }];
        require_room_for(id, task, &records)?;
        self.append_records(id, records);
        self.find_task(id).map(|task| accepted(id, task.state().name(), task.attempt))
    }

    pub(crate) fn start_children(&mut self, command: StartChildren) -> Result<Enqueued, Rejection> {
        let StartChildren { task, token, record, mut enqueue } = command;
        let id = TaskId::new(task);
        let lease = LeaseId { task: id, token: LeaseToken::new(token) };
        let parent = self.machine.leased_task(lease)?;
        let child = parent.durable().map_or(0, |durable| durable.children);
        let count = u32::try_from(enqueue.tasks.len()).expect("entries are smaller than 4 GiB");
        let (kind, task) = (RecordKind::Children.into(), self.machine.counters.next_task);
        let summed = if record.summed > 0 { count } else { 0 };
        let count = if summed > 0 { 1 } else { count };
        let records = [Record { kind, child, task, count, summed, ..record }];
        require_room_for(id, parent, &records)?;
        // Each child is a new task. With an age, the owner of its unique key could stand for it.
        for NewTask { options, age_ms, .. } in &mut enqueue.tasks {
            *age_ms = None;
            options.depends_on.clear();
            let Some(unique) = &mut options.unique else { continue };
            unique.set_on_conflict(OnConflict::Reject);
            // The retry of the parent may start a new child in place of a dead one.
            if unique.ends() == UniqueEnd::Unset {
                unique.set_ends(UniqueEnd::Death);
            }
        }
        let queue = self.machine.queues.number(&enqueue.queue);
        // Summed children cannot be offered in parts, so an empty queue takes any number.
        let is_empty = |queue| self.machine.queues.any(queue).counts().unfinished() == 0;
        self.ignores_bounds =
            queue == Some(parent.queue) || summed > 0 && queue.is_some_and(is_empty);
        let enqueued = self.enqueue(enqueue, false);
        self.ignores_bounds = false;
        let enqueued = enqueued?;
        for (number, (new, _)) in (child..).zip(enqueued.ids()) {
            self.link(id, new, if summed > 0 { child } else { number });
            if summed > 0 {
                let join = |new: &mut Task| new.durable_mut().summed_with = task;
                self.machine.tasks.change(new, &mut self.machine.queues, join);
            }
        }
        if summed > 0 {
            self.begin_sums(task, summed);
        }
        self.note_refusal(lease, None);
        self.append_steps(id, records.into());
        Ok(enqueued)
    }
}
