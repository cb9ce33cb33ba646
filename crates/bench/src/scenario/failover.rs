use std::collections::HashMap;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use bytes::Bytes;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use crate::{
    Bench, Failover, FailoverRound, Listener, Plan, Producer, Progress, RequestError, Target,
    Worker,
};

/// Time for which the load continues after the new leader has acknowledged its first task.
const LOAD_AFTER_RECOVERY: Duration = Duration::from_secs(2);
/// Time limit for the system to accept tasks again, and for the producers to stop.
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(120);
/// Pause of a producer that cannot connect to any node.
const RECONNECT_PAUSE: Duration = Duration::from_millis(5);
const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// Maximum number of tasks per dequeue while the delivered tasks are counted.
const DRAIN_BATCH: usize = 100;
/// Time without a task after which the queue counts as empty.
const DRAIN_WAIT: Duration = Duration::from_millis(500);
/// Number of such waits in a row after which missing tasks count as lost.
const WAITS_FOR_MISSING: u32 = 20;

/// Runs producers while the leader is killed several times, then counts lost and duplicated tasks.
pub(crate) async fn run<T: Target>(
    bench: &Bench<T>,
    plan: &Plan,
    freezes: bool,
    listener: Listener<'_>,
) -> Result<Failover, RequestError> {
    let target = bench.target();
    let mut rounds = Vec::new();
    for done in 0..plan.rounds {
        listener(Progress::Killing { done, total: plan.rounds });
        let queue = bench.create_queue().await?;
        rounds.push(run_round(target, &queue, plan, freezes).await?);
    }
    Ok(Failover::new(target.name(), plan.concurrency, rounds))
}

async fn run_round<T: Target>(
    target: &Arc<T>,
    queue: &str,
    plan: &Plan,
    freezes: bool,
) -> Result<FailoverRound, RequestError> {
    let load = Arc::new(Load::default());
    let mut loops = JoinSet::new();
    for index in 0..plan.concurrency {
        let producer = target.producer(queue).await?;
        let (target, queue) = (target.clone(), queue.to_owned());
        loops.spawn(enqueue(target, queue, producer, index, load.clone(), plan.payload_bytes));
    }
    sleep(plan.warmup).await;
    let kill_started = Instant::now();
    if freezes {
        target.freeze_leader(queue).await?;
        // The last confirmations of the frozen node are still on their way.
        sleep(5 * POLL_INTERVAL).await;
    } else {
        target.kill_leader(queue).await?;
    }
    let killed = Instant::now();
    while !load.acknowledged.any_after(killed) {
        if killed.elapsed() > RECOVERY_TIMEOUT {
            let seconds = RECOVERY_TIMEOUT.as_secs();
            return Err(RequestError::new(format!("no task was accepted for {seconds} s")));
        }
        sleep(POLL_INTERVAL).await;
    }
    sleep(LOAD_AFTER_RECOVERY).await;
    load.is_over.store(true, Ordering::Relaxed);
    target.restart_killed(queue).await?;
    let all_ended = async { while loops.join_next().await.is_some() {} };
    let ended = timeout(RECOVERY_TIMEOUT, all_ended).await;
    ended.map_err(|_| RequestError::new("the producers did not stop in time"))?;

    let gap = load.acknowledged.longest_gap(kill_started).unwrap_or_default();
    let delivered = count_deliveries(target, queue, load.acknowledged.count()).await?;
    Ok(FailoverRound {
        longest_gap_ms: gap.as_secs_f64() * 1_000.0,
        acknowledged: load.acknowledged.count(),
        missing: load.acknowledged.missing(&delivered),
        duplicated: delivered.values().filter(|&&count| count > 1).count() as u64,
        retried: load.retried.load(Ordering::Relaxed),
    })
}

/// State shared by the producers of a round.
#[derive(Default)]
struct Load {
    acknowledged: Acknowledged,
    retried: AtomicU64,
    is_over: AtomicBool,
}

/// Enqueues tasks whose payloads are unique names. Retries each task until it is acknowledged.
async fn enqueue<T: Target>(
    target: Arc<T>,
    queue: String,
    mut producer: T::Producer,
    index: usize,
    load: Arc<Load>,
    payload_bytes: usize,
) {
    for number in 0_u64.. {
        if load.is_over.load(Ordering::Relaxed) {
            return;
        }
        let name = format!("{index}-{number}-");
        let payload = Bytes::from(format!("{name:x<payload_bytes$}"));
        let key = format!("{queue}-{name}");
        while producer.enqueue_with_key(&key, &payload).await.is_err() {
            load.retried.fetch_add(1, Ordering::Relaxed);
            match target.producer(&queue).await {
                Ok(connected) => producer = connected,
                Err(_) => sleep(RECONNECT_PAUSE).await,
            }
        }
        load.acknowledged.add(name);
    }
}

/// Empties the queue and returns how often each task was delivered, by name.
async fn count_deliveries<T: Target>(
    target: &Arc<T>,
    queue: &str,
    acknowledged: u64,
) -> Result<HashMap<String, u64>, RequestError> {
    let mut worker = target.worker(queue, DRAIN_BATCH).await?;
    let mut delivered = HashMap::new();
    let mut waits = 0;
    while waits == 0 || (waits < WAITS_FOR_MISSING && (delivered.len() as u64) < acknowledged) {
        let mut count = |payload: &[u8]| {
            let name = String::from_utf8_lossy(payload).trim_end_matches('x').to_owned();
            *delivered.entry(name).or_default() += 1;
        };
        let tasks = worker.dequeue(DRAIN_WAIT, &mut count).await?;
        waits = if tasks == 0 { waits + 1 } else { 0 };
    }
    worker.close().await?;
    Ok(delivered)
}

/// Acknowledged tasks: the time of the acknowledgement, and the name of the task.
#[derive(Debug, Default)]
struct Acknowledged(Mutex<Vec<(Instant, String)>>);

impl Acknowledged {
    fn add(&self, name: String) {
        self.tasks().push((Instant::now(), name));
    }

    fn count(&self) -> u64 {
        self.tasks().len() as u64
    }

    fn any_after(&self, time: Instant) -> bool {
        self.tasks().last().is_some_and(|(at, _)| *at > time)
    }

    /// Returns the longest gap between consecutive acknowledgements. Ignores gaps that end before
    /// `time`.
    fn longest_gap(&self, time: Instant) -> Option<Duration> {
        let tasks = self.tasks();
        let pairs = tasks.windows(2).filter(|pair| pair[1].0 > time);
        pairs.map(|pair| pair[1].0 - pair[0].0).max()
    }

    /// Returns the number of acknowledged tasks that were not delivered.
    fn missing(&self, delivered: &HashMap<String, u64>) -> u64 {
        self.tasks().iter().filter(|(_, name)| !delivered.contains_key(name)).count() as u64
    }

    fn tasks(&self) -> MutexGuard<'_, Vec<(Instant, String)>> {
        // No panic can leave the list in an invalid state.
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_longest_gap_has_to_end_after_the_given_time() {
        let start = Instant::now();
        let at = |millis| start + Duration::from_millis(millis);
        let times = [0, 500, 510, 710, 720].map(|millis| (at(millis), String::new()));
        let acknowledged = Acknowledged(Mutex::new(times.into()));
        assert_eq!(acknowledged.longest_gap(at(505)), Some(Duration::from_millis(200)));
        assert_eq!(acknowledged.longest_gap(at(720)), None);
        assert!(acknowledged.any_after(at(719)) && !acknowledged.any_after(at(720)));
    }

    #[test]
    fn acknowledged_tasks_that_were_not_delivered_are_missing() {
        let acknowledged = Acknowledged::default();
        for name in ["a", "b", "c"] {
            acknowledged.add(name.to_owned());
        }
        let delivered = [("a", 1), ("c", 3), ("unacknowledged", 1)];
        let delivered = delivered.map(|(name, count)| (name.to_owned(), count)).into();
        assert_eq!(acknowledged.missing(&delivered), 1);
    }
}
