//! Order of tasks: keys, turns, locks, limits and rates.

use std::collections::{BTreeMap, BTreeSet};

use ferry_core::command::{DeleteLimit, LimitScope, LimitSettings, PutLimit, QueueSettings, Rate};
use ferry_core::rejection::LimitNotFound;
use ferry_core::reply::{LimitDeleted, LimitPut};
use ferry_core::{Rejection, Reply, StateName};

use super::workers::Requester;
use super::{Queue, Reference, Task};

const TOKEN: u64 = 1_000_000;

/// State that affects the order of tasks, apart from the tasks themselves.
#[derive(Clone, Default)]
pub(crate) struct Order {
    limits: BTreeMap<String, (LimitSettings, Tokens)>,
    /// By queue and key.
    turns: BTreeMap<(String, String), u64>,
    /// Turns of tasks without a key, by queue.
    keyless_turns: BTreeMap<String, u64>,
    last_turn: u64,
    /// By queue.
    tokens: BTreeMap<String, Tokens>,
}

/// Tokens missing from a full bucket at a given time, in millionths.
#[derive(Clone, Copy, Default)]
pub(super) struct Tokens {
    missing: u64,
    at: u64,
}

impl Tokens {
    /// A rate in thousandths per second is also a rate in millionths per millisecond.
    fn debt_at(self, rate: &Rate, now: u64) -> u64 {
        self.missing.saturating_sub((now - self.at) * rate.per_second_milli)
    }

    fn not_before(self, rate: Option<&Rate>, now: u64) -> u64 {
        let Some(rate) = rate else { return 0 };
        let allowed_debt = (rate.most_at_once() - 1) * TOKEN;
        let has_token = |at: &u64| self.debt_at(rate, *at) <= allowed_debt;
        (now..).find(has_token).expect("the bucket fills over time")
    }

    fn consume(&mut self, rate: Option<&Rate>, now: u64) {
        if let Some(rate) = rate {
            *self = Self { missing: self.debt_at(rate, now) + TOKEN, at: now };
        }
    }

    fn refund(&mut self, rate: Option<&Rate>, now: u64) {
        if let Some(rate) = rate {
            *self = Self { missing: self.debt_at(rate, now).saturating_sub(TOKEN), at: now };
        }
    }

    fn change(&mut self, old: Option<&Rate>, new: Option<&Rate>, now: u64) {
        *self = match (old, new) {
            (Some(old), Some(new)) if old != new => {
                let missing = self.debt_at(old, now).min(new.most_at_once() * TOKEN);
                Self { missing, at: now }
            }
            (Some(_), Some(_)) => *self,
            _ => Self::default(),
        };
    }
}

/// Returns true if a lease on the task has not ended.
pub(crate) fn has_lease(task: &Task) -> bool {
    task.is(StateName::Leased) || task.row.held
}

fn backs_off(task: &Task) -> bool {
    task.is(StateName::Retrying) || task.is(StateName::Scheduled) && task.row.keeps_key
}

impl Reference {
    /// Returns the next task for a requester, or the time at which a rate limit allows one.
    pub(crate) fn next(&self, queue: &str, requester: Requester<'_>) -> Result<u64, Option<u64>> {
        self.next_of(&self.available(queue), queue, requester)
    }

    /// Returns the tasks that can be leased, with the time at which rate limits allow each.
    pub(crate) fn available(&self, queue: &str) -> Vec<(u64, &Task)> {
        let all = self.tasks.iter().filter(|task| self.is_available(task, queue));
        all.map(|task| (self.not_before(task), task)).collect()
    }

    /// Selects the next task from the result of [`available`](Self::available).
    pub(crate) fn next_of<'a>(
        &self,
        available: &[(u64, &'a Task)],
        queue: &str,
        requester: Requester<'_>,
    ) -> Result<u64, Option<u64>> {
        let matching = available.iter().filter(|(_, task)| self.meets(task, requester));
        let delay = |&(at, task): &(u64, &'a Task)| {
            let is_reserved = self.class_allows(task) && self.is_reserved(task, requester);
            (if is_reserved { at.max(self.now + 1_000) } else { at }, task)
        };
        let timed: Vec<(u64, &Task)> = matching.map(delay).collect();
        let now = timed.iter().filter(|(at, _)| *at <= self.now).map(|(_, task)| *task);
        let (in_turn, by_priority): (Vec<&Task>, Vec<&Task>) =
            now.partition(|task| self.turn(task).is_some());
        let first = by_priority.iter().min_by_key(|task| (10 - task.row.priority, task.row.id));
        let next = in_turn.iter().min_by_key(|task| self.turn(task));
        match (first, next) {
            (Some(first), Some(next)) => {
                let is_before = self.order.keyless_turns.get(queue) < self.turn(next).as_ref();
                Ok(if is_before { first.row.id } else { next.row.id })
            }
            (Some(one), None) | (None, Some(one)) => Ok(one.row.id),
            (None, None) => Err(timed.iter().map(|(at, _)| *at).min()),
        }
    }

    /// Counts the tasks that can be leased one after the other, but only one task of each key.
    pub(crate) fn count_available_keys(&self, queue: &str) -> usize {
        let (mut rest, mut dispatched) = (self.clone(), Vec::new());
        while let Ok(id) = rest.next(queue, Requester::AnyWorker) {
            rest.consume_dispatch_budget(id);
            let row = &mut rest.task_mut(id).row;
            row.set_state(StateName::Leased);
            if row.options.key.is_none() || !dispatched.contains(&row.options.key) {
                dispatched.push(row.options.key.clone());
            }
        }
        dispatched.len()
    }

    /// Returns the tasks that can be leased one after the other, in order.
    pub(crate) fn dispatch_order(&self, queue: &str) -> Vec<u64> {
        let (mut rest, mut dispatched) = (self.clone(), Vec::new());
        while let Ok(id) = rest.next(queue, Requester::AnyWorker) {
            rest.consume_dispatch_budget(id);
            rest.task_mut(id).row.set_state(StateName::Leased);
            dispatched.push(id);
        }
        dispatched
    }

    /// Returns true if the task may be leased, ignoring rate limits.
    pub(crate) fn is_available(&self, task: &Task, queue: &str) -> bool {
        task.queue == queue && self.is_candidate(task) && self.is_within_limits(task)
    }

    /// Returns true if neither a pause nor a limit on leases holds the task back.
    pub(crate) fn is_within_limits(&self, task: &Task) -> bool {
        let queue = &self.queues[&task.queue];
        let held = self.tasks.iter().filter(|other| other.queue == task.queue && has_lease(other));
        queue.settings.max_concurrency.is_none_or(|max| (held.count() as u64) < max)
            && !queue.paused
            && self.applicable_limits(task).all(|(limit, _)| self.has_capacity_under(limit))
    }

    /// Returns true if the task is ready and has no key, or is the first ready task of a key that
    /// may have one more lease.
    fn is_head_of_key(&self, task: &Task, settings: &QueueSettings) -> bool {
        let of_key = |other: &&Task| {
            other.queue == task.queue && other.row.options.key == task.row.options.key
        };
        let same_key: Vec<&Task> = self.tasks.iter().filter(of_key).collect();
        let held = same_key.iter().filter(|task| has_lease(task)).count() as u64;
        let is_retrying = same_key.iter().any(|task| backs_off(task));
        let is_ordered = settings.key_concurrency.map_or(!settings.fair, |max| max == 1);
        let ready = same_key.iter().filter(|task| task.is(StateName::Ready));
        let first = ready.min_by_key(|task| !(is_ordered && task.row.keeps_key));
        let has_capacity = match (settings.key_concurrency, settings.fair) {
            (None, true) => true,
            (None | Some(1), _) => held == 0 && !is_retrying,
            (Some(max), _) => held < max,
        };
        let is_next = has_capacity && first.is_some_and(|first| first.row.id == task.row.id);
        task.is(StateName::Ready) && (task.row.options.key.is_none() || is_next)
    }

    /// Returns true if the lock is free and the task is the first of its class to wait for it.
    fn is_first_waiter(&self, lock: &String, task: &Task, settings: &QueueSettings) -> bool {
        let mut holders = self.tasks.iter().filter(|other| has_lease(other));
        !holders.any(|it| it.row.options.locks.contains(lock))
            && self.competes_for(lock, task, settings)
    }

    pub(super) fn competes_for(
        &self,
        lock: &String,
        task: &Task,
        settings: &QueueSettings,
    ) -> bool {
        let needs_lock = |other: &&Task| other.row.options.locks.contains(lock);
        let is_waiting = |other: &&Task| {
            other.queue == task.queue
                && self.turn(other).is_some() == self.turn(task).is_some()
                && other.row.options.task_type == task.row.options.task_type
                && self.limited_key(other) == self.limited_key(task)
                && other.row.requirements == task.row.requirements
                && self.is_head_of_key(other, settings)
        };
        let waiting = self.tasks.iter().filter(needs_lock).filter(is_waiting);
        waiting.map(|it| self.rank(it)).min() == Some(self.rank(task))
    }

    pub(super) fn rank(&self, task: &Task) -> (u64, u64) {
        (self.turn(task).unwrap_or(10 - u64::from(task.row.priority)), task.row.id)
    }

    /// Returns true if the task is among those from which its queue chooses.
    pub(super) fn is_candidate(&self, task: &Task) -> bool {
        self.queues.get(&task.queue).is_some_and(|Queue { settings, .. }| {
            self.is_head_of_key(task, settings)
                && task
                    .row
                    .options
                    .locks
                    .iter()
                    .all(|lock| self.is_first_waiter(lock, task, settings))
        })
    }

    /// Returns true unless a rate for its key or type holds the task back.
    fn class_allows(&self, task: &Task) -> bool {
        let of_class =
            |limit: &LimitSettings| limit.scope.key.is_some() || limit.scope.task_type.is_some();
        self.applicable_limits(task).all(|(limit, tokens)| {
            !of_class(limit) || tokens.not_before(limit.rate.as_ref(), self.now) <= self.now
        })
    }

    pub(super) fn limited_key<'a>(&self, task: &'a Task) -> Option<&'a String> {
        let key = task.row.options.key.as_ref()?;
        let mut limits = self.order.limits.values();
        limits.any(|(limit, _)| limit.scope.key.as_ref() == Some(key)).then_some(key)
    }

    /// Returns the turn of the task's key.
    pub(super) fn turn(&self, task: &Task) -> Option<u64> {
        let key = task.row.options.key.clone()?;
        self.order.turns.get(&(task.queue.clone(), key)).copied()
    }

    pub(super) fn applicable_limits(
        &self,
        task: &Task,
    ) -> impl Iterator<Item = &(LimitSettings, Tokens)> {
        self.order.limits.values().filter(move |(limit, _)| matches(&limit.scope, task))
    }

    /// Returns true if no named limit applies to the task.
    pub(crate) fn has_no_limit(&self, task: &Task) -> bool {
        self.applicable_limits(task).next().is_none()
    }

    fn has_capacity_under(&self, limit: &LimitSettings) -> bool {
        let held = self.tasks.iter().filter(|task| has_lease(task) && matches(&limit.scope, task));
        !limit.paused && limit.max_concurrency.is_none_or(|max| (held.count() as u64) < max)
    }

    pub(crate) fn not_before(&self, task: &Task) -> u64 {
        let rate = self.queues[&task.queue].settings.rate;
        let tokens = self.order.tokens.get(&task.queue).copied().unwrap_or_default();
        let of_queue = tokens.not_before(rate.as_ref(), self.now);
        let limits = self.applicable_limits(task);
        let of_limits =
            limits.map(|(limit, tokens)| tokens.not_before(limit.rate.as_ref(), self.now));
        of_limits.max().unwrap_or(0).max(of_queue)
    }

    pub(crate) fn refund_tokens(&mut self, id: u64) {
        let task = self.tasks.iter().find(|task| task.row.id == id).expect("the task is leased");

        let tokens = self.order.tokens.entry(task.queue.clone()).or_default();
        tokens.refund(self.queues[&task.queue].settings.rate.as_ref(), self.now);
        for (limit, tokens) in self.order.limits.values_mut() {
            if matches(&limit.scope, task) {
                tokens.refund(limit.rate.as_ref(), self.now);
            }
        }
    }

    /// Consumes a token of each rate limit that applies to the task. In a fair queue, its key gets
    /// the last turn.
    pub(crate) fn consume_dispatch_budget(&mut self, id: u64) {
        let task = self
            .tasks
            .iter()
            .find(|task| task.row.id == id)
            .expect("the caller has found the task");
        let (queue, key) = (task.queue.clone(), task.row.options.key.clone());
        let settings = self.queues[&queue].settings.clone();
        let order = &mut self.order;
        order.tokens.entry(queue.clone()).or_default().consume(settings.rate.as_ref(), self.now);
        for (limit, tokens) in order.limits.values_mut() {
            if matches(&limit.scope, task) {
                tokens.consume(limit.rate.as_ref(), self.now);
            }
        }
        if settings.fair {
            order.last_turn += 1;
            match key {
                Some(key) => order.turns.insert((queue, key), order.last_turn),
                None => order.keyless_turns.insert(queue, order.last_turn),
            };
        }
    }

    /// Removes the turns of keys without tasks and adds turns for new ones.
    pub(crate) fn update_turns(&mut self) {
        let is_of = |task: &&Task, queue: &str, key: &str| {
            let counts = task.is(StateName::Ready) || backs_off(task) || has_lease(task);
            task.queue == queue && task.row.options.key.as_deref() == Some(key) && counts
        };
        let tasks = &self.tasks;
        self.order
            .turns
            .retain(|(queue, key), _| tasks.iter().any(|task| is_of(&task, queue, key)));
        for task in self.tasks.iter().filter(|task| task.is(StateName::Ready)) {
            let is_fair = self.queues.get(&task.queue).is_some_and(|queue| queue.settings.fair);
            let Some(key) = task.row.options.key.clone().filter(|_| is_fair) else { continue };
            let queue_and_key = (task.queue.clone(), key);
            if !self.order.turns.contains_key(&queue_and_key) {
                self.order.last_turn += 1;
                self.order.turns.insert(queue_and_key, self.order.last_turn);
            }
        }
    }

    /// Updates rate tokens and turns after the settings of a queue have changed.
    pub(crate) fn apply_settings(&mut self, queue: &str, old: Option<QueueSettings>) {
        let new = self.queues[queue].settings.clone();
        let tokens = self.order.tokens.entry(queue.into()).or_default();
        tokens.change(old.as_ref().and_then(|old| old.rate).as_ref(), new.rate.as_ref(), self.now);
        if old.is_some_and(|old| old.fair) == new.fair {
            return;
        }
        self.order.turns.retain(|(of, _), _| of != queue);
        self.order.keyless_turns.remove(queue);
        if new.fair {
            self.order.last_turn += 1;
            self.order.keyless_turns.insert(queue.into(), self.order.last_turn);
            let ready = self.tasks.iter().filter(|task| task.queue == queue);
            let ready = ready.filter(|task| task.is(StateName::Ready));
            let keys: BTreeSet<String> =
                ready.filter_map(|task| task.row.options.key.clone()).collect();
            for key in keys {
                self.order.last_turn += 1;
                self.order.turns.insert((queue.into(), key), self.order.last_turn);
            }
        }
    }

    /// Removes the turns and tokens of a deleted queue.
    pub(crate) fn remove_queue_order(&mut self, queue: &str) {
        self.order.turns.retain(|(of, _), _| of != queue);
        self.order.keyless_turns.remove(queue);
        self.order.tokens.remove(queue);
    }

    pub(crate) fn put_limit(&mut self, PutLimit { limit, settings }: PutLimit) -> Reply {
        let old = self.order.limits.get(&limit).cloned();
        let created = old.is_none();
        let (old, mut tokens) = old.unzip();
        if let (Some(old), Some(tokens)) = (&old, &mut tokens) {
            tokens.change(old.rate.as_ref(), settings.rate.as_ref(), self.now);
        }
        let held = self.count_leased(&settings.scope);
        self.order.limits.insert(limit, (settings, tokens.unwrap_or_default()));
        Reply::LimitPut(LimitPut { created, leased: held })
    }

    pub(crate) fn delete_limit(&mut self, delete: DeleteLimit) -> Result<Reply, Rejection> {
        let limit = delete.limit;
        match self.order.limits.remove(&limit) {
            Some(_) => Ok(Reply::LimitDeleted(LimitDeleted {})),
            None => Err(Rejection::LimitNotFound(LimitNotFound { limit })),
        }
    }

    /// Returns the number of leased tasks for each named limit.
    pub(crate) fn limit_usage(&self) -> Vec<(String, u64)> {
        let limits = self.order.limits.iter();
        limits.map(|(name, (limit, _))| (name.clone(), self.count_leased(&limit.scope))).collect()
    }

    fn count_leased(&self, scope: &LimitScope) -> u64 {
        let held = self.tasks.iter().filter(|task| has_lease(task) && matches(scope, task));
        held.count() as u64
    }
}

fn matches(scope: &LimitScope, task: &Task) -> bool {
    let LimitScope { queue, key, task_type } = scope;
    queue.as_ref().is_none_or(|queue| *queue == task.original_queue)
        && key.as_ref().is_none_or(|key| task.row.options.key.as_ref() == Some(key))
        && task_type.as_ref().is_none_or(|kind| task.row.options.task_type.as_ref() == Some(kind))
        && (queue.is_some() || key.is_some() || task_type.is_some())
}
