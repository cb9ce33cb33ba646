//! Provides a state machine with many waiting tasks, and the entries to measure.

pub(crate) mod scenario;

use std::cell::Cell;

use bytes::Bytes;
use ferry_core::command::{
    Ack, Action, Assign, AssignPolicy, Assignment, Dequeue, Enqueue, LeastLoaded, NewTask,
    PutQueue, PutWorker, QueueSettings, Rate, RetryPolicy, Session, Settle, Settlement,
    TableLimits, TaskOptions, Unique, WorkerSettings,
};
use ferry_core::reply::{AssignedItem, Lease};
use ferry_core::{Applied, Command, Entry, Machine, Outcome, Proposal, Reply, ScanStep};
use ferry_types::limits::{
    DEQUEUE_MAX, EVENTS_MAX, IDEMPOTENCY_KEYS_MAX, TASKS_PER_REQUEST_MAX, WORKER_SLOTS_MAX,
};
use ferry_types::{LogIndex, Priority};

use scenario::TaskKind;

const QUEUE: &str = "mail";
const PAYLOAD_BYTES: usize = 256;
/// A low limit, so that each ack also evicts a task.
const FINISHED_TASKS_MAX: u64 = 1_000;
/// Number of different keys or locks.
const NAMES: usize = 1_000;
/// Number of registered workers, if the scenario has any.
const WORKERS: usize = 50;
/// Replicated time between entries.
const STEP_MS: u64 = 1_000;
/// An odd factor, which maps consecutive numbers to distinct and unordered ones.
const UUID_FACTOR: u128 = 0x9e37_79b9_7f4a_7c15_f39c_c060_5ced_c835;

pub(crate) struct Backlog {
    machine: Machine,
    waiting: u64,
    kind: TaskKind,
    entries: u64,
    /// Number of tasks created so far.
    tasks: Cell<usize>,
    payload: Bytes,
    /// Leases since the last call of [`level`](Self::level).
    held: Vec<Lease>,
    /// Results of the last entry. [`level`](Self::level) drops them outside the measurement.
    applied: Applied,
}

impl Backlog {
    /// Creates a state machine with `waiting` ready tasks in one queue.
    pub(crate) fn new(waiting: u64, kind: TaskKind) -> Self {
        let mut backlog = Self {
            machine: Machine::default(),
            waiting,
            kind,
            entries: 0,
            tasks: Cell::new(0),
            payload: Bytes::from(vec![b'x'; PAYLOAD_BYTES]),
            held: Vec::new(),
            applied: Applied::default(),
        };
        let assign =
            (kind == TaskKind::Worker).then_some(AssignPolicy::LeastLoaded(LeastLoaded {}));
        let fair = kind == TaskKind::FairKey;
        let daily = Rate { per_second_milli: 1_000, burst: None, divisor: 86_400 };
        let key_rate = (kind == TaskKind::LimitedKey).then_some(daily);
        let settings = QueueSettings { fair, assign, key_rate, ..QueueSettings::standard() };
        backlog.run(Command::PutQueue(Box::new(PutQueue {
            queue: QUEUE.into(),
            settings,
            expected: None,
            if_absent: false,
            delay: None,
            if_annotation: None,
            retroactive_ttl: false,
        })));
        if kind == TaskKind::LimitedKey {
            (0..waiting).step_by(100).for_each(|_| backlog.limit_keys(100));
        }
        backlog.level();
        backlog
    }

    /// Adds keys that have used their token, with a waiting task each.
    fn limit_keys(&mut self, keys: usize) {
        let again = self.enqueue(keys);
        let leases = self.hold(keys);
        self.held.clear();
        self.run(settle(leases.iter().map(|lease| (lease, Action::Ack(Ack::default())))));
        self.run(again);
    }

    /// Applies an entry. Call [`level`](Self::level) first, so that the measurement does not
    /// include dropping the previous results.
    pub(crate) fn apply(&mut self, entry: Entry) {
        self.applied = self.machine.apply(LogIndex::new(self.entries), entry);
    }

    /// Creates the next entry, [`STEP_MS`] after the last one.
    fn entry(&mut self, commands: impl IntoIterator<Item = Command>) -> Entry {
        self.entries += 1;
        let proposal = |command| Proposal::from(command);
        Entry {
            at_ms: 1_800_000_000_000 + self.entries * STEP_MS,
            limits: TableLimits {
                idempotency_keys_max: IDEMPOTENCY_KEYS_MAX,
                finished_tasks_max: FINISHED_TASKS_MAX,
                events_max: EVENTS_MAX,
                ..TableLimits::default()
            },
            proposals: commands.into_iter().map(proposal).collect(),
            node: 1,
            level: *ferry_core::FORMAT_LEVELS.end(),
            ..Entry::default()
        }
    }

    /// Finishes leased tasks, then adds or removes tasks until the original number is waiting.
    fn level(&mut self) {
        self.note_leases();
        let held = std::mem::take(&mut self.held);
        self.run(settle(held.iter().map(|lease| (lease, Action::Ack(Ack::default())))));
        loop {
            let ready = self.machine.queue(QUEUE).map_or(0, |queue| queue.counts.ready);
            let (missing, surplus) =
                (self.waiting.saturating_sub(ready), ready.saturating_sub(self.waiting));
            if missing > 0 {
                let tasks = missing.min(TASKS_PER_REQUEST_MAX as u64);
                self.run(self.enqueue(tasks as usize));
            } else if surplus > 0 {
                self.run(dequeue(surplus.min(DEQUEUE_MAX.into()) as u32, Vec::new()));
                self.note_leases();
                let held = std::mem::take(&mut self.held);
                self.run(settle(held.iter().map(|lease| (lease, Action::Ack(Ack::default())))));
            } else {
                break;
            }
        }
        self.applied = Applied::default();
    }

    /// Returns a command that assigns the next `tasks` tasks to all workers in turn. Registers the
    /// workers if necessary.
    fn assignments(&mut self, tasks: usize) -> Command {
        let names = (0..WORKERS).map(|number| format!("worker-{number}"));
        if self.machine.worker("worker-0").is_none() {
            names.clone().for_each(|name| self.run(put_worker(name)));
        }
        let mut to = Vec::new();
        for worker in names {
            let session = self.machine.worker(&worker).expect("the worker was registered").session;
            to.push(Session { worker, session });
        }
        let mut items = Vec::new();
        self.machine.scan_candidates(QUEUE, self.machine.now(), |task| {
            let to = to[items.len() % WORKERS].clone();
            items.push(Assignment { task: task.id.get(), to });
            if items.len() == tasks { ScanStep::Stop } else { ScanStep::Assigned }
        });
        Command::Assign(Assign { items })
    }

    /// Adds and leases `tasks` additional tasks.
    fn hold(&mut self, tasks: usize) -> Vec<Lease> {
        self.run(self.enqueue(tasks));
        self.run(dequeue(tasks as u32, Vec::new()));
        self.note_leases();
        assert_eq!(self.held.len(), tasks);
        self.held.clone()
    }

    fn run(&mut self, command: Command) {
        let entry = self.entry([command]);
        self.apply(entry);
    }

    /// Saves the leases of the last entry.
    fn note_leases(&mut self) {
        for Outcome { result, .. } in std::mem::take(&mut self.applied).outcomes {
            if let Ok(Reply::Dequeued(dequeued)) = &result {
                self.held.extend(&dequeued.leases);
            }
            if let Ok(Reply::Assigned(assigned)) = &result {
                self.held.extend(assigned.items.iter().filter_map(AssignedItem::lease));
            }
        }
    }

    fn enqueue(&self, tasks: usize) -> Command {
        let task = NewTask {
            payload: self.payload.clone(),
            priority: Priority::default().get().into(),
            ..NewTask::default()
        };
        let created = self.tasks.replace(self.tasks.get() + tasks);
        let step = if self.kind == TaskKind::LimitedKey { NAMES } else { 1 };
        let first =
            if self.kind == TaskKind::Customer { created } else { self.entries as usize * step };
        let tasks = (first..first + tasks).map(|n| with_kind(task.clone(), self.kind, n));
        let tasks = tasks.collect();
        Command::Enqueue(Enqueue {
            queue: QUEUE.into(),
            tasks,
            create_queue: true,
            if_annotation: None,
        })
    }
}

fn with_kind(mut task: NewTask, kind: TaskKind, number: usize) -> NewTask {
    let name = number % NAMES;
    match kind {
        TaskKind::Plain | TaskKind::Worker => {}
        TaskKind::Key | TaskKind::FairKey => task.options.key = Some(format!("key-{name}")),
        TaskKind::LimitedKey => {
            task.options.key = Some(format!("key-{:016x}", number.reverse_bits()))
        }
        TaskKind::Job => task.options = job(),
        TaskKind::Customer => task.options = customer(number),
        TaskKind::Lock => task.options.locks = vec![format!("lock-{name}")],
    }
    task
}

fn job() -> TaskOptions {
    let retry = RetryPolicy {
        initial_ms: 2_000,
        multiplier_milli: 2_000,
        max_ms: 600_000,
        jitter_milli: 200,
    };
    TaskOptions {
        task_type: Some("mail.send_welcome".into()),
        max_attempts: Some(5),
        retry: Some(Box::new(retry)),
        ..TaskOptions::default()
    }
}

fn customer(number: usize) -> TaskOptions {
    let mut uuid = format!("{:032x}", (number as u128).wrapping_mul(UUID_FACTOR));
    [8, 13, 18, 23].into_iter().for_each(|at| uuid.insert(at, '-'));
    uuid.shrink_to_fit();
    TaskOptions {
        key: Some(format!("customer-{number}")),
        unique: Some(Box::new(Unique { key: uuid, ..Unique::default() })),
        labels: [("customer".into(), number.to_string()), ("region".into(), "eu".into())].into(),
        ..job()
    }
}

fn dequeue(max: u32, settle: Vec<Settlement>) -> Command {
    let worker = Some("worker-1".into());
    Command::Dequeue(Dequeue {
        queues: vec![QUEUE.into()],
        max,
        worker,
        settle,
        ..Dequeue::default()
    })
}

fn put_worker(worker: String) -> Command {
    let queues = vec![QUEUE.into()];
    let settings = WorkerSettings { queues, slots: WORKER_SLOTS_MAX, ..WorkerSettings::default() };
    Command::PutWorker(Box::new(PutWorker { worker, settings, owner: String::new() }))
}

fn settle<'a>(actions: impl Iterator<Item = (&'a Lease, Action)>) -> Command {
    Command::Settle(Settle { items: actions.map(settlement).collect() })
}

fn settlement((lease, action): (&Lease, Action)) -> Settlement {
    Settlement { task: lease.task, token: lease.token, action: Some(action), report: None }
}
