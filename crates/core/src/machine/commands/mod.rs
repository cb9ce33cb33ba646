//! Executes commands. Each file handles a family of commands, as in `crate::command`.
//!
//! [`Machine::apply`] is the entry point: it processes deadlines first, then each proposal.

mod api_key;
mod archive;
mod assign;
mod borrowing;
mod change_tasks;
mod dequeue;
mod enqueue;
mod import;
mod limit;
mod logout;
mod pending;
mod queue;
mod schedule;
mod settle;
mod task;
mod transact;
mod worker;
mod workflow;

use ferry_types::{LogIndex, Timestamp};

use crate::command::{Audit, Outage, RecordBackup, RecordChange};
use crate::machine::apply::{ApplyContext, TASK_STEPS};
use crate::machine::{Applied, Machine, Outcome};
use crate::rejection::Deferred;
use crate::reply::{ChangeRecorded, TaskChanged};
use crate::row::LeaderRow;
use crate::{Change, Command, Effect, Entry, Feature, Proposal, Rejection, Reply};

impl Machine {
    /// Records the leader that has written an entry. Returns true if it is a new one.
    pub(crate) fn record_writer(&mut self, index: u64, entry: &Entry) -> bool {
        let (&Entry { node, process, .. }, counters) = (entry, &mut self.counters);
        let mut previous_index = 0;
        if process != 0 {
            if counters.process == 0 {
                counters.process_index = index.saturating_sub(1);
                (counters.cluster_number, counters.first_numbered_task) =
                    (process, counters.next_task);
            }
            previous_index = std::mem::replace(&mut counters.process_index, index);
            counters.process = process;
        }
        self.leaders.record(LeaderRow { index, node, process, previous_index })
    }

    /// Applies a committed entry: advances the time, processes deadlines, then executes the
    /// proposals in order.
    ///
    /// The work is bounded (I11). Later entries process the remaining deadlines, and the remaining
    /// proposals are rejected as [`Deferred`].
    pub fn apply(&mut self, index: LogIndex, entry: Entry) -> Applied {
        let counters = self.counters;
        let firing = self.next_firing();
        // I1: a new leader's clock may be behind.
        self.counters.now_ms = Timestamp::from_millis(counters.now_ms.max(entry.at_ms)).as_millis();
        self.raise_level(entry.level);
        if let Some(Outage { from_ms, until_ms }) = entry.outage {
            // Several entries record the same outage, and a new cluster has none.
            let since = from_ms.max(counters.now_ms).max(counters.outage_until_ms);
            self.counters.outage_ms += until_ms.saturating_sub(since) * counters.now_ms.min(1);
            self.counters.outage_until_ms = until_ms.max(counters.outage_until_ms);
        }
        let (offset_ms, keeps_older) = (entry.time_offset_ms, self.has(Feature::RealAges));
        if offset_ms > 0
            && let Some(offset) = self.time_offset().raised(offset_ms, self.now(), keeps_older)
        {
            self.counters.time_offset = Some(offset);
        }
        self.counters.deadlines_held &= !entry.resumes_deadlines;

        let mut context = ApplyContext::new(self, index, &entry);
        context.work_before_commands();
        let deadline_steps = context.steps();
        let end = context.begin_part();
        let propose = |proposal| match context.steps() < end {
            true => context.propose(proposal),
            false => {
                Outcome { result: Err(Rejection::Deferred(Deferred::default())), replayed: false }
            }
        };
        let outcomes = entry.proposals.into_iter().map(propose).collect();
        context.work_after_commands();
        context.follow_up();
        let steps = context.steps();
        let (mut effects, changes) = context.into_results(counters);
        if let Some(at) = self.next_firing().filter(|at| Some(*at) != firing) {
            effects.push(Effect::NextFiringChanged { at });
        }
        Applied { outcomes, effects, changes, steps, deadline_steps }
    }

    /// Passes over an entry that an operator has rejected, and returns the rows to store.
    ///
    /// An entry without commands can only have failed on a deadline, which would stop the next one
    /// too. Deadlines are therefore held until an entry resumes them.
    pub fn reject(&mut self, entry: &Entry) -> Vec<Change> {
        self.raise_level(entry.level);
        self.queues.forget_changes();
        self.counters.deadlines_held |= entry.proposals.is_empty();
        vec![Change::PutCounters(self.counters)]
    }

    fn raise_level(&mut self, level: u32) {
        let was_bounded = self.has(Feature::BoundedWork);
        if level > self.counters.level {
            self.counters.predates_reservations |=
                matches!(self.counters.level, 2 | 3) && level >= Feature::Spilling.level();
            self.counters.level = level;
            self.queues.locks.wake_crowded();
        }
        if !was_bounded && self.has(Feature::BoundedWork) {
            self.queues.bound_lock_classes();
        }
    }
}

impl ApplyContext<'_> {
    /// Executes a proposal, or returns the reply that is cached under its idempotency key.
    pub(crate) fn propose(&mut self, proposal: Proposal) -> Outcome {
        let command = proposal.command.expect("`Entry::read` rejects proposals without a command");
        self.work.add(TASK_STEPS);
        self.begin_part();
        let Proposal { audit, lookup, .. } = proposal;
        let run = |context: &mut Self| {
            context.with_archived(command, lookup, |context, it| context.run_audited(it, audit))
        };
        let Some(idempotency) = proposal.idempotency else {
            return Outcome { result: run(self), replayed: false };
        };
        if let Some(cached) = self.cached_reply(&idempotency) {
            let replayed = cached.is_ok();
            return Outcome { result: cached, replayed };
        }
        let result = self.require_predecessors(&idempotency);
        let result = result.and_then(|()| run(self));
        if let Ok(reply) = &result {
            self.cache_reply(idempotency, reply);
        }
        Outcome { result, replayed: false }
    }

    /// Executes a command. If it succeeds, adds the audit to the audit log.
    fn run_audited(
        &mut self,
        command: Command,
        audit: Option<Box<Audit>>,
    ) -> Result<Reply, Rejection> {
        let result = self.run(command);
        self.work.add_bytes(result.as_ref().map_or(0, Reply::footprint));
        if let Some(audit) = audit.filter(|_| result.is_ok()) {
            self.record_audit(*audit);
        }
        result
    }

    fn run(&mut self, command: Command) -> Result<Reply, Rejection> {
        match command {
            Command::Enqueue(enqueue) => self.enqueue(enqueue, true).map(Reply::Enqueued),
            Command::Dequeue(dequeue) => self.dequeue(dequeue).map(Reply::Dequeued),
            Command::Settle(settle) => Ok(Reply::Settled(self.settle(settle))),
            Command::PutQueue(put) => self.put_queue(*put).map(Reply::QueuePut),
            Command::DeleteQueue(delete) => self.delete_queue(&delete).map(Reply::QueueDeleted),
            Command::Cancel(cancel) => self.cancel(cancel).map(task_changed),
            Command::Retry(retry) => self.retry(retry).map(task_changed),
            Command::ChangeTask(change) => self.change_waiting_task(*change).map(task_changed),
            Command::RunNow(run_now) => self.run_now(run_now).map(task_changed),
            Command::PauseQueue(pause) => self.pause_queue(pause).map(Reply::QueuePaused),
            Command::ChangeTasks(change) => {
                self.change_tasks(&change).map(Box::new).map(Reply::TasksChanged)
            }
            Command::Transact(transact) => self.transact(transact).map(Reply::Transacted),
            Command::PutLimit(put) => self.put_limit(*put).map(Reply::LimitPut),
            Command::PutSchedule(put) => self.put_schedule(*put).map(Reply::SchedulePut),
            Command::DeleteSchedule(delete) => {
                self.delete_schedule(delete).map(Reply::ScheduleDeleted)
            }
            Command::Fire(fire) => self.fire(&fire).map(Reply::Fired),
            Command::RunSchedule(run) => self.run_schedule(&run.schedule).map(Reply::Fired),
            Command::LogOut(log_out) => Ok(Reply::ChangeRecorded(self.log_out(log_out))),
            Command::DeleteLimit(delete) => self.delete_limit(&delete).map(Reply::LimitDeleted),
            Command::PutWorker(put) => self.put_worker(*put).map(Reply::WorkerPut),
            Command::DrainWorker(drain) => self.drain_worker(drain).map(Reply::WorkerDrained),
            Command::DeleteWorker(delete) => self.delete_worker(&delete).map(Reply::WorkerDeleted),
            Command::EndSessions(end) => Ok(Reply::SessionsEnded(self.end_sessions(&end))),
            Command::Assign(assign) => Ok(Reply::Assigned(self.assign(assign))),
            Command::SubmitWorkflow(submit) => {
                self.submit_workflow(submit).map(Reply::WorkflowSubmitted)
            }
            Command::CancelWorkflow(cancel) => {
                self.cancel_workflow(cancel).map(Box::new).map(Reply::WorkflowCancelled)
            }
            Command::PutApiKey(put) => self.put_api_key(*put).map(Reply::ApiKeyPut),
            Command::DeleteApiKey(delete) => self.delete_api_key(delete).map(Reply::ApiKeyDeleted),
            Command::RecordChange(RecordChange {}) => Ok(Reply::ChangeRecorded(ChangeRecorded {})),
            Command::Signal(signal) => self.signal(*signal).map(Reply::Signalled),
            Command::StartChildren(start) => self.start_children(*start).map(Reply::Enqueued),
            Command::RetryChildren(retry) => self.retry_children(&retry).map(Reply::Signalled),
            Command::RetryFrom(retry) => self.retry_from(&retry).map(task_changed),
            Command::StartOver(start) => self.start_over(*start).map(Reply::Settled),
            Command::Import(import) => self.import(import).map(Reply::Enqueued),
            Command::DropArchived(drop) => {
                Ok(Reply::TasksChanged(Box::new(self.drop_archived(*drop))))
            }
            Command::RecordBackup(backup) => Ok(Reply::ChangeRecorded(self.record_backup(backup))),
            Command::RecordBorrowing(record) => {
                Ok(Reply::ChangeRecorded(self.record_borrowing(record)))
            }
        }
    }

    fn record_backup(&mut self, backup: RecordBackup) -> ChangeRecorded {
        let now = self.machine.time_offset().real(self.machine.now()).as_millis();
        let last = &mut self.machine.counters.last_backup_ms;
        *last = backup.taken_at_ms.max(*last).min(now);
        ChangeRecorded {}
    }
}

fn task_changed(changed: TaskChanged) -> Reply {
    Reply::TaskChanged(Box::new(changed))
}
