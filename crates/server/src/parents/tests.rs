//! A law: any pipeline of transactions drains in a shortage that never ends, and borrows little.

use fastrand::Rng;
use ferry_core::command::{
    Ack, Dequeue, Enqueue, LeaseAck, Nack, NewTask, Operation, Release, Settle, Transact,
};
use ferry_core::reply::Lease;
use ferry_core::{Entry, FORMAT_LEVELS, Proposal, Reply};
use ferry_replica::{Resource, Shortage, Space};
use ferry_types::{LogIndex, NodeId};

use super::*;

/// The weight that stages can borrow.
const SHARE: u64 = 256;

#[derive(Debug)]
struct Job {
    queue: String,
    task_type: Option<String>,
    priority: u32,
    on_failure: bool,
    has_keys: bool,
    /// Each task leads to one that outlasts the shortage, through this many first successors.
    reminds: Option<usize>,
    /// The number of its tasks from before the shortage.
    backlog: usize,
    /// Each of those enqueues itself again this many times.
    pages: u32,
    /// The later jobs that it enqueues.
    successors: Vec<usize>,
    /// Its first attempts fail until this round.
    outage: u64,
    slots: usize,
}

#[derive(Clone, Copy)]
struct Unfinished {
    job: usize,
    pages: u32,
    reminds: Option<usize>,
}

#[derive(Default)]
struct Pipeline {
    jobs: Vec<Job>,
    /// True if each job has its own queue and workers, which keep a refused lease and try again.
    keeps_leases: bool,
    /// The most acks in a transaction.
    batch: usize,
    /// The delay of successors.
    delay_ms: u64,
    /// Without one, reminders are ready in a queue that nobody serves.
    reminder_delay_ms: u64,
    tasks: BTreeMap<u64, Unfinished>,
    /// The tasks of another queue, each of which adds two that outlast the shortage.
    rivals: Vec<Lease>,
    last_of_keys: BTreeMap<String, u64>,
    machine: Machine,
    budget: Budget,
    parents: RefusedParents,
    index: u64,
    round: u64,
    refusals: u64,
}

impl Pipeline {
    fn new(random: &mut Rng) -> Self {
        let (count, keeps_leases) = (random.usize(2..=4), random.bool());
        // With fewer stages than jobs, the pipeline is a recursion.
        let stages = if keeps_leases || random.bool() { count } else { random.usize(1..=2) };
        let queues = if keeps_leases { count } else { random.usize(1..=2) };
        let is_wide = !keeps_leases && random.u8(..3) == 0;
        let job = |at: usize| {
            let fan = if at + 1 < count { [1, 2, 6][random.usize(..3)] } else { 0 };
            let pages = if stages == count && !is_wide && random.u8(..3) == 0 {
                [2, 40][random.usize(..2)]
            } else {
                0
            };
            let fan = if is_wide { fan.min(1) * [25, 1, 2, 0][at] } else { fan };
            Job {
                queue: format!("q{}", at % stages % queues),
                task_type: Some(format!("job{}", at % stages)),
                priority: random.u32(4..=5),
                on_failure: !is_wide && random.bool(),
                has_keys: random.bool(),
                reminds: (at == 0 && pages == 0 && stages > 1 && random.bool())
                    .then(|| usize::from(stages == count && random.bool())),
                backlog: if at == 0 || random.bool() { 150 / (1 + pages as usize) } else { 0 },
                pages,
                successors: (0..fan)
                    .map(|_| if is_wide { at + 1 } else { random.usize(at + 1..count) })
                    .collect(),
                outage: random.u64(..2) * 300,
                slots: [1, 4, 16][random.usize(..3)],
            }
        };
        let mut jobs: Vec<_> = (0..count).map(job).collect();
        if stages == count && random.u8(..3) == 0 {
            // The reminders need every place that the pipeline frees.
            jobs.iter_mut().for_each(|it| (it.backlog, it.pages) = (0, 0));
            (jobs[0].backlog, jobs[0].on_failure, jobs[0].reminds) = (150, false, Some(1));
        }
        let batch = if is_wide || random.bool() { 1 } else { 3 };
        let (delay_ms, reminder_delay_ms) = (random.u64(..2) * 30, random.u64(..2) * DELAY_MS_MAX);
        Self { jobs, batch, delay_ms, reminder_delay_ms, keeps_leases, ..Self::default() }
    }

    fn apply(&mut self, command: Command) -> Option<Reply> {
        self.index += 1;
        let proposals = vec![Proposal { command: Some(command), ..Proposal::default() }];
        let (at_ms, level) = (self.round * 10, *FORMAT_LEVELS.end());
        let entry = Entry { proposals, at_ms, level, ..Entry::default() };
        self.machine.apply(LogIndex::new(self.index), entry).outcomes.pop()?.result.ok()
    }

    fn enqueue(&self, number: usize) -> Enqueue {
        let job = &self.jobs[number];
        let mut task = NewTask { priority: job.priority, ..NewTask::default() };
        (task.options.task_type, task.options.on_failure) = (job.task_type.clone(), job.on_failure);
        task.options.ttl_ms = Some(DELAY_MS_MAX);
        task.delay_ms = if self.round == 0 { 0 } else { self.delay_ms };
        // No successor waits behind an older task of its key.
        let group = if self.round == 0 { self.index / 3 } else { self.index };
        task.options.key = job.has_keys.then(|| format!("{number}.{group}"));
        Enqueue {
            queue: job.queue.clone(),
            tasks: vec![task],
            create_queue: true,
            ..Enqueue::default()
        }
    }

    fn add(&mut self, command: Command, tasks: Vec<Unfinished>) {
        self.tasks.extend((self.machine.next_task().get()..).zip(tasks));
        self.apply(command).expect("the command is valid");
    }

    /// Does the work of the leader, whose memory stays reserved.
    fn measure(&mut self) {
        self.round += 1;
        let (resource, free_min_bytes) = (Resource::Memory.into(), (8 * SHARE) << 10);
        let memory = Some(Shortage { resource, free_bytes: 0, free_min_bytes });
        let space =
            Space { memory, shortage: memory, unused_memory_bytes: 1 << 30, ..Space::default() };
        self.budget.update(vec![(NodeId::new(1), space)], 1, 0);
        let (load, stored) = (self.machine.load(), self.machine.load_before_borrowing());
        let since = self.budget.update_load(load, stored, true);
        if let Some(step) = self.machine.borrowing_step(since) {
            self.apply(Command::RecordBorrowing(step));
        }
        for wake in wakes(&self.machine, &self.budget) {
            let Command::RunNow(RunNow { task }) = wake else { continue };
            let ttl_end =
                |it: &Machine| it.task_row(TaskId::new(task)).and_then(|it| it.ttl_ends_at_ms);
            let before = ttl_end(&self.machine).expect("it has a TTL");
            self.apply(wake);
            assert_eq!(ttl_end(&self.machine), Some(before), "a wait changes the TTL");
        }
    }

    fn settle(&mut self, Lease { task, token, .. }: Lease, action: Action) {
        let mut item = Settlement { task, token, action: Some(action), report: None };
        self.parents.hold_back(&self.machine, self.machine.now(), &mut item);
        self.apply(Command::Settle(Settle { items: vec![item] }));
    }

    /// Returns false if the attempt fails.
    fn start(&mut self, lease: Lease) -> bool {
        let task = lease.task;
        if let Some(key) = self.machine.task(TaskId::new(task)).and_then(|it| it.options.key) {
            assert!(self.last_of_keys.insert(key, task) <= Some(task), "a key is out of order");
        }
        let rounds = self.jobs[self.tasks[&task].job].outage.saturating_sub(self.round);
        if rounds > 0 {
            let nack = Nack { delay_ms: Some(10 * rounds), ..Nack::default() };
            self.settle(lease, Action::Nack(nack));
        }
        rounds == 0
    }

    /// Returns true if the worker keeps the leases.
    fn finish(&mut self, leases: &[Lease]) -> bool {
        let (mut new, mut reminders) = (Vec::new(), Vec::new());
        for task in leases.iter().map(|it| self.tasks[&it.task]) {
            let mut later = task.reminds.and_then(|it| it.checked_sub(1));
            let successor = |job: &usize| Unfinished { job: *job, pages: 0, reminds: later.take() };
            new.extend(self.jobs[task.job].successors.iter().map(successor));
            new.extend(task.pages.checked_sub(1).map(|pages| Unfinished { pages, ..task }));
            reminders.extend(
                (task.reminds == Some(0)).then(|| plain("later", 1, self.reminder_delay_ms)),
            );
        }
        let adds = new.len() + reminders.len() > 0;
        let command =
            transaction(leases, new.iter().map(|it| self.enqueue(it.job)).chain(reminders));
        if !adds || self.parents.admit(&self.machine, &mut self.budget, &command).is_ok() {
            leases.iter().for_each(|it| _ = self.tasks.remove(&it.task));
            self.add(command, new);
            return false;
        }
        self.refusals += 1;
        if !self.keeps_leases {
            leases.iter().for_each(|it| self.settle(*it, Action::Release(Release::default())));
        }
        self.keeps_leases
    }

    fn dequeue(&mut self, queue: String, max: usize) -> Vec<Lease> {
        let (queues, max) = (vec![queue], u32::try_from(max).expect("slots are few"));
        let dequeue = Dequeue { queues, max, lease_ms: Some(DELAY_MS_MAX), ..Dequeue::default() };
        match (max > 0).then(|| self.apply(Command::Dequeue(dequeue))) {
            Some(Some(Reply::Dequeued(dequeued))) => dequeued.leases,
            _ => Vec::new(),
        }
    }

    fn work(&mut self, job: usize, held: &mut Vec<Lease>) {
        held.extend(self.dequeue(self.jobs[job].queue.clone(), self.jobs[job].slots - held.len()));
        held.retain(|lease| self.start(*lease));
        *held = held.chunks(self.batch).filter(|it| self.finish(it)).flatten().copied().collect();
    }

    fn describe(&self) -> String {
        let lines = self.machine.room_lines().map(|(room, line)| {
            (
                room,
                room.stage.map(|it| self.machine.debts(it)),
                line.waiting.len(),
                line.woken.len(),
            )
        });
        format!("{} refusals, {:?}\n{:#?}", self.refusals, lines.collect::<Vec<_>>(), self.jobs)
    }

    fn compete(&mut self, pace: usize) {
        for _ in 0..pace {
            let Some(lease) = self.rivals.last() else { return };
            let command = transaction(&[*lease], [plain("later", 2, DELAY_MS_MAX)]);
            if self.parents.admit(&self.machine, &mut self.budget, &command).is_err() {
                return;
            }
            self.add(command, Vec::new());
            self.rivals.pop();
        }
    }
}

fn plain(queue: &str, count: usize, delay_ms: u64) -> Enqueue {
    let tasks = vec![NewTask { delay_ms, ..NewTask::default() }; count];
    Enqueue { queue: queue.into(), tasks, create_queue: true, ..Enqueue::default() }
}

fn transaction(leases: &[Lease], enqueues: impl IntoIterator<Item = Enqueue>) -> Command {
    let ack =
        |it: &Lease| Step::Ack(LeaseAck { task: it.task, token: it.token, ack: Ack::default() });
    let steps = enqueues.into_iter().map(Step::Enqueue).chain(leases.iter().map(ack));
    Command::Transact(Transact {
        operations: steps.map(|it| Operation { step: Some(it) }).collect(),
    })
}

/// Returns the number of refusals.
fn drain(seed: u64) -> u64 {
    let mut random = Rng::with_seed(seed);
    let mut it = Pipeline::new(&mut random);
    for job in 0..it.jobs.len() {
        for _ in 0..it.jobs[job].backlog {
            let Job { pages, reminds, .. } = it.jobs[job];
            it.add(Command::Enqueue(it.enqueue(job)), vec![Unfinished { job, pages, reminds }]);
        }
    }
    if random.bool() {
        it.apply(Command::Enqueue(plain("rival", 400, 0)));
        it.rivals = it.dequeue("rival".into(), 400);
    }
    let (before, mut held) = (it.machine.load().tasks, vec![Vec::new(); it.jobs.len()]);
    let pace = [(3, 1), (1, 1), (1, 400)][random.usize(..3)];
    let mut progress = (0, None);
    while !it.tasks.is_empty() {
        if random.u8(..) == 0 {
            // Another node leads.
            (it.budget, it.parents) = Default::default();
        }
        it.measure();
        it.compete(usize::from(it.round.is_multiple_of(pace.0)) * pace.1);
        held.iter_mut().enumerate().for_each(|(job, held)| it.work(job, held));
        let state = Some((it.tasks.len(), it.tasks.keys().last().copied()));
        if state != progress.1 {
            progress = (it.round, state);
        }
        assert!(it.round < progress.0 + 1_000, "seed {seed} stalls: {}", it.describe());
        let weights = it.tasks.values().map(|task| 1 + u64::from(it.jobs[task.job].on_failure));
        assert!(weights.sum::<u64>() <= before + SHARE, "seed {seed} borrows too much");
        assert!(it.machine.load().tasks <= before, "seed {seed} takes the room of children");
    }
    for _ in 0..100 {
        it.measure();
        it.compete(400);
    }
    let debts = it.machine.debts(ferry_core::command::Stage::default()).of_all;
    let is_full = it.machine.load().tasks >= before;
    assert!(is_full || debts == 0 && it.rivals.is_empty(), "seed {seed} leaves places unused");
    it.refusals
}

#[test]
fn any_pipeline_drains_in_a_shortage() {
    let seeds = std::env::var("FERRY_SEEDS").unwrap_or_else(|_| "0..20".into());
    let seeds = seeds.split_once("..").and_then(|(a, b)| Some(a.parse().ok()?..b.parse().ok()?));
    let refusals: u64 = seeds.expect("FERRY_SEEDS has the form 100..200").map(drain).sum();
    assert!(refusals > 0, "the shortage refuses nothing");
}
