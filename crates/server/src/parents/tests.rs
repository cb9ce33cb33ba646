//! A law: any pipeline of transactions drains in a shortage that never ends, and borrows little.

use fastrand::Rng;
use ferry_core::command::{
    Ack, Dequeue, Enqueue, LeaseAck, Nack, NewTask, Operation, RecordBorrowing, Release, Settle,
    Transact,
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

#[derive(Default)]
struct Pipeline {
    jobs: Vec<Job>,
    /// True if each job has its own queue and workers, which keep a refused lease and try again.
    keeps_leases: bool,
    /// The job of each unfinished task, and its further pages.
    tasks: BTreeMap<u64, (usize, u32)>,
    reminders: BTreeMap<u64, usize>,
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
        Self { jobs: (0..count).map(job).collect(), keeps_leases, ..Self::default() }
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

    fn add(&mut self, command: Command, tasks: Vec<(usize, u32)>) {
        self.tasks.extend((self.machine.next_task().get()..).zip(tasks));
        self.apply(command).expect("the command is valid");
    }

    /// Does the work of the leader, whose memory stays reserved.
    fn measure(&mut self) {
        let (resource, free_min_bytes) = (Resource::Memory.into(), (8 * SHARE) << 10);
        let memory = Some(Shortage { resource, free_bytes: 0, free_min_bytes });
        let space =
            Space { memory, shortage: memory, unused_memory_bytes: 1 << 30, ..Space::default() };
        self.budget.update(vec![(NodeId::new(1), space)], 1, 0);
        let (load, stored) = (self.machine.load(), self.machine.load_before_borrowing());
        let since = self.budget.update_load(load, stored, true);
        self.apply(Command::RecordBorrowing(RecordBorrowing { since }));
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

    /// Returns true if the worker keeps the lease.
    fn run(&mut self, lease: Lease) -> bool {
        let Lease { task, token, .. } = lease;
        let (job, pages) = self.tasks[&task];
        if let Some(key) = self.machine.task(TaskId::new(task)).and_then(|it| it.options.key) {
            assert!(self.last_of_keys.insert(key, task) <= Some(task), "a key is out of order");
        }
        if let rounds @ 1.. = self.jobs[job].outage.saturating_sub(self.round) {
            self.settle(
                lease,
                Action::Nack(Nack { delay_ms: Some(10 * rounds), ..Nack::default() }),
            );
            return false;
        }
        let successors = self.jobs[job].successors.iter().map(|it| (*it, 0));
        let new: Vec<_> = successors.chain(pages.checked_sub(1).map(|it| (job, it))).collect();
        let steps = new.iter().map(|(job, _)| Step::Enqueue(self.enqueue(*job)));
        let tasks = vec![NewTask { delay_ms: DELAY_MS_MAX, ..NewTask::default() }];
        let reminder = Enqueue { queue: "later".into(), tasks, ..self.enqueue(job) };
        let reminds = self.reminders.get(&task).copied().or(self.jobs[job].reminds);
        let steps = steps.chain((reminds == Some(0)).then_some(Step::Enqueue(reminder)));
        let steps = steps.chain([Step::Ack(LeaseAck { task, token, ack: Ack::default() })]);
        let operations = steps.map(|it| Operation { step: Some(it) }).collect();
        let command = Command::Transact(Transact { operations });
        let adds = !new.is_empty() || reminds.is_some();
        if !adds || self.parents.admit(&self.machine, &mut self.budget, &command).is_ok() {
            self.tasks.remove(&task);
            if let Some(later @ 1..) = reminds {
                self.reminders.insert(self.machine.next_task().get(), later - 1);
            }
            self.add(command, new);
            return false;
        }
        self.refusals += 1;
        if !self.keeps_leases {
            self.settle(lease, Action::Release(Release::default()));
        }
        self.keeps_leases
    }

    fn work(&mut self, job: usize, held: &mut Vec<Lease>) {
        let Job { queue, slots, .. } = &self.jobs[job];
        let max = u32::try_from(slots - held.len()).expect("slots are few");
        let (queues, lease_ms) = (vec![queue.clone()], Some(DELAY_MS_MAX));
        let dequeue = Command::Dequeue(Dequeue { queues, max, lease_ms, ..Dequeue::default() });
        if max > 0
            && let Some(Reply::Dequeued(dequeued)) = self.apply(dequeue)
        {
            held.extend(dequeued.leases);
        }
        held.retain(|lease| self.run(*lease));
    }
}

/// Returns the number of refusals.
fn drain(seed: u64) -> u64 {
    let mut random = Rng::with_seed(seed);
    let mut it = Pipeline::new(&mut random);
    for job in 0..it.jobs.len() {
        for _ in 0..it.jobs[job].backlog {
            it.add(Command::Enqueue(it.enqueue(job)), vec![(job, it.jobs[job].pages)]);
        }
    }
    let (before, mut held) = (it.machine.load().tasks, vec![Vec::new(); it.jobs.len()]);
    let mut progress = (0, None);
    while !it.tasks.is_empty() {
        if random.u8(..) == 0 {
            // Another node leads.
            (it.budget, it.parents) = Default::default();
        }
        it.round += 1;
        it.measure();
        held.iter_mut().enumerate().for_each(|(job, held)| it.work(job, held));
        let state = Some((it.tasks.len(), it.machine.next_task()));
        if state != progress.1 {
            progress = (it.round, state);
        }
        assert!(it.round < progress.0 + 1_000, "seed {seed} stalls: {:#?}", it.jobs);
        let weights = it.tasks.values().map(|(job, _)| 1 + u64::from(it.jobs[*job].on_failure));
        assert!(weights.sum::<u64>() <= before + SHARE, "seed {seed} borrows too much");
        assert!(it.machine.load().tasks <= before, "seed {seed} takes the room of children");
    }
    assert_eq!(it.machine.debts(ferry_core::command::Stage::default()).of_all, 0, "seed {seed}");
    it.refusals
}

#[test]
fn any_pipeline_drains_in_a_shortage() {
    let seeds = std::env::var("FERRY_SEEDS").unwrap_or_else(|_| "0..30".into());
    let seeds = seeds.split_once("..").and_then(|(a, b)| Some(a.parse().ok()?..b.parse().ok()?));
    let refusals: u64 = seeds.expect("FERRY_SEEDS has the form 100..200").map(drain).sum();
    assert!(refusals > 0, "the shortage refuses nothing");
}
