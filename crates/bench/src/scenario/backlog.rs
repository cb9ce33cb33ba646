use std::sync::Arc;
use std::time::{Duration, Instant};

use tokio::task::JoinSet;

use super::load::{self, reconnected};
use super::measure::{TaskBounds, measure};
use crate::{
    Bench, Findings, Listener, Options, Payloads, Plan, Producer, Recorder, RequestError, Target,
    Usage, Worker,
};

/// Minimum number of waiting tasks for measuring memory. The memory of fewer tasks is smaller than
/// the normal fluctuation.
const MEMORY_TASKS_MIN: u64 = 50_000;
const DEQUEUE_WAIT: Duration = Duration::from_millis(100);
const IDLE_TIMEOUT: Duration = Duration::from_secs(300);

/// Runs clients that alternate between enqueuing and dequeuing a task, so that the number of
/// waiting tasks hardly changes. The measured resource usage covers the whole life of a task.
pub(crate) async fn run<T: Target>(
    bench: &Bench<T>,
    plan: &Plan,
    options: &Options,
    listener: Listener<'_>,
) -> Result<Findings, RequestError> {
    let plan = &Plan { batch: 1, ..*plan };
    let (target, queue) = (bench.target(), bench.create_queue().await?);
    let payloads = Arc::new(Payloads::new(plan.payload_bytes));
    let processes = target.processes().await;
    let empty = Usage::of(&processes);
    let filled =
        load::fill_queue(target, &queue, plan.waiting, &payloads, options, listener).await?;
    if !Usage::wait_until_idle(&processes, options.idle_after_filling, IDLE_TIMEOUT).await {
        return Err(RequestError::new("the nodes did not become idle after the queue was filled"));
    }
    let full = Usage::of(&processes);

    let (enqueues, drains) = (Arc::new(Recorder::default()), Arc::new(Recorder::after(filled)));
    let mut loops = JoinSet::new();
    for _ in 0..plan.concurrency {
        let producer = target.producer(&queue).await?;
        let worker = target.worker(&queue, 1).await?;
        let client = Client { target: target.clone(), queue: queue.clone(), producer, worker };
        loops.spawn(client.run(payloads.clone(), enqueues.clone(), drains.clone()));
    }
    let recorders = [("backlog enqueue", enqueues), ("backlog drain", drains)];
    let mut measured =
        measure(target, &recorders, plan, loops, TaskBounds::default(), listener).await?;

    let usage = empty.zip(full).filter(|_| plan.waiting >= MEMORY_TASKS_MIN);
    let memory = usage.and_then(|(empty, full)| {
        // A process that reuses memory from earlier runs may not grow. Then the result is unknown.
        let growth = full.resident_bytes.checked_sub(empty.resident_bytes);
        let growth = growth.filter(|&growth| growth > 0)?;
        Some(growth as f64 / plan.waiting as f64 / processes.len() as f64)
    });
    for measurement in &mut measured.measurements {
        measurement.waiting = Some(plan.waiting);
        measurement.resident_bytes_per_waiting_task_and_node = memory;
    }
    Ok(measured.into())
}

struct Client<T: Target> {
    target: Arc<T>,
    queue: String,
    producer: T::Producer,
    worker: T::Worker,
}

impl<T: Target> Client<T> {
    async fn run(
        mut self,
        payloads: Arc<Payloads>,
        enqueues: Arc<Recorder>,
        drains: Arc<Recorder>,
    ) {
        while !enqueues.is_closed() {
            let started = Instant::now();
            match self.producer.enqueue(&payloads.next()).await {
                Ok(()) => enqueues.done(started.elapsed(), 1),
                Err(error) => {
                    let reconnect = self.target.producer(&self.queue);
                    self.producer = reconnected(self.producer, &enqueues, &error, reconnect).await;
                }
            }
            let started = Instant::now();
            match self.worker.dequeue(DEQUEUE_WAIT, &mut |_| {}).await {
                Ok(tasks) => drains.done(started.elapsed(), tasks),
                Err(error) => {
                    let reconnect = self.target.worker(&self.queue, 1);
                    self.worker = reconnected(self.worker, &drains, &error, reconnect).await;
                }
            }
        }
        load::close(self.worker, &drains).await;
    }
}
