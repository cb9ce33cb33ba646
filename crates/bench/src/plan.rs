use std::time::Duration;

/// Parameters of a scenario.
#[derive(Clone, Copy, Debug)]
pub struct Plan {
    /// Number of producers, and of workers, if the scenario has them.
    pub concurrency: usize,
    /// Maximum number of tasks per request.
    pub batch: usize,
    /// Tasks per second of all producers together, in the mixed scenario.
    pub rate: f64,
    /// Duration of the load before the measurement starts.
    pub warmup: Duration,
    pub duration: Duration,
    pub payload_bytes: usize,
    /// Number of tasks to enqueue before a drain. By default, enough to keep a fast system busy.
    pub tasks: Option<u64>,
    /// Number of waiting tasks, in the backlog scenario.
    pub waiting: u64,
    /// Number of times the leader is killed, in the failover scenario.
    pub rounds: usize,
}

impl Default for Plan {
    fn default() -> Self {
        Self {
            concurrency: 16,
            batch: 1,
            rate: 1_000.0,
            warmup: Duration::from_secs(2),
            duration: Duration::from_secs(10),
            payload_bytes: 256,
            tasks: None,
            waiting: 100_000,
            rounds: 5,
        }
    }
}

/// Optional steps and limits of a scenario. By default, there are none.
#[derive(Clone, Copy, Debug, Default)]
#[non_exhaustive]
pub struct Options {
    /// Number of tasks after which the scenarios enqueue and batch end early.
    pub tasks_max: Option<u64>,
    /// Number of tasks that pass through the queue immediately before the mixed scenario. All are
    /// enqueued first, and then drained as fast as possible.
    pub drained_before: u64,
    /// Number of requests that may fail while a queue is filled. They count as errors of the
    /// measurement, and their tasks may be missing.
    pub fill_errors_max: u64,
    /// Time for which local nodes must be idle after the backlog scenario has filled its queue.
    pub idle_after_filling: Duration,
    /// True if the failover scenario freezes the leader, and kills it only after the recovery.
    pub freezes: bool,
}

/// Current phase of a scenario, with its progress.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Progress {
    /// Tasks are enqueued before the measurement.
    Filling {
        /// Tasks enqueued so far.
        done: u64,
        total: u64,
    },
    /// The system is under load, but nothing is measured yet.
    WarmingUp,
    /// The leader is killed repeatedly.
    Killing {
        /// Completed rounds.
        done: usize,
        total: usize,
    },
    Measuring {
        /// Time since the measurement started.
        elapsed: Duration,
        /// Tasks enqueued or dequeued so far, including the warm-up.
        tasks: u64,
    },
}

/// Function that receives the progress. It should return quickly: the scenario waits for it.
pub type Listener<'a> = &'a (dyn Fn(Progress) + Sync);

/// Highest expected rates of a drain in tasks per second, without and with batches. They determine
/// how many tasks are enqueued before the drain.
const DRAIN_RATE_MAX: f64 = 50_000.0;
const BATCH_DRAIN_RATE_MAX: f64 = 200_000.0;

impl Plan {
    /// Returns the number of tasks to enqueue before a drain: `tasks` or an estimate, but at least
    /// four times as many as the workers can have leased at once.
    pub fn drain_tasks(&self) -> u64 {
        let rate = if self.batch == 1 { DRAIN_RATE_MAX } else { BATCH_DRAIN_RATE_MAX };
        let seconds = (self.warmup + self.duration).as_secs_f64();
        let tasks = self.tasks.unwrap_or((rate * seconds) as u64);
        tasks.max(self.leased_tasks_max() * 4)
    }

    /// Returns the maximum number of tasks that all workers together can have leased at once.
    pub(crate) fn leased_tasks_max(&self) -> u64 {
        (self.concurrency * self.batch) as u64
    }
}
