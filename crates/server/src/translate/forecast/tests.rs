//! Compares forecasts with the waiting times of a simulated load on a real state machine.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use bytes::Bytes;
use ferry_core::command::{
    Ack, Action, Command, Dequeue, Enqueue, NewTask, Settlement, TableLimits,
};
use ferry_core::{Entry, Machine, Proposal, Reply};

use ferry_types::LogIndex;

use super::*;

const WORKERS: u32 = 4;
const SERVICE_MS: f64 = 100.0;
const BEGIN_MS: u64 = 1_700_000_000_000;

/// A queue with Poisson arrivals and workers with exponential service times.
struct Load {
    machine: Machine,
    index: u64,
    now_ms: f64,
    random: fastrand::Rng,
    idle: Vec<u32>,
    /// Time of completion, worker, task and fencing token. The earliest completion is first.
    busy: BinaryHeap<Reverse<(u64, u32, u64, u64)>>,
}

impl Load {
    fn new() -> Self {
        let seed = std::env::var("FERRY_SEED").map_or(0, |it| it.parse().expect("it is a number"));
        println!("seed {seed}");
        Self {
            machine: Machine::default(),
            index: 0,
            now_ms: BEGIN_MS as f64,
            random: fastrand::Rng::with_seed(seed),
            idle: (0..WORKERS).collect(),
            busy: BinaryHeap::new(),
        }
    }

    /// Returns an exponentially distributed time.
    fn random_time(&mut self, mean: f64) -> f64 {
        -mean * (1.0 - self.random.f64()).ln()
    }

    fn apply(&mut self, at_ms: u64, command: Command) -> Option<Reply> {
        self.index += 1;
        let limits = TableLimits {
            idempotency_keys_max: 1,
            finished_tasks_max: 1,
            events_max: 1,
            table_bytes_max: 0,
            memory_retention_ms: None,
        };
        let proposals = vec![Proposal::from(command)];
        let entry = Entry { at_ms, limits, proposals, node: 1, ..Entry::default() };
        let applied = self.machine.apply(LogIndex::new(self.index), entry);
        applied.outcomes.into_iter().next().and_then(|outcome| outcome.result.ok())
    }

    /// Settles the worker's task, if any, and leases the next one.
    fn dequeue(&mut self, at_ms: u64, worker: u32, settle: Vec<Settlement>) {
        let (queues, name) = (vec!["mail".to_owned()], Some(format!("worker-{worker}")));
        let dequeue = Dequeue { queues, max: 1, worker: name, settle, ..Dequeue::default() };
        let reply = self.apply(at_ms, Command::Dequeue(dequeue));
        let Some(Reply::Dequeued(dequeued)) = reply else { panic!("{reply:?}") };
        match dequeued.leases.first() {
            Some(lease) => {
                let done_ms = at_ms as f64 + self.random_time(SERVICE_MS);
                self.busy.push(Reverse((done_ms as u64, worker, lease.task, lease.token)));
            }
            None => self.idle.push(worker),
        }
    }

    /// Simulates the load for `millis`.
    fn run(&mut self, utilisation: f64, millis: u64) {
        let gap = SERVICE_MS / f64::from(WORKERS) / utilisation;
        let end = self.now_ms + millis as f64;
        while self.now_ms < end {
            self.now_ms += self.random_time(gap);
            let now = self.now_ms as u64;
            while let Some(Reverse((at, worker, task, token))) = self.busy.peek().copied() {
                if at > now {
                    break;
                }
                self.busy.pop();
                let action = Some(Action::Ack(Ack { result: Bytes::new(), ..Ack::default() }));
                self.dequeue(at, worker, vec![Settlement { task, token, action, report: None }]);
            }
            let tasks = vec![NewTask { payload: Bytes::from_static(b"1"), ..NewTask::default() }];
            let enqueue =
                Enqueue { queue: "mail".into(), tasks, create_queue: true, if_annotation: None };
            self.apply(now, Command::Enqueue(enqueue));
            if let Some(worker) = self.idle.pop() {
                self.dequeue(now, worker, Vec::new());
            }
        }
    }

    /// Returns the forecast, and the mean waiting time observed in its window.
    fn forecast(&self) -> (api::ForecastDocument, f64) {
        let now = self.machine.now();
        let view = self.machine.queue("mail").expect("the queue exists");
        let traffic = self.machine.traffic("mail", now).expect("the queue exists");
        let oldest = traffic.buckets.len().saturating_sub(TrafficView::WINDOW as usize);
        let waits = traffic.buckets[oldest..].iter().map(|bucket| bucket.waits);
        let (sum, count) = waits.fold((0, 0), |(sum, count), at| (sum + at.sum, count + at.count));
        let query = api::ForecastQuery::default();
        (forecast_document(view, &traffic, now, query), sum as f64 / count as f64)
    }
}

/// Compares the means over several windows. Single windows vary by more than 15 percent.
fn assert_accurate(utilisation: f64, windows: u32) {
    let mut load = Load::new();
    let window = TrafficView::BUCKET.as_millis() as u64 * TrafficView::WINDOW;
    load.run(utilisation, 2 * window);
    let (mut forecasts, mut observed) = (0.0, 0.0);
    for _ in 0..windows {
        load.run(utilisation, window);
        let (forecast, wait) = load.forecast();
        assert_eq!(forecast.workers, WORKERS);
        assert!(forecast.past_error.is_some(), "{forecast:?}");
        let measured = forecast.utilisation.expect("tasks were completed");
        assert!((measured - utilisation).abs() < 0.1 * utilisation, "{forecast:?}");
        forecasts += forecast.expected_wait_ms.expect("the load is below capacity") as f64;
        observed += wait;
    }
    let error = (forecasts - observed).abs() / observed;
    println!("at {utilisation}: forecast {forecasts}, observed {observed}, error {error:.3}");
    assert!(error < 0.15, "at {utilisation}: forecast {forecasts}, observed {observed}");
}

#[test]
fn forecasts_at_half_load_are_accurate() {
    assert_accurate(0.5, 6);
}

#[test]
fn forecasts_at_high_load_are_accurate() {
    assert_accurate(0.7, 6);
    assert_accurate(0.8, 6);
}

#[test]
fn forecasts_near_saturation_are_accurate() {
    assert_accurate(0.9, 16);
}

#[test]
fn an_overloaded_queue_has_no_expected_wait() {
    let mut load = Load::new();
    load.run(1.5, 300_000);
    let (forecast, _) = load.forecast();
    assert_eq!((forecast.expected_wait_ms, forecast.time_to_empty_ms), (None, None));
    assert_eq!(forecast.probability_over_slo, Some(1.0));
    // Six workers match the load, but the backlog must be processed within 30 seconds, too.
    assert!(forecast.workers_needed > Some(6), "{forecast:?}");
}
