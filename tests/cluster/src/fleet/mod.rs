//! Fifty workers of three sizes, and tasks of four sizes. They are used with real clusters, and in
//! simulations that compare schedulers.

mod record;
mod schedulers;
mod simulation;

use std::collections::{BTreeMap, BTreeSet};

use ferry_scheduler::{Amounts, Policy, Task, Worker};

pub use record::{LeaseRecord, Record};
pub use schedulers::{ByPolicy, ListScheduler, RoundRobin};
pub use simulation::{Scheduler, WorkerLoss, makespan};

pub const WORKERS: usize = 50;
/// All tasks are in this queue.
pub const QUEUE: &str = "q";

/// A task with its duration, which only the list scheduler knows in advance.
#[derive(Clone, Debug)]
pub struct Job {
    /// The task as the scheduler sees it.
    pub task: Task,
    /// The duration in milliseconds.
    pub millis: u64,
}

/// Returns tasks of four sizes. About one in 20 can run only on workers with a fast disk. A task
/// takes 20 to 816 times `time_unit` milliseconds.
pub fn jobs(count: usize, time_unit: u64, policy: &Policy) -> Vec<Job> {
    let seed = std::env::var("FERRY_SEED").map_or(0, |it| it.parse().expect("it is a number"));
    let mut random = fastrand::Rng::with_seed(seed);
    let sizes = [(500, 256), (500, 2_048), (2_000, 512), (4_000, 8_192)];
    let job = |_| {
        let size = [0, 0, 0, 0, 1, 1, 2, 2, 2, 3][random.usize(..10)];
        let (cpu, memory) = sizes[size];
        let has_selector = random.u8(..20) == 0;
        let selector = has_selector.then(|| ("disk".to_owned(), "fast".to_owned()));
        let task = Task {
            queue: QUEUE.into(),
            policy: policy.clone(),
            resources: Amounts::from([("cpu_millis", cpu), ("memory_mb", memory)]),
            selector: selector.into_iter().collect(),
            kind: Some(format!("size {size}")),
        };
        Job { task, millis: time_unit * (20 + random.u64(..200) * (1 + size as u64)) }
    };
    (0..count).map(job).collect()
}

/// Returns the workers, all of them idle.
pub fn workers() -> Vec<Worker> {
    let sizes = [(4, 4_000, 8_192), (8, 8_000, 16_384), (16, 16_000, 65_536)];
    let worker = |number: usize| {
        let (slots, cpu, memory) = sizes[number % 3];
        let resources = Amounts::from([("cpu_millis", cpu), ("memory_mb", memory)]);
        let disk = if number.is_multiple_of(2) { "fast" } else { "slow" };
        let zone = format!("zone-{}", number % 4);
        Worker {
            name: format!("w{number}"),
            queues: BTreeSet::from([QUEUE.to_owned()]),
            slots,
            free_slots: slots,
            free: resources.clone(),
            resources,
            labels: BTreeMap::from([("disk".into(), disk.into()), ("zone".into(), zone)]),
        }
    };
    (0..WORKERS).map(worker).collect()
}

/// Frees the slot and the resources of a finished task.
fn free(worker: &mut Worker, task: &Task) {
    worker.free_slots += 1;
    for (name, amount) in &task.resources.0 {
        *worker.free.0.get_mut(name).expect("all workers have this resource") += amount;
    }
}
