//! A busy system may respond without tasks although its queue has some. That is not the end of the
//! queue.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use bytes::Bytes;
use ferry_bench::{Bench, Outcome, Plan, Producer, RequestError, Scenario, Target};
use ferry_bench::{TaskSource, Worker};
use tokio::task::yield_now;

/// A queue in memory, and a client of it. Only every fourth dequeue returns a task.
#[derive(Clone, Default)]
struct Pausing {
    tasks: Arc<Mutex<VecDeque<Bytes>>>,
    dequeues: usize,
    loses_a_task: bool,
}

impl Target for Pausing {
    type Producer = Self;
    type Worker = Self;

    fn name(&self) -> &'static str {
        "pausing"
    }

    async fn create_queue(&self, _: &str) -> Result<(), RequestError> {
        Ok(())
    }

    async fn delete_queue(&self, _: &str) -> Result<(), RequestError> {
        Ok(())
    }

    async fn producer(&self, _: &str) -> Result<Self, RequestError> {
        Ok(self.clone())
    }

    async fn worker(&self, _: &str, _: usize) -> Result<Self, RequestError> {
        Ok(self.clone())
    }

    async fn processes(&self) -> Vec<u32> {
        Vec::new()
    }

    async fn kill_leader(&self, _: &str) -> Result<(), RequestError> {
        Ok(())
    }

    async fn restart_killed(&self, _: &str) -> Result<(), RequestError> {
        if self.loses_a_task {
            self.tasks.lock().expect("no panic").pop_front();
        }
        Ok(())
    }
}

impl Producer for Pausing {
    async fn enqueue(&mut self, payload: &Bytes) -> Result<(), RequestError> {
        // Slower than yielding, which would leave millions of tasks to count.
        tokio::task::spawn_blocking(|| ()).await.expect("no panic");
        self.tasks.lock().expect("no panic").push_back(payload.clone());
        Ok(())
    }

    async fn enqueue_with_key(&mut self, _: &str, payload: &Bytes) -> Result<(), RequestError> {
        self.enqueue(payload).await
    }

    async fn enqueue_all(&mut self, source: &TaskSource) -> Result<(), RequestError> {
        while source.take(1) == 1 {
            self.enqueue(&source.payload()).await?;
            source.confirmed(Instant::now(), 1);
        }
        Ok(())
    }
}

impl Worker for Pausing {
    async fn dequeue(
        &mut self,
        _: Duration,
        handle: &mut (dyn FnMut(&[u8]) + Send),
    ) -> Result<usize, RequestError> {
        yield_now().await;
        self.dequeues += 1;
        if !self.dequeues.is_multiple_of(4) {
            return Ok(0);
        }
        let task = self.tasks.lock().expect("no panic").pop_front();
        Ok(task.inspect(|payload| handle(payload)).into_iter().count())
    }

    async fn close(self) -> Result<(), RequestError> {
        Ok(())
    }
}

async fn run(system: &Pausing, scenario: Scenario) -> Outcome {
    let (concurrency, warmup, tasks) = (1, Duration::ZERO, Some(100));
    let plan = Plan { concurrency, warmup, tasks, rounds: 1, payload_bytes: 16, ..Plan::default() };
    Bench::new(Arc::new(system.clone())).run(scenario, &plan, &|_| {}).await.expect("it runs")
}

#[tokio::test]
async fn a_drain_goes_on_after_an_empty_response() {
    let system = Pausing::default();
    run(&system, Scenario::Drain).await;
    let left = system.tasks.lock().expect("no panic").len();
    assert!(left <= 1, "{left} tasks are left");
}

#[tokio::test]
async fn a_failover_counts_lost_tasks_but_not_late_ones() {
    let system = Pausing { loses_a_task: true, ..Pausing::default() };
    let Outcome::Failover(failover) = run(&system, Scenario::Failover).await else { panic!() };
    assert_eq!(failover.rounds[0].missing, 1);
}
