//! Executes commands. Each file handles a family of commands, as in `crate::command`.
//!
//! [`Machine::apply`] is the entry point: it processes deadlines first, then each proposal.

mod api_key;
mod assign;
mod change_tasks;
mod dependency_cycle;
mod dequeue;
mod enqueue;
mod limit;
mod queue;
mod schedule;
mod settle;
mod task;
mod transact;
mod worker;
mod workflow;

use std::time::Duration;

use ferry_types::limits::EVICTIONS_PER_INSERT_MAX;
use ferry_types::{LogIndex, Timestamp};

use crate::command::{Audit, Idempotency, RecordChange};
use crate::machine::apply::ApplyContext;
use crate::machine::tables::CachedReply;
use crate::machine::{Applied, Machine, Outcome};
use crate::rejection::IdempotencyMismatch;
use crate::reply::{ChangeRecorded, TaskChanged};
use crate::{Command, Effect, Entry, Proposal, Rejection, Reply};

impl Machine {
    /// Applies a committed entry: advances the time, processes deadlines, then executes the
    /// proposals in order.
    ///
    /// Each entry processes a limited number of deadlines. Later entries process the rest (I11).
    pub fn apply(&mut self, index: LogIndex, entry: Entry) -> Applied {
        let counters = self.counters;
        let (deadline, firing) = (self.next_deadline(), self.next_firing());
        // I1: a new leader's clock may be behind.
        self.counters.now_ms = Timestamp::from_millis(counters.now_ms.max(entry.at_ms)).as_millis();
        self.counters.level = counters.level.max(entry.level);
        if let Some(offset) = self.time_offset().raised(entry.time_offset_ms, self.now()) {
            self.counters.time_offset = Some(offset);
        }

        let mut context = ApplyContext::new(self, index, &entry);
        context.process_deadlines();
        let proposals = entry.proposals.into_iter();
        let outcomes = proposals.map(|proposal| context.propose(proposal)).collect();
        let (mut effects, changes) = context.into_results(counters);
        if let Some(at) =
            self.next_deadline().filter(|at| Some(*at) != deadline || *at <= self.now())
        {
            effects.push(Effect::NextDeadlineChanged { at });
        }
        if let Some(at) = self.next_firing().filter(|at| Some(*at) != firing) {
            effects.push(Effect::NextFiringChanged { at });
        }
        Applied { outcomes, effects, changes }
    }
}

impl ApplyContext<'_> {
    /// Executes a proposal, or returns the reply that is cached under its idempotency key.
    pub(crate) fn propose(&mut self, proposal: Proposal) -> Outcome {
        let command = proposal.command.expect("`Entry::read` rejects proposals without a command");
        let Some(idempotency) = proposal.idempotency else {
            return Outcome { result: self.run_audited(command, proposal.audit), replayed: false };
        };
        if let Some(cached) = self.cached_reply(&idempotency) {
            let replayed = cached.is_ok();
            return Outcome { result: cached, replayed };
        }
        let result = self.run_audited(command, proposal.audit);
        if let Ok(reply) = &result
            && is_worth_caching(reply)
        {
            self.cache_reply(idempotency, reply.clone());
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
        if let Some(audit) = audit.filter(|_| result.is_ok()) {
            self.record_audit(*audit);
        }
        result
    }

    fn run(&mut self, command: Command) -> Result<Reply, Rejection> {
        match command {
            Command::Enqueue(enqueue) => self.enqueue(enqueue).map(Reply::Enqueued),
            Command::Dequeue(dequeue) => self.dequeue(dequeue).map(Reply::Dequeued),
            Command::Settle(settle) => Ok(Reply::Settled(self.settle(settle))),
            Command::PutQueue(put) => self.put_queue(*put).map(Reply::QueuePut),
            Command::DeleteQueue(delete) => self.delete_queue(&delete).map(Reply::QueueDeleted),
            Command::Cancel(cancel) => self.cancel(cancel).map(task_changed),
            Command::Retry(retry) => self.retry(retry).map(task_changed),
            Command::ChangeTask(change) => self.change_waiting_task(*change).map(task_changed),
            Command::RunNow(run_now) => self.run_now(run_now).map(task_changed),
            Command::PauseQueue(pause) => self.pause_queue(pause).map(Reply::QueuePaused),
            Command::ChangeTasks(change) => self.change_tasks(&change).map(Reply::TasksChanged),
            Command::Transact(transact) => self.transact(transact).map(Reply::Transacted),
            Command::PutLimit(put) => self.put_limit(*put).map(Reply::LimitPut),
            Command::PutSchedule(put) => self.put_schedule(*put).map(Reply::SchedulePut),
            Command::DeleteSchedule(delete) => {
                self.delete_schedule(delete).map(Reply::ScheduleDeleted)
            }
            Command::Fire(fire) => self.fire(&fire).map(Reply::Fired),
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
        }
    }

    /// Returns the cached reply, or a rejection if the key belongs to a different request.
    fn cached_reply(&self, request: &Idempotency) -> Option<Result<Reply, Rejection>> {
        let cached = self.machine.idempotency.namespace(request.forwarded).find(&request.key)?;
        if cached.expires_at <= self.machine.now() {
            return None;
        }
        if *cached.fingerprint == *request.fingerprint {
            return Some(Ok(cached.reply.clone()));
        }
        let key = request.key.clone();
        Some(Err(Rejection::IdempotencyMismatch(IdempotencyMismatch { key })))
    }

    /// Caches a reply, which replaces any expired reply with the same key. Evicts the oldest
    /// replies if there are too many (I8).
    fn cache_reply(&mut self, request: Idempotency, reply: Reply) {
        let number = self.machine.counters.next_idempotency;
        self.machine.counters.next_idempotency += 1;
        let expires_at = self.machine.now() + Duration::from_millis(request.retention_ms);
        let fingerprint = request.fingerprint.as_ref().into();
        let cached = CachedReply { key: request.key.into(), fingerprint, expires_at, reply };

        let namespace = self.machine.idempotency.namespace_mut(request.forwarded);
        self.changes.idempotency.extend(namespace.insert(number, cached));
        self.changes.idempotency.push(number);
        for _ in 0..EVICTIONS_PER_INSERT_MAX {
            let Some(oldest) = namespace.oldest_above(self.limits.idempotency_keys_max) else {
                break;
            };
            namespace.remove(oldest);
            self.changes.idempotency.push(oldest);
            self.machine.evicted_replies += 1;
        }
    }
}

/// Returns false if the command had no effect. In that case, executing it again is harmless, and
/// its reply is not cached.
fn is_worth_caching(reply: &Reply) -> bool {
    if let Reply::Dequeued(dequeued) = reply {
        return !dequeued.leases.is_empty() || !dequeued.settled.is_empty();
    }
    if let Reply::Settled(settled) = reply {
        return settled.items.iter().any(|item| item.is_accepted());
    }
    true
}

fn task_changed(changed: TaskChanged) -> Reply {
    Reply::TaskChanged(Box::new(changed))
}
