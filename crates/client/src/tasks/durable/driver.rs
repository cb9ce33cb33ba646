//! Carries out the actions of the scheduler: polls the function, and sends one request at a time.

use std::future::{pending, poll_fn};
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{self, Poll, Wake, Waker};

use futures::FutureExt;
use futures::future::{BoxFuture, OptionFuture};
use futures::task::AtomicWaker;
use tokio::sync::{oneshot, watch};
use tokio::task::coop::has_budget_remaining;
use tokio::task::{try_id, yield_now};
use tokio::time::sleep_until;

use super::pass::Pass;
use super::recorder::{Reply, Request};
use super::scheduler::Action;
use crate::tasks::context::Ending;
use crate::tasks::errors::Decision;
use crate::tasks::{Context, Run, TaskError, worker};

/// Ends the turn of a function that keeps waking itself without beginning a step.
const IDLE_POLLS_MAX: u32 = 64;

/// The waker of a function. It shows when the function is quiet.
#[derive(Debug, Default)]
pub(super) struct Alarm {
    has_rung: AtomicBool,
    driver: AtomicWaker,
}

struct Driver<'a> {
    pass: &'a Arc<Pass>,
    function: Run,
    waker: Waker,
    /// The request that is under way.
    request: Option<BoxFuture<'a, Result<Reply, TaskError>>>,
}

/// Closes a pass, also if the worker drops it.
struct Closing<'a>(&'a Pass);

/// Calls a function inside the hooks. Drops both if a step cannot go on.
pub(in crate::tasks) async fn call_with_steps(
    task: Context,
    worker: Option<watch::Receiver<worker::Phase>>,
    call: impl FnOnce(Context) -> Run,
) -> Ending {
    let declared = &task.app.declared;
    if declared.tasks.get(task.name()).is_some_and(|it| it.batch.is_some()) {
        return declared.within_hooks(&task, call(task.clone())).await;
    }
    let pass = Arc::new(Pass::new(&task, worker));
    let records = Box::pin(pass.send(Request::Read(None))).await?;
    pass.scheduler().apply(records);
    let function = call(Context { pass: Some(pass.clone()), ..task.clone() });
    let (stop, stopped) = oneshot::channel();
    let mut ending = tokio::select! {
        biased;
        ending = declared.within_hooks(&task, Box::pin(drive(pass.clone(), function, stop))) => ending,
        Ok(error) = stopped => Err(error),
    };
    if let Err(error) = &mut ending {
        Box::pin(pass.conclude(error)).await?;
    }
    ending
}

async fn drive(pass: Arc<Pass>, function: Run, stop: oneshot::Sender<TaskError>) -> Ending {
    let waker = {
        let mut scheduler = pass.scheduler();
        scheduler.poller = try_id();
        Waker::from(scheduler.alarm.clone())
    };
    let _closing = Closing(&pass);
    let mut driver = Driver { pass: &pass, function, waker, request: None };
    let ended = match driver.poll_until_quiet().await {
        Some(ending) if pass.scheduler().is_unused() => return ending,
        ended => Box::pin(driver.run(ended)).await,
    };
    match ended {
        Ok(ending) => ending,
        Err(error) => {
            let _ = stop.send(error);
            pending().await
        }
    }
}

impl Driver<'_> {
    async fn run(&mut self, mut ended: Option<Ending>) -> Result<Ending, TaskError> {
        let (pass, mut has_waited) = (self.pass, false);
        loop {
            if let Some(ending) = ended {
                return self.finish().await.map(|()| ending);
            }
            let has_new_budget = std::mem::take(&mut has_waited);
            // The driver is awake, so the steps that the scheduler wakes need not wake it.
            drop(pass.scheduler().alarm.driver.take());
            let action = pass.scheduler().next(pass)?;
            match action {
                Action::Turn => {
                    // Each turn needs a new budget of the runtime, to go alike in all passes.
                    if !has_new_budget {
                        yield_now().await;
                    }
                    ended = self.turn().await;
                }
                Action::Send(request) => {
                    pass.scheduler().is_sending = true;
                    self.request = Some(Box::pin(pass.send(request)));
                }
                Action::Idle(until) => tokio::select! {
                    biased;
                    Some(reply) = OptionFuture::from(self.request.as_mut()) => {
                        self.request = None;
                        has_waited = pass.app.records.is_none() && matches!(reply, Ok(Reply::Appended(_)));
                        pass.scheduler().apply(reply?);
                    }
                    () = rung(pass) => ended = self.poll_until_quiet().await,
                    Some(()) = OptionFuture::from(until.map(sleep_until)) => {}
                },
            }
        }
    }

    async fn turn(&mut self) -> Option<Ending> {
        self.pass.scheduler().postponed = Some(Vec::new());
        let ended = self.poll_until_quiet().await;
        let mut scheduler = self.pass.scheduler();
        let postponed = scheduler.postponed.take().unwrap_or_default();
        postponed
            .iter()
            .filter_map(|it| scheduler.open.get(it))
            .for_each(|it| it.waker.wake_by_ref());
        ended
    }

    async fn poll_until_quiet(&mut self) -> Option<Ending> {
        let (mut idle_polls, mut begun) = (0, 0);
        let ended = loop {
            self.pass.scheduler().alarm.has_rung.store(false, Ordering::SeqCst);
            let polled = self.pass.poll_function(&mut self.function, &self.waker);
            if let Poll::Ready(ending) = polled {
                break Some(ending);
            }
            let (has_rung, is_turn) = {
                let scheduler = self.pass.scheduler();
                if scheduler.is_closed {
                    break None;
                }
                idle_polls = if scheduler.begun.len() > begun { 0 } else { idle_polls + 1 };
                begun = scheduler.begun.len();
                (scheduler.alarm.has_rung(), scheduler.postponed.is_some() || begun > 0)
            };
            if has_budget_remaining() && !has_rung {
                if begun > 1 && self.pass.scheduler().check_shuffle() {
                    idle_polls = 0;
                    continue;
                }
                break None;
            }
            if !is_turn || idle_polls > IDLE_POLLS_MAX {
                yield_now().await;
                break None;
            }
            if !has_budget_remaining() {
                self.renew_budget().await;
            }
        };
        self.pass.scheduler().end_turn();
        ended
    }

    /// Waits until the runtime has woken the futures that it has interrupted. It does so in any
    /// order, so their steps are loose.
    async fn renew_budget(&mut self) {
        self.pass.scheduler().turn.advance();
        self.pass.scheduler().alarm.has_rung.store(false, Ordering::SeqCst);
        let _ = pin!(yield_now()).poll(&mut task::Context::from_waker(&self.waker));
        yield_now().await;
        rung(self.pass).await;
    }

    /// Stores the results of the runs that have completed before the end of the function.
    async fn finish(&mut self) -> Result<(), TaskError> {
        self.pass.scheduler().halt.take().map_or(Ok(()), Err)?;
        if let Some(request) = self.request.take() {
            let reply = request.await?;
            self.pass.scheduler().apply(reply);
        }
        self.pass.append_all().await?;
        if self.pass.scheduler().skipped.is_empty() { Ok(()) } else { Err(TaskError::release()) }
    }
}

impl Pass {
    async fn conclude(&self, error: &mut TaskError) -> Result<(), TaskError> {
        if self.scheduler().store_skipped() {
            *error = TaskError::release();
        }
        self.prepare_start_over(error);
        match error.decision {
            Decision::Wait(..) => self.scheduler().note_output(),
            Decision::Snooze(_)
            | Decision::Decline
            | Decision::Unavailable
            | Decision::StartOver => return Ok(()),
            Decision::Retry | Decision::RetryAfter(_) | Decision::Dead | Decision::Final { .. } => {
                let mut scheduler = self.scheduler();
                let name = scheduler.failures.name_of(error).map(|it| format!("the step {it:?}"));
                // A test gets the error as the function has returned it.
                if let Some(name) =
                    name.filter(|it| self.app.records.is_none() && !error.text.contains(it))
                {
                    error.text = format!("{}\nin {name}", error.text);
                }
                scheduler.conclude(error, self.is_last_attempt);
                error.failure = None;
            }
        }
        self.append_all().await
    }

    async fn append_all(&self) -> Result<(), TaskError> {
        loop {
            let Some(request) = self.scheduler().append() else { return Ok(()) };
            let reply = self.send(request).boxed().await?;
            self.scheduler().apply(reply);
        }
    }
}

async fn rung(pass: &Pass) {
    poll_fn(|context| {
        let alarm = &pass.scheduler().alarm;
        alarm.driver.register(context.waker());
        if alarm.has_rung() { Poll::Ready(()) } else { Poll::Pending }
    })
    .await;
}

impl Alarm {
    pub(super) fn has_rung(&self) -> bool {
        self.has_rung.load(Ordering::SeqCst)
    }

    pub(super) fn is_behind(&self, waker: &Waker) -> bool {
        std::ptr::addr_eq(waker.data(), self)
    }
}

impl Wake for Alarm {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        self.has_rung.store(true, Ordering::SeqCst);
        self.driver.wake();
    }
}

impl Drop for Closing<'_> {
    fn drop(&mut self) {
        let mut scheduler = self.0.scheduler();
        scheduler.blocking.watchdog.iter().for_each(|it| it.abort());
        scheduler.is_closed = true;
        scheduler.wake_all();
    }
}
