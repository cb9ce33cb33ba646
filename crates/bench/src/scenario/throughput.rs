//! Scenarios that measure how fast tasks can be enqueued and dequeued.

use std::sync::Arc;

use super::load;
use super::measure::{TaskBounds, measure};
use crate::{
    Bench, Findings, Listener, Options, Payloads, Plan, Recorder, RequestError, Target, TaskSource,
};

/// Runs producers that wait until a task is durable before they enqueue the next one.
pub(crate) async fn enqueue<T: Target>(
    bench: &Bench<T>,
    plan: &Plan,
    options: &Options,
    listener: Listener<'_>,
) -> Result<Findings, RequestError> {
    let plan = &Plan { batch: 1, ..*plan };
    let (target, queue) = (bench.target(), bench.create_queue().await?);
    let payloads = Arc::new(Payloads::new(plan.payload_bytes));
    let recorder = Arc::new(Recorder::default());
    let loops = load::enqueue_single(target, &queue, plan.concurrency, &payloads, &recorder);
    let (loops, bounds) = (loops.await?, TaskBounds::at_most(options.tasks_max));
    measure(target, &[("enqueue", recorder)], plan, loops, bounds, listener)
        .await
        .map(Findings::from)
}

/// Runs producers that enqueue tasks as fast as the protocol allows. The latency of a task is the
/// time until it is confirmed.
pub(crate) async fn batch<T: Target>(
    bench: &Bench<T>,
    plan: &Plan,
    options: &Options,
    listener: Listener<'_>,
) -> Result<Findings, RequestError> {
    let (target, queue) = (bench.target(), bench.create_queue().await?);
    let payloads = Arc::new(Payloads::new(plan.payload_bytes));
    let recorder = Arc::new(Recorder::default());
    let source = TaskSource::new(payloads, plan.batch, None, recorder.clone());
    let loops = load::enqueue_all(target, &queue, plan.concurrency, &source).await?;
    let bounds = TaskBounds::at_most(options.tasks_max);
    measure(target, &[("batch", recorder)], plan, loops, bounds, listener).await.map(Findings::from)
}

/// Runs workers that empty a queue. Each request completes the previous tasks and dequeues the next
/// ones. The latency is the duration of the request.
pub(crate) async fn drain<T: Target>(
    bench: &Bench<T>,
    plan: &Plan,
    options: &Options,
    listener: Listener<'_>,
) -> Result<Findings, RequestError> {
    let (target, queue) = (bench.target(), bench.create_queue().await?);
    let tasks = plan.drain_tasks();
    let payloads = Arc::new(Payloads::new(plan.payload_bytes));
    let filled = load::fill_queue(target, &queue, tasks, &payloads, options, listener).await?;
    let recorder = Arc::new(Recorder::after(filled));
    let loops = load::dequeue(target, &queue, plan.concurrency, plan.batch, &recorder).await?;
    // Ends before the queue is empty: the last tasks do not keep all workers busy.
    let bounds = TaskBounds { start: Some(tasks / 10), end: Some(tasks - plan.leased_tasks_max()) };
    measure(target, &[("drain", recorder)], plan, loops, bounds, listener).await.map(Findings::from)
}
