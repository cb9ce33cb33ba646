//! Collects jobs into batches. `docs/reference/jobs.md` has the rules of all libraries.
//!
//! The attempt of one job polls the call, which thus runs inside hooks like any other. If that
//! attempt is dropped, the next one continues the call. The last one drops it.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use tokio::sync::{OnceCell, watch};

use super::service::{Phase, reached};
use crate::tasks::context::{Boxed, Ending};
use crate::tasks::definition::{Batch, Function, call_alone};
use crate::tasks::errors::Decision;
use crate::tasks::{Context, TaskError, lock};
use crate::worker::catching_panic;

/// By the position of the job in its batch. A job without an ending has to run alone.
type Endings = BTreeMap<usize, Ending>;

/// The jobs of a task that wait for more of them. Each keeps its slot.
pub(super) struct Collector {
    batch: Batch,
    slots: watch::Receiver<u32>,
    phase: watch::Receiver<Phase>,
    filling: Mutex<Weak<SharedCall>>,
}

#[derive(Default)]
struct SharedCall {
    members: Mutex<Vec<Weak<Context>>>,
    is_closed: watch::Sender<bool>,
    running: tokio::sync::Mutex<Option<Boxed<Endings>>>,
    endings: OnceCell<Endings>,
}

impl Collector {
    pub(super) fn new(
        batch: Batch,
        slots: watch::Receiver<u32>,
        phase: watch::Receiver<Phase>,
    ) -> Self {
        Self { batch, slots, phase, filling: Mutex::default() }
    }

    pub(super) async fn run(
        self: Arc<Self>,
        function: Function,
        task: Context,
        limit: Duration,
    ) -> Ending {
        let task = Arc::new(task);
        let (shared, position) = self.add(&task);
        let mut is_closed = shared.is_closed.subscribe();
        tokio::select! {
            _ = is_closed.wait_for(|it| *it) => {}
            () = tokio::time::sleep(self.batch.wait.min(limit / 2)) => {}
            () = reached(self.phase.clone(), Phase::Stopping) => {}
        }
        let start = || -> Boxed<Endings> {
            let _no_additions = lock(&self.filling);
            shared.is_closed.send_replace(true);
            Box::pin(call(function.clone(), lock(&shared.members).clone()))
        };
        let poll = || async { shared.running.lock().await.get_or_insert_with(start).await };
        match shared.endings.get_or_init(poll).await.get(&position) {
            Some(ending) => ending.clone(),
            None => call_alone(function, Arc::unwrap_or_clone(task)).await,
        }
    }

    /// Returns the batch of a job, and its position.
    fn add(&self, task: &Arc<Context>) -> (Arc<SharedCall>, usize) {
        let mut filling = lock(&self.filling);
        let shared = filling.upgrade().filter(|it| !*it.is_closed.borrow()).unwrap_or_default();
        *filling = Arc::downgrade(&shared);
        let mut members = lock(&shared.members);
        members.push(Arc::downgrade(task));
        if members.len() >= self.batch.size.min(*self.slots.borrow()) as usize {
            shared.is_closed.send_replace(true);
        }
        (shared.clone(), members.len() - 1)
    }
}

/// Calls the function for the jobs whose attempts have not been dropped.
async fn call(function: Function, members: Vec<Weak<Context>>) -> Endings {
    let alive = |at: usize| Some((at, Arc::unwrap_or_clone(members[at].upgrade()?)));
    let (positions, tasks): (Vec<_>, Vec<_>) = (0..members.len()).filter_map(alive).unzip();
    let called = catching_panic(async { function(tasks).await }).await;
    let endings =
        called.unwrap_or_else(|panic| Err(TaskError::new(panic))).unwrap_or_else(|error| {
            let is_for_all = positions.len() == 1
                || matches!(error.decision, Decision::Snooze(_) | Decision::RetryAfter(_));
            if is_for_all { vec![Err(error); positions.len()] } else { Vec::new() }
        });
    positions.into_iter().zip(endings).collect()
}
