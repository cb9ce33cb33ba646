use std::collections::BTreeSet;

use ferry_scheduler::{Amounts, Worker};

use super::{Job, free, workers};

/// Number of simulation steps between two checks of the workers' capacity.
const CHECK_EVERY: u64 = 50;

/// Decides which job runs next, and on which worker.
pub trait Scheduler {
    /// Adds jobs to run. The first call adds all jobs, and later calls add the jobs of lost
    /// workers.
    fn add(&mut self, jobs: Vec<usize>);

    /// Starts jobs and reserves the capacity of their workers. Returns pairs of job and worker.
    fn start(&mut self, workers: &mut [Worker]) -> Vec<(usize, usize)>;
}

/// The loss of a worker and of all jobs that it was running.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct WorkerLoss {
    /// Milliseconds since the start of the simulation.
    pub at_ms: u64,
    /// Index of the worker in [`workers`].
    pub worker: usize,
}

/// Simulates a scheduler and returns the time in milliseconds until the last job ends. The jobs of
/// a lost worker start again from the beginning, and the scheduler learns of the loss immediately.
pub fn makespan(jobs: &[Job], losses: &[WorkerLoss], scheduler: &mut dyn Scheduler) -> u64 {
    let mut idle = workers();
    let mut workers = idle.clone();
    let mut losses: BTreeSet<WorkerLoss> = losses.iter().copied().collect();
    // (end, job, worker)
    let mut running: BTreeSet<(u64, usize, usize)> = BTreeSet::new();
    let (mut now, mut steps, mut done) = (0, 0_u64, 0);
    scheduler.add((0..jobs.len()).collect());
    loop {
        for (job, worker) in scheduler.start(&mut workers) {
            running.insert((now + jobs[job].millis, job, worker));
        }
        if steps.is_multiple_of(CHECK_EVERY) {
            check_capacity(jobs, &idle, &running);
        }
        steps += 1;
        let Some(&(end, ..)) = running.first() else { break };
        if let Some(loss) = losses.first().copied().filter(|loss| loss.at_ms <= end) {
            losses.pop_first();
            now = loss.at_ms.max(now);
            remove_capacity(&mut workers[loss.worker]);
            remove_capacity(&mut idle[loss.worker]);
            let (lost, others): (BTreeSet<_>, _) =
                running.into_iter().partition(|(.., worker)| *worker == loss.worker);
            running = others;
            scheduler.add(lost.into_iter().map(|(_, job, _)| job).collect());
            continue;
        }
        now = end;
        while let Some(&(end, job, worker)) = running.first()
            && end == now
        {
            running.pop_first();
            done += 1;
            free(&mut workers[worker], &jobs[job].task);
        }
    }
    assert_eq!(done, jobs.len(), "some jobs never ran");
    now
}

fn remove_capacity(worker: &mut Worker) {
    (worker.slots, worker.free_slots) = (0, 0);
    (worker.resources, worker.free) = (Amounts::default(), Amounts::default());
}

fn check_capacity(jobs: &[Job], idle: &[Worker], running: &BTreeSet<(u64, usize, usize)>) {
    let mut workers = idle.to_vec();
    for &(_, job, worker) in running {
        let (worker, task) = (&mut workers[worker], &jobs[job].task);
        assert!(
            worker.is_eligible(task) && worker.has_capacity(task),
            "{} received a job that does not fit",
            worker.name
        );
        worker.take(task);
    }
}
