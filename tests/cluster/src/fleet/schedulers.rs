use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

use ferry_scheduler::{Paces, Round, Worker};

use super::{Job, Scheduler, WORKERS};

/// Maximum number of ready tasks that [`ByPolicy`] considers in one round.
const ROUND_TASKS: usize = 500;

/// Ferry's scheduler, which does not know how long a job takes.
pub struct ByPolicy<'a> {
    jobs: &'a [Job],
    waiting: BTreeSet<usize>,
    paces: Paces,
}

impl<'a> ByPolicy<'a> {
    pub fn new(jobs: &'a [Job]) -> Self {
        Self { jobs, waiting: BTreeSet::new(), paces: Paces::default() }
    }
}

impl Scheduler for ByPolicy<'_> {
    fn add(&mut self, jobs: Vec<usize>) {
        self.waiting.extend(jobs);
    }

    fn start(&mut self, workers: &mut [Worker]) -> Vec<(usize, usize)> {
        let mut round = Round::new(workers.to_vec(), &self.paces);
        let (mut started, mut unplaceable) = (Vec::new(), BTreeSet::new());
        for &job in self.waiting.iter().take(ROUND_TASKS) {
            let task = &self.jobs[job].task;
            let requirements = (&task.kind, &task.selector);
            if unplaceable.contains(&requirements) {
                continue;
            }
            match round.assign(task) {
                Some(worker) => started.push((job, worker)),
                None => {
                    unplaceable.insert(requirements);
                }
            }
        }
        for (job, _) in &started {
            self.waiting.remove(job);
        }
        workers.clone_from_slice(round.workers());
        started
    }
}

/// A list scheduler that knows all durations. It starts the longest job first, on the first worker
/// with enough capacity (R. L. Graham, "Bounds on Multiprocessing Timing Anomalies", 1969).
pub struct ListScheduler<'a> {
    jobs: &'a [Job],
    /// The waiting jobs by their requirements, the longest first.
    waiting: BTreeMap<Requirements<'a>, BTreeSet<(Reverse<u64>, usize)>>,
}

/// The kind and selector of a task, which determine its resources as well.
type Requirements<'a> = (&'a Option<String>, &'a BTreeMap<String, String>);

impl<'a> ListScheduler<'a> {
    pub fn new(jobs: &'a [Job]) -> Self {
        Self { jobs, waiting: BTreeMap::new() }
    }
}

impl Scheduler for ListScheduler<'_> {
    fn add(&mut self, jobs: Vec<usize>) {
        for job in jobs {
            let Job { task, millis } = &self.jobs[job];
            let waiting = self.waiting.entry((&task.kind, &task.selector)).or_default();
            waiting.insert((Reverse(*millis), job));
        }
    }

    fn start(&mut self, workers: &mut [Worker]) -> Vec<(usize, usize)> {
        let (mut started, mut unplaceable) = (Vec::new(), BTreeSet::new());
        loop {
            let open = self.waiting.iter_mut().filter(|(kind, _)| !unplaceable.contains(*kind));
            let longest = open.filter_map(|(kind, jobs)| Some((*jobs.first()?, *kind, jobs)));
            let Some(((_, job), kind, jobs)) = longest.min_by_key(|(first, ..)| *first) else {
                return started;
            };
            let task = &self.jobs[job].task;
            let fits = |worker: &Worker| worker.has_capacity(task) && worker.is_eligible(task);
            let Some(worker) = workers.iter().position(fits) else {
                unplaceable.insert(kind);
                continue;
            };
            jobs.pop_first();
            workers[worker].take(task);
            started.push((job, worker));
        }
    }
}

/// Assigns each job to the next worker that is large enough, even if the job has to wait there. The
/// jobs of a lost worker are assigned again.
pub struct RoundRobin<'a> {
    jobs: &'a [Job],
    unassigned: Vec<usize>,
    /// The jobs that wait at each worker.
    assigned: Vec<VecDeque<usize>>,
    next: usize,
}

impl<'a> RoundRobin<'a> {
    pub fn new(jobs: &'a [Job]) -> Self {
        Self { jobs, unassigned: Vec::new(), assigned: vec![VecDeque::new(); WORKERS], next: 0 }
    }
}

impl Scheduler for RoundRobin<'_> {
    fn add(&mut self, jobs: Vec<usize>) {
        self.unassigned.extend(jobs);
    }

    fn start(&mut self, workers: &mut [Worker]) -> Vec<(usize, usize)> {
        for (assigned, worker) in self.assigned.iter_mut().zip(workers.iter()) {
            if worker.slots == 0 {
                self.unassigned.extend(assigned.drain(..));
            }
        }
        for job in self.unassigned.drain(..) {
            while !workers[self.next].is_eligible(&self.jobs[job].task) {
                self.next = (self.next + 1) % workers.len();
            }
            self.assigned[self.next].push_back(job);
            self.next = (self.next + 1) % workers.len();
        }
        let mut started = Vec::new();
        for (number, (assigned, worker)) in self.assigned.iter_mut().zip(workers).enumerate() {
            while let Some(&job) = assigned.front()
                && worker.has_capacity(&self.jobs[job].task)
            {
                assigned.pop_front();
                worker.take(&self.jobs[job].task);
                started.push((job, number));
            }
        }
        started
    }
}
