use std::sync::{Arc, LazyLock};
use std::time::{Duration, Instant};

use bytes::{Bytes, BytesMut};
use tokio::task::JoinSet;

use super::load::{self, reconnected};
use super::measure::{TaskBounds, measure};
use super::pacer::Pacer;
use crate::{
    Bench, Findings, Listener, Options, Payloads, Plan, Producer, Recorder, RequestError, Scenario,
    Target, Worker,
};

const DEQUEUE_WAIT: Duration = Duration::from_millis(500);

/// Runs producers at a fixed rate and the same number of workers. Latency is the time from when a
/// task was due to be enqueued until a worker receives it, so it includes delays of the producer.
pub(crate) async fn run<T: Target>(
    bench: &Bench<T>,
    scenario: Scenario,
    plan: &Plan,
    options: &Options,
    listener: Listener<'_>,
) -> Result<Findings, RequestError> {
    let payload_bytes = plan.payload_bytes.max(TIMESTAMP_DIGITS);
    let plan = &Plan { payload_bytes, ..*plan };
    let (target, queue) = (bench.target(), bench.create_queue().await?);
    let payloads = Arc::new(Payloads::new(payload_bytes));
    let recorder = Arc::new(match options.drained_before {
        0 => Recorder::default(),
        tasks => {
            let filled =
                load::fill_queue(target, &queue, tasks, &payloads, options, listener).await?;
            load::empty_queue(target, &queue, &filled).await?;
            Recorder::after(filled)
        }
    });
    let mut loops = JoinSet::new();
    let load = Load { target: target.clone(), queue: queue.clone(), recorder: recorder.clone() };
    for worker in load::workers(target, &queue, plan.concurrency, plan.batch).await? {
        loops.spawn(load.clone().dequeue(worker, plan.batch));
    }
    let mut producers = Vec::new();
    for _ in 0..plan.concurrency {
        producers.push(target.producer(&queue).await?);
    }
    let start = Instant::now();
    for (index, producer) in producers.into_iter().enumerate() {
        let pacer = Pacer::new(start, index, plan.concurrency, plan.rate)?;
        loops.spawn(load.clone().enqueue(producer, pacer, payloads.clone()));
    }
    let recorders = [(scenario.as_str(), recorder.clone())];
    let mut measured =
        measure(target, &recorders, plan, loops, TaskBounds::default(), listener).await?;
    if scenario == Scenario::Pauses {
        measured.measurements[0].pauses = recorder.snapshot().pauses(&target.activities().await?);
    }
    Ok(measured.into())
}

struct Load<T> {
    target: Arc<T>,
    queue: String,
    recorder: Arc<Recorder>,
}

impl<T> Clone for Load<T> {
    fn clone(&self) -> Self {
        let Self { target, queue, recorder } = self;
        Self { target: target.clone(), queue: queue.clone(), recorder: recorder.clone() }
    }
}

impl<T: Target> Load<T> {
    async fn enqueue(self, mut producer: T::Producer, mut pacer: Pacer, payloads: Arc<Payloads>) {
        while !self.recorder.is_closed() {
            let enqueued = match pacer.next().await {
                Ok(due) => producer.enqueue(&with_timestamp(&payloads.next(), due)).await,
                Err(error) => Err(error),
            };
            if let Err(error) = enqueued {
                let reconnect = self.target.producer(&self.queue);
                producer = reconnected(producer, &self.recorder, &error, reconnect).await;
            }
        }
    }

    async fn dequeue(self, mut worker: T::Worker, max: usize) {
        while !self.recorder.is_closed() {
            let mut handle = |payload: &[u8]| match age(payload) {
                Some(age) => self.recorder.done(age, 1),
                None => self.recorder.failed(&RequestError::new("a payload has no timestamp")),
            };
            if let Err(error) = worker.dequeue(DEQUEUE_WAIT, &mut handle).await {
                let reconnect = self.target.worker(&self.queue, max);
                worker = reconnected(worker, &self.recorder, &error, reconnect).await;
            }
        }
        load::close(worker, &self.recorder).await;
    }
}

/// Length of the timestamp at the start of a payload.
const TIMESTAMP_DIGITS: usize = 20;
/// Time from which timestamps count. They are valid only in this process.
static EPOCH: LazyLock<Instant> = LazyLock::new(Instant::now);

/// Returns a copy of a payload in which a timestamp replaces the first characters.
fn with_timestamp(payload: &Bytes, time: Instant) -> Bytes {
    let nanos = time.saturating_duration_since(*EPOCH).as_nanos();
    let mut text = BytesMut::from(format!("{nanos:0TIMESTAMP_DIGITS$}").as_bytes());
    text.extend_from_slice(payload.get(TIMESTAMP_DIGITS..).unwrap_or_default());
    text.freeze()
}

/// Returns the time since the timestamp of a payload, or `None` if it has none.
fn age(payload: &[u8]) -> Option<Duration> {
    let digits = std::str::from_utf8(payload.get(..TIMESTAMP_DIGITS)?).ok()?;
    let time = *EPOCH + Duration::from_nanos(digits.parse().ok()?);
    Some(time.elapsed())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_age_is_measured_from_the_timestamp() {
        let time = Instant::now() + Duration::from_millis(1);
        let payload = with_timestamp(&Bytes::from(vec![b'x'; 100]), time);
        assert_eq!(payload.len(), 100);
        let older = with_timestamp(&payload, time - Duration::from_millis(1));
        let (age, older) = (age(&payload), age(&older));
        assert!(older > age, "{older:?} is not more than {age:?}");
        assert!(older < Some(Duration::from_secs(60)), "{older:?}");
    }

    #[test]
    fn payloads_without_a_timestamp_have_no_age() {
        assert_eq!(age(b"7"), None);
        assert_eq!(age(b"abcdefghijklmnopqrstuvwxyz"), None);
    }
}
