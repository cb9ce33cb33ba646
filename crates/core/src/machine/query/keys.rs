//! Counts the unfinished and dead tasks of a queue by key.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use ferry_types::limits::SWEPT_TASKS_PER_ENTRY_MAX;
use ferry_types::{LimitName, TaskId, Timestamp};

use crate::command::TaskFilter;
use crate::machine::Machine;
use crate::machine::queue::ScopePart;
use crate::machine::search::{Found, Search};
use crate::rejection::StateCounts;
use crate::row::ErrorKey;
use crate::{Direction, StateName};

/// Number of keys at which a count forgets the smaller half, so that it needs little memory.
const KEYS_MAX: usize = 20_000;

/// The tasks of a queue that share a key.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct KeyView {
    pub key: String,
    pub counts: StateCounts,
    /// The first task, and the time of its enqueue.
    pub oldest: Option<(TaskId, Timestamp)>,
    pub paused: bool,
    /// The other limits that name the key, and apply in the queue.
    pub limits: Vec<LimitName>,
}

/// The keys of the tasks that match a filter, as far as they are counted.
#[derive(Default)]
pub struct KeyCounts {
    filter: TaskFilter,
    after: Option<TaskId>,
    has_ended: bool,
    has_forgotten: bool,
    keys: BTreeMap<String, (StateCounts, TaskId, Timestamp)>,
}

/// A task with a key, which is not counted yet.
pub struct KeyedTask {
    key: String,
    state: StateName,
    id: TaskId,
    enqueued_at: Timestamp,
    /// The task matches only if this error on disk does.
    pub error: Option<ErrorKey>,
}

impl KeyCounts {
    /// The filter must name a queue.
    pub fn new(filter: TaskFilter) -> Self {
        Self { filter, ..Self::default() }
    }

    pub const fn is_complete(&self) -> bool {
        self.has_ended && !self.has_forgotten
    }

    pub fn add(&mut self, tasks: Vec<KeyedTask>) {
        for KeyedTask { key, state, id, enqueued_at, .. } in tasks {
            let first = (StateCounts::default(), id, enqueued_at);
            let (tasks, ..) = self.keys.entry(key).or_insert(first);
            tasks.of_mut(state).into_iter().for_each(|count| *count += 1);
        }
        if self.keys.len() > KEYS_MAX {
            let mut sizes: Vec<u64> = self.keys.values().map(|it| size(&it.0)).collect();
            let median = *sizes.select_nth_unstable(KEYS_MAX / 2).1;
            // Some of the small keys stay, so that the list is not empty.
            let mut small = 0..KEYS_MAX / 10;
            self.keys.retain(|_, it| size(&it.0) > median || small.next().is_some());
            self.has_forgotten = true;
        }
    }
}

const fn size(counts: &StateCounts) -> u64 {
    counts.unfinished() + counts.dead
}

impl Machine {
    /// Returns a bounded number of further tasks, or `None` at the end.
    pub fn tasks_to_count(&self, counts: &mut KeyCounts) -> Option<Vec<KeyedTask>> {
        use StateName::{Blocked, Dead, Leased, Ready, Retrying, Scheduled};
        let search = (!counts.has_ended).then_some(Search {
            filter: &counts.filter,
            states: &[Scheduled, Blocked, Ready, Leased, Retrying, Dead],
            after: counts.after,
            direction: Direction::Ascending,
            max: SWEPT_TASKS_PER_ENTRY_MAX,
            needs_error: false,
        })?;
        let found = self.search(&search, |_, task| task.key().is_some());
        let Found { ids, next, .. } = found.unwrap_or_default();
        (counts.after, counts.has_ended) = (next, next.is_none());
        let keyed = |id| {
            let task = self.tasks.get(id)?;
            let (key, state) = (task.key()?.into(), task.state().name());
            let error = counts.filter.error_text().and_then(|_| self.error_key(id));
            Some(KeyedTask { key, state, id, enqueued_at: task.enqueued_at, error })
        };
        Some(ids.into_iter().filter_map(keyed).collect())
    }

    /// Returns up to `limit` keys: the paused ones, and then those with the most tasks.
    pub fn keys(&self, counts: KeyCounts, limit: usize) -> Vec<KeyView> {
        let KeyCounts { filter, mut keys, .. } = counts;
        let (queue, limits) = (filter.queue.as_deref().unwrap_or_default(), &self.queues.limits);
        let view = |key: String, found: Option<(StateCounts, TaskId, Timestamp)>| KeyView {
            counts: found.map(|it| it.0).unwrap_or_default(),
            oldest: found.map(|(_, id, at)| (id, at)),
            paused: limits.is_paused(queue, &key),
            limits: Vec::new(),
            key,
        };
        // These are listed even if they have no tasks.
        let named = filter.key.clone().map_or_else(|| self.paused_keys(queue), |key| vec![key]);
        let mut views: Vec<_> =
            named.into_iter().map(|key| view(key.clone(), keys.remove(&key))).collect();
        views.extend(keys.into_iter().map(|(key, found)| view(key, Some(found))));
        views.sort_by_key(|view| (!view.paused, Reverse(size(&view.counts))));
        views.truncate(limit);
        for view in &mut views {
            for (name, limit) in limits.group(ScopePart::Key, &view.key).into_iter().flatten() {
                let applies = limit.settings.scope.queue.as_deref().is_none_or(|it| it == queue);
                let is_listed = applies && !limit.settings.paused;
                view.limits.extend(is_listed.then(|| LimitName::from_stored(&**name)));
            }
        }
        views
    }

    /// Returns the paused keys of a queue, sorted.
    pub fn paused_keys(&self, queue: &str) -> Vec<String> {
        self.queues.limits.paused_keys(queue).map(Into::into).collect()
    }
}
