use std::collections::BTreeSet;

use ferry_types::limits::{DUE_PER_ENTRY_MAX, WORK_STEPS_MAX};
use ferry_types::{LogIndex, QueueName, TaskId};

use super::cached_reply::NewNumberedReplies;
use super::change_set::{ChangeSet, StoredChanges};
use super::dependencies::has_failed;
use super::events::{Events, task_event};
use super::records::Ending;
use super::undo_log::UndoLog;
use super::work::{ITEM_STEPS, TASK_STEPS, Work};
use crate::command::TableLimits;
use crate::event::EventName;
use crate::machine::Machine;
use crate::machine::queue::Admission;
use crate::machine::select::Effort;
use crate::machine::stats::{Count, became_ready};
use crate::machine::task::Task;
use crate::machine::workers::Requester;
use crate::row::CountersRow;
use crate::{Change, Effect, Entry, Feature};

/// The state while an entry is applied, and the changes so far.
pub(crate) struct ApplyContext<'a> {
    pub(crate) machine: &'a mut Machine,
    pub(crate) index: LogIndex,
    pub(crate) limits: TableLimits,
    pub(crate) changes: ChangeSet,
    /// Present during a transaction or the submission of a workflow.
    pub(crate) undo_log: Option<UndoLog>,
    pub(crate) events: Events,
    pub(crate) deleted_queues: Vec<QueueName>,
    pub(crate) work: Work,
    pub(super) numbered: NewNumberedReplies,
    /// The tasks with dependants whose leases have ended without an outcome.
    pub(super) interrupted: BTreeSet<TaskId>,
    /// True while an import with [`Feature::WholeImports`] adds its tasks.
    pub(crate) is_importing: bool,
    /// True while a task adds children to its own queue, or retries them there.
    pub(crate) ignores_bounds: bool,
    has_new_leader: bool,
}

impl<'a> ApplyContext<'a> {
    pub(crate) fn new(machine: &'a mut Machine, index: LogIndex, entry: &Entry) -> Self {
        let proposals = entry.proposals.len();
        let (changes, events) =
            (ChangeSet::with_capacity(proposals), Events::with_capacity(2 * proposals));
        let has_new_leader = machine.record_writer(index.get(), entry);
        let limits = entry.limits;
        Self {
            machine,
            index,
            limits,
            changes,
            undo_log: None,
            events,
            deleted_queues: Vec::new(),
            work: Work::default(),
            numbered: NewNumberedReplies::default(),
            interrupted: BTreeSet::new(),
            is_importing: false,
            ignores_bounds: false,
            has_new_leader,
        }
    }

    /// Updates the tasks that wait for finished ones, in a new part of the entry.
    pub(crate) fn continue_dependents(&mut self) {
        self.cancel_superseded();
        self.begin_part();
        self.run_bounded(&mut DUE_PER_ENTRY_MAX.clone(), Self::resolve_next_dependent);
    }

    pub(crate) fn follow_up_records(&mut self) {
        if self.changes.records.is_some() || !self.machine.leftovers.is_empty() {
            self.clear_leftovers();
            self.deliver_outcomes();
        }
    }

    /// Updates what depends on the final state of the entry.
    pub(crate) fn follow_up(&mut self) {
        self.wake_unblocked();
        self.count_failures();
        self.store_removed_runs();
    }

    /// Finishes the entry. Returns the effects and the rows to store.
    pub(crate) fn into_results(mut self, before: CountersRow) -> (Vec<Effect>, Vec<Change>) {
        let events = self.store_events();
        let capacity = std::mem::take(&mut self.changes.workers_with_capacity);
        let mut expired = std::mem::take(&mut self.changes.workers_with_expired_leases);
        let completed = std::mem::take(&mut self.changes.completed_tasks);
        let logouts =
            self.changes.has_logouts.then(|| Change::PutLogouts(self.machine.logouts.clone()));
        let StoredChanges { mut rows, wakeups } = self.changes.into_rows(self.machine, before);
        rows.extend(events);
        rows.extend(logouts);
        if self.has_new_leader {
            rows.push(Change::PutLeaders(self.machine.leaders.row()));
        }
        self.machine.queues.locks.store(&mut rows);
        let mut effort = Effort::new(usize::MAX);
        let tasks_available = |(number, tasks): (u32, u64)| {
            let queue = self.machine.queues.get(number)?;
            let tasks = tasks.min(queue.counts().ready);
            // A waiting dequeue would find nothing if limits block all tasks. If checking this takes
            // too long, it is woken anyway.
            let is_available = tasks > 0
                && (effort.examined * ITEM_STEPS >= WORK_STEPS_MAX
                    || effort.crowded_left == 0
                    || self.machine.next_ready_task_within(
                        queue,
                        Requester::AnyWorker,
                        &mut effort,
                    ) != Err(Admission::Blocked));
            is_available.then(|| Effect::TasksAvailable { queue: queue.name.clone(), tasks })
        };
        let workers = &self.machine.queues.workers;
        expired.retain(|worker| workers.by_name(worker).is_some());
        let expired =
            expired.into_iter().map(|worker| Effect::LeaseExpired { worker: worker.into() });
        let capacity = capacity.into_iter().map(|worker| match workers.by_name(&worker) {
            Some(_) => Effect::WorkerCapacityChanged { worker: worker.into() },
            None => Effect::WorkerRemoved { worker: worker.into() },
        });
        let deleted_queues =
            self.deleted_queues.into_iter().map(|queue| Effect::QueueDeleted { queue });
        // Expired leases come first, so that their workers are not woken for more tasks.
        let effects = expired.chain(wakeups.into_iter().filter_map(tasks_available));
        let effects = effects.chain(capacity).chain(completed).chain(deleted_queues);
        (effects.collect(), rows)
    }

    /// Changes an existing task and records the event.
    pub(crate) fn change_task(
        &mut self,
        id: TaskId,
        event: EventName,
        change: impl FnOnce(&mut Task),
    ) {
        let (index, now) = (self.index, self.machine.now());
        let with_errors = self.machine.has(Feature::ErrorHistory);
        let with_details = self.machine.has(Feature::FailureDetails);
        self.save_task(id);
        let (mut finished, mut waits) = (None, None);
        let work = &mut self.work;
        let (event, transition, ended_session) =
            self.machine.tasks.change(id, &mut self.machine.queues, |task| {
                task.keep_history(with_errors, with_details);
                let was_blocked = task.waits().is_some();
                change(task);
                if was_blocked && task.waits().is_none() {
                    waits = Some((task.end_waits(), task.workflow().is_some()));
                }
                work.add_task(id, task.footprint());
                task.index = index;
                task.note_event(event, now);
                finished =
                    (!task.is_unfinished()).then(|| (has_failed(task), task.durable().is_some()));
                task_event(id, event, task)
            });
        if became_ready(&event) {
            self.count(event.queue, Count::Ready);
        }
        self.record_event(event);
        self.changes.tasks.push(id);
        self.note_capacity(ended_session);
        if let Some((waits, have_rows)) = waits {
            self.stop_waiting(id, &waits, have_rows);
        }
        if let Some(transition) = transition {
            self.apply_transition(id, &transition);
        }
        if let Some((failed, is_durable)) = finished {
            self.note_finished_dependency(id, failed);
            if is_durable && let Some(task) = self.machine.tasks.get(id) {
                self.note_ending(Ending::of(id, task));
            }
        }
    }

    pub(crate) fn insert_task(&mut self, id: TaskId, task: Task) {
        self.save_task(id);
        let is_plain = task.is_plain();
        self.work.add_task(id, task.footprint());
        if let Some(waits) = task.waits() {
            self.work.add(TASK_STEPS * waits.len() as u64);
            self.machine.tasks.insert_waits(id, &task);
        }
        task.key().into_iter().for_each(|key| self.save_turn(task.queue, key));
        let transition = self.machine.tasks.insert(id, task, &mut self.machine.queues);
        self.changes.tasks.push(id);
        if let Some(transition) = transition.filter(|_| !is_plain) {
            self.apply_transition(id, &transition);
        }
    }

    /// Removes an existing task. A unique key with a time stays taken.
    pub(crate) fn remove_task(&mut self, id: TaskId) {
        let task = self.remove_task_and_key(id);
        self.hold_unique_key(id, &task);
    }

    /// Removes an existing task, and frees its unique key. Also removes its queue if the queue was
    /// deleted and has no other tasks.
    pub(crate) fn remove_task_and_key(&mut self, id: TaskId) -> Task {
        self.save_task(id);
        let (task, transition, ended_session) =
            self.machine.tasks.remove(id, &mut self.machine.queues);
        self.work.add_task(id, task.lists_bytes());
        if let Some(waits) = task.waits() {
            self.stop_waiting(id, waits, task.workflow().is_some());
        }
        let queue = task.queue;
        self.record_event(task_event(id, EventName::Removed, &task));
        self.note_finished_dependency(id, has_failed(&task));
        self.note_capacity(ended_session);
        self.stop_sharing(&task);
        self.delete_contents(id, &task);
        self.remove_from_workflow(&task);
        self.note_removed_run(id, &task);
        self.changes.add_wakeups(&self.machine.queues, &task, &transition);
        if let Some(key) = task.key().filter(|_| transition.group.turn_changed) {
            self.assign_turn(queue, key);
        }
        if let Some(drained) = self.machine.queues.remove_if_drained(queue) {
            self.machine.stats.remove(&queue);
            self.save_drained_queue(queue, drained);
            self.changes.queues.insert(queue);
        }
        task
    }

    /// Ends the use that a failure task has made of the rows of its cause. The last reader deletes them.
    pub(super) fn stop_sharing(&mut self, task: &Task) {
        if let Some(owner) = task.records_owner() {
            self.note_removed_reader(owner);
        }
        if task.failed().is_some_and(|it| !it.is_archived) {
            let owner = task.payload_owner().filter(|it| self.machine.tasks.get(*it).is_none());
            self.changes.tasks.extend(owner);
            self.remove_shared_error(task);
        }
    }

    /// Deletes the rows of a task that is neither in memory nor in the archive any more.
    pub(crate) fn delete_contents(&mut self, id: TaskId, task: &Task) {
        self.changes.tasks.push(id);
        self.remove_spilled_rows(id, task);
        self.changes.reports.extend(task.reports().slots().map(|slot| ((id, slot), None)));
        if task.durable().is_some() {
            self.note_removal(Ending::of(id, task));
        }
        if let Some(output) = task.output() {
            self.leave_output(id, output);
        }
    }
}
