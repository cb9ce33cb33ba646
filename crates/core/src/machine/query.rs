//! Read-only queries for other crates.

pub(crate) mod failures;
pub(crate) mod keys;
mod recall;
mod records;
mod schedules;
mod types;
mod workflows;

use std::collections::BTreeMap;

use ferry_types::limits::{BODY_BYTES_MAX, HISTORY_MAX};
use ferry_types::{LeaseId, LimitName, LogIndex, QueueName, TaskId, Timestamp, WorkerName};

use crate::Rejection;
use crate::command::{ApiKeySettings, QueueSettings, TaskFilter};
use crate::event::EventName;
use crate::machine::Machine;
use crate::machine::queue::{Limit, Queue};
use crate::machine::search::{Found, Search};
use crate::machine::stats::Traffic;
use crate::machine::tables::Namespace;
use crate::machine::task::Task;
use crate::machine::workers::Worker;
use crate::row::{ErrorKey, TaskRow};
use crate::state::StateName;
use crate::view::traffic::TrafficView;
use crate::view::{
    ApiKeyView, Direction, HistoryView, LeaseView, LimitView, QueueLoad, QueueTotals, QueueView,
    TaskView, WorkerView,
};

impl Machine {
    /// Returns `None` for a task of a deleted queue, even if the task has not been removed yet.
    pub fn task(&self, id: TaskId) -> Option<TaskView> {
        self.task_view(id, self.known_task(id)?)
    }

    /// Returns the place of a task's last error, if that is spilled.
    pub fn error_key(&self, id: TaskId) -> Option<ErrorKey> {
        Some(self.known_task(id)?.spilled_error()?.key(id.get()))
    }

    /// Checks that a lease is the current one of its task.
    ///
    /// # Errors
    /// `LeaseLost` or `LeaseNotFound`.
    pub fn check_lease(&self, lease: ferry_types::LeaseId) -> Result<(), Rejection> {
        self.leased_task(lease).map(drop)
    }

    /// Returns the stored form of a task without its history, for tests that compare whole states.
    pub fn task_row(&self, id: TaskId) -> Option<TaskRow> {
        Some(self.known_task(id)?.to_row_without_history(id))
    }

    pub fn queue(&self, name: &str) -> Option<QueueView> {
        self.queue_view(self.queues.number(name)?)
    }

    /// Returns up to `limit` queues, sorted by name, starting after `after`.
    pub fn queues(&self, after: Option<&str>, limit: usize) -> Vec<QueueView> {
        let numbers = self.queues.after(after).take(limit);
        numbers.filter_map(|number| self.queue_view(number)).collect()
    }

    /// Returns the recent traffic of a queue. `now` must not be earlier than the replicated time.
    pub fn traffic(&self, name: &str, now: Timestamp) -> Option<TrafficView> {
        let number = self.queues.number(name)?;
        let is_registered = |name: &str| self.queues.workers.by_name(name).is_some();
        let nothing = || Traffic::new(now).view(now, is_registered);
        let stats = self.stats.get(&number);
        Some(stats.map_or_else(nothing, |stats| stats.traffic.view(now, is_registered)))
    }

    pub fn limit(&self, name: &str) -> Option<LimitView> {
        self.queues.limits.get(name).map(|limit| limit_view(name, limit))
    }

    /// Returns up to `limit` named limits, sorted by name, starting after `after`.
    pub fn limits(&self, after: Option<&str>, limit: usize) -> Vec<LimitView> {
        let limits = self.queues.limits.after(after).take(limit);
        limits.map(|(name, limit)| limit_view(name, limit)).collect()
    }

    /// Returns false if the queue does not exist.
    pub fn is_paused(&self, name: &str) -> bool {
        let queue = self.queues.number(name).and_then(|number| self.queues.get(number));
        queue.is_some_and(|queue| queue.paused)
    }

    pub fn queue_settings(&self, name: &str) -> Option<&QueueSettings> {
        Some(&self.queues.get(self.queues.number(name)?)?.settings)
    }

    pub fn is_sealed(&self, queue: &str) -> bool {
        self.queue_settings(queue).is_some_and(|it| it.sealed)
    }

    pub fn sealed_queues(&self) -> impl Iterator<Item = &QueueName> {
        self.queues.active().filter(|(_, it)| it.settings.sealed).map(|(_, it)| &it.name)
    }

    /// Returns true if a queue exists.
    pub fn has_queue(&self, name: &str) -> bool {
        self.queues.number(name).is_some()
    }

    /// Returns true if a reply is cached under an idempotency key. `forwarded` is true for keys
    /// that a forwarding node generated, and false for keys of clients.
    pub fn has_cached_reply(&self, key: &str, forwarded: bool) -> bool {
        self.idempotency.namespace(Namespace::of_request(forwarded)).has(key)
    }

    /// Returns the number of cached replies for keys of clients, and for keys of forwarding nodes.
    pub fn cached_replies(&self) -> (u64, u64) {
        let count = |name| self.idempotency.namespace(name).len();
        (count(Namespace::Callers), count(Namespace::Forwarders))
    }

    /// Returns the number of unique keys that outlast their tasks, and of those that this node has
    /// evicted before their time.
    pub fn held_unique_keys(&self) -> (u64, u64) {
        (self.idempotency.namespace(Namespace::UniqueKeys).len(), self.evicted_unique_keys)
    }

    /// Returns the number of replies that this node has evicted before they expired. Not part of
    /// the replicated state.
    pub fn evicted_replies(&self) -> u64 {
        self.evicted_replies
    }

    /// Returns up to `max` matching tasks of visible queues, in the order of their ids, beginning after
    /// the task `after`. If there may be more, also returns the value of `after` for the next call. It
    /// examines and copies a bounded amount, so the result may be short or empty although more follow.
    /// The caller must compare spilled errors with the filter.
    ///
    /// # Errors
    /// `QueueNotFound` if the filter names a queue that does not exist.
    pub fn tasks(
        &self,
        filter: &TaskFilter,
        direction: Direction,
        after: Option<TaskId>,
        max: usize,
        is_visible: impl Fn(&QueueName) -> bool,
    ) -> Result<(Vec<TaskView>, Option<TaskId>), Rejection> {
        let (ids, next) = self.task_ids(filter, direction, after, max, is_visible)?;
        let view = |id: &TaskId| self.task_view(*id, self.tasks.get(*id)?);
        let views = within_body(ids.iter().filter_map(view), TaskView::lists_bytes);
        let last = views.last().filter(|_| views.len() < ids.len());
        let next = last.map(|last| last.id).or(next);
        Ok((views, next))
    }

    /// Like [`tasks`](Self::tasks), but returns only ids.
    ///
    /// # Errors
    /// `QueueNotFound` if the filter names a queue that does not exist.
    pub fn task_ids(
        &self,
        filter: &TaskFilter,
        direction: Direction,
        after: Option<TaskId>,
        max: usize,
        is_visible: impl Fn(&QueueName) -> bool,
    ) -> Result<(Vec<TaskId>, Option<TaskId>), Rejection> {
        let needs_error = filter.error_text().is_some();
        let search = Search { filter, states: &StateName::ALL, after, direction, max, needs_error };
        let is_wanted = |_, task: &Task| {
            self.queues.get(task.queue).is_some_and(|queue| is_visible(&queue.name))
        };
        let Found { ids, next, .. } = self.search(&search, is_wanted)?;
        Ok((ids, next))
    }

    pub(crate) fn task_view(&self, id: TaskId, task: &Task) -> Option<TaskView> {
        let queue = self.queues.get(task.queue)?;
        let mut view = TaskView::new(queue.name.clone(), task.to_row_without_history(id));
        let is_numbered = id.get() >= self.counters.first_numbered_task;
        view.cluster_number = Some(if is_numbered { self.counters.cluster_number } else { 0 });
        view.is_last_attempt =
            view.state == StateName::Leased && task.is_out_of_attempts(&queue.settings);
        if let Some(lease) = view.lease.as_mut().filter(|_| task.is_leased_ahead()) {
            lease.later_limit_ms = task.time_limit_ms(&queue.settings);
        }
        Some(view)
    }

    fn queue_view(&self, number: u32) -> Option<QueueView> {
        let queue = self.queues.get(number)?;
        let oldest_ready = queue.oldest_ready().and_then(|id| self.tasks.get(id));
        let stats = self.stats.get(&number);
        let (enqueued_recently, acked_recently) =
            stats.map_or((0, 0), |stats| stats.rates.recent(self.now()));
        Some(QueueView {
            name: queue.name.clone(),
            settings: queue.settings.clone(),
            paused: queue.paused,
            counts: self.all_counts(number, queue),
            complete_since: self.complete_since_of(queue),
            bytes: self.bytes(queue.size()),
            oldest_ready_at: oldest_ready.map(|task| self.aged(task.began_at())),
            enqueued_recently,
            acked_recently,
            totals: stats.map(|stats| stats.totals).unwrap_or_default(),
        })
    }

    /// Returns the numbers of finished and of dead tasks that the retentions of these settings would delete at once.
    pub fn tasks_outlasting(&self, queue: &str, new: &QueueSettings) -> [usize; 2] {
        let found = self.queues.number(queue).zip(self.queue_settings(queue));
        found.map_or([0; 2], |(queue, old)| {
            let [finished, dead] = self.tasks.retentions.outlasting(queue, [old, new], self.now());
            let ended = self.kept_segments(queue).filter(|it| Self::end_of(it, new) <= self.now());
            [finished + ended.map(|it| it.counts.finished() as usize).sum::<usize>(), dead]
        })
    }

    /// Returns the number of a queue, which differs from that of a deleted queue with this name.
    pub fn queue_number(&self, name: &str) -> Option<u32> {
        self.queues.number(name)
    }

    /// Returns the events in all queues, including deleted ones.
    pub fn totals(&self) -> QueueTotals {
        self.totals
    }

    /// Returns the load of up to `limit` queues with numbers above `after`, sorted by number.
    pub fn loads(&self, after: u32, limit: usize) -> Vec<QueueLoad> {
        let load = |(number, queue): (u32, &Queue)| {
            let oldest_ready = queue.oldest_ready().and_then(|id| self.tasks.get(id));
            QueueLoad {
                number,
                totals: self.stats.get(&number).map(|stats| stats.totals).unwrap_or_default(),
                counts: self.all_counts(number, queue),
                oldest_ready_at: oldest_ready.map(|task| self.aged(task.began_at())),
            }
        };
        self.queues.active_after(after).take(limit).map(load).collect()
    }

    /// Returns the history of a task: its enqueue, then the most recent events. Lease extensions
    /// and finished dependencies are not recorded. `row` is the stored task, with the spilled events
    /// before its own.
    pub fn history(&self, row: TaskRow) -> Option<Vec<HistoryView>> {
        let task = Task::from_row(row).ok()?;
        let (index, state) = task.enqueued();
        let mut events = vec![HistoryView {
            index,
            at: task.enqueued_at,
            event: EventName::Enqueued,
            state,
            attempt: 0,
            node: self.leaders.leader_at(index.get()),
            worker: None,
            error: None,
        }];
        let mut worker_name = None;
        for event in task.later_events(self.has(crate::Feature::FailureDetails)) {
            let at_ms = task.enqueued_at.as_millis().saturating_add(event.later_ms);
            let (name, state) = (event.event(), event.state());
            if name == EventName::Leased {
                worker_name =
                    (!event.worker.is_empty()).then(|| WorkerName::from_stored(event.worker));
            }
            // The event that ends a lease also names its worker.
            let worker =
                if state == StateName::Leased { worker_name.clone() } else { worker_name.take() };
            events.push(HistoryView {
                index: LogIndex::new(event.index),
                at: Timestamp::from_millis(at_ms),
                event: name,
                state,
                attempt: event.attempt,
                node: self.leaders.leader_at(event.index),
                worker,
                error: Some(event.error).filter(|error| !error.is_empty()),
            });
        }
        events.drain(1..=events.len().saturating_sub(HISTORY_MAX));
        Some(events)
    }

    pub fn worker(&self, name: &str) -> Option<WorkerView<'_>> {
        let session = self.queues.workers.session(name)?;
        self.queues.workers.get(session).map(|worker| worker_view(session, worker))
    }

    /// Returns the start of a registered worker's oldest lease.
    pub fn oldest_lease_at(&self, worker: &WorkerView<'_>) -> Option<Timestamp> {
        let held = worker.held.iter().filter_map(|id| self.tasks.get(*id)?.last_lease());
        held.map(|lease| lease.started_at()).min()
    }

    /// Returns a lease if a registered worker holds it.
    pub fn lease(&self, id: LeaseId) -> Option<LeaseView<'_>> {
        let task = self.tasks.get(id.task)?;
        task.lease().filter(|lease| lease.token == id.token)?;
        let session = self.queues.workers.session_of(task)?;
        let worker = self.queues.workers.get(session)?;
        let resources = self.resources(id.task);
        Some(LeaseView { worker: worker_view(session, worker), resources })
    }

    /// Returns the resources that a task requires, or `None` if it has no requirements.
    pub fn resources(&self, task: TaskId) -> Option<&BTreeMap<String, u64>> {
        self.tasks.get(task)?.requirements().map(|requirements| &requirements.resources)
    }

    /// Returns the registered workers, sorted by name, starting after `after`.
    pub fn workers(&self, after: Option<&str>) -> impl Iterator<Item = WorkerView<'_>> {
        let workers = self.queues.workers.after(after);
        workers.map(|(session, worker)| worker_view(session, worker))
    }

    /// Returns the registered workers with free slots, oldest session first.
    pub fn available_workers(&self) -> impl ExactSizeIterator<Item = WorkerView<'_>> {
        let open = self.queues.workers.available();
        open.map(|(session, worker)| worker_view(session, worker))
    }

    /// Returns true if a task is a child of another one, or a child of such a task, as far as the memory has them.
    pub fn descends_from(&self, id: TaskId, ancestor: TaskId) -> bool {
        let parent = |id: &TaskId| Some(TaskId::new(self.tasks.get(*id)?.durable()?.parent));
        std::iter::successors(parent(&id), parent)
            .take(ferry_types::limits::ANCESTORS_SEARCHED_MAX)
            .any(|it| it == ancestor)
    }

    pub fn api_key(&self, name: &str) -> Option<ApiKeyView<'_>> {
        self.api_keys.get(name).map(api_key_view)
    }

    /// Returns the API key that has a secret with this SHA-256. It may have expired.
    pub fn api_key_with_secret(&self, sha256: &[u8; 32]) -> Option<ApiKeyView<'_>> {
        self.api_keys.with_secret(sha256).map(api_key_view)
    }

    /// Returns the API key that has a signing key with this id, and the secret of that.
    pub fn signing_key(&self, id: &str) -> Option<(ApiKeyView<'_>, &str)> {
        let (name, settings) = self.api_keys.with_secret(id.as_bytes())?;
        let key = settings.signing_keys.iter().find(|key| key.id == id)?;
        Some((ApiKeyView { name, settings }, &key.secret))
    }

    /// Returns up to `limit` API keys, sorted by name, starting after `after`.
    pub fn api_keys(&self, after: Option<&str>, limit: usize) -> Vec<ApiKeyView<'_>> {
        self.api_keys.after(after).take(limit).map(api_key_view).collect()
    }
}

/// Collects items until they are larger than a body.
fn within_body<T>(items: impl Iterator<Item = T>, bytes: impl Fn(&T) -> u64) -> Vec<T> {
    let mut sum = 0;
    let fits = |item: &T| {
        let had_room = sum < BODY_BYTES_MAX as u64;
        sum += bytes(item);
        had_room
    };
    items.take_while(fits).collect()
}

const fn api_key_view<'a>((name, settings): (&'a str, &'a ApiKeySettings)) -> ApiKeyView<'a> {
    ApiKeyView { name, settings }
}

fn limit_view(name: &str, limit: &Limit) -> LimitView {
    let name = LimitName::from_stored(name);
    LimitView { name, settings: limit.settings.clone(), leased: limit.leased }
}

fn worker_view(session: u64, worker: &Worker) -> WorkerView<'_> {
    WorkerView {
        name: &worker.name,
        session,
        settings: &worker.settings,
        draining: worker.draining,
        owner: &worker.owner,
        used: worker.used(),
        held: worker.held(),
    }
}
