use std::sync::Arc;
use std::time::{Duration, Instant};

use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use crate::threads::ThreadTimes;
use crate::{
    Findings, Listener, Measurement, Outcome, Plan, Progress, Recorder, RequestError, ServerCost,
    Target, ThreadCost, Usage,
};

const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// Interval at which the times of threads are read, so that those which end are counted.
const THREADS_INTERVAL: Duration = Duration::from_secs(1);
/// Time for the load loops to end after the measurement.
const END_TIMEOUT: Duration = Duration::from_secs(30);

/// Numbers of tasks after which the warm-up and the measurement end early.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct TaskBounds {
    pub(super) start: Option<u64>,
    pub(super) end: Option<u64>,
}

impl TaskBounds {
    /// Ends the measurement after `tasks` tasks, of which the warm-up takes at most a tenth.
    pub(super) fn at_most(tasks: Option<u64>) -> Self {
        Self { start: tasks.map(|tasks| tasks / 10), end: tasks }
    }
}

/// Results of a measurement, which a scenario can still add to.
pub(super) struct Measured {
    pub(super) measurements: Vec<Measurement>,
    leader_threads: Vec<ThreadCost>,
}

impl From<Measured> for Findings {
    fn from(Measured { measurements, leader_threads }: Measured) -> Self {
        Self { outcome: Outcome::Measured(measurements), leader_threads }
    }
}

/// Waits for the warm-up and the measurement, and then until the load loops have ended. Returns one
/// measurement per recorder. Resource usage is per task of the first recorder.
///
/// # Errors
/// If the loops do not end in time, or one panicked.
pub(super) async fn measure<T: Target>(
    target: &Arc<T>,
    recorders: &[(&str, Arc<Recorder>)],
    plan: &Plan,
    mut loops: JoinSet<()>,
    bounds: TaskBounds,
    listener: Listener<'_>,
) -> Result<Measured, RequestError> {
    let processes = target.processes().await;
    let leader = target.leader_process().await;
    let tasks_done = || recorders[0].1.tasks_done();
    let reached = |bound: Option<u64>| bound.is_some_and(|bound| tasks_done() >= bound);
    let is_closed = || recorders.iter().any(|(_, recorder)| recorder.is_closed());

    listener(Progress::WarmingUp);
    let warmup = Instant::now();
    while warmup.elapsed() < plan.warmup && !reached(bounds.start) && !is_closed() {
        sleep(POLL_INTERVAL.min(plan.warmup.saturating_sub(warmup.elapsed()))).await;
    }
    let before = UsageSample::take(&processes);
    let mut threads = leader.map(ThreadTimes::new);
    recorders.iter().for_each(|(_, recorder)| recorder.start());
    let started = Instant::now();
    let mut threads_read = started;
    while started.elapsed() < plan.duration && !reached(bounds.end) && !is_closed() {
        listener(Progress::Measuring { elapsed: started.elapsed(), tasks: tasks_done() });
        if threads_read.elapsed() >= THREADS_INTERVAL {
            threads.iter_mut().for_each(ThreadTimes::update);
            threads_read = Instant::now();
        }
        sleep(POLL_INTERVAL.min(plan.duration.saturating_sub(started.elapsed()))).await;
    }
    recorders.iter().for_each(|(_, recorder)| recorder.close());
    let after = UsageSample::take(&processes);
    threads.iter_mut().for_each(ThreadTimes::update);

    let all_ended = async {
        while let Some(ended) = loops.join_next().await {
            ended.map_err(RequestError::new)?;
        }
        Ok(())
    };
    let ended = timeout(END_TIMEOUT, all_ended).await;
    ended.map_err(|_| RequestError::new("producers or workers did not stop in time"))??;

    let measurement = |(name, recorder): &(&str, Arc<Recorder>)| {
        Measurement::new(target.name(), name, plan, &recorder.snapshot())
    };
    let mut measurements: Vec<_> = recorders.iter().map(measurement).collect();
    let tasks = measurements[0].tasks;
    for measurement in &mut measurements {
        measurement.server = after.server_cost(&before, processes.len(), tasks);
        measurement.client_cpu_seconds_per_1000 = after.client_cpu_seconds(&before, tasks);
    }
    let has_same_leader = target.leader_process().await == leader;
    let leader_threads = threads.filter(|_| has_same_leader).map(|threads| threads.costs(tasks));
    Ok(Measured { measurements, leader_threads: leader_threads.unwrap_or_default() })
}

/// Resource usage of the nodes and the client since they started.
struct UsageSample {
    servers: Option<Usage>,
    client: Option<Usage>,
}

impl UsageSample {
    fn take(processes: &[u32]) -> Self {
        Self { servers: Usage::of(processes), client: Usage::own() }
    }

    fn server_cost(&self, before: &Self, processes: usize, tasks: u64) -> Option<ServerCost> {
        self.servers?.cost_since(&before.servers?, processes, tasks)
    }

    fn client_cpu_seconds(&self, before: &Self, tasks: u64) -> Option<f64> {
        let cost = self.client?.cost_since(&before.client?, 1, tasks)?;
        Some(cost.cpu_seconds_per_1000)
    }
}
