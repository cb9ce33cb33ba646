//! A second implementation of all rules that is slow and simple: it searches lists instead of
//! indexes.

mod api_keys;
mod dequeue;
mod enqueue;
mod events;
mod eviction;
mod held_keys;
mod inheritance;
mod moves;
mod operate;
mod order;
mod queues;
mod relations;
mod reservations;
mod schedules;
mod settle;
mod suspects;
mod times;
pub(crate) mod workers;
mod workflows;

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use ferry_core::command::{
    Audit, Cancel, Idempotency, QueueSettings, RecordChange, Retry, RunNow, Settle, TableLimits,
};
use ferry_core::rejection::{IdempotencyMismatch, QueueNotFound, StateCounts};
use ferry_core::reply::{ChangeRecorded, Settled};
use ferry_core::row::{ApiKeyRow, AuditRow, ReportRow, TaskEvent, TaskRow};
use ferry_core::{Command, Entry, EventName, HistoryView, Outcome, Rejection, Reply, StateName};
use order::Order;
use schedules::Schedule;
use workers::Worker;
use workflows::Workflow;

/// State of the reference implementation, the counterpart of `Machine`.
#[derive(Clone, Default)]
pub(crate) struct Reference {
    pub(crate) now: u64,
    pub(crate) queues: BTreeMap<String, Queue>,
    pub(crate) tasks: Vec<Task>,
    /// Events of the last entry.
    pub(crate) events: Vec<TaskEvent>,
    /// The tasks whose leases have ended in it.
    pub(crate) unleased: BTreeSet<u64>,
    cached_replies: Vec<CachedReply>,
    held_keys: Vec<held_keys::HeldKey>,
    /// All tasks that have finished or were removed; true if the task did not succeed.
    pub(crate) failed: BTreeMap<u64, bool>,
    pub(crate) index: u64,
    node: u64,
    limits: TableLimits,
    workers: BTreeMap<String, Worker>,
    /// Workflows by the id of their first task. Never removed.
    workflows: BTreeMap<u64, Workflow>,
    last_task: u64,
    last_token: u64,
    last_queue: u32,
    last_generation: u64,
    schedules: Vec<Schedule>,
    api_keys: Vec<ApiKeyRow>,
    pub(crate) audit: Vec<AuditRow>,
    order: Order,
    /// Failures by queue, task type and error.
    pub(crate) failures: BTreeMap<(String, String, String), FailureCounts>,
}

/// Number of failures, times of the first and the latest one, and the id of the last task.
pub(crate) type FailureCounts = (u64, u64, u64, u64);

#[derive(Clone)]
pub(crate) struct Queue {
    pub(crate) number: u32,
    pub(crate) settings: QueueSettings,
    pub(crate) paused: bool,
    /// Index of the entry that last resumed the queue.
    pub(crate) resumed: Option<u64>,
}

#[derive(Clone)]
pub(crate) struct Task {
    /// Name of the queue, or empty if it was deleted.
    pub(crate) queue: String,
    /// Name of the queue, even if it was deleted.
    pub(crate) original_queue: String,
    pub(crate) row: TaskRow,
    /// Dependencies of a workflow task. Other tasks store them in their row.
    pub(crate) waits: Vec<u64>,
    pub(crate) result: Bytes,
    pub(crate) report: Option<ReportRow>,
    pub(crate) history: Vec<HistoryView>,
    /// Maximum difference between the backoff in the row and the random backoff of the state
    /// machine.
    pub(crate) jitter: u64,
    /// Those of its queue: for results, and for dead tasks.
    pub(crate) retentions: (u64, Option<u64>),
}

#[derive(Clone)]
struct CachedReply {
    request: Idempotency,
    expires_at: u64,
    reply: Reply,
}

impl Task {
    pub(crate) fn is(&self, state: StateName) -> bool {
        self.row.state() == state
    }

    pub(crate) fn is_queue_deleted(&self) -> bool {
        self.queue.is_empty()
    }

    pub(crate) fn is_unfinished(&self) -> bool {
        use StateName::{Blocked, Leased, Ready, Retrying, Scheduled};
        [Scheduled, Blocked, Ready, Leased, Retrying].contains(&self.row.state())
    }

    fn deadline(&self) -> Option<u64> {
        match self.row.state() {
            StateName::Unknown => None,
            StateName::Blocked | StateName::Ready => self.row.ttl_ends_at_ms,
            StateName::Scheduled | StateName::Retrying => {
                self.row.run_at_ms.into_iter().chain(self.row.ttl_ends_at_ms).min()
            }
            StateName::Leased => self.row.expires_at_ms,
            StateName::Cancelled if self.row.held => self.row.expires_at_ms,
            StateName::Dead => self.retention_end(),
            StateName::Succeeded | StateName::Cancelled | StateName::Expired => {
                self.retention_end().filter(|_| !self.row.kept_for_workflow)
            }
        }
    }
}

impl Reference {
    pub(crate) fn apply(&mut self, index: u64, entry: &Entry) -> Vec<Outcome> {
        self.now = self.now.max(entry.at_ms);
        self.index = index;
        self.limits = entry.limits;
        self.node = entry.node;
        self.events.clear();
        loop {
            let due = self.tasks.iter().filter(|task| self.is_due(task));
            let first = due.min_by_key(|task| (task.deadline(), task.row.id)).map(id);
            let Some(first) = first else { break };
            self.process_deadline(first);
            self.update_turns();
        }
        self.remove(Task::is_queue_deleted);
        self.cached_replies.retain(|cached| cached.expires_at > self.now);
        self.held_keys.retain(|held| held.until > self.now);
        self.unblock(|_| true);
        let mut outcomes = Vec::new();
        for proposal in &entry.proposals {
            let command = proposal.command.clone().expect("random proposals have a command");
            let (request, audit) = (proposal.idempotency.clone(), proposal.audit.clone());
            outcomes.push(self.propose(command, request, audit));
        }
        self.cancel_superseded();
        self.unblock(|_| true);
        self.begin_retentions();
        self.evict();
        self.tasks
            .iter()
            .map(id)
            .collect::<Vec<_>>()
            .into_iter()
            .for_each(|id| _ = self.inherit(id));
        outcomes
    }

    /// Removes tasks. Records whether they had succeeded, for the tasks that wait for them.
    pub(crate) fn remove(&mut self, is_gone: impl Fn(&Task) -> bool) {
        for task in self.tasks.iter().filter(|task| is_gone(task)) {
            let failed = !task.is(StateName::Succeeded);
            self.failed.entry(task.row.id).or_insert(failed);
        }
        let gone: Vec<u64> = self.tasks.iter().filter(|task| is_gone(task)).map(id).collect();
        for id in gone {
            self.record_event(id, EventName::Removed, None);
            self.remove_from_workflow(id);
            self.remove_from_schedule(id);
            self.hold_unique_key(id);
        }
        self.tasks.retain(|task| !is_gone(task));
    }

    pub(crate) fn next_deadline(&self) -> Option<u64> {
        let deadline =
            |task: &Task| if task.is_queue_deleted() { Some(self.now) } else { task.deadline() };
        let tasks = self.tasks.iter().filter_map(deadline);
        let tasks = tasks.chain(self.held_keys.iter().map(|held| held.until));
        tasks.chain(self.cached_replies.iter().map(|cached| cached.expires_at)).min()
    }

    pub(crate) fn counts(&self, queue: &str) -> StateCounts {
        let count = |state| {
            let matches = |task: &&Task| task.queue == queue && task.is(state);
            self.tasks.iter().filter(matches).count() as u64
        };
        StateCounts {
            scheduled: count(StateName::Scheduled),
            ready: count(StateName::Ready),
            leased: count(StateName::Leased),
            retrying: count(StateName::Retrying),
            succeeded: count(StateName::Succeeded),
            dead: count(StateName::Dead),
            cancelled: count(StateName::Cancelled),
            expired: count(StateName::Expired),
            blocked: count(StateName::Blocked),
        }
    }

    pub(crate) fn bytes(&self, queue: &str) -> u64 {
        let counts = |task: &&Task| task.queue == queue && task.is_unfinished();
        self.tasks.iter().filter(counts).map(|task| counted_bytes(&task.row)).sum()
    }

    /// Counts the tasks that the last entry made ready, or all ready tasks if it resumed the queue.
    pub(crate) fn woken(&self, queue: &str) -> u64 {
        let Queue { paused, resumed, .. } = self.queues[queue];
        let is_new = |task: &&Task| {
            let is_new = task.row.index == self.index || resumed == Some(self.index);
            task.queue == queue && task.is(StateName::Ready) && is_new && !paused
        };
        self.tasks.iter().filter(is_new).count() as u64
    }

    fn is_due(&self, task: &Task) -> bool {
        task.deadline().is_some_and(|at| at <= self.now)
    }

    fn process_deadline(&mut self, id: u64) {
        if self.task_mut(id).is_queue_deleted() {
            return self.remove(|task| task.row.id == id);
        }
        let (now, limit) = (self.now, self.time_limit_end(id));
        let task = self.task_mut(id);
        let too_late = task.row.ttl_ends_at_ms.is_some_and(|end| end <= now);
        match task.row.state() {
            StateName::Unknown => {}
            StateName::Ready | StateName::Blocked | StateName::Scheduled | StateName::Retrying
                if too_late =>
            {
                self.expire(id);
            }
            StateName::Blocked => {}
            StateName::Ready | StateName::Scheduled | StateName::Retrying => {
                self.change_state(id, EventName::Due, StateName::Ready);
            }
            StateName::Leased if limit.is_some() && limit <= task.row.expires_at_ms => {
                self.fail_at_time_limit(id);
            }
            StateName::Leased => {
                self.expire_lease(id, "lease expired");
            }
            StateName::Cancelled if task.row.held => self.end_cancelled_lease(id),
            StateName::Dead if task.row.kept_until_ms != Some(0) => {
                task.row.kept_until_ms = Some(0)
            }
            StateName::Dead | StateName::Succeeded | StateName::Cancelled | StateName::Expired => {
                self.remove(|task| task.row.id == id)
            }
        }
    }

    fn propose(
        &mut self,
        command: Command,
        request: Option<Idempotency>,
        audit: Option<Box<Audit>>,
    ) -> Outcome {
        let Some(request) = request else {
            return Outcome { result: self.run(command, audit), replayed: false };
        };
        let is_same = |cached: &CachedReply| {
            cached.request.key == request.key && cached.request.forwarded == request.forwarded
        };
        let cached = self.cached_replies.iter().find(|cached| is_same(cached));
        if let Some(cached) = cached.filter(|cached| cached.expires_at > self.now) {
            if cached.request.fingerprint == request.fingerprint {
                return Outcome { result: Ok(cached.reply.clone()), replayed: true };
            }
            let mismatch = IdempotencyMismatch { key: request.key };
            let result = Err(Rejection::IdempotencyMismatch(mismatch));
            return Outcome { result, replayed: false };
        }
        let is_cached = |key: &String| {
            let mut live = self.cached_replies.iter().filter(|it| it.expires_at > self.now);
            live.any(|it| it.request.key == *key && !it.request.forwarded)
        };
        let result = match request.after.iter().all(is_cached) {
            true => self.run(command, audit),
            false => Err(Rejection::OutOfOrder(ferry_core::rejection::OutOfOrder {})),
        };
        if let Ok(reply) = &result
            && has_effect(reply)
        {
            self.cached_replies.retain(|cached| !is_same(cached));
            let expires_at = self.now + request.retention_ms;
            self.cached_replies.push(CachedReply { request, expires_at, reply: reply.clone() });
        }
        Outcome { result, replayed: false }
    }

    fn run(&mut self, command: Command, audit: Option<Box<Audit>>) -> Result<Reply, Rejection> {
        let result = self.execute(command);
        if result.is_ok() {
            audit.into_iter().for_each(|audit| self.record_audit(*audit));
        }
        self.update_turns();
        result
    }

    fn execute(&mut self, command: Command) -> Result<Reply, Rejection> {
        match command {
            Command::Enqueue(enqueue) => self.enqueue(enqueue),
            Command::Dequeue(dequeue) => self.dequeue(dequeue),
            Command::Settle(Settle { items }) => {
                Ok(Reply::Settled(Settled { items: self.settle_all(items) }))
            }
            Command::PutQueue(put) => self.put(*put),
            Command::DeleteQueue(delete) => self.delete(&delete),
            Command::Cancel(Cancel { task }) => self.cancel(task),
            Command::Retry(Retry { task, .. }) => self.retry(task),
            Command::RunNow(RunNow { task }) => self.run_now(task),
            Command::ChangeTask(change) => self.change_waiting_task(*change),
            Command::PauseQueue(pause) => self.pause(pause),
            Command::ChangeTasks(change) => self.change_tasks(&change),
            Command::Transact(transact) => self.transact(transact),
            Command::PutSchedule(put) => Ok(self.put_schedule(*put)),
            Command::DeleteSchedule(delete) => self.delete_schedule(delete),
            Command::Fire(fire) => self.fire(fire),
            Command::PutLimit(put) => Ok(self.put_limit(*put)),
            Command::DeleteLimit(delete) => self.delete_limit(delete),
            Command::SubmitWorkflow(submit) => self.submit(submit),
            Command::CancelWorkflow(cancel) => self.cancel_workflow(cancel.workflow),
            Command::PutWorker(put) => self.put_worker(*put),
            Command::DrainWorker(drain) => self.drain_worker(&drain),
            Command::DeleteWorker(delete) => self.delete_worker(&delete.worker),
            Command::EndSessions(end) => Ok(self.end_sessions(&end)),
            Command::Assign(assign) => Ok(self.assign(&assign)),
            Command::PutApiKey(put) => self.put_api_key(*put),
            Command::DeleteApiKey(delete) => self.delete_api_key(delete),
            Command::RecordChange(RecordChange {}) => Ok(Reply::ChangeRecorded(ChangeRecorded {})),
            Command::Import(_)
            | Command::RecordBackup(_)
            | Command::RecordBorrowing(_)
            | Command::DropArchived(_)
            | Command::RunSchedule(_)
            | Command::LogOut(_)
            | Command::Signal(_)
            | Command::RetryChildren(_)
            | Command::RetryFrom(_)
            | Command::StartOver(_)
            | Command::StartChildren(_) => {
                unreachable!("only the histories of the laws have such steps")
            }
        }
    }
}

fn id(task: &Task) -> u64 {
    task.row.id
}

pub(crate) fn not_found(queue: &str) -> Rejection {
    Rejection::QueueNotFound(QueueNotFound { queue: queue.into() })
}

#[expect(clippy::wildcard_enum_match_arm, reason = "only these commands can do nothing")]
fn has_effect(reply: &Reply) -> bool {
    match reply {
        Reply::Dequeued(dequeued) => !(dequeued.leases.is_empty() && dequeued.settled.is_empty()),
        Reply::Settled(settled) => settled.items.iter().any(|item| item.is_accepted()),
        _ => true,
    }
}

/// Returns the size that counts towards `max_bytes`.
fn counted_bytes(row: &TaskRow) -> u64 {
    let selector = row.requirements.iter().flat_map(|needed| &needed.selector);
    let pairs = row.options.labels.iter().chain(selector);
    let pairs = pairs.map(|(name, value)| name.len() + value.len());
    let text: usize = pairs.chain(row.options.locks.iter().map(String::len)).sum();
    row.payload_bytes + text as u64
}
