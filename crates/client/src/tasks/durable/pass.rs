//! One pass through a function. It decides when steps may begin, and how the function ends.

use std::collections::{BTreeMap, BTreeSet};
use std::future::pending;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock};
use std::time::{Duration, Instant};

use ferry_api::{NewRecord, RecordKind, Wake};
use tokio::sync::{Notify, OnceCell};
use tokio::task::yield_now;

use super::history::{History, Identity};
use super::recorder::unrecordable;
use crate::tasks::context::Ending;
use crate::tasks::errors::Decision;
use crate::tasks::{App, Context, Run, TaskError, lock};
use crate::worker::RunningTask;

const DROPPED: &str = "the function has dropped it: put a timeout inside the run";

tokio::task_local! {
    pub(super) static INSIDE_RUN: ();
}

/// A wait for a time on the clock of the pass, or for a total of signals or outcomes.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Pause {
    pub(super) due_at: Option<Duration>,
    pub(super) signals: Option<u32>,
    pub(super) outcomes: Option<u32>,
}

/// The reasons why a step does not return.
pub(super) enum Stop {
    Pause(Pause),
    /// Ends the pass with an error that its function cannot catch.
    Halt(TaskError),
}

impl From<TaskError> for Stop {
    fn from(error: TaskError) -> Self {
        Self::Halt(error)
    }
}

#[derive(Debug)]
pub(in crate::tasks) struct Pass {
    pub(super) app: App,
    pub(super) task: RunningTask,
    history: OnceCell<Box<History>>,
    origin: OnceLock<Instant>,
    state: Mutex<State>,
    changed: Notify,
    /// The number of failed runs that are recorded.
    final_failures: tokio::sync::Mutex<usize>,
}

#[derive(Debug, Default)]
pub(super) struct State {
    /// Each has its record, and the flag that tells its error that it is final.
    pub(super) failed_runs: Vec<(NewRecord, Arc<AtomicBool>)>,
    pub(super) failed_calls: Vec<Identity>,
    /// The number of failed calls that a step has followed.
    final_calls: usize,
    /// The number of steps so far.
    begun: usize,
    uses: BTreeMap<(RecordKind, String), u32>,
    /// The steps that run or wait.
    open: BTreeSet<(RecordKind, String)>,
    /// True if a step has ended, and others have been open ever since.
    is_racing: bool,
    /// The steps that began then. Another pass may reach them in another order.
    racy: BTreeSet<(RecordKind, String)>,
    /// By the number of the step.
    pauses: BTreeMap<usize, Pause>,
    halt: Option<TaskError>,
    is_closed: bool,
}

/// Runs code when a future ends or is dropped.
struct OnDrop<F: FnMut()>(F);

impl<F: FnMut()> Drop for OnDrop<F> {
    fn drop(&mut self) {
        (self.0)();
    }
}

/// Calls a function inside the hooks. Drops both if a step cannot go on.
pub(in crate::tasks) async fn call_with_steps(
    task: Context,
    call: impl FnOnce(Context) -> Run,
) -> Ending {
    let pass = Arc::new(Pass {
        app: task.app.clone(),
        task: task.task.clone(),
        history: OnceCell::new(),
        origin: OnceLock::new(),
        state: Mutex::default(),
        changed: Notify::new(),
        final_failures: tokio::sync::Mutex::default(),
    });
    let declared = &task.app.declared;
    let is_batch = declared.tasks.get(task.name()).is_some_and(|it| it.batch.is_some());
    let own = Context { pass: (!is_batch).then(|| pass.clone()), ..task.clone() };
    let closing = OnDrop(|| pass.state().is_closed = true);
    let ending = tokio::select! {
        biased;
        ending = declared.within_hooks(&task, call(own)) => ending,
        stop = pass.stopped() => Err(stop),
    };
    drop(closing);
    pass.state().halt.take().map_or(Ok(()), Err)?;
    if let Err(TaskError { decision: Decision::Restart { call }, .. }) = ending {
        Box::pin(pass.restart(call)).await?;
    }
    ending
}

impl Pass {
    pub(super) fn state(&self) -> MutexGuard<'_, State> {
        lock(&self.state)
    }

    /// Returns the time since its first use. In a capture, a pass takes no time.
    pub(super) fn clock(&self) -> Duration {
        match self.app.records {
            Some(_) => Duration::ZERO,
            None => self.origin.get_or_init(Instant::now).elapsed(),
        }
    }

    /// Numbers a step and performs it. Stays pending if it has to wait, or the pass is ending.
    pub(super) async fn perform<'a, T, F: Future<Output = Result<T, Stop>>>(
        &'a self,
        method: RecordKind,
        name: &str,
        work: impl FnOnce(Identity, &'a History) -> F,
    ) -> T {
        let key = (method, name.to_owned());
        let (id, number, failures) = {
            let mut state = self.state();
            (state.begun, state.final_calls) = (state.begun + 1, state.failed_calls.len());
            if !state.open.insert(key.clone()) || state.racy.contains(&key) {
                state.halt.get_or_insert(TaskError::non_retryable(format!(
                    "concurrent steps repeat the name {name:?}: give each its own name, \
                     with its branch or its loop's index"
                )));
                self.changed.notify_one();
            }
            if state.is_racing {
                state.racy.insert(key.clone());
            }
            let uses = state.uses.entry(key.clone()).or_default();
            *uses += 1;
            let id = Identity { name: name.into(), occurrence: *uses - 1 };
            (id, state.begun, state.failed_runs.len())
        };
        let has_ended = AtomicBool::new(false);
        let _open = OnDrop(|| {
            let mut state = self.state();
            if method == RecordKind::Result && !has_ended.load(Ordering::Relaxed) {
                // If the function goes on, a later pass must not run it and take another branch.
                state.failed_runs.push((id.failure(DROPPED), Arc::default()));
            }
            state.open.remove(&key);
            state.is_racing = !state.open.is_empty();
            state.pauses.remove(&number);
            self.changed.notify_one();
        });
        let performed = Box::pin(async {
            let history = self.admit(&id, failures).await?;
            work(id.clone(), history).await
        });
        let ended = performed.await;
        has_ended.store(true, Ordering::Relaxed);
        match ended {
            Ok(value) => return value,
            Err(Stop::Pause(pause)) => _ = self.state().pauses.insert(number, pause),
            Err(Stop::Halt(error)) => _ = self.state().halt.get_or_insert(error),
        }
        self.changed.notify_one();
        pending().await
    }

    /// Makes the failures before a step final, so that each pass takes the same branch.
    async fn admit(&self, id: &Identity, failures: usize) -> Result<&History, TaskError> {
        if INSIDE_RUN.try_with(|()| ()).is_ok() {
            return Err(unrecordable(format!("{:?} begins inside a run", id.name)));
        }
        id.record(RecordKind::Result, None).check().map_err(unrecordable)?;
        // All steps of a join must begin before one fails, or they would make its failure final.
        yield_now().await;
        let history = self.history.get_or_try_init(|| self.read()).await?;
        let mut stored = self.final_failures.lock().await;
        while !self.is_ending() {
            if *stored >= failures {
                return Ok(history);
            }
            let (record, is_final) = self.state().failed_runs[*stored].clone();
            let run = Identity { name: record.name.clone(), occurrence: record.occurrence };
            // A run can be dropped before it has found its record.
            if history.find(RecordKind::Result, &run).is_none() {
                self.append(record).await?;
            }
            is_final.store(true, Ordering::Relaxed);
            *stored += 1;
        }
        pending().await
    }

    fn is_ending(&self) -> bool {
        let state = self.state();
        state.is_closed || state.halt.is_some()
    }

    /// Returns once a step has halted, or all open steps wait.
    async fn stopped(&self) -> TaskError {
        loop {
            self.changed.notified().await;
            // Other branches of the function may begin their next steps, or end it.
            yield_now().await;
            let state = self.state();
            if let Some(error) = &state.halt {
                return error.clone();
            }
            if !state.open.is_empty() && state.open.len() == state.pauses.len() {
                let pauses = || state.pauses.values();
                let delay = pauses().filter_map(|it| it.due_at).min();
                let signals = pauses().filter_map(|it| it.signals).min();
                let wake = Wake::new(signals, pauses().filter_map(|it| it.outcomes).min());
                let decision =
                    Decision::Wait(delay.map(|it| it.saturating_sub(self.clock())), wake);
                return TaskError { text: String::new(), decision };
            }
        }
    }

    /// Lets a retry start the failed children again, unless the function went on after their failure.
    async fn restart(&self, call: usize) -> Result<(), TaskError> {
        let calls = std::mem::take(&mut self.state().failed_calls);
        let is_final = call < self.state().final_calls;
        if let Some(id) = calls.get(call).filter(|_| !is_final) {
            self.append(id.record(RecordKind::Restart, None)).await?;
        }
        Ok(())
    }
}
