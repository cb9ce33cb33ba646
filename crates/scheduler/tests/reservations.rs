//! Tests that capacity is reserved for large tasks.

use std::collections::{BTreeMap, BTreeSet};

use fastrand::Rng;
use ferry_scheduler::{Amounts, Paces, Policy, Round, Task, Worker};

const POLICIES: [fn() -> Policy; 3] =
    [|| Policy::LeastLoaded, || Policy::BestFit, || Policy::Spread("zone".into())];

/// Creates a worker from its total and free slots and resources.
fn worker(name: &str, total: (u32, Amounts), free: (u32, Amounts)) -> Worker {
    Worker {
        name: name.into(),
        queues: ["q".to_owned()].into(),
        slots: total.0,
        free_slots: free.0,
        resources: total.1,
        free: free.1,
        labels: BTreeMap::new(),
    }
}

fn task(policy: Policy, resources: Amounts) -> Task {
    Task { queue: "q".into(), policy, resources, selector: BTreeMap::new(), kind: None }
}

fn cpu(amount: u64) -> Amounts {
    Amounts::from([("cpu", amount)])
}

/// Returns the name of the worker for each task, or `-` if the task does not fit.
fn assigned_workers(workers: &[Worker], policy: &Policy, needs: &[Amounts]) -> Vec<String> {
    let paces = Paces::default();
    let mut round = Round::new(workers.to_vec(), &paces);
    let name = |index: usize| workers[index].name.clone();
    let tasks = needs.iter().map(|needs| task(policy.clone(), needs.clone()));
    tasks.map(|task| round.assign(&task).map_or("-".into(), name)).collect()
}

#[test]
fn resources_that_a_large_task_lacks_are_not_assigned_to_others() {
    let workers = [worker("a", (8, cpu(8)), (4, cpu(4))), worker("b", (8, cpu(8)), (2, cpu(2)))];
    let needs = [8, 1, 1, 1].map(cpu);
    assert_eq!(assigned_workers(&workers, &Policy::BestFit, &needs), ["-", "b", "b", "-"]);
    // Nothing is reserved for a task that is too large for every worker.
    let needs = [9, 1, 1, 1].map(cpu);
    assert_eq!(assigned_workers(&workers, &Policy::LeastLoaded, &needs), ["-", "a", "a", "a"]);
}

#[test]
fn resources_that_a_large_task_does_not_need_are_assigned() {
    let total = || Amounts::from([("cpu", 8), ("gpu", 1)]);
    let busy = Amounts::from([("cpu", 8), ("gpu", 0)]);
    let workers = [worker("w", (9, total()), (8, busy))];
    let large = Amounts::from([("cpu", 3), ("gpu", 1)]);
    for policy in POLICIES {
        // Five of eight CPUs are left for small tasks. Tasks without resources only need a slot.
        // One slot is reserved.
        let small = [&[large.clone()][..], &vec![cpu(1); 6], &vec![cpu(0); 3]].concat();
        let expected = ["-", "w", "w", "w", "w", "w", "-", "w", "w", "-"];
        assert_eq!(assigned_workers(&workers, &policy(), &small), expected, "{:?}", policy());
    }
}

#[test]
fn capacity_is_reserved_on_the_worker_that_lacks_the_least() {
    let workers = [
        worker("small", (8, cpu(8)), (4, cpu(4))),
        worker("large", (32, cpu(32)), (6, cpu(6))),
        worker("too small", (8, cpu(7)), (8, cpu(7))),
    ];
    let needs = [8, 4, 7, 6].map(cpu);
    let expected = ["-", "small", "too small", "-"];
    assert_eq!(assigned_workers(&workers, &Policy::BestFit, &needs), expected);
}

#[test]
fn a_round_is_full_when_only_reserved_slots_are_free() {
    let paces = Paces::default();
    let mut round = Round::new(vec![worker("w", (4, cpu(4)), (2, cpu(1)))], &paces);
    assert!(round.assign(&task(Policy::BestFit, cpu(4))).is_none() && !round.is_full());
    assert!(round.assign(&task(Policy::BestFit, cpu(0))).is_some() && round.is_full());
}

/// A simulation in which a large task competes with an endless supply of small tasks.
struct Simulation {
    workers: Vec<Worker>,
    running: BTreeSet<(u64, usize, u64)>,
    random: Rng,
    now: u64,
}

impl Simulation {
    fn new(sizes: &[u64], seed: u64) -> Self {
        let idle = |&size: &u64| worker("w", (16, cpu(size)), (16, cpu(size)));
        let workers = sizes.iter().map(idle).collect();
        Self { workers, running: BTreeSet::new(), random: Rng::with_seed(seed), now: 0 }
    }

    fn start(&mut self, index: usize, amount: u64) {
        let ends = self.now + self.random.u64(1..=1_000);
        // Equal tasks need different end times; otherwise the set would contain only one of them.
        let ends = (ends..).find(|ends| !self.running.contains(&(*ends, index, amount)));
        self.running.extend(ends.map(|ends| (ends, index, amount)));
    }

    fn finish_next(&mut self) {
        let (ends, index, amount) = self.running.pop_first().expect("a task is running");
        self.now = ends;
        self.workers[index].free_slots += 1;
        *self.workers[index].free.0.get_mut("cpu").expect("every worker has CPUs") += amount;
    }

    /// Runs a round. Assigns the large task first, if it is waiting, and then small tasks until
    /// none fits. Returns true if the large task was assigned.
    fn round(&mut self, large: Option<u64>, policy: &Policy) -> bool {
        let paces = Paces::default();
        let mut round = Round::new(self.workers.clone(), &paces);
        let mut started = Vec::new();
        let large_worker =
            large.map(|amount| (amount, round.assign(&task(policy.clone(), cpu(amount)))));
        let mut is_too_large = [false; 4];
        while !is_too_large[1..].iter().all(|it| *it) {
            let amount = self.random.u64(1..=3);
            match round.assign(&task(policy.clone(), cpu(amount))) {
                Some(index) => started.push((index, amount)),
                None => is_too_large[amount as usize] = true,
            }
        }
        self.workers = round.workers().to_vec();
        started.into_iter().for_each(|(index, amount)| self.start(index, amount));
        matches!(large_worker, Some((_, Some(_))))
    }
}

/// The large task must start before too many other tasks have finished. The limit is four times the
/// number of tasks that were running when it arrived.
#[test]
fn small_tasks_do_not_starve_a_large_one() {
    for seed in 1..=200 {
        for policy in POLICIES {
            let mut simulation = Simulation::new(&[8, 16, 16], seed);
            simulation.round(None, &policy());
            for _ in 0..50 {
                simulation.finish_next();
                simulation.round(None, &policy());
            }
            let running = simulation.running.len();
            let starts = |_| {
                simulation.finish_next();
                simulation.round(Some(15), &policy())
            };
            assert!(
                (0..4 * running).any(starts),
                "the large task starves: seed {seed}, {:?}",
                policy()
            );
        }
    }
}
