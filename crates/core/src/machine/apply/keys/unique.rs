//! Finds the owners of unique keys.
//!
//! A key with a time must outlast its task. If that task is removed earlier, the key is
//! *held*: it is cached with a reply that names the task, and expires like an idempotency key.

use ferry_types::{Priority, TaskId, Timestamp};

use crate::command::Idempotency;
use crate::machine::apply::context::ApplyContext;
use crate::machine::apply::work::TASK_STEPS;
use crate::machine::tables::{CachedReply, Namespace};
use crate::machine::task::Task;
use crate::reply::Enqueued;
use crate::row::{ReplyKind, TaskRow};
use crate::{Feature, Machine, Reply, StateName};

impl ApplyContext<'_> {
    /// Returns the task that owns a unique key. It may have been removed.
    pub(crate) fn unique_key_owner(&self, queue: u32, key: &str) -> Option<TaskId> {
        self.unique_key_owner_at(queue, key, self.machine.now())
    }

    /// Also returns a task whose time has ended after `at`.
    pub(crate) fn unique_key_owner_at(
        &self,
        queue: u32,
        key: &str,
        at: Timestamp,
    ) -> Option<TaskId> {
        let last =
            self.machine.queues.get(queue)?.last_with_unique_key(key, self.machine.tasks.table());
        let owns = |task: &Task| {
            // An import undoes a purge, and the cancellations that the purge has caused.
            let is_undone = self.is_importing && task.state().name() == StateName::Cancelled;
            !is_undone && task.unique_until().is_none_or(|until| until > at)
        };
        let present = last.filter(|id| self.machine.tasks.get(*id).is_some_and(owns));
        let held = || self.holder(queue, key).filter(|_| !self.is_importing);
        present.or_else(|| Some(TaskId::new(held()?.first_task)))
    }

    /// Returns what the queue knows about the owner of a unique key.
    pub(crate) fn owner_row(&self, queue: u32, key: &str, owner: TaskId) -> Option<TaskRow> {
        if let Some(task) = self.machine.known_task(owner) {
            return Some(task.to_row_without_history(owner));
        }
        let held = self.holder(queue, key)?;
        Some(TaskRow {
            id: owner.get(),
            queue,
            state: held.state,
            priority: Priority::default().get().into(),

            enqueued_at_ms: held.at_ms,
            index: held.index,
            ..TaskRow::default()
        })
    }

    /// Holds the key of a task that was just removed, if its time has not ended.
    pub(crate) fn hold_unique_key(&mut self, id: TaskId, task: &Task) {
        let (Some(until), now) = (task.unique_until(), self.machine.now()) else { return };
        let Some(unique) = task.active_unique_key().filter(|_| until > now) else { return };
        if !self.machine.has(Feature::HeldUniqueKeys)
            || self.machine.queues.get(task.queue).is_none()
            || self.held(task.queue, unique).is_some_and(|held| held.expires_at > until)
        {
            return;
        }
        let state = if task.is_unfinished() { StateName::Cancelled } else { task.state().name() };
        let holder = Enqueued {
            first_task: id.get(),
            at_ms: task.enqueued_at.as_millis(),
            index: self.index.get(),
            state: state.into(),
            ..Enqueued::default()
        };
        let request = Idempotency {
            key: row_key(task.queue, unique),
            retention_ms: until.as_millis() - now.as_millis(),
            ..Idempotency::default()
        };
        self.insert_reply(request, ReplyKind::UniqueKey, Reply::Enqueued(holder));
    }

    /// Frees up to `budget` held keys of a queue. Returns true if none is left.
    pub(crate) fn free_held_keys(&mut self, queue: u32, budget: &mut usize) -> bool {
        let prefix = row_key(queue, "");
        let first = |machine: &Machine| {
            machine.idempotency.namespace(Namespace::UniqueKeys).first_with_prefix(&prefix)
        };
        self.run_bounded(budget, |context| {
            let Some(number) = first(context.machine) else { return false };
            context.machine.idempotency.namespace_mut(Namespace::UniqueKeys).remove(number);
            context.changes.idempotency.push(number);
            context.work.add(TASK_STEPS);
            true
        });
        first(self.machine).is_none()
    }

    /// Ends the claims that an import has ignored when it added a task. They would otherwise apply
    /// again when that task gives up its key. A longer claim stays, and so does that of a task that has succeeded.
    pub(crate) fn take_over_unique_key(&mut self, id: TaskId) {
        let Machine { tasks, queues, idempotency, .. } = &mut *self.machine;
        let Some(task) = tasks.get(id) else { return };
        let Some((unique, until)) = task.active_unique_key().zip(task.unique_until()) else {
            return;
        };
        let is_undone = |held: &CachedReply| {
            held.expires_at <= until
                && matches!(&held.reply, Reply::Enqueued(it) if it.state() != StateName::Succeeded)
        };
        let held = idempotency.namespace_mut(Namespace::UniqueKeys);
        let key = row_key(task.queue, unique);
        if held.find(&key).is_some_and(is_undone) {
            self.changes.idempotency.extend(held.remove_key(&key));
        }
        let former = queues
            .get(task.queue)
            .and_then(|it| it.last_with_unique_key_before(unique, id, tasks.table()));
        if let Some((former, task)) = former.and_then(|id| Some((id, tasks.get(id)?)))
            && task.state().name() == StateName::Cancelled
            && task.unique_until() <= Some(until)
        {
            self.free_unique_key(former);
        }
    }

    /// Takes the unique key from a task, unless that was removed.
    pub(crate) fn free_unique_key(&mut self, id: TaskId) {
        self.save_task(id);
        let Machine { tasks, queues, .. } = &mut *self.machine;
        if let Some(task) = tasks.get(id) {
            self.work.add_task(id, task.footprint());
            tasks.change(id, queues, Task::give_up_unique_key);
            self.changes.tasks.push(id);
        }
    }

    fn held(&self, queue: u32, key: &str) -> Option<&CachedReply> {
        let keys = self.machine.idempotency.namespace(Namespace::UniqueKeys);
        let held = (keys.len() > 0).then(|| keys.find(&row_key(queue, key)))?;
        held.filter(|held| held.expires_at > self.machine.now())
    }

    fn holder(&self, queue: u32, key: &str) -> Option<&Enqueued> {
        if let Reply::Enqueued(holder) = &self.held(queue, key)?.reply {
            Some(holder)
        } else {
            None
        }
    }
}

/// Gives each queue its own share of the table.
fn row_key(queue: u32, key: &str) -> String {
    Idempotency::key_of(&queue.to_string(), key)
}
