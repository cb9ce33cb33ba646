use std::collections::{BTreeMap, BTreeSet};

use ferry_types::{QueueName, TaskId, Timestamp};

use crate::Feature;
use crate::machine::Machine;
use crate::machine::collections::TaskPages;
use crate::machine::queue::{KeyBuckets, Limit, Queue, TokenBucket};
use crate::machine::tables::{
    CachedReply, IdempotencyCache, Leaders, Namespace, Schedule, Segments,
};
use crate::machine::task::{OptionsPool, Task, TaskState};
use crate::machine::workers::Worker;
use crate::row::{
    ApiKeyRow, AuditRow, CountersRow, EndedRow, FailureRow, IdempotencyRow, KeyBucketRow,
    KeyTurnRow, LeadersRow, LeftoverRow, LimitRow, LogoutsRow, QueueRow, ReleasedLockRow,
    ScheduleRow, SegmentRow, TaskRow, WaitRow, WorkerRow, WorkflowRow,
};

/// Restores a state machine from its rows, which may be added in any order.
#[derive(Default)]
pub struct RestoreBuilder {
    counters: Option<CountersRow>,
    queues: Vec<QueueRow>,
    tasks: TaskPages,
    options: OptionsPool,
    /// Large tables are built at once, so that a start needs no memory for their rows.
    idempotency: IdempotencyCache,
    last_reply: Option<u64>,
    ended: Vec<EndedRow>,
    leftovers: Vec<LeftoverRow>,
    leaders: LeadersRow,
    limits: Vec<LimitRow>,
    key_turns: Vec<KeyTurnRow>,
    key_buckets: KeyBuckets,
    released_locks: Vec<ReleasedLockRow>,
    workers: Vec<WorkerRow>,
    workflows: Vec<WorkflowRow>,
    waits: Vec<WaitRow>,
    schedules: Vec<ScheduleRow>,
    api_keys: Vec<ApiKeyRow>,
    /// Numbers of the rows in the audit log, with the API key of each.
    audits: BTreeMap<u64, Box<str>>,
    failures: Vec<FailureRow>,
    segments: Segments,
    pub(super) logouts: LogoutsRow,
    /// The first error found.
    error: Option<String>,
}

impl RestoreBuilder {
    pub fn counters(&mut self, row: CountersRow) {
        if self.counters.replace(row).is_some() {
            self.fail("there are two rows with counters".into());
        }
    }

    pub fn queue(&mut self, row: QueueRow) {
        self.queues.push(row);
    }

    pub fn task(&mut self, row: TaskRow) {
        let id = TaskId::new(row.id);
        match Task::from_row(row) {
            Ok(mut task) => {
                self.options.share(&mut task);
                if !self.tasks.insert(id, task) {
                    self.fail(format!("task {id} is stored twice"));
                }
            }
            Err(error) => self.fail(error),
        }
    }

    /// Adds a cached reply.
    pub fn idempotency(&mut self, row: IdempotencyRow) {
        let kind = row.kind();
        let IdempotencyRow { id, key, forwarded, fingerprint, expires_at_ms, reply, .. } = row;
        let Some(reply) = reply.reply else {
            return self.fail(format!("the cached reply {id} is empty"));
        };
        let (key, fingerprint) = (key.into(), fingerprint.as_ref().into());
        let expires_at = Timestamp::from_millis(expires_at_ms);
        let cached = CachedReply { kind, key, fingerprint, expires_at, reply };
        let namespace = self.idempotency.namespace_mut(Namespace::of(forwarded, kind));
        if namespace.contains(id) || namespace.insert(id, cached).is_some() {
            self.fail(format!("the cached reply {id} or its key is stored twice"));
        }
        self.last_reply = self.last_reply.max(Some(id));
    }

    /// Adds a finished task that others wait for.
    pub fn ended(&mut self, row: EndedRow) {
        self.ended.push(row);
    }

    pub fn leftover(&mut self, row: LeftoverRow) {
        self.leftovers.push(row);
    }

    pub fn leaders(&mut self, row: LeadersRow) {
        self.leaders = row;
    }

    pub fn limit(&mut self, row: LimitRow) {
        self.limits.push(row);
    }

    pub fn key_turn(&mut self, row: KeyTurnRow) {
        self.key_turns.push(row);
    }

    pub fn key_bucket(&mut self, row: KeyBucketRow) {
        self.key_buckets.restore(row);
    }

    pub fn released_lock(&mut self, row: ReleasedLockRow) {
        self.released_locks.push(row);
    }

    pub fn worker(&mut self, row: WorkerRow) {
        self.workers.push(row);
    }

    pub fn workflow(&mut self, row: WorkflowRow) {
        self.workflows.push(row);
    }

    /// Adds a dependency that a workflow task waits for.
    pub fn wait(&mut self, row: WaitRow) {
        self.waits.push(row);
    }

    pub fn schedule(&mut self, row: ScheduleRow) {
        self.schedules.push(row);
    }

    pub fn api_key(&mut self, row: ApiKeyRow) {
        self.api_keys.push(row);
    }

    /// Adds a row of the audit log.
    pub fn audit(&mut self, row: AuditRow) {
        self.audits.insert(row.number, row.audit.api_key.into());
    }

    pub fn failure(&mut self, row: FailureRow) {
        self.failures.push(row);
    }

    pub fn segment(&mut self, row: SegmentRow) {
        self.segments.insert(row);
    }

    /// Returns the state machine, or a description of the first invalid or inconsistent row.
    /// Without any rows, the state machine is empty.
    pub fn finish(self) -> Result<Machine, String> {
        let Self {
            counters,
            queues,
            mut tasks,
            idempotency,
            ended,
            leaders,
            limits,
            key_turns,
            mut key_buckets,
            workers,
            schedules,
            ..
        } = self;
        if let Some(error) = self.error {
            return Err(error);
        }
        let mut machine = Machine { segments: self.segments, ..Machine::default() };
        match counters {
            Some(counters) => machine.counters = counters,
            // Counters are only stored when they change, so the first limit may be stored without
            // them.
            None if queues.is_empty()
                && tasks.after(None).next().is_none()
                && self.last_reply.is_none()
                && workers.is_empty() => {}
            None => return Err("the row with counters is missing".into()),
        }
        queues.into_iter().try_for_each(|row| machine.restore_queue(row))?;
        limits.into_iter().try_for_each(|row| machine.restore_limit(row))?;
        key_turns.into_iter().try_for_each(|row| machine.restore_key_turn(row))?;
        key_buckets.find_deleted(|queue| machine.queues.get(queue).is_none());
        machine.queues.key_buckets = key_buckets;
        workers.into_iter().try_for_each(|row| machine.restore_worker(row))?;
        if machine.has(Feature::BoundedWork) {
            machine.queues.bound_lock_classes();
        }
        self.released_locks.iter().for_each(|row| machine.queues.locks.restore(&row.lock));
        machine.restore_waits(&mut tasks, self.waits)?;
        self.workflows.into_iter().try_for_each(|row| machine.restore_workflow(row))?;
        machine.restore_tasks(tasks)?;
        machine.queues.forget_changes();
        machine.tasks.workflows.check()?;
        machine.check_key_groups()?;
        if let Some(id) = self.last_reply.filter(|id| *id >= machine.counters.next_idempotency) {
            return Err(format!("the cached reply {id} is newer than the counters"));
        }
        machine.idempotency = idempotency;
        for EndedRow { task, failed } in ended {
            if machine.ended.insert(TaskId::new(task), failed).is_some() {
                return Err(format!("the finished task {task} is stored twice"));
            }
        }
        schedules.into_iter().try_for_each(|row| machine.restore_schedule(row))?;
        self.api_keys.into_iter().try_for_each(|row| machine.restore_api_key(row))?;
        self.audits.iter().for_each(|(number, name)| machine.audit_log.restore(name, *number));
        self.failures.into_iter().try_for_each(|row| machine.restore_failure(row))?;
        self.leftovers.into_iter().for_each(|row| machine.add_leftover(row));
        (machine.leaders, machine.logouts) = (Leaders::from_row(&leaders), self.logouts);
        Ok(machine)
    }

    fn fail(&mut self, error: String) {
        self.error.get_or_insert(error);
    }
}

impl Machine {
    fn restore_queue(&mut self, row: QueueRow) -> Result<(), String> {
        let QueueRow { id, name, settings, deleted, paused, full_at_ns, keyless_turn, .. } = row;
        let name: QueueName =
            name.parse().map_err(|_| format!("queue {id} has an invalid name"))?;
        if id >= self.counters.next_queue {
            return Err(format!("queue {id} is newer than the counters"));
        }
        let mut queue = Queue::new(name, settings);
        (queue.paused, queue.places) = (paused, row.places);
        queue.complete_since_ms = row.complete_since_ms;
        queue.bucket = TokenBucket::from_row(full_at_ns);
        (queue.keyless_turn, queue.old_key_rules) = (keyless_turn, row.old_key_rules);
        self.queues.old_key_rates.extend(row.old_key_rates_from.map(|key| (id, key)));
        let is_new = if deleted {
            self.queues.insert_deleted(id, queue)
        } else {
            self.queues.insert(id, queue)
        };
        self.queues.paced_moves.put(id, row.paced_moves);
        row.retimings.into_iter().for_each(|retiming| self.queues.put_retiming(id, retiming));
        if is_new { Ok(()) } else { Err(format!("queue {id} or its name is stored twice")) }
    }

    fn restore_tasks(&mut self, tasks: TaskPages) -> Result<(), String> {
        // Bitmaps, because the memory of a set with every token would stay with the process.
        let mut tokens = BTreeMap::<u64, u64>::new();
        let mut is_repeated = |token: u64| {
            let (word, bit) = (tokens.entry(token / 64).or_default(), 1 << (token % 64));
            std::mem::replace(word, *word | bit) & bit != 0
        };
        for (id, task) in tasks.into_tasks() {
            if id >= self.next_task() {
                return Err(format!("task {id} is newer than the counters"));
            }
            let token = match task.state() {
                TaskState::Leased(lease) => Some(lease.token),
                TaskState::Succeeded { token, .. } => Some(*token),
                TaskState::Cancelled { lease, .. } => lease.as_ref().map(|lease| lease.lease.token),
                TaskState::Scheduled
                | TaskState::Blocked
                | TaskState::Ready
                | TaskState::Retrying
                | TaskState::Dead { .. }
                | TaskState::Expired { .. } => None,
            };
            if token.is_some_and(|t| t.get() >= self.counters.next_token || is_repeated(t.get())) {
                return Err(format!(
                    "the lease of task {id} is newer than the counters, or stored twice"
                ));
            }
            let workflow = task.workflow();
            if workflow.is_some_and(|first| self.tasks.workflows.row(first).is_none()) {
                return Err(format!("the workflow of task {id} is missing"));
            }
            if task.workflow_waits().is_some_and(BTreeSet::is_empty) {
                return Err(format!("task {id} is blocked without a dependency"));
            }
            if !self.queues.contains(task.queue) {
                return Err(format!("the queue of task {id} is missing"));
            }
            if task.has_lease() && task.locks().iter().any(|lock| self.queues.locks.is_held(lock)) {
                return Err(format!("a lock of task {id} is also held by another task"));
            }
            self.tasks.insert_waits(id, &task);
            self.tasks.insert(id, task, &mut self.queues);
        }
        match self.queues.deleted().find(|(_, queue)| queue.first_task().is_none()) {
            Some((number, _)) => Err(format!("the deleted queue {number} has no tasks left")),
            None => Ok(()),
        }
    }

    pub(crate) fn restore_limit(&mut self, row: LimitRow) -> Result<(), String> {
        let LimitRow { limit: name, settings, full_at_ns } = row;
        if self.queues.limits.get(&name).is_some() {
            return Err(format!("the limit {name} is stored twice"));
        }
        let bucket = TokenBucket::from_row(full_at_ns);
        self.queues.limits.insert(&name, Limit { settings, bucket, leased: 0 });
        Ok(())
    }

    pub(crate) fn restore_worker(&mut self, row: WorkerRow) -> Result<(), String> {
        let WorkerRow { worker: name, session, settings, draining, owner } = row;
        if session >= self.counters.next_token {
            return Err(format!("the session of worker {name} is newer than the counters"));
        }
        let mut worker = Worker::new(&name, settings, owner);
        worker.draining = draining;
        if self.queues.workers.insert(session, worker) {
            return Ok(());
        }
        Err(format!("the worker {name} or its session is stored twice"))
    }

    pub(crate) fn restore_key_turn(&mut self, row: KeyTurnRow) -> Result<(), String> {
        let KeyTurnRow { queue, key, turn } = row;
        if !self.queues.contains(queue) {
            return Err(format!("the queue {queue} of the key {key} is missing"));
        }
        if turn >= self.counters.next_turn {
            return Err(format!("the turn of the key {key} is newer than the counters"));
        }
        let ready_index = &mut self.queues.any_mut(queue).ready_index;
        if ready_index.change_group(&key, |group| group.turn.replace(turn)).is_some() {
            return Err(format!("the key {key} is stored twice"));
        }
        Ok(())
    }

    pub(crate) fn restore_workflow(&mut self, row: WorkflowRow) -> Result<(), String> {
        let first_task = row.first_task;
        if self.tasks.workflows.put(row) {
            return Ok(());
        }
        Err(format!("the workflow of task {first_task} is stored twice"))
    }

    fn restore_api_key(&mut self, row: ApiKeyRow) -> Result<(), String> {
        let ApiKeyRow { api_key: name, settings } = row;
        if self.api_keys.get(&name).is_none() && self.api_keys.insert(&name, settings) {
            return Ok(());
        }
        Err(format!("the API key {name} or its secret is stored twice"))
    }

    fn restore_failure(&mut self, row: FailureRow) -> Result<(), String> {
        let FailureRow { queue, slot, .. } = row;
        let Some(owner) = self.queues.get(queue) else {
            return Err(format!("the queue {queue} of a failure is missing"));
        };
        match self.failures.insert(owner.name.as_str(), row) {
            true => Ok(()),
            false => Err(format!("the failure {slot} of queue {queue} is stored twice")),
        }
    }

    pub(crate) fn restore_schedule(&mut self, row: ScheduleRow) -> Result<(), String> {
        let name = row.schedule;
        if row.generation >= self.counters.next_generation {
            return Err(format!("the schedule {name} is newer than the counters"));
        }
        let schedule = Schedule {
            settings: row.settings,
            generation: row.generation,
            next_at: row.next_at_ms.map(Timestamp::from_millis),
            resumed_at: Timestamp::from_millis(row.resumed_at_ms),
            last_at: row.last_at_ms.map(Timestamp::from_millis),
            last_task: row.last_task.map(TaskId::new),
            last_skip: row.last_skip,
            runs: row.runs,
        };
        match self.schedules.insert(&name, schedule) {
            true => Ok(()),
            false => Err(format!("the schedule {name} is stored twice")),
        }
    }

    /// Adds dependencies to tasks.
    fn restore_waits(&mut self, tasks: &mut TaskPages, waits: Vec<WaitRow>) -> Result<(), String> {
        for row in waits {
            let WaitRow { task, dependency, .. } = row;
            let waiting = tasks.get_mut(TaskId::new(task));
            let is_valid = match waiting.filter(|waiting| !waiting.may_have_abandoned_waits()) {
                Some(mut waiting) => waiting.add_wait(TaskId::new(dependency)),
                None => self.has(Feature::BoundedWork) && self.tasks.waits.insert(row),
            };
            if !is_valid {
                return Err(format!("task {task} cannot wait for task {dependency}"));
            }
        }
        Ok(())
    }
}
