//! Keeps the tasks that a registered worker has fetched ahead, and decides how many more it fetches.
//!
//! `docs/guides/jobs.md` has the rules, which all libraries share.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use ferry_api::{Action, ExtendRequest, Settlement, TaskDocument, UniqueEnd};
use ferry_types::{LeaseId, QueueName, WorkerName};
use tokio::time::Instant;

use crate::{Client, Error};

/// Longest wait for a slot. A quarter of the lease applies if that is shorter.
const WAIT_MAX: Duration = Duration::from_secs(1);
/// Interval for asking the cluster about tasks that have waited this long.
const CHECK_INTERVAL: Duration = Duration::from_millis(200);
/// Time without fetching ahead from a queue, after a task that should not wait.
const EXCLUSION_TIME: Duration = Duration::from_secs(30);
/// Period in which the tasks that start and end are counted.
const RATE_PERIOD: Duration = Duration::from_millis(500);

#[derive(Default)]
pub(super) struct Prefetch {
    waiting: VecDeque<Waiting>,
    excluded_at: BTreeMap<QueueName, Instant>,
    /// The starts of the tasks that ended last. `None` until a task has waited too long.
    recent: Option<VecDeque<Instant>>,
    checked_at: Option<Instant>,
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
    pub(super) fn size(&self, max: usize) -> usize {
        let now = Instant::now();
        self.recent.as_ref().map_or(max, |recent| {
            recent.iter().filter(|start| now - **start < RATE_PERIOD).count().min(max)
        })
    }

    pub(super) fn allows(&self, queue: &QueueName) -> bool {
        self.excluded_at.get(queue).is_none_or(|at| at.elapsed() > EXCLUSION_TIME)
    }

    /// Notes the arrival of a task. Returns true if it may wait.
    pub(super) fn admit(&mut self, task: &TaskDocument, has_time_limit: bool) -> bool {
        let may_wait = !has_time_limit && task.lost_leases == 0;
        // A release would not restore the unique key.
        if !may_wait || task.unique_ends == Some(UniqueEnd::Start) {
            self.excluded_at.insert(task.queue.clone(), Instant::now());
        }
        may_wait
    }

    pub(super) fn push(&mut self, lease: LeaseId, task: TaskDocument) {
        let times = task.lease.as_ref().zip(task.started_at);
        let duration = times.map(|(lease, start)| lease.expires_at.saturating_since(start));
        let since = Instant::now();
        let deadline = since + duration.map_or(WAIT_MAX, |it| WAIT_MAX.min(it / 4));
        self.waiting.push_back(Waiting { lease, task, since, deadline });
    }

    pub(super) fn pop(&mut self) -> Option<(LeaseId, TaskDocument)> {
        self.waiting.pop_front().map(|it| (it.lease, it.task))
    }

    pub(super) fn note_end(&mut self, started_at: Instant, max: usize) {
        if let Some(recent) = &mut self.recent {
            recent.push_front(started_at);
            recent.truncate(max);
        }
    }

    /// Returns the next time at which a task is overdue, or needs a check.
    pub(super) fn due_at(&self) -> Option<Instant> {
        self.waiting.iter().map(|it| it.deadline).chain(self.check_due_at()).min()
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

    /// Returns the leases for [`check`], if that is due.
    pub(super) fn begin_check(&mut self) -> Option<Vec<(LeaseId, QueueName)>> {
        self.check_due_at().filter(|due| *due <= Instant::now())?;
        self.checked_at = Some(Instant::now());
        Some(self.waiting.iter().map(|it| (it.lease, it.task.queue.clone())).collect())
    }

    fn check_due_at(&self) -> Option<Instant> {
        let since = self.waiting.front()?.since;
        Some(self.checked_at.map_or(since, |at| at.max(since)) + CHECK_INTERVAL)
    }
}

/// Returns the leases whose tasks must not start, because of a cancellation, loss, pause or drain.
pub(super) async fn check(
    client: &Client,
    worker: &WorkerName,
    leases: Vec<(LeaseId, QueueName)>,
) -> Result<BTreeSet<LeaseId>, Error> {
    let extend = |lease| Settlement { lease, action: Action::Extend(ExtendRequest::default()) };
    let extensions: Vec<_> = leases.iter().map(|it| extend(it.0)).collect();
    let items = client.settle(extensions).await?.settled;
    let ended = items.iter().filter(|it| it.code.is_some() || it.cancelled == Some(true));
    let mut unwanted: BTreeSet<_> = ended.map(|it| it.lease).collect();
    let is_draining = client.heartbeat(worker).await?.draining;
    let queues: BTreeSet<_> = leases.iter().map(|it| it.1.clone()).collect();
    for queue in queues {
        if is_draining || client.queue(&queue).await?.paused {
            unwanted.extend(leases.iter().filter(|it| it.1 == queue).map(|it| it.0));
        }
    }
    Ok(unwanted)
}
