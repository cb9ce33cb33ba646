//! Collects jobs into batches. `docs/guides/jobs.md` has the rules of all libraries.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::sync::{oneshot, watch};
use tokio::task::JoinSet;
use tracing::Instrument;

use super::service::{Phase, reached};
use crate::tasks::context::Ending;
use crate::tasks::definition::{Batch, Function};
use crate::tasks::errors::Decision;
use crate::tasks::{Context, TaskError, lock};

/// A job, and the way to its attempt. That is closed once the attempt was dropped.
type Member = (Context, oneshot::Sender<Ending>);

/// The jobs of a task that wait for more of them. Each keeps its slot.
pub(super) struct Collector {
    function: Function,
    batch: Batch,
    slots: watch::Receiver<u32>,
    phase: watch::Receiver<Phase>,
    /// The number of the batch that is filling, and its jobs.
    filling: Mutex<(u64, Vec<Member>)>,
}

impl Collector {
    pub(super) fn new(
        function: Function,
        batch: Batch,
        slots: watch::Receiver<u32>,
        phase: watch::Receiver<Phase>,
    ) -> Self {
        Self { function, batch, slots, phase, filling: Mutex::default() }
    }

    pub(super) async fn run(self: Arc<Self>, task: Context, limit: Duration) -> Ending {
        let (sender, mut ending) = oneshot::channel();
        let number = self.add((task, sender));
        let due = tokio::time::timeout(
            self.batch.wait.min(limit / 2),
            reached(self.phase.clone(), Phase::Stopping),
        );
        let ending = tokio::select! {
            ending = &mut ending => ending,
            _ = due => {
                self.close(&mut lock(&self.filling), number);
                ending.await
            }
        };
        ending.map_err(TaskError::new)?
    }

    /// Returns the number of the job's batch.
    fn add(&self, member: Member) -> u64 {
        let mut filling = lock(&self.filling);
        let number = filling.0;
        filling.1.push(member);
        if filling.1.len() >= self.batch.size.min(*self.slots.borrow()) as usize {
            self.close(&mut filling, number);
        }
        number
    }

    /// Starts a batch, unless it has started.
    fn close(&self, filling: &mut (u64, Vec<Member>), number: u64) {
        if filling.0 == number {
            let (_, members) = std::mem::replace(filling, (number + 1, Vec::new()));
            start(self.function.clone(), members);
        }
    }
}

fn start(function: Function, members: Vec<Member>) {
    tokio::spawn(settle(function, members).in_current_span());
}

async fn settle(function: Function, mut members: Vec<Member>) {
    members.retain(|(_, attempt)| !attempt.is_closed());
    let endings = match call(function.clone(), &mut members).await {
        Ok(endings) => endings,
        Err(error)
            if members.len() == 1
                || matches!(error.decision, Decision::Snooze(_) | Decision::RetryAfter(_)) =>
        {
            vec![Err(error); members.len()]
        }
        // They run side by side, so that a slow one does not use up the time of the others.
        Err(_) => return members.into_iter().for_each(|it| start(function.clone(), vec![it])),
    };
    members.into_iter().zip(endings).for_each(|((_, attempt), ending)| drop(attempt.send(ending)));
}

/// Calls the function. Drops its future once no attempt waits for it.
async fn call(function: Function, members: &mut [Member]) -> Result<Vec<Ending>, TaskError> {
    let tasks: Vec<_> = members.iter().map(|(task, _)| task.clone()).collect();
    let mut running = JoinSet::new();
    if !tasks.is_empty() {
        running.spawn(async move { function(tasks).await }.in_current_span());
    }
    let abandoned = async {
        for (_, attempt) in members {
            attempt.closed().await;
        }
    };
    tokio::select! {
        Some(ended) = running.join_next() => ended.map_err(TaskError::new)?,
        () = abandoned => Ok(Vec::new()),
    }
}
