//! Loops that put load on a system. Each has its own connection, reconnects after a failed request,
//! and stops when the measurement ends.

use std::sync::Arc;
use std::time::{Duration, Instant};

use tokio::task::JoinSet;
use tokio::time::sleep;

use crate::{
    Listener, Options, Payloads, Producer, Progress, Recorder, Records, RequestError, Target,
    TaskSource, Worker,
};

/// Pause after a failed request, so that a failing system is not overloaded with retries.
const RETRY_PAUSE: Duration = Duration::from_millis(50);
/// Time that one request of a worker waits for a task.
const DEQUEUE_WAIT: Duration = Duration::from_millis(100);

/// Number of producers that fill a queue, and number of tasks per request.
const FILL_PRODUCERS: usize = 4;
const FILL_BATCH: usize = 500;
/// Bytes of payloads per request that fills a queue, unless a single one is larger.
const FILL_BYTES_MAX: usize = 1 << 20;
const FILL_POLL_INTERVAL: Duration = Duration::from_millis(100);
/// Pause after a queue was filled, in which the nodes can finish background writes.
const FILL_PAUSE: Duration = Duration::from_secs(1);

/// Number of workers that empty a queue before a measurement, and number of tasks per request.
const EMPTY_WORKERS: usize = 16;
const EMPTY_BATCH: usize = 100;

/// Starts `count` loops. Each enqueues one task at a time.
pub(super) async fn enqueue_single<T: Target>(
    target: &Arc<T>,
    queue: &str,
    count: usize,
    payloads: &Arc<Payloads>,
    recorder: &Arc<Recorder>,
) -> Result<JoinSet<()>, RequestError> {
    let mut loops = JoinSet::new();
    for _ in 0..count {
        let mut producer = target.producer(queue).await?;
        let (target, queue, recorder) = (target.clone(), queue.to_owned(), recorder.clone());
        let payloads = payloads.clone();
        loops.spawn(async move {
            while !recorder.is_closed() {
                let started = Instant::now();
                match producer.enqueue(&payloads.next()).await {
                    Ok(()) => recorder.done(started.elapsed(), 1),
                    Err(error) => {
                        let reconnect = target.producer(&queue);
                        producer = reconnected(producer, &recorder, &error, reconnect).await;
                    }
                }
            }
        });
    }
    Ok(loops)
}

/// Starts `count` loops that enqueue the tasks of `source` as fast as the protocol allows.
pub(super) async fn enqueue_all<T: Target>(
    target: &Arc<T>,
    queue: &str,
    count: usize,
    source: &TaskSource,
) -> Result<JoinSet<()>, RequestError> {
    let mut loops = JoinSet::new();
    for _ in 0..count {
        let mut producer = target.producer(queue).await?;
        let (target, queue, source) = (target.clone(), queue.to_owned(), source.clone());
        loops.spawn(async move {
            while let Err(error) = producer.enqueue_all(&source).await {
                let reconnect = target.producer(&queue);
                producer = reconnected(producer, source.recorder(), &error, reconnect).await;
            }
        });
    }
    Ok(loops)
}

/// Starts `count` loops that dequeue up to `max` tasks at a time. An empty response ends the
/// measurement only after a failed request, which may have left fewer tasks than expected.
/// Otherwise, the system is just busy.
pub(super) async fn dequeue<T: Target>(
    target: &Arc<T>,
    queue: &str,
    count: usize,
    max: usize,
    recorder: &Arc<Recorder>,
) -> Result<JoinSet<()>, RequestError> {
    let mut loops = JoinSet::new();
    for mut worker in workers(target, queue, count, max).await? {
        let (target, queue, recorder) = (target.clone(), queue.to_owned(), recorder.clone());
        loops.spawn(async move {
            while !recorder.is_closed() {
                let started = Instant::now();
                match worker.dequeue(DEQUEUE_WAIT, &mut |_| {}).await {
                    Ok(0) if recorder.errors() > 0 => recorder.close(),
                    Ok(0) => {}
                    Ok(tasks) => recorder.done(started.elapsed(), tasks),
                    Err(error) => {
                        let reconnect = target.worker(&queue, max);
                        worker = reconnected(worker, &recorder, &error, reconnect).await;
                    }
                }
            }
            close(worker, &recorder).await;
        });
    }
    Ok(loops)
}

/// Connects all workers before the first one starts.
pub(super) async fn workers<T: Target>(
    target: &Arc<T>,
    queue: &str,
    count: usize,
    max: usize,
) -> Result<Vec<T::Worker>, RequestError> {
    let mut workers = Vec::new();
    for _ in 0..count {
        workers.push(target.worker(queue, max).await?);
    }
    Ok(workers)
}

/// Records an error, pauses and reconnects. Returns the old connection if reconnecting fails.
pub(super) async fn reconnected<C>(
    old: C,
    recorder: &Recorder,
    error: &RequestError,
    reconnect: impl Future<Output = Result<C, RequestError>>,
) -> C {
    recorder.failed(error);
    sleep(RETRY_PAUSE).await;
    match reconnect.await {
        Ok(new) => new,
        Err(error) => {
            recorder.failed(&error);
            old
        }
    }
}

pub(super) async fn close(worker: impl Worker, recorder: &Recorder) {
    if let Err(error) = worker.close().await {
        recorder.failed(&error);
    }
}

/// Enqueues `tasks` tasks before a measurement.
///
/// # Errors
/// If more requests failed than the options allow.
pub(super) async fn fill_queue<T: Target>(
    target: &Arc<T>,
    queue: &str,
    tasks: u64,
    payloads: &Arc<Payloads>,
    options: &Options,
    listener: Listener<'_>,
) -> Result<Records, RequestError> {
    let recorder = Arc::new(Recorder::default());
    let batch = fill_batch(payloads.bytes());
    let source = TaskSource::new(payloads.clone(), batch, Some(tasks), recorder.clone());
    let mut loops = enqueue_all(target, queue, FILL_PRODUCERS, &source).await?;
    loop {
        if recorder.errors() > options.fill_errors_max {
            // Stops the producers.
            recorder.close();
        }
        listener(Progress::Filling { done: recorder.tasks_done(), total: tasks });
        tokio::select! {
            ended = loops.join_next() => match ended {
                Some(ended) => ended.map_err(RequestError::new)?,
                None => break,
            },
            () = sleep(FILL_POLL_INTERVAL) => {}
        }
    }
    let records = recorder.snapshot();
    if let Some(error) =
        records.samples.first().filter(|_| records.errors > options.fill_errors_max)
    {
        return Err(RequestError::new(format!("cannot fill the queue: {error}")));
    }
    sleep(FILL_PAUSE).await;
    Ok(records)
}

fn fill_batch(payload_bytes: usize) -> usize {
    (FILL_BYTES_MAX / payload_bytes.max(1)).clamp(1, FILL_BATCH)
}

/// Dequeues and completes all tasks that [`fill_queue`] has enqueued, before a measurement.
///
/// # Errors
/// If any request failed: tasks may then be left.
pub(super) async fn empty_queue<T: Target>(
    target: &Arc<T>,
    queue: &str,
    filled: &Records,
) -> Result<(), RequestError> {
    // A failed request may have enqueued its tasks.
    let (confirmed, may_have_more) = (filled.done, filled.errors > 0);
    let recorder = Arc::new(Recorder::default());
    let mut loops = JoinSet::new();
    for mut worker in workers(target, queue, EMPTY_WORKERS, EMPTY_BATCH).await? {
        let recorder = recorder.clone();
        loops.spawn(async move {
            let mut tasks = 0;
            // An empty response alone does not end the loop, because a busy system may send one.
            while recorder.tasks_done() < confirmed || (may_have_more && tasks > 0) {
                tasks = worker.dequeue(DEQUEUE_WAIT, &mut |_| {}).await?;
                recorder.done(Duration::ZERO, tasks);
            }
            worker.close().await
        });
    }
    while let Some(ended) = loops.join_next().await {
        let ended = ended.map_err(RequestError::new)?;
        ended.map_err(|error| RequestError::new(format!("cannot empty the queue: {error}")))?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn large_payloads_fill_a_queue_in_smaller_batches() {
        assert_eq!([0, 256, 16 << 10, 2 << 20].map(fill_batch), [500, 500, 64, 1]);
    }
}
