//! Keeps the tasks that a worker has fetched ahead, and decides how many more it fetches.
//!
//! `docs/reference/jobs.md` has the rules, which all libraries share.

use std::collections::{BTreeSet, VecDeque};
use std::time::Duration;

use ferry_api::{Action, ExtendRequest, Settlement, TaskDocument};
use ferry_types::limits::WORKER_SLOTS_MAX;
use ferry_types::{LeaseId, QueueName, WorkerName};
use tokio::time::Instant;

use super::Worker;
use super::running_task::{later_time_limit, lease_duration};
use crate::{Client, Error};

/// Longest wait for a slot. A quarter of the lease applies if that is shorter.
const WAIT_MAX: Duration = Duration::from_secs(1);
/// Interval for asking the cluster about tasks that have waited this long.
const CHECK_INTERVAL: Duration = Duration::from_millis(200);
/// Time without fetching ahead, after a task that should not wait.
const EXCLUSION_TIME: Duration = Duration::from_secs(30);
/// Time to live that a task needs for waiting. It covers a slow response, too.
const TTL_LEFT_MIN: Duration = Duration::from_secs(5);
/// Period in which the tasks that start and end are counted.
const RATE_PERIOD: Duration = Duration::from_millis(500);
/// Longest delay of a dequeue while more than half of the reserve is left.
const REFILL_TIME: Duration = Duration::from_millis(20);

#[derive(Default)]
pub(super) struct Prefetch {
    waiting: VecDeque<Waiting>,
    /// The releases that the cluster has not confirmed. A dequeue would overtake their tasks.
    pub(super) returning: BTreeSet<LeaseId>,
    /// The finished tasks that occupy a slot until they are settled.
    pub(super) keeping_slots: BTreeSet<LeaseId>,
    /// True if the last dequeue has leased all that it asked for.
    pub(super) is_busy: bool,
    pub(super) is_checking: bool,
    excluded_at: Option<Instant>,
    /// The starts of the tasks that ended last. `None` until a task has waited too long.
    recent: Option<VecDeque<Instant>>,
    checked_at: Option<Instant>,
    refill_at: Option<Instant>,
}

struct Waiting {
    lease: LeaseId,
    task: TaskDocument,
    since: Instant,
    deadline: Instant,
}

impl Prefetch {
    pub(super) fn len(&self) -> usize {
        self.waiting.len()
    }

    /// Returns the number of tasks that may wait at the moment.
    pub(super) fn size(&self, worker: &Worker) -> usize {
        let max = if self.is_busy { worker.extra_slots() } else { 0 };
        let is_excluded = self.excluded_at.is_some_and(|at| at.elapsed() < EXCLUSION_TIME);
        let has_fatal_losses =
            || worker.survey().borrow().max_lost_leases.values().any(|it| *it == 1);
        if max == 0 || is_excluded || has_fatal_losses() {
            return 0;
        }
        let now = Instant::now();
        self.recent.as_ref().map_or(max, |recent| {
            recent.iter().take(max).filter(|start| now - **start < RATE_PERIOD).count()
        })
    }

    /// Returns true if a dequeue of `wanted` tasks should wait, so that more share its log entry.
    pub(super) fn postpones(&mut self, wanted: usize, size: usize) -> bool {
        let is_small = (1..size / 2).contains(&wanted);
        let end = is_small.then(|| self.refill_at.unwrap_or_else(|| Instant::now() + REFILL_TIME));
        self.refill_at = end.filter(|end| *end > Instant::now());
        self.refill_at.is_some()
    }

    /// Adds the tasks of a response. Returns them all if one must start and not all can, so that none
    /// overtakes that task, or crashes the worker while it is leased.
    pub(super) fn admit(
        &mut self,
        tasks: Vec<(LeaseId, TaskDocument)>,
        free_slots: usize,
        worker: &Worker,
    ) -> Vec<LeaseId> {
        let since = Instant::now();
        if tasks.iter().any(|it| worker.must_start(&it.1)) {
            self.excluded_at = Some(since);
            if tasks.len() > free_slots || !self.waiting.is_empty() {
                return tasks.iter().map(|it| it.0).collect();
            }
        }
        for (lease, task) in tasks {
            let deadline = since + WAIT_MAX.min(lease_duration(&task) / 4);
            self.waiting.push_back(Waiting { lease, task, since, deadline });
        }
        Vec::new()
    }

    pub(super) fn pop(&mut self) -> Option<(LeaseId, TaskDocument)> {
        self.waiting.pop_front().map(|it| (it.lease, it.task))
    }

    pub(super) fn note_end(&mut self, started_at: Instant) {
        if let Some(recent) = &mut self.recent {
            recent.push_front(started_at);
            recent.truncate(WORKER_SLOTS_MAX as usize);
        }
    }

    /// Returns the next time at which a task is overdue or needs a check, or a dequeue is due.
    pub(super) fn due_at(&self) -> Option<Instant> {
        self.waiting
            .iter()
            .map(|it| it.deadline)
            .chain(self.check_due_at())
            .chain(self.refill_at)
            .min()
    }

    /// Removes all tasks if one has waited too long, so that they keep their order.
    pub(super) fn take_overdue(&mut self) -> Vec<LeaseId> {
        let now = Instant::now();
        if self.waiting.iter().all(|it| it.deadline > now) {
            return Vec::new();
        }
        self.recent.get_or_insert_default();
        self.take(|_| true)
    }

    pub(super) fn take(&mut self, matches: impl Fn(&LeaseId) -> bool) -> Vec<LeaseId> {
        let taken = self.waiting.iter().map(|it| it.lease).filter(&matches).collect();
        self.waiting.retain(|it| !matches(&it.lease));
        taken
    }

    /// Returns a [`check`], if one is due. If it fails, no task may start.
    pub(super) fn begin_check(
        &mut self,
        worker: &Worker,
    ) -> Option<impl Future<Output = BTreeSet<LeaseId>> + use<>> {
        self.check_due_at().filter(|due| *due <= Instant::now())?;
        (self.checked_at, self.is_checking) = (Some(Instant::now()), true);
        let (client, name) =
            (worker.client.clone(), worker.registration.as_ref().map(|it| it.name.clone()));
        let leases = self.waiting.iter().map(|it| (it.lease, it.task.queue.clone())).collect();
        let all = self.waiting.iter().map(|it| it.lease).collect();
        Some(async move { check(&client, name, leases).await.unwrap_or(all) })
    }

    fn check_due_at(&self) -> Option<Instant> {
        let since = self.waiting.front().filter(|_| !self.is_checking)?.since;
        Some(self.checked_at.map_or(since, |at| at.max(since)) + CHECK_INTERVAL)
    }
}

impl Worker {
    pub(super) fn fetches_ahead(&self) -> bool {
        self.registration.as_ref().map_or(self.prefetch > 0, |it| it.prefetch > 0)
    }

    fn extra_slots(&self) -> usize {
        match &self.registration {
            Some(registration) => registration.extra_slots() as usize,
            None if self.prefetch == 0 || self.slots() < self.concurrency => 0,
            // A queue assigns its tasks.
            None if self.survey.borrow().pull.len() < self.queues.len() => 0,
            None => self.prefetch,
        }
    }

    pub(super) fn must_start(&self, task: &TaskDocument) -> bool {
        let survey = self.survey().borrow();
        let max_lost_leases = || survey.max_lost_leases.get(&task.queue).copied();
        // Both times are the cluster's. A retry or a release moves `run_at`, but not the end of the
        // time to live.
        let age =
            task.started_at.map_or(Duration::ZERO, |at| at.saturating_since(task.enqueued_at));
        task.lost_leases > 0
            || survey.time_limit_ms(task).is_some() && later_time_limit(task).is_none()
            || task.max_lost_leases.or_else(max_lost_leases) == Some(1)
            || task.ttl_ms.is_some_and(|ttl| Duration::from_millis(ttl) < age + TTL_LEFT_MIN)
    }
}

/// Returns the leases whose tasks must not start, because of a cancellation, loss, pause or drain.
async fn check(
    client: &Client,
    registered: Option<WorkerName>,
    leases: Vec<(LeaseId, QueueName)>,
) -> Result<BTreeSet<LeaseId>, Error> {
    let extend = |lease| Settlement { lease, action: Action::Extend(ExtendRequest::default()) };
    let extensions: Vec<_> = leases.iter().map(|it| extend(it.0)).collect();
    let items = client.settle(extensions).await?.settled;
    let ended = items.iter().filter(|it| it.code.is_some() || it.cancelled == Some(true));
    let mut unwanted: BTreeSet<_> = ended.map(|it| it.lease).collect();
    let is_draining = match registered {
        Some(name) => client.heartbeat(&name).await?.draining,
        None => false,
    };
    let queues: BTreeSet<_> = leases.iter().map(|it| it.1.clone()).collect();
    for queue in queues {
        if is_draining || client.queue(&queue).await?.paused {
            unwanted.extend(leases.iter().filter(|it| it.1 == queue).map(|it| it.0));
        }
    }
    Ok(unwanted)
}
