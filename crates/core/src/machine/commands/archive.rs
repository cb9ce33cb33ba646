//! Lets commands see and delete the archived tasks that they name, and removes ended segments.

use ferry_types::TaskId;

use crate::command::{DropArchived, Lookup};
use crate::event::EventName;
use crate::machine::apply::{ApplyContext, ITEM_STEPS, task_event};
use crate::machine::task::Task;
use crate::rejection::Deferred;
use crate::reply::Swept;
use crate::row::{ArchivedRow, TaskRow};
use crate::{Command, Rejection, Reply};

impl ApplyContext<'_> {
    /// Puts the archived tasks of a command into memory while `run` executes it. The command therefore
    /// has the same result as if they had never left.
    ///
    /// # Errors
    /// Those of `run`, or `Deferred` if the lookup does not cover the command or is out of date.
    pub(super) fn with_archived(
        &mut self,
        command: Command,
        lookup: Option<Box<Lookup>>,
        run: impl FnOnce(&mut Self, Command) -> Result<Reply, Rejection>,
    ) -> Result<Reply, Rejection> {
        let missing = self.machine.tasks_to_look_up(&command);
        if missing.is_empty() {
            return run(self, command);
        }
        self.work.add(ITEM_STEPS * missing.len() as u64);
        let Lookup { index, mut rows, tasks } = *lookup.unwrap_or_default();
        let segment = |row: &ArchivedRow| self.machine.kept_segment(row.segment);
        rows.retain(|row| segment(row).is_some() && missing.binary_search(&row.task.id).is_ok());
        if missing.iter().any(|id| tasks.binary_search(id).is_err())
            || rows.iter().filter_map(segment).any(|it| it.deletion_index > index)
        {
            return Err(Rejection::Deferred(Deferred { needs_lookup: true }));
        }
        rows.retain(|row| {
            let Some((id, task)) = detached(row) else { return false };
            self.work.add_task(id, task.footprint());
            self.machine.tasks.insert(id, task, &mut self.machine.queues);
            true
        });
        let earlier = self.changes.tasks.len();
        let result = run(self, command);
        let mut changed = self.changes.tasks.split_off(earlier);
        changed.retain(|id| rows.binary_search_by_key(&id.get(), |row| row.task.id).is_err());
        self.changes.tasks.extend(changed);
        for row in rows {
            let id = TaskId::new(row.task.id);
            match self.machine.tasks.get(id) {
                Some(_) => _ = self.machine.tasks.remove(id, &mut self.machine.queues),
                None => self.delete_archived(row),
            }
        }
        result
    }

    /// Removes tasks of an ended segment. The first command only ends it.
    pub(super) fn drop_archived(&mut self, command: DropArchived) -> Swept {
        let DropArchived { segment: number, lookup, is_last, is_early } = command;
        let is_kept = self.machine.kept_segment(number).is_some();
        let segment = self.machine.segments.get_mut(number).filter(|_| is_early || !is_kept);
        let Some(segment) = segment else { return Swept::default() };
        // Tasks may have joined it since the lookup, unless it had ended by then.
        let is_current = segment.has_ended && segment.deletion_index <= lookup.index;
        (segment.has_ended, segment.deletion_index) = (true, self.index.get());
        let (queue, complete_since_ms) = (segment.queue, segment.last_ms + 1);
        self.changes.archive.segments.insert(number);
        if let Some(cut) = self.machine.queues.get_mut(queue).filter(|_| is_kept) {
            cut.complete_since_ms = cut.complete_since_ms.max(complete_since_ms);
            self.changes.queues.insert(queue);
        }
        let mut reply = Swept::default();
        let rows = if is_current { lookup.rows } else { Vec::new() };
        let count = rows.len() as u64;
        for row in rows {
            if !self.has_steps_left() {
                break;
            }
            if let Some((id, task)) = detached(&row) {
                self.work.add_task(id, task.footprint());
                if self.machine.queues.contains(queue) {
                    self.record_event(task_event(id, EventName::Removed, &task));
                }
                self.delete_contents(id, &task);
            }
            self.delete_archived(row);
            reply.tasks += 1;
        }
        if is_current && is_last && reply.tasks == count {
            self.machine.segments.remove(number);
        }
        reply
    }

    /// Keeps a longer retention from bringing back the tasks that readers have already missed.
    pub(super) fn end_outlived_segments(&mut self, queue: u32) {
        let (machine, work) = (&*self.machine, &mut self.work);
        let all = machine.segments.of_queue(queue, 0..=u64::MAX).inspect(|_| work.add(1));
        let outlived = all.filter(|it| !it.has_ended && !machine.is_kept(it, machine.now()));
        for number in outlived.map(|it| it.number).collect::<Vec<_>>() {
            let segment = self.machine.segments.get_mut(number).expect("it was just found");
            (segment.has_ended, segment.deletion_index) = (true, self.index.get());
            self.changes.archive.segments.insert(number);
            self.work.add(ITEM_STEPS);
        }
    }

    fn delete_archived(&mut self, row: ArchivedRow) {
        let id = TaskId::new(row.task.id);
        self.tell_readers(id, false);
        self.changes.tasks.push(id);
        if let Some(segment) = self.machine.segments.get_mut(row.segment) {
            segment
                .counts
                .of_mut(row.task.state())
                .into_iter()
                .for_each(|it| *it = it.saturating_sub(1));
            segment.deletion_index = self.index.get();
            if segment.counts.finished() == 0 {
                self.machine.segments.remove(row.segment);
            }
        }
        self.changes.archive.segments.insert(row.segment);
        self.changes.archive.deleted.push(row);
    }
}

/// Returns a task without the ties that have ended when it was archived.
fn detached(row: &ArchivedRow) -> Option<(TaskId, Task)> {
    let mut row = TaskRow { workflow: None, failed: None, ..row.task.clone() };
    row.options.unique = None;
    Some((TaskId::new(row.id), Task::from_row(row).ok()?))
}
