//! Serves a function that blocks on a step, as with `block_on` inside `block_in_place`.
//!
//! The driver is then stuck in its poll, so a spawned substitute runs the scheduler. It first wakes
//! the step: only a nested executor polls a step again and again within one poll of the function.
//! The steps of spawned tasks have no turns, so it serves those during any long poll.

use std::collections::BTreeSet;
use std::future::poll_fn;
use std::mem::take;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::pin::pin;
use std::sync::Arc;
use std::task::{self, Poll, Waker};
use std::time::Duration;

use tokio::runtime::Handle;
use tokio::task::{JoinHandle, try_id, yield_now};
use tokio::time::timeout;

use super::driver::Alarm;
use super::pass::Pass;
use super::scheduler::{Action, Scheduler};
use super::step::Polling;
use crate::tasks::context::Ending;
use crate::tasks::{Run, lock};

/// Time between the checks of the substitute.
const INTERVAL: Duration = Duration::from_millis(2);
/// Number of checks after which a poll is long.
const CHECKS_MIN: u64 = 50;
/// Number of polls of one step that show a nested executor.
const POLLS_MIN: u32 = 256;

/// The state of one poll of the function. The numbers are tickets.
#[derive(Debug, Default)]
pub(super) struct Blocking {
    is_in_poll: bool,
    substitute: Option<JoinHandle<()>>,
    /// The last step that a nested executor may have polled.
    suspect: Option<u64>,
    /// The step that keeps waking itself, and the number of its polls.
    tested: Option<(u64, u32)>,
    /// The steps on which the function blocks.
    pub(super) steps: BTreeSet<u64>,
}

impl Blocking {
    fn watch(&mut self, pass: &Arc<Pass>) {
        if let Some(runtime) = &pass.runtime {
            self.substitute.get_or_insert_with(|| runtime.spawn(substitute(pass.clone())));
        }
    }
}

impl Scheduler {
    pub(super) fn is_blocked(&self) -> bool {
        !self.blocking.steps.is_empty()
    }

    pub(super) fn detect_blocking(&mut self, pass: &Arc<Pass>, ticket: u64, waker: &Waker) {
        let blocking = &mut self.blocking;
        // A thread outside the runtime counts as nested, because the function may be joining it.
        let is_other_task = try_id().is_some_and(|it| Some(it) != self.poller);
        if self.alarm.is_behind(waker) || !blocking.is_in_poll {
            return;
        }
        if !blocking.steps.is_empty() {
            blocking.steps.insert(ticket);
        } else if is_other_task {
            blocking.watch(pass);
        } else if let Some((_, polls)) = blocking.tested.as_mut().filter(|it| it.0 == ticket) {
            *polls += 1;
            waker.wake_by_ref();
            if *polls == POLLS_MIN {
                blocking.tested = None;
                blocking.steps.insert(ticket);
                self.end_turn();
                self.wake_all();
            }
        } else if pass.runtime.as_ref().is_some_and(may_block) {
            blocking.suspect = Some(ticket);
            blocking.watch(pass);
        }
    }

    fn adopt_spawned_steps(&mut self) {
        if self.is_blocked() || self.blocking.substitute.as_ref().map(JoinHandle::id) != try_id() {
            return;
        }
        let spawned = self.open.iter().filter(|it| it.1.polling == Polling::Spawned);
        self.blocking.steps.extend(spawned.map(|it| *it.0).filter(|it| !self.dropped.contains(it)));
        if self.is_blocked() {
            self.end_turn();
            self.wake_all();
        }
    }

    /// Wakes the suspect if it is still that of the last check.
    fn test_suspect(&mut self, last: &mut Option<u64>) {
        let Blocking { suspect, tested, steps, .. } = &mut self.blocking;
        if std::mem::replace(last, *suspect) == *suspect
            && steps.is_empty()
            && let Some(ticket) = suspect.take()
            && let Some(step) = self.open.get(&ticket)
        {
            *tested = Some((ticket, 0));
            step.waker.wake_by_ref();
        }
    }
}

impl Pass {
    /// Polls the function, and takes the scheduler back from a substitute.
    pub(super) fn poll_function(
        self: &Arc<Self>,
        function: &mut Run,
        waker: &Waker,
    ) -> Poll<Ending> {
        let mut scheduler = self.scheduler();
        scheduler.blocking.is_in_poll = true;
        if scheduler.spawned.is_some() {
            scheduler.blocking.watch(self);
        }
        drop(scheduler);
        let poll = || function.as_mut().poll(&mut task::Context::from_waker(waker));
        let polled = catch_unwind(AssertUnwindSafe(poll));
        let request = lock(&self.request);
        let mut scheduler = self.scheduler();
        if let Some(substitute) = take(&mut scheduler.blocking).substitute {
            substitute.abort();
        }
        if scheduler.is_closed {
            return Poll::Pending;
        }
        drop((scheduler, request));
        polled.unwrap_or_else(|panic| resume_unwind(panic))
    }

    /// Carries out the actions of the scheduler while the function blocks.
    fn serve(self: &Arc<Self>, context: &mut task::Context<'_>) {
        // The driver cannot resume while this is locked.
        let mut request = lock(&self.request);
        let error = loop {
            let mut scheduler = self.scheduler();
            if scheduler.blocking.substitute.as_ref().map(JoinHandle::id) != try_id() {
                return;
            }
            scheduler.alarm.register(context.waker());
            if !scheduler.is_blocked() || scheduler.is_closed {
                return;
            }
            match scheduler.next(self) {
                Ok(Action::Turn) => scheduler.end_turn(),
                Ok(Action::Send(next)) => {
                    scheduler.is_sending = true;
                    request.start(self.clone(), next);
                }
                Ok(Action::Idle(_)) => {
                    drop(scheduler);
                    match request.poll(context) {
                        Poll::Ready(Ok(reply)) => self.scheduler().apply(reply),
                        Poll::Ready(Err(error)) => break error,
                        Poll::Pending => return,
                    }
                }
                Err(error) => break error,
            }
        };
        // The steps unwind the function, since the driver cannot drop it.
        let mut scheduler = self.scheduler();
        (scheduler.halt, scheduler.is_closed) = (Some(error), true);
        scheduler.wake_all();
    }
}

async fn substitute(pass: Arc<Pass>) {
    let mut suspect = None;
    for checks in 0.. {
        pass.scheduler().test_suspect(&mut suspect);
        if checks >= CHECKS_MIN {
            pass.scheduler().adopt_spawned_steps();
        }
        let serving = poll_fn(|context| {
            pass.serve(context);
            Poll::<()>::Pending
        });
        let _ = timeout(INTERVAL, serving).await;
    }
}

/// Returns false on a thread that schedules the tasks of the runtime. Only that defers a wake.
fn may_block(runtime: &Handle) -> bool {
    let alarm = Arc::new(Alarm::default());
    let _ = pin!(yield_now()).poll(&mut task::Context::from_waker(&alarm.clone().into()));
    alarm.has_rung() || Handle::try_current().is_ok_and(|it| it.id() != runtime.id())
}
